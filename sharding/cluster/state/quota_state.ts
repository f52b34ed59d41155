/**
 * The quotas in the meta group's state, and the rules for changing them.
 *
 * @module
 */

/** A limit for the bytes that the keys under a prefix take on disk. */
export interface Quota {
  readonly prefix: string;
  readonly sizeBytesMax: number;
}

/** Sets a quota. Without a size it removes the quota. */
export interface QuotaChange {
  readonly step: "quota";
  readonly prefix: string;
  readonly sizeBytesMax?: number;
}

/** The reason for which a change did nothing. */
export interface QuotaRefusal {
  readonly code: "too_many_quotas";
  readonly reason: string;
}

/** The number of quotas that a cluster can have. */
export const quotaCountMax = 256;

/** Applies a change to a state whose quotas are sorted by prefix. */
export function withQuota<State extends { readonly quotas: readonly Quota[] }>(
  state: State,
  { prefix, sizeBytesMax }: QuotaChange,
  _protocol: number,
): State | QuotaRefusal {
  const quotas = state.quotas.filter((quota) => quota.prefix !== prefix);
  if (sizeBytesMax === undefined) return { ...state, quotas };
  if (quotas.length >= quotaCountMax) {
    return { code: "too_many_quotas", reason: `The limit of ${quotas.length} quotas is reached` };
  }
  quotas.push({ prefix, sizeBytesMax });
  return { ...state, quotas: quotas.sort((left, right) => left.prefix < right.prefix ? -1 : 1) };
}
