/**
 * The state of access in the meta group: tokens that were made at run time, quotas, and the seals of the audit.
 *
 * The server decides who may give an order. Here is checked only what two orders at once could break.
 *
 * Invariants:
 *
 *  1. No secret is in it, only digests.
 *  2. Two tokens never share an id or a name.
 *  3. A token that is revoked or has expired makes, rotates and limits no other.
 *  4. A change of secrets that comes again, also after later ones, brings no secret back. So it may be repeated.
 *
 * @module
 */
import { type Quota, type QuotaChange, type QuotaRefusal, withQuota } from "./quota_state.ts";

/** Levels of rights, the lowest first. Each includes those before it. */
export const rightLevels = ["read", "write", "admin"] as const;

/** One of {@linkcode rightLevels}. */
export type RightLevel = typeof rightLevels[number];

/** A right on all keys that begin with a prefix, one character a byte. */
export interface Right {
  readonly prefix: string;
  readonly can: RightLevel;
}

/** A token that was made at run time. */
export interface MadeToken {
  readonly id: string;
  readonly name: string;
  readonly rights: readonly Right[];
  /** SHA-256 of the whole token, in hex. */
  readonly digest: string;
  /** The token before the last rotation. */
  readonly old?: { readonly digest: string; readonly untilMicros: number };
  /** The ids of its maker, of the maker of that, and so on. The last one is from flag or file. */
  readonly makers: readonly string[];
  /** The id of the token whose shares it uses: its own, unless a tenant has made it. */
  readonly tenant: string;
  readonly createdAtMicros: number;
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
    /** They decide who may revoke it, which removes this record. */
    readonly rights: readonly Right[];
    readonly fromMicros: number;
    readonly atMicros: number;
  };
}

/** A seal of the audit of one member: its last one, or one that its trail has lost. */
export interface AuditSeal {
  readonly node: string;
  readonly nodeId: number;
  /** The random name of the trail. */
  readonly trail: string;
  /** The number of the line that has it. */
  readonly line: number;
  readonly digest: string;
  /** Set if the member did not find it in its trail. */
  readonly isBroken?: boolean;
  /** The time since which it is broken, or its member is known to be gone. */
  readonly endedAtMicros?: number;
}

/** Plain data, stored and sent as JSON. */
export interface AccessState {
  /** Set for good by the first token. No node answers without a token then. */
  readonly isClosed: boolean;
  readonly tokens: readonly MadeToken[];
  /** The ids of the last revoked tokens. */
  readonly revokedIds?: readonly string[];
  /** The last revoked or expired tokens. Releases before 0.6.0 add none, so a command may depend only on `expired`. */
  readonly endedTokens?: readonly EndedToken[];
  /** In the order of their prefixes. */
  readonly quotas: readonly Quota[];
  readonly seals: readonly AuditSeal[];
}

/** A change of the state. */
export type AccessChange =
  | { readonly step: "create"; readonly token: MadeToken }
  | {
    readonly step: "rotate";
    readonly id: string;
    /** The digest that it replaces. */
    readonly from: string;
    readonly digest: string;
    readonly keepOldMicros: number;
    /** A new expiry time, which the old secret does not get. From protocol 20. */
    readonly expiresAtMicros?: number;
    /** The id of the token that asks, if that was made at run time. */
    readonly by?: string;
  }
  | { readonly step: "revoke"; readonly id: string; readonly withMade: boolean }
  /** Without a rate it removes the limit. From protocol 20. */
  | {
    readonly step: "limit";
    readonly id: string;
    readonly requestsPerSecond?: number;
    /** As for a rotation. */
    readonly by?: string;
  }
  | { readonly step: "use"; readonly ids: readonly string[]; readonly atMicros: number }
  | QuotaChange
  | {
    readonly step: "seal";
    readonly seal: AuditSeal;
    /** The digest that it replaces. */
    readonly after?: string;
    /** Set if that one is not in the trail. */
    readonly isBroken: boolean;
  };

/** The reason for which a change did nothing. */
export interface AccessRefusal {
  readonly code:
    | "name_taken"
    | "too_many_tokens"
    | "too_many_made"
    | QuotaRefusal["code"]
    | "changing"
    | "unknown_token"
    | "unknown_maker";
  readonly reason: string;
}

/** Limits of the state. */
export const accessLimits = { tokenCount: 1_000, madeCount: 100 } as const;

const endedCountMax = 200;

/** The state of a cluster that has never changed it. */
export const emptyAccess: AccessState = { isClosed: false, tokens: [], quotas: [], seals: [] };

/** Tells whether a stored value has the form of a naming key. */
export function isNamingKey(value: unknown): value is string {
  return typeof value === "string" && /^[0-9a-f]{128}$/.test(value);
}

