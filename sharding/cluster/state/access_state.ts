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
import { type EndedToken, type MadeToken, ratesOf, type TokenLimit } from "./made_token.ts";
import { type Quota, type QuotaChange, type QuotaRefusal, withQuota } from "./quota_state.ts";
import { sizeOf, TokenTable } from "./token_table.ts";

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

/** Stored and sent as JSON, in which the tokens are an array. */
export interface AccessState {
  /** Set for good by the first token. No node answers without a token then. */
  readonly isClosed: boolean;
  readonly tokens: TokenTable;
  /** The ids of the last revoked tokens. */
  readonly revokedIds?: readonly string[];
  /** The last revoked or expired tokens. Releases before 0.6.0 add none, so a command may depend only on `expired`. */
  readonly endedTokens?: readonly EndedToken[];
  /** Digests of the prefix and version of the last removals of tenants, which the catalog forgets. From protocol 20. */
  readonly removals?: readonly string[];
  /** In the order of their prefixes. */
  readonly quotas: readonly Quota[];
  readonly seals: readonly AuditSeal[];
}

/** A change of the state. */
export type AccessChange =
  | {
    readonly step: "create";
    readonly token: MadeToken;
    /** Set for the token that holds a tenant's name during its removal. It may exceed the limits. From protocol 20. */
    readonly isReservation?: true;
  }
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
  /**
   * Adds a secret for a retry of a token's creation. It replaces none, because the attempt whose response the client
   * has need not be the last to commit. From protocol 20.
   */
  | {
    readonly step: "reissue";
    readonly id: string;
    readonly request: string;
    readonly digest: string;
    /** As for a rotation. */
    readonly by?: string;
  }
  | {
    readonly step: "revoke";
    readonly id: string;
    readonly withMade: boolean;
    /** If given, the token stays unless this is its latest secret. From protocol 20. */
    readonly digest?: string;
  }
  /** Without a rate it removes the limit. From protocol 20. */
  | {
    readonly step: "limit";
    readonly id: string;
    readonly requestsPerSecond?: number;
    /** As for a rotation. */
    readonly by?: string;
  }
  | { readonly step: "use"; readonly ids: readonly string[]; readonly atMicros: number }
  /** Records the removal of a tenant. From protocol 20. */
  | { readonly step: "removal"; readonly digest: string }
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
    | "tenant_exists"
    | "too_many_tokens"
    | "too_many_made"
    | "tokens_too_large"
    | "tokens_reserved"
    | QuotaRefusal["code"]
    | "changing"
    | "unknown_token"
    | "unknown_maker";
  readonly reason: string;
}

/** Limits of the state. `madeCount` is what one tenant may issue, and `sizeBytes` bounds `TokenTable.sizeBytes`. */
export const accessLimits = { tokenCount: 25_000, madeCount: 100, sizeBytes: 16 << 20 } as const;

/** Returns the number of tokens that a cluster version allows. As many revoked IDs are kept. */
export function tokenCountMax(protocol = 0): number {
  return protocol >= 20 ? accessLimits.tokenCount : 1_000;
}

const endedCountMax = 200;
const removalCountMax = 25_000;
/** How far reservations may exceed the limit on tokens. Only removals that have failed leave theirs. */
const reservationCountMax = 1_000;
/** The lifetime of other idempotency records. */
const reissueMicrosMax = 600_000_000;
const reissueCountMax = 16;
/** Tenants issue no tokens beyond this part of the cluster's limits, so they cannot block a sign-up or an operator. */
const tenantsRatioMax = 0.8;

/** The state of a cluster that has never changed it. */
export const emptyAccess: AccessState = {
  isClosed: false,
  tokens: TokenTable.empty,
  quotas: [],
  seals: [],
};

/** Tells whether a stored value has the form of a naming key. */
export function isNamingKey(value: unknown): value is string {
  return typeof value === "string" && /^[0-9a-f]{128}$/.test(value);
}

