/**
 * Finds the secrets of tokens that expire, or have expired, while a client uses them.
 *
 * Uses are recorded by digest, and only for secrets that the cluster has issued. A caller who merely knows the ID of
 * a token therefore cannot cause a report, and the memory is bounded by the number of tokens.
 *
 * @module
 */
import type { AccessState } from "../../node/mod.ts";
import { type CredentialExpiry, isExpiring } from "../../telemetry/credential_expiry.ts";

/** The tokens that a thread knows. */
export type KnownTokens = Pick<AccessState, "tokens" | "endedTokens">;

/** A secret with an expiry time, which may have passed. */
interface TimedSecret {
  readonly kind: "token" | "old_secret";
  readonly id: string;
  readonly name: string;
  readonly digest: string;
  readonly startsAtMs: number;
  readonly endsAtMs: number;
  /** The last use that the meta group has recorded, rounded down to the hour. */
  readonly usedAtMs?: number;
}

/** The last use of secrets by digest, in cluster time. */
export type SecretUses = ReadonlyMap<
  string,
  { readonly atMs: number; readonly isRejected: boolean }
>;

/** A token is in use for a twelfth of its lifetime after a request, within these bounds. The upper covers a daily job. */
const idleMsMin = 30_000;
const idleMsMax = 25 * 3_600_000;
/** The status must recover soon after the clients have switched to a new secret. */
const oldSecretIdleMs = 60_000;
const rejectedIdleMsMax = 300_000;

/** Returns the digest under which the uses of an issued secret count: the attempts of a creation share one. */
export function reportedDigest(
  { tokens, endedTokens = [] }: KnownTokens,
  digest: string,
): string | undefined {
  const token = tokens.withDigest(digest);
  const secrets = token ? [token, token.old] : endedTokens.map(({ expired }) => expired);
  return secrets.find((one) => one?.digest === digest || one?.otherDigests?.includes(digest))
    ?.digest;
}

/** Yields all secrets with an expiry time. Revoked ones are not among them. */
function* timedSecrets({ tokens, endedTokens = [] }: KnownTokens): Generator<TimedSecret> {
  for (const token of tokens) {
    const { id, name, digest, old, expiresAtMicros = Infinity, usedAtMicros = -Infinity } = token;
    const startsAtMs = (token.renewedAtMicros ?? token.createdAtMicros) / 1_000;
    const endsAtMs = expiresAtMicros / 1_000;
    if (endsAtMs < Infinity) {
      yield {
        kind: "token",
        id,
        name,
        digest,
        startsAtMs,
        endsAtMs,
        usedAtMs: usedAtMicros / 1_000,
      };
    }
    if (old === undefined) continue;
    const untilMs = Math.min(endsAtMs, old.untilMicros / 1_000);
    yield { kind: "old_secret", id, name, digest: old.digest, startsAtMs, endsAtMs: untilMs };
  }
  for (const { id, name, expired } of endedTokens) {
    if (expired === undefined) continue;
    const [startsAtMs, endsAtMs] = [expired.fromMicros / 1_000, expired.atMicros / 1_000];
    yield { kind: "token", id, name, digest: expired.digest, startsAtMs, endsAtMs };
  }
}

/** The uses of secrets with an expiry time. */
export class TokenExpiries {
  #uses = new Map<string, { readonly atMs: number; readonly isRejected: boolean }>();
  #keptCount = 0;

  get isEmpty(): boolean {
    return this.#uses.size === 0;
  }

  note(digest: string, use: { readonly atMs: number; readonly isRejected: boolean }): void {
    // Another thread may report a last accepted request after the first rejected one.
    if (use.isRejected || !this.#uses.get(digest)?.isRejected) this.#uses.set(digest, use);
  }

  /** Forgets the uses of unknown secrets, once the record has doubled. */
  sweep({ tokens, endedTokens = [] }: KnownTokens): void {
    if (this.#uses.size <= 2 * this.#keptCount) return;
    const expired = new Set(endedTokens.map(({ expired }) => expired?.digest));
    for (const digest of this.#uses.keys()) {
      if (!tokens.withDigest(digest) && !expired.has(digest)) this.#uses.delete(digest);
    }
    this.#keptCount = this.#uses.size;
  }

  /** Empties the record of an HTTP worker, and returns it for `add` on the main thread. */
  take(): SecretUses {
    const taken = this.#uses;
    this.#uses = new Map();
    return taken;
  }

  add(uses: SecretUses): void {
    for (const [digest, use] of uses) this.note(digest, use);
  }

  /** Returns the secrets in use that need attention, and of the others the one that ends first. */
  inUse(known: KnownTokens, nowMs: number): CredentialExpiry[] {
    const troubled: CredentialExpiry[] = [];
    let valid: CredentialExpiry | undefined;
    for (const secret of timedSecrets(known)) {
      const { kind, id, name, digest, startsAtMs, endsAtMs, usedAtMs = -Infinity } = secret;
      const isValid = kind === "token" && endsAtMs > nowMs && !isExpiring(secret, nowMs);
      if (isValid && endsAtMs >= (valid?.endsAtMs ?? Infinity)) continue;
      const { atMs = -Infinity, isRejected = false } = this.#uses.get(digest) ?? {};
      const idleMs = kind === "old_secret"
        ? oldSecretIdleMs
        : Math.min(idleMsMax, Math.max(idleMsMin, (endsAtMs - startsAtMs) / 12));
      if (endsAtMs <= nowMs) {
        if (!isRejected || nowMs - atMs >= Math.min(idleMs, rejectedIdleMsMax)) continue;
        troubled.push({ kind, name, ...kind === "token" && { id }, endsAtMs, state: "rejected" });
      } else if (nowMs - Math.max(atMs, usedAtMs) < idleMs) {
        if (isValid) valid = { kind, name, endsAtMs, state: "valid" };
        else troubled.push({ kind, name, endsAtMs, state: "expiring" });
      }
    }
    return troubled.concat(valid ?? []);
  }
}