/** Tells whether a change makes or ends a secret. */
export function isOfSecrets({ step }: AccessChange): boolean {
  return step === "create" || step === "rotate" || step === "revoke";
}

/**
 * Applies a change.
 *
 * @param atMicros The time of its log entry.
 * @param memberIds Those of the cluster.
 * @param protocol The recorded cluster version.
 */
export function withAccess(
  state: AccessState,
  change: AccessChange,
  atMicros: number,
  memberIds: readonly number[] = [],
  protocol = 0,
): AccessState | AccessRefusal {
  switch (change.step) {
    case "quota":
      return withQuota(state, change, protocol);
    case "seal":
      return withSeal(state, change, { atMicros, memberIds });
    default: {
      const { revokedIds = [] } = state;
      if (change.step === "create" && revokedIds.includes(change.token.id)) return state;
      const living = state.tokens.filter((token) => (token.expiresAtMicros ?? Infinity) > atMicros);
      const tokens = changedTokens(living, change, atMicros);
      if ("code" in tokens) return tokens;
      const gone = change.step === "revoke"
        ? living.filter((token) => !tokens.includes(token))
        : [];
      const next: AccessState = {
        ...withTokens(state, tokens, protocol >= 20 ? atMicros : undefined),
        revokedIds: [...revokedIds, ...gone.map(({ id }) => id)].slice(-accessLimits.tokenCount),
        isClosed: state.isClosed || tokens.length > 0,
      };
      return change.step === "revoke" ? withExpiredRevoked(next, change) : next;
    }
  }
}

type Revocation = Extract<AccessChange, { step: "revoke" }>;

function isRevokedBy(
  token: Pick<MadeToken, "id" | "makers">,
  { id, withMade }: Revocation,
): boolean {
  return token.id === id || (withMade && token.makers.includes(id));
}

/** Forgets the secrets of the expired tokens that a revocation covers. Before protocol 20 none is recorded. */
function withExpiredRevoked(state: AccessState, change: Revocation): AccessState {
  const { endedTokens = [], revokedIds = [] } = state;
  const gone = endedTokens.filter((token) => token.expired && isRevokedBy(token, change));
  if (gone.length === 0) return state;
  return {
    ...state,
    endedTokens: endedTokens.map((token) =>
      gone.includes(token) ? { id: token.id, name: token.name, makers: token.makers } : token
    ),
    revokedIds: [...revokedIds, ...gone.map(({ id }) => id)].slice(-accessLimits.tokenCount),
  };
}

/**
 * Replaces the tokens, and keeps the names of those that are gone, because writes record only IDs.
 *
 * @param nowMicros If given, it also keeps the digests of those that have expired by then.
 */
export function withTokens(
  state: AccessState,
  tokens: readonly MadeToken[],
  nowMicros = -Infinity,
): AccessState {
  const ids = new Set(tokens.map(({ id }) => id));
  const ended = state.tokens.filter(({ id }) => !ids.has(id))
    .map((token): EndedToken => {
      const { id, name, makers, digest, rights, expiresAtMicros: atMicros = Infinity } = token;
      const fromMicros = token.renewedAtMicros ?? token.createdAtMicros;
      return {
        id,
        name,
        makers,
        ...atMicros <= nowMicros && { expired: { digest, rights, fromMicros, atMicros } },
      };
    });
  if (ended.length === 0) return { ...state, tokens };
  const endedTokens = [...state.endedTokens ?? [], ...ended].slice(-endedCountMax);
  return { ...state, tokens, endedTokens };
}

function changedTokens(
  tokens: readonly MadeToken[],
  change: Exclude<AccessChange, { step: "quota" | "seal" }>,
  atMicros: number,
): readonly MadeToken[] | AccessRefusal {
  if (change.step === "create") return withToken(tokens, change.token);
  if (change.step === "use") {
    const ids = new Set(change.ids);
    return tokens.map((token) =>
      ids.has(token.id)
        ? { ...token, usedAtMicros: Math.max(token.usedAtMicros ?? 0, change.atMicros) }
        : token
    );
  }
  if (change.step === "revoke") return tokens.filter((token) => !isRevokedBy(token, change));
  const known = tokens.find(({ id }) => id === change.id);
  if (known === undefined) return { code: "unknown_token", reason: "There is no such token" };
  if (change.step === "rotate" && known.digest === change.digest) return tokens;
  if (change.by !== undefined && !tokens.some(({ id }) => id === change.by)) return makerGone;
  if (change.step === "limit") {
    // The previous change may come from a cluster whose clock is ahead.
    const limitedAtMicros = Math.max(atMicros, (known.limitedAtMicros ?? 0) + 1);
    return withLimit(tokens, { ...change, limitedAtMicros });
  }
  if (known.digest !== change.from) {
    return { code: "changing", reason: "The token was rotated concurrently" };
  }
  const { expiresAtMicros } = change;
  const oldEndMicros = expiresAtMicros === undefined ? Infinity : known.expiresAtMicros ?? Infinity;
  const untilMicros = Math.min(atMicros + change.keepOldMicros, oldEndMicros);
  const old = { digest: known.digest, untilMicros };
  const rotated = {
    ...known,
    ...expiresAtMicros !== undefined && { expiresAtMicros, renewedAtMicros: atMicros },
    digest: change.digest,
    old: change.keepOldMicros > 0 ? old : undefined,
  };
  return tokens.map((token) => token === known ? rotated : token);
}