/** Tells whether a change makes or ends a secret. */
export function isOfSecrets({ step }: AccessChange): boolean {
  return step === "create" || step === "reissue" || step === "rotate" || step === "revoke";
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
    case "removal": {
      const removals = (state.removals ?? []).concat(change.digest).slice(-removalCountMax);
      return { ...state, removals };
    }
    case "seal":
      return withSeal(state, change, { atMicros, memberIds });
    default: {
      const { revokedIds = [] } = state;
      if (change.step === "create" && revokedIds.includes(change.token.id)) return state;
      const living = state.tokens.without(state.tokens.expiredBy(atMicros).map(({ id }) => id));
      const tokens = changedTokens(living, change, { atMicros, protocol });
      if ("code" in tokens) return tokens;
      const gone = change.step === "revoke" ? tokens.changesSince(living) : [];
      const next: AccessState = {
        ...withTokens(state, tokens, protocol >= 20 ? atMicros : undefined),
        revokedIds: withRevokedIds(revokedIds, gone, protocol),
        isClosed: state.isClosed || tokens.size > 0,
      };
      return change.step === "revoke" ? withExpiredRevoked(next, change, protocol) : next;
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

function withRevokedIds(
  ids: readonly string[],
  gone: readonly Pick<MadeToken, "id">[],
  protocol: number,
): readonly string[] {
  if (gone.length === 0) return ids;
  return ids.concat(gone.map(({ id }) => id)).slice(-tokenCountMax(protocol));
}

/** Forgets the secrets of the expired tokens that a revocation covers. Before protocol 20 none is recorded. */
function withExpiredRevoked(state: AccessState, change: Revocation, protocol: number): AccessState {
  const { endedTokens = [], revokedIds = [] } = state;
  const gone = endedTokens.filter((token) => token.expired && isRevokedBy(token, change));
  if (gone.length === 0) return state;
  return {
    ...state,
    endedTokens: endedTokens.map((token) =>
      gone.includes(token) ? { id: token.id, name: token.name, makers: token.makers } : token
    ),
    revokedIds: withRevokedIds(revokedIds, gone, protocol),
  };
}

/**
 * Replaces the tokens, and keeps the names of those that are gone, because writes record only IDs.
 *
 * @param nowMicros If given, it also keeps the digests of those that have expired by then.
 */
export function withTokens(
  state: AccessState,
  tokens: TokenTable,
  nowMicros = -Infinity,
): AccessState {
  const ended = tokens.changesSince(state.tokens)
    .flatMap(({ before, after }) => before && !after ? [before] : [])
    .map((token): EndedToken => {
      const { id, name, makers, digest, otherDigests, rights } = token;
      const atMicros = token.expiresAtMicros ?? Infinity;
      const fromMicros = token.renewedAtMicros ?? token.createdAtMicros;
      return {
        id,
        name,
        makers,
        ...atMicros <= nowMicros &&
          {
            expired: { digest, ...otherDigests && { otherDigests }, rights, fromMicros, atMicros },
          },
      };
    });
  if (ended.length === 0) return { ...state, tokens };
  const endedTokens = [...state.endedTokens ?? [], ...ended].slice(-endedCountMax);
  return { ...state, tokens, endedTokens };
}

function changedTokens(
  tokens: TokenTable,
  change: Exclude<AccessChange, { step: "quota" | "removal" | "seal" }>,
  { atMicros, protocol }: { readonly atMicros: number; readonly protocol: number },
): TokenTable | AccessRefusal {
  if (change.step === "create") return withToken(tokens, change, protocol);
  if (change.step === "use") {
    return change.ids.reduce((table, id) => {
      const token = table.get(id);
      if (token === undefined || (token.usedAtMicros ?? -1) >= change.atMicros) return table;
      return table.with({ ...token, usedAtMicros: change.atMicros });
    }, tokens);
  }
  if (change.step === "revoke") {
    if (change.digest !== undefined && tokens.get(change.id)?.digest !== change.digest) {
      return tokens;
    }
    const descendants = change.withMade ? tokens.descendantsOf(change.id) : [];
    return tokens.without([change.id, ...descendants.map(({ id }) => id)]);
  }
  const known = tokens.get(change.id);
  if (known === undefined) return { code: "unknown_token", reason: "There is no such token" };
  if (change.step === "rotate" && known.digest === change.digest) return tokens;
  if (change.by !== undefined && !tokens.get(change.by)) return makerGone;
  if (change.step === "reissue") return withReissue(tokens, known, { ...change, atMicros });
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
  const { otherDigests, request: _, ...kept } = known;
  const old = { digest: known.digest, ...otherDigests && { otherDigests }, untilMicros };
  const rotated = {
    ...kept,
    ...expiresAtMicros !== undefined && { expiresAtMicros, renewedAtMicros: atMicros },
    digest: change.digest,
    old: change.keepOldMicros > 0 ? old : undefined,
  };
  return tokens.with(rotated);
}

function withReissue(
  tokens: TokenTable,
  known: MadeToken,
  { request, digest, atMicros }: Extract<AccessChange, { step: "reissue" }> & {
    readonly atMicros: number;
  },
): TokenTable | AccessRefusal {
  const otherDigests = [known.digest, ...known.otherDigests ?? []];
  if (otherDigests.includes(digest)) return tokens;
  const { id, name, claimedPrefix, createdAtMicros, usedAtMicros } = known;
  const isInUse = usedAtMicros !== undefined || tokens.descendantsOf(id).length > 0 ||
    (claimedPrefix !== undefined && tokens.under(claimedPrefix).length > 1);
  if (
    known.request !== request || isInUse || atMicros > createdAtMicros + reissueMicrosMax ||
    otherDigests.length > reissueCountMax
  ) return claimedPrefix === undefined ? nameTaken(name) : tenantTaken;
  return tokens.with({ ...known, digest, otherDigests });
}

/** Gives a token a rate limit, which also binds its descendants within its tenant. A later limit stays. */
export function withLimit(
  tokens: TokenTable,
  { id, requestsPerSecond, limitedAtMicros = 0 }: TokenLimit,
): TokenTable {
  const known = tokens.get(id);
  if (known === undefined || (known.limitedAtMicros ?? 0) > limitedAtMicros) return tokens;
  const bound = tokens.sharingWith(known.tenant).filter(({ makers }) => makers.includes(id));
  return bound.reduce((table, token) => {
    const makerRates = (token.makerRates ?? []).filter(([maker]) => maker !== id);
    if (requestsPerSecond !== undefined) makerRates.push([id, requestsPerSecond]);
    return table.with({ ...token, makerRates: makerRates.length === 0 ? undefined : makerRates });
  }, tokens.with({ ...known, requestsPerSecond, limitedAtMicros }));
}

const makerGone: AccessRefusal = {
  code: "unknown_maker",
  reason: "The requesting token was revoked, or has expired",
};

const tenantTaken: AccessRefusal = { code: "tenant_exists", reason: "The tenant has a token" };

function nameTaken(name: string): AccessRefusal {
  return { code: "name_taken", reason: `A token named ${name} already exists` };
}

function withToken(
  tokens: TokenTable,
  { token, isReservation }: Extract<AccessChange, { step: "create" }>,
  protocol: number,
): TokenTable | AccessRefusal {
  const { id, name, makers, tenant } = token;
  if (tokens.get(id)) return tokens;
  if (makers.length > 1 && !tokens.get(makers[0])) return makerGone;
  if (token.claimedPrefix !== undefined && tokens.under(token.claimedPrefix).length > 0) {
    return tenantTaken;
  }
  if (tokens.named(name)) return nameTaken(name);
  const isExempt = isReservation && tokens.size < tokenCountMax(protocol) + reservationCountMax;
  const refusal = isExempt ? undefined : limitRefusal(tokens, token, protocol);
  if (refusal !== undefined) return refusal;
  const maker = tenant === id ? undefined : tokens.get(makers[0]);
  const makerRates = maker === undefined ? [] : ratesOf(maker);
  return tokens.with(makerRates.length === 0 ? token : { ...token, makerRates });
}

function limitRefusal(
  tokens: TokenTable,
  token: MadeToken,
  protocol: number,
): AccessRefusal | undefined {
  const { id, makers: [maker], tenant } = token;
  if (tokens.size >= tokenCountMax(protocol)) {
    return { code: "too_many_tokens", reason: `The limit of ${tokens.size} tokens is reached` };
  }
  if (protocol >= 20 && tokens.sizeBytes + sizeOf(token) > accessLimits.sizeBytes) {
    const reason = "The permissions of all tokens have reached their limit of " +
      `${accessLimits.sizeBytes} bytes`;
    return { code: "tokens_too_large", reason };
  }
  if (tenant === id && protocol >= 20) return undefined;
  const usedRatio = Math.max(
    tokens.size / accessLimits.tokenCount,
    tokens.sizeBytes / accessLimits.sizeBytes,
  );
  if (protocol >= 20 && usedRatio >= tenantsRatioMax) {
    const reason = "The cluster's remaining tokens are reserved for sign-ups and administrators " +
      "of all keys";
    return { code: "tokens_reserved", reason };
  }
  // A tenant is one maker: else its tokens would make more of them.
  const { length } = tenant === id
    ? tokens.descendantsOf(maker).filter(({ makers }) => makers[0] === maker)
    : tokens.sharingWith(tenant);
  if (length < accessLimits.madeCount) return undefined;
  return { code: "too_many_made", reason: `The issuer has reached its limit of ${length} tokens` };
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
