/**
 * A thread's cache of verified JWTs.
 *
 * An entry is verified again after a minute, so a JWT stops working once its issuer withdraws the key. Dropping an entry
 * ends nothing: a {@linkcode JwtCaller} finds out by itself that it has ended.
 *
 * @module
 */
import type { Clock } from "../../../../storage/env/mod.ts";
import { RequestError } from "../../../formats/errors.ts";
import type { Caller } from "../caller.ts";
import type { JwtLogin, JwtVerification } from "../../context/jwt_verdict.ts";
import { refusal } from "./verifier.ts";

/** A JWT in the cache. */
export interface CachedLogin {
  /** `Bearer JWT`. */
  readonly authorization: string;
  readonly login: JwtLogin;
  /** It needs another verification from then on. On the monotonic clock. */
  staleAtMs: number;
  caller: JwtCaller | undefined;
}

const entryCountMax = 10_000;
/** Of all JWTs together. */
const lengthMax = 8 * 1_048_576;
const freshMs = 60_000;
/** More than can wait for the keys of all issuers, so only a stalled verifier reaches it. */
const pendingCountMax = 8_192;
/** Requests that join a verification in progress. They hold no request slot. */
const waiterCountMax = 4_096;
/** The end of the signature is the key, because hashing a whole JWT would slow down every request. */
const keyLength = 24;

/** Tells whether a bearer token has the form of a JWT, signed or not. */
export function isJwt(token: string): boolean {
  return /^e[\w-]+\.[\w-]+\.[\w-]*$/.test(token);
}

/** Thrown for a JWT that is not in the cache, or a secret that may be new. Authenticate again once `verified` has resolved. */
export class PendingLoginError extends Error {
  override readonly name = "PendingLoginError";
  /** Rejects with a {@linkcode RequestError}. */
  readonly verified: Promise<void>;

  constructor(verified: Promise<void>) {
    super("The token is being verified");
    this.verified = verified;
  }
}

/** Acts as a named token, until that token's secret or the JWT ends. */
export class JwtCaller implements Caller {
  readonly id: string;
  readonly tenant: string;
  readonly rights: Caller["rights"];
  readonly jwt: JwtLogin;
  readonly named: Caller;
  readonly #clock: Pick<Clock, "wallMicros">;

  constructor(named: Caller, jwt: JwtLogin, clock: Pick<Clock, "wallMicros">) {
    this.id = named.id;
    this.tenant = named.tenant;
    this.rights = named.rights;
    this.jwt = jwt;
    this.named = named;
    this.#clock = clock;
  }

  get made(): Caller["made"] {
    return this.named.made;
  }

  get endsAtMicros(): number {
    return Math.min(this.named.endsAtMicros ?? Infinity, this.jwt.endsAtMicros);
  }

  get isEnded(): boolean {
    return this.named.isEnded === true || this.#clock.wallMicros() >= this.jwt.endsAtMicros;
  }
}

/** Caches verified JWTs. Refused ones are not kept, so they cannot displace any. */
export class JwtLogins {
  readonly #verifier: JwtVerification;
  readonly #clock: Pick<Clock, "monotonicMs" | "wallMicros">;
  /** In the order of their last verification. */
  readonly #entries = new Map<string, CachedLogin>();
  /** By header. Concurrent requests share one verification. */
  readonly #pending = new Map<string, Promise<void>>();
  /** Counted apart, so that forged JWTs and unknown keys lock out nobody who has logged in. */
  readonly #waiterCounts = { cached: 0, new: 0 };
  #length = 0;

  constructor(
    verifier: JwtVerification,
    clock: Pick<Clock, "monotonicMs" | "wallMicros">,
  ) {
    this.#verifier = verifier;
    this.#clock = clock;
  }

  /** Returns the entry of a header, unless it needs a verification. */
  find(authorization: string, nowMs: number): CachedLogin | undefined {
    const entry = this.#entryOf(authorization);
    if (entry === undefined || nowMs >= entry.staleAtMs) return undefined;
    return this.#clock.wallMicros() < entry.login.endsAtMicros ? entry : undefined;
  }

  /** Verifies a JWT, and caches it. @throws {RequestError} */
  async verify(jwt: string): Promise<void> {
    const pending = this.#pending.get(jwt);
    if (pending === undefined) {
      if (this.#pending.size >= pendingCountMax) throw tooManyWaiters();
      const verified = this.#verify(jwt).finally(() => this.#pending.delete(jwt));
      this.#pending.set(jwt, verified);
      return await verified;
    }
    const kind = this.#entryOf(`Bearer ${jwt}`) === undefined ? "new" : "cached";
    if (this.#waiterCounts[kind] >= waiterCountMax) throw tooManyWaiters();
    this.#waiterCounts[kind]++;
    await pending.finally(() => this.#waiterCounts[kind]--);
  }

  #entryOf(authorization: string): CachedLogin | undefined {
    const entry = this.#entries.get(authorization.slice(-keyLength));
    return entry?.authorization === authorization ? entry : undefined;
  }

  async #verify(jwt: string): Promise<void> {
    const authorization = `Bearer ${jwt}`;
    const key = authorization.slice(-keyLength);
    const known = this.#entryOf(authorization);
    const login = await this.#verifier.verify(jwt, known !== undefined);
    if (known !== undefined) this.#drop(key);
    if ("code" in login) throw new RequestError(login.code, login.message, login.details);
    const leftMs = (login.endsAtMicros - this.#clock.wallMicros()) / 1_000;
    if (leftMs <= 0) throw refusal("has expired");
    const nowMs = this.#clock.monotonicMs();
    const staleAtMs = nowMs + Math.min(freshMs, leftMs);
    this.#drop(key);
    this.#entries.set(key, { authorization, login, staleAtMs, caller: known?.caller });
    this.#length += authorization.length;
    for (const [oldKey, old] of this.#entries) {
      const isFull = this.#entries.size > entryCountMax || this.#length > lengthMax;
      if (!isFull && nowMs < old.staleAtMs + 10 * freshMs) break;
      this.#drop(oldKey);
    }
  }

  #drop(key: string): void {
    this.#length -= this.#entries.get(key)?.authorization.length ?? 0;
    this.#entries.delete(key);
  }
}

function tooManyWaiters(): RequestError {
  return new RequestError("overloaded", "Too many requests wait for a JWT check; retry later");
}
