/**
 * An API-issued token, as the meta group stores it.
 *
 * @module
 */

/** Levels of rights, the lowest first. Each includes those before it. */
export const rightLevels = ["read", "write", "admin"] as const;

/** One of {@linkcode rightLevels}. */
export type RightLevel = typeof rightLevels[number];

/** A right on all keys that begin with a prefix, one character a byte. */
export interface Right {
  readonly prefix: string;
  /** `create` is no level: it allows only sign-ups below the prefix. From protocol 20. */
  readonly can: RightLevel | "create";
}

/** A token that was made at run time. */
export interface MadeToken {
  readonly id: string;
  readonly name: string;
  readonly rights: readonly Right[];
  /** SHA-256 of the whole token, in hex. */
  readonly digest: string;
  /** The secrets that earlier attempts of its creation got. Any of them may have reached the client. From protocol 20. */
  readonly otherDigests?: readonly string[];
  /** The token before the last rotation. */
  readonly old?: Pick<MadeToken, "digest" | "otherDigests"> & { readonly untilMicros: number };
  /** Identifies the request that created it, if that had an `Idempotency-Key`. A rotation removes it. From protocol 20. */
  readonly request?: string;
  /** The ids of its maker, of the maker of that, and so on. The last one is from flag or file. */
  readonly makers: readonly string[];
  /** The id of the token whose shares it uses: its own, unless a tenant has made it. */
  readonly tenant: string;
  readonly createdAtMicros: number;
  /** Set by a sign-up: no other token had a permission within this prefix. */
  readonly claimedPrefix?: string;
  /** It reads nothing older. Set by a sign-up, and inherited by the descendants. */
  readonly historyFrom?: number;
  /**
   * The last drop of any of its keys before it was issued, or 0. It reads nothing that a drop up to there has removed.
   * Absent for an administrator of all keys, and in the tokens of releases before 0.7.0.
   */
  readonly lastDropVersion?: number;
  /** Absent if it never expires. */
  readonly expiresAtMicros?: number;
  /** When a rotation last extended its expiry time. */
  readonly renewedAtMicros?: number;
  readonly requestsPerSecond?: number;
  /** When `requestsPerSecond` was last set or removed in place. From protocol 20. */
  readonly limitedAtMicros?: number;
  /** The rates of its makers up to its tenant, by their ids. They bind it also once those are gone. */
  readonly makerRates?: readonly (readonly [id: string, perSecond: number])[];
  /** The beginning of the last hour in which it was used. */
  readonly usedAtMicros?: number;
}

/** The rate limit of a token, and the time of its last change. */
export type TokenLimit = Pick<MadeToken, "id" | "requestsPerSecond" | "limitedAtMicros">;

/** A token that was revoked or has expired. */
export interface EndedToken extends Pick<MadeToken, "id" | "name" | "makers"> {
  /** Lets a node recognize a client that still uses an expired token. From protocol 20. */
  readonly expired?: {
    readonly digest: string;
    readonly otherDigests?: readonly string[];
    /** They decide who may revoke it, which removes this record. */
    readonly rights: readonly Right[];
    readonly fromMicros: number;
    readonly atMicros: number;
  };
}

/** Returns all rates that bind a token, with the id of the token that has each. */
export function ratesOf(token: MadeToken): NonNullable<MadeToken["makerRates"]> {
  const { id, requestsPerSecond, makerRates = [] } = token;
  return requestsPerSecond === undefined ? makerRates : [[id, requestsPerSecond], ...makerRates];
}

/** Returns the digests of a token's current and previous secrets, each with its end or `Infinity`. */
export function secretEndsOf(
  { digest, otherDigests = [], old, expiresAtMicros = Infinity }: MadeToken,
): (readonly [digest: string, endsAtMicros: number])[] {
  const current = [digest, ...otherDigests].map((one) => [one, expiresAtMicros] as const);
  if (old === undefined) return current;
  const endsAtMicros = Math.min(old.untilMicros, expiresAtMicros);
  return current.concat([old.digest, ...old.otherDigests ?? []].map((one) => [one, endsAtMicros]));
}

/**
 * Tells whether a certificate, a JWT rule or a setting may select a token by its name. Any tenant or sign-up service
 * can take a free name, and would so undo a revocation and choose the permissions of those clients.
 */
export function hasTrustedName({ id, tenant, claimedPrefix }: MadeToken): boolean {
  return tenant === id && claimedPrefix === undefined;
}