/** Gives a token a rate limit, which also binds its descendants within its tenant. A later limit stays. */
export function withLimit(
  tokens: readonly MadeToken[],
  { id, requestsPerSecond, limitedAtMicros = 0 }: TokenLimit,
): readonly MadeToken[] {
  const known = tokens.find((token) => token.id === id);
  if (known === undefined || (known.limitedAtMicros ?? 0) > limitedAtMicros) return tokens;
  return tokens.map((token) => {
    if (token === known) return { ...token, requestsPerSecond, limitedAtMicros };
    if (token.tenant !== known.tenant || !token.makers.includes(id)) return token;
    const makerRates = (token.makerRates ?? []).filter(([maker]) => maker !== id);
    if (requestsPerSecond !== undefined) makerRates.push([id, requestsPerSecond]);
    return { ...token, makerRates: makerRates.length === 0 ? undefined : makerRates };
  });
}

const makerGone: AccessRefusal = {
  code: "unknown_maker",
  reason: "The requesting token was revoked, or has expired",
};

function withToken(
  tokens: readonly MadeToken[],
  token: MadeToken,
): readonly MadeToken[] | AccessRefusal {
  const { name, makers, tenant } = token;
  if (tokens.some(({ id }) => id === token.id)) return tokens;
  if (makers.length > 1 && !tokens.some(({ id }) => id === makers[0])) return makerGone;
  if (tokens.some((other) => other.name === name)) {
    return { code: "name_taken", reason: `A token named ${name} already exists` };
  }
  if (tokens.length >= accessLimits.tokenCount) {
    return { code: "too_many_tokens", reason: `The limit of ${tokens.length} tokens is reached` };
  }
  // A tenant is one maker: else its tokens would make more of them.
  const made = tokens.filter((other) =>
    tenant === token.id
      ? other.makers[0] === makers[0]
      : other.tenant === tenant && other.id !== tenant
  );
  if (made.length >= accessLimits.madeCount) {
    return {
      code: "too_many_made",
      reason: `The issuer has reached its limit of ${made.length} tokens`,
    };
  }
  const maker = tenant === token.id ? undefined : tokens.find(({ id }) => id === makers[0]);
  const makerRates = maker === undefined ? [] : ratesOf(maker);
  return [...tokens, makerRates.length === 0 ? token : { ...token, makerRates }];
}

/** Returns all rates that bind a token, with the id of the token that has each. */
export function ratesOf(token: MadeToken): NonNullable<MadeToken["makerRates"]> {
  const { id, requestsPerSecond, makerRates = [] } = token;
  return requestsPerSecond === undefined ? makerRates : [[id, requestsPerSecond], ...makerRates];
}

/** Seals that are broken, or of members that are gone, stay for 30 days. */
export const endedSealMicros: number = 30 * 86_400_000_000;
const goneSealCountMax = 256;

function withSeal(
  state: AccessState,
  { seal, after, isBroken }: Extract<AccessChange, { step: "seal" }>,
  { atMicros, memberIds }: { readonly atMicros: number; readonly memberIds: readonly number[] },
): AccessState | AccessRefusal {
  const own = state.seals.filter(({ nodeId }) => nodeId === seal.nodeId);
  const last = own.find((kept) => kept.isBroken !== true);
  if (last?.digest !== after) {
    return { code: "changing", reason: "The cluster has a different audit seal" };
  }
  // Only the first break of a member is kept: later ones must not push it out.
  const broken = isBroken && last !== undefined && own.length === 1
    ? [{ ...last, isBroken, endedAtMicros: atMicros }]
    : [];
  const isGone = ({ nodeId }: AuditSeal) => nodeId !== seal.nodeId && !memberIds.includes(nodeId);
  const seals = [...state.seals.filter((kept) => kept !== last), ...broken, seal]
    .map((kept) => isGone(kept) ? { endedAtMicros: atMicros, ...kept } : kept)
    .filter(({ endedAtMicros = atMicros }) => atMicros - endedAtMicros < endedSealMicros);
  const tooMany = seals.filter(isGone).slice(0, -goneSealCountMax);
  return { ...state, seals: seals.filter((kept) => !tooMany.includes(kept)) };
}
