/**
 * Access tokens in `Authorization: Bearer`: those given by flag or file, and those made at run time.
 *
 * A header that was seen before is found in a map. Any other token is found by its digest, so the time of an
 * answer reveals nothing about it. The digest of a given token, which may be a weak one, begins with a secret
 * of this process.
 *
 * A given token named `db.NAME` opens the database NAME of Deno KV, and nothing else.
 *
 * A verified client certificate stands for the token that has its common name, unless a tenant or a sign-up service
 * has issued that. A given token takes precedence.
 *
 * A verified JWT stands for the token that its rule names, which is never a given one or a tenant's. See `jwt/`.
 *
 * Invariants:
 *
 *  1. A secret has one {@linkcode Caller} for as long as it counts. Then that is ended, with all it has open.
 *  2. An issued secret gets its caller at its first use. A change or an expiry touches only its own callers.
 *  3. The map of headers has one entry for each secret at most, and none for a secret that has ended.
 *
 * @module
 */
import { hash, randomBytes } from "node:crypto";
import {
  hasTrustedName,
  type MadeToken,
  secretEndsOf,
  type TokenChange,
  TokenTable,
} from "../../node/mod.ts";
import type { Timer } from "../../../storage/env/mod.ts";
import type { WorkerContext } from "../context/context.ts";
import { RequestError } from "../../formats/errors.ts";
import { type Caller, everybody, stranger } from "./caller.ts";
import { TokenCatchUp } from "./catch_up.ts";
import { type CachedLogin, isJwt, JwtCaller, JwtLogins, PendingLoginError } from "./jwt/logins.ts";
import { refusal } from "./jwt/verifier.ts";
import { Rights } from "./rights.ts";
import { reportedDigest, TokenExpiries } from "./token_expiries.ts";
import { derivedIdPrefix } from "./token_ids.ts";
import { TokenUses } from "./token_uses.ts";
import type { AccessToken } from "../../config/credentials.ts";
import { electionWaitMs } from "../../node/defaults.ts";

const bearer = /^bearer +(\S+) *$/i;
const issuedSecret = /^ank_([0-9a-f]{16})_[0-9a-f]{64}$/;
const headerLengthMax = 8_192;
/** The header of an issued token is shorter, and that of a JWT longer. */
const jwtHeaderLengthMin = 128;
/** The time of the cluster is asked this often. In between the monotonic clock stands in. */
const lookMs = 1_000;
const waitMsMin = 3_000;

/** Dependencies of an {@linkcode Authenticator}. */
export type AuthenticatorContext = Pick<
  WorkerContext,
  "cluster" | "clock" | "closing" | "config" | "jwtVerifier"
>;

type Holder = { -readonly [Name in keyof Caller]: Caller[Name] } & {
  /** Set for a secret that was issued by the API. */
  digest: string;
  /** Its key in the map of headers, once it has had one. */
  header: string;
  /** When its use is recorded next, on the monotonic clock. Never, unless the secret expires. */
  noteAtMs: number;
};

/** Recognizes access tokens. */
export class Authenticator {
  readonly uses: TokenUses;
  readonly expiries: TokenExpiries = new TokenExpiries();
  readonly #context: AuthenticatorContext;
  readonly #onEnded: () => void;
  readonly #byHeader = new Map<string, Holder>();
  /** By the name of the token. */
  readonly #byName = new Map<string, Holder>();
  /** Like `#byName`, without the given tokens. */
  readonly #byRule = new Map<string, Holder>();
  /** Set if JWTs are accepted. */
  readonly #logins: JwtLogins | undefined;
  readonly #catchUp: TokenCatchUp;
  /** By digest. */
  #given = new Map<string, Holder>();
  /** The digests of the given tokens that were retired. */
  #retired = new Set<string>();
  #hasUnconfirmed = false;
  /** Set once a wait for the cluster has timed out. */
  #hasWaitedInVain = false;
  /** The callers of the issued secrets that were used, by digest. */
  readonly #made = new Map<string, Holder>();
  /** Callers under a former derived ID, with their digests. Their open requests last as long as the token. */
  readonly #renamed = new Map<Holder, string>();
  /** Set while the API is open. */
  #anybody: Holder | undefined;
  #isShared = false;
  #isBehind = false;
  #waiting: PromiseWithResolvers<void> & { readonly timer: Timer } | undefined;
  /** The state that `#made` comes from. */
  #access: WorkerContext["cluster"]["access"] | undefined;
  #tokens = TokenTable.empty;
  /** The time of the cluster at the last look, and the first end of a secret after it. */
  #nowMicros = -Infinity;
  #nextEndMicros = Infinity;
  #lookAtMs = -Infinity;

  /** @param onEnded Called after callers have ended. */
  constructor(context: AuthenticatorContext, onEnded: () => void = () => {}) {
    this.#context = context;
    this.#onEnded = onEnded;
    this.#logins = context.jwtVerifier && new JwtLogins(context.jwtVerifier, context.clock);
    this.#catchUp = new TokenCatchUp(context);
    this.uses = new TokenUses(context, () => this.#clearCaches());
    this.renew(context.config.tokens);
    context.cluster.onAccess(() => this.look());
    context.closing.addEventListener("abort", () => this.#endWait(), { once: true });
  }

  /** Without tokens the API is open to everybody. */
  get isOpen(): boolean {
    return this.#anybody !== undefined;
  }

  /** True if the tokens have several tenants. */
  get isShared(): boolean {
    return this.#isShared;
  }

  /** True while the node may not know of all tokens and revocations. */
  get isBehind(): boolean {
    return this.#isBehind || this.#hasUnconfirmed;
  }

  /** True if there is a token from flag or file. */
  get hasGiven(): boolean {
    return this.#given.size + this.#retired.size > 0;
  }

  /** Tells whether a token from flag or file has a permission within a prefix. */
  hasGivenUnder(prefix: string): boolean {
    return this.#given.values().some(({ id }) =>
      rightsOf(id).granted.some((right) => right.prefix.startsWith(prefix))
    );
  }

  /** Takes other tokens from flag and file. */
  renew(tokens: readonly AccessToken[]): void {
    const before = this.#given;
    const { retired = [], listed = [] } = Object.groupBy(
      tokens,
      ({ standing }) => standing === "retired" ? "retired" : "listed",
    );
    this.#retired = new Set(retired.map(({ token }) => digestOf(token)));
    this.#hasUnconfirmed = listed.some(({ standing }) => standing === "unconfirmed");
    this.#given = new Map(listed.map(({ name: id, token, standing }) => {
      const digest = digestOf(token);
      const known = before.get(digest);
      const caller = known?.id === id ? known : holder({ ...stranger, id, tenant: id });
      caller.isUnconfirmed = standing === "unconfirmed";
      caller.rights = caller.isUnconfirmed ? stranger.rights : rightsOf(id);
      return [digest, caller];
    }));
    for (const [digest, caller] of before) {
      const now = this.#given.get(digest);
      if (now === caller || ![now, caller].every((one) => one?.id.startsWith(derivedIdPrefix))) {
        continue;
      }
      this.#renamed.set(caller, digest);
      before.delete(digest);
    }
    for (const [caller, digest] of this.#renamed) {
      if (this.#given.get(digest)?.id.startsWith(derivedIdPrefix)) continue;
      // Its successor ends below, which reports both.
      caller.isEnded = true;
      this.#renamed.delete(caller);
    }
    const gone = [...before].filter(([digest, caller]) => this.#given.get(digest) !== caller);
    this.#clearCaches();
    this.#changed(gone.map(([, caller]) => caller));
    this.look();
  }

  /**
   * Returns the holder of the token in an `Authorization` header.
   *
   * @param nowMs On the monotonic clock.
   * @param tokenName Selects the token if there is no header: a certificate's common name, or a default.
   * @throws {RequestError} `unauthorized` without a known token; `no_leader` while the node cannot tell.
   * @throws {PendingLoginError} for a JWT that must be verified first, or a secret that the node may not know yet.
   */
  callerOf(
    authorization: string | null,
    nowMs = this.#context.clock.monotonicMs(),
    tokenName?: string,
  ): Caller {
    if (nowMs >= this.#lookAtMs || this.#context.cluster.access !== this.#access) this.look();
    if (this.#anybody !== undefined) return this.#anybody;
    if (this.#logins !== undefined && (authorization?.length ?? 0) >= jwtHeaderLengthMin) {
      const cached = this.#logins.find(authorization ?? "", nowMs);
      if (cached !== undefined) return this.#jwtCallerOf(cached, nowMs);
    }
    const caller = authorization === null && tokenName !== undefined
      ? this.#byName.get(tokenName) ?? this.#findNamed(tokenName)
      : this.#byHeader.get(authorization ?? "") ?? this.#find(authorization, nowMs);
    if (caller instanceof JwtCaller) return caller;
    if (nowMs >= caller.noteAtMs) this.#noteUse(caller, nowMs);
    return caller;
  }

  /** Like `callerOf` for a token outside a header, with the waits that it needs. @throws {RequestError} */
  async logIn(token: string, nowMs = this.#context.clock.monotonicMs()): Promise<Caller> {
    try {
      return this.callerOf(`Bearer ${token}`, nowMs);
    } catch (error) {
      if (!(error instanceof PendingLoginError)) throw error;
      await error.verified;
      return await this.logIn(token, nowMs);
    }
  }

  /** Records that callers have streams open, which use their tokens without further requests. */
  noteOpen(streaming: ReadonlySet<unknown>): void {
    if (streaming.size === 0) return;
    const nowMs = this.#context.clock.monotonicMs();
    for (const one of streaming) {
      const { digest = "" } = (one instanceof JwtCaller ? one.named : one ?? {}) as Partial<Holder>;
      const caller = this.#made.get(digest);
      if (caller !== undefined && nowMs >= caller.noteAtMs) this.#noteUse(caller, nowMs);
    }
  }

  /**
   * Returns a wait for the node to hear from its cluster, if a header cannot be judged before. It is short.
   *
   * @param options.isForStatus An unconfirmed token suffices, so the node waits for its confirmation only once.
   */
  whenKnown(
    authorization: string | null,
    tokenName?: string,
    { isForStatus = false } = {},
  ): Promise<void> | undefined {
    const { clock, closing, cluster } = this.#context;
    const isNamed = authorization === null && tokenName !== undefined;
    const given = isNamed
      ? this.#givenNamed(tokenName)
      : this.#given.get(digestOf(tokenIn(authorization) ?? ""));
    const isUnknown = given === undefined
      ? isNamed ? this.#isBehind : this.#isUnknown(authorization)
      : given.isUnconfirmed && !(isForStatus && this.#hasWaitedInVain);
    if (closing.aborted || cluster.removal !== undefined || !isUnknown) return undefined;
    this.#waiting ??= {
      ...Promise.withResolvers<void>(),
      timer: clock.setTimer(electionWaitMs(this.#context.config, waitMsMin), () => {
        this.#hasWaitedInVain = true;
        this.#endWait();
      }),
    };
    return this.#waiting.promise;
  }

  /** Tells whether a name selects a token, or may do so while the node is behind. An expired token counts. */
  mayHave(name: string): boolean {
    const { isAccessBehind, access } = this.#context.cluster;
    const made = access.tokens.named(name);
    return isAccessBehind || this.#givenNamed(name) !== undefined ||
      (made !== undefined && hasTrustedName(made));
  }

  /** Returns the holder of the valid token of a name, without recording a use. */
  named(name: string): Caller | undefined {
    return this.#named(name);
  }

  /** Like `named`, for a certificate or the default token. */
  selected(name: string): Holder | undefined {
    const caller = this.#named(name);
    return caller?.made === undefined || hasTrustedName(caller.made) ? caller : undefined;
  }

  /** Follows the state of the cluster and its time. */
  look(): void {
    const { cluster, clock } = this.#context;
    const { access } = cluster;
    const nowMicros = cluster.nowMicros();
    const changes = access.tokens.changesSince(this.#tokens);
    const ending = nowMicros < this.#nextEndMicros
      ? []
      : access.tokens.withSecretEnding(this.#nextEndMicros, nowMicros);
    this.#access = access;
    this.#tokens = access.tokens;
    this.#nowMicros = nowMicros;
    this.#nextEndMicros = access.tokens.nextSecretEnd(nowMicros);
    if (changes.length + ending.length > 0) {
      this.#renewMade(
        changes.concat(ending.map((one) => ({ id: one.id, before: one, after: one }))),
      );
      this.expiries.sweep(access);
    }
    this.#isBehind = cluster.isAccessBehind;
    if (!this.isBehind) this.#endWait();
    const anybody = this.#anybody;
    if (!this.hasGiven && !access.isClosed && !this.#isBehind) {
      this.#anybody ??= holder(everybody);
    } else if (anybody !== undefined) {
      this.#anybody = undefined;
      anybody.isEnded = true;
      this.#onEnded();
    }
    this.uses.look(nowMicros);
    const leftMs = (this.#nextEndMicros - nowMicros) / 1_000;
    this.#lookAtMs = clock.monotonicMs() + Math.min(lookMs, leftMs);
  }

  #endWait(): void {
    this.#waiting?.timer.cancel();
    this.#waiting?.resolve();
    this.#waiting = undefined;
  }

  #isUnknown(authorization: string | null): boolean {
    if (!this.#isBehind) return false;
    if (!this.hasGiven && this.#access?.isClosed !== true) return true;
    const token = tokenIn(authorization);
    if (token === undefined || this.#given.has(digestOf(token))) return false;
    return token.startsWith(madePrefix) || (this.#logins !== undefined && isJwt(token));
  }

  /** Returns the error for a request that needs more than an unconfirmed token. */
  unconfirmedError(): RequestError {
    const { removal } = this.#context.cluster;
    if (removal !== undefined) return this.#behindError();
    return new RequestError(
      "no_leader",
      "Cannot authenticate: the node has not reached a leader since its start, so this root token " +
        "may have been retired; without a quorum, add a new token to its --access-token-file",
    );
  }

  #behindError(): RequestError {
    const { removal } = this.#context.cluster;
    const advice = this.hasGiven || this.#access?.isClosed === true
      ? ""
      : "; if another member has a root token, start this one with --access-token-file";
    const found = removal ??
      `the node has not received the current access tokens from its cluster${advice}`;
    const code = removal === undefined ? "no_leader" : "removed";
    return new RequestError(code, `Cannot authenticate: ${found}`);
  }

  #noteUse(caller: Holder, nowMs: number): void {
    caller.noteAtMs = nowMs + lookMs;
    this.#noteSecret(caller.digest, { isRejected: false });
  }

  /** Records a request with a secret that has no caller, if the cluster has issued it and not revoked it. */
  #noteRejection(digest = ""): void {
    this.#noteSecret(digest, { isRejected: true });
  }

  #noteSecret(digest: string, { isRejected }: { readonly isRejected: boolean }): void {
    const reported = this.#access && reportedDigest(this.#access, digest);
    const atMs = this.#context.cluster.nowMicros() / 1_000;
    if (reported !== undefined) this.expiries.note(reported, { atMs, isRejected });
  }

  #noteRejectedName(name: string): void {
    const ended = this.#access?.endedTokens?.find((one) => one.expired && one.name === name);
    this.#noteRejection((this.#tokens.named(name) ?? ended?.expired)?.digest);
  }

  #named(name: string): Holder | undefined {
    return this.#givenNamed(name) ?? this.#madeCaller(this.#tokens.named(name)?.digest);
  }

  #givenNamed(name: string): Holder | undefined {
    return this.#given.values().find(({ id }) => id === name);
  }

  #findNamed(name: string): Holder {
    if (this.#isBehind && this.#givenNamed(name) === undefined) throw this.#behindError();
    const caller = this.selected(name);
    if (caller === undefined) {
      this.#noteRejectedName(name);
      const message = "Authentication failed: the certificate's common name or " +
        "--etcd-default-token names no access token, or one that has expired or was revoked, " +
        "or one that a tenant or a sign-up service has issued";
      throw new RequestError("unauthorized", message);
    }
    if (caller.made !== undefined) this.uses.note(caller.id);
    this.#byName.set(name, caller);
    return caller;
  }

  #jwtCallerOf(cached: CachedLogin, nowMs: number): JwtCaller {
    const { login } = cached;
    const named = this.#byRule.get(login.tokenName) ?? this.#findForRule(login.tokenName);
    if (nowMs >= named.noteAtMs) this.#noteUse(named, nowMs);
    if (cached.caller?.named !== named) {
      cached.caller = new JwtCaller(named, login, this.#context.clock);
    }
    return cached.caller;
  }

  #findForRule(name: string): Holder {
    if (this.#isBehind) throw this.#behindError();
    const caller = this.#madeCaller(this.#tokens.named(name)?.digest);
    if (caller === undefined) {
      this.#noteRejectedName(name);
      throw refusal(
        `maps to the token ${name}, which does not exist, has expired, or is a root token`,
      );
    }
    if (caller.made !== undefined && !hasTrustedName(caller.made)) {
      throw refusal(
        `maps to the token ${name}, which a tenant has issued, or a sign-up service; issue it with a root token instead`,
      );
    }
    this.uses.note(caller.id);
    this.#byRule.set(name, caller);
    return caller;
  }

  #clearCaches(): void {
    this.#byRule.clear();
    this.#byHeader.clear();
    this.#byName.clear();
  }

  #find(authorization: string | null, nowMs: number): Holder | JwtCaller {
    if (this.#isUnknown(authorization)) throw this.#behindError();
    if (authorization === null) {
      throw new RequestError(
        "unauthorized",
        "Authentication required: send Authorization: Bearer <token>",
      );
    }
    const token = tokenIn(authorization);
    if (token === undefined) {
      throw new RequestError(
        "unauthorized",
        "Cannot read Authorization: it must be Bearer <token>",
      );
    }
    const digest = token.startsWith(madePrefix) ? hash("sha256", token) : "";
    const caller = this.#given.get(digestOf(token)) ?? this.#madeCaller(digest);
    if (caller === undefined && this.#logins !== undefined && isJwt(token)) {
      const cached = this.#logins.find(`Bearer ${token}`, nowMs);
      if (cached === undefined) throw new PendingLoginError(this.#logins.verify(token));
      return this.#jwtCallerOf(cached, nowMs);
    }
    if (caller === undefined) {
      const caughtUp = this.#mayBeNew(token, digest) && this.#catchUp.since(nowMs);
      if (caughtUp) throw new PendingLoginError(caughtUp);
      this.#noteRejection(digest);
      const found = this.#retired.has(digestOf(token))
        ? "the root token was retired when it was removed from the members' token files; " +
          "use a current one, or undo that with --reinstate-token, as the node's log advises"
        : isJwt(token)
        ? "the token looks like a JWT, but the node has no --jwt-issuers-file"
        : "the access token is unknown, has expired or was revoked";
      throw new RequestError("unauthorized", `Authentication failed: ${found}`);
    }
    if (caller.made !== undefined) this.uses.note(caller.id);
    // One spelling only: a client could fill the map with others.
    if (authorization === `Bearer ${token}`) {
      this.#byHeader.set(caller.header = authorization, caller);
    }
    return caller;
  }

  /** Tells whether a secret has the form of an issued one, and is not known to have ended. */
  #mayBeNew(token: string, digest: string): boolean {
    const id = issuedSecret.exec(token)?.[1];
    return id !== undefined && this.#tokens.withDigest(digest) === undefined &&
      this.#access?.endedTokens?.some((ended) => ended.id === id) !== true;
  }

  /** Returns the caller of an issued secret, if that is valid. */
  #madeCaller(digest = ""): Holder | undefined {
    const known = this.#made.get(digest);
    if (known !== undefined) return known;
    const made = this.#tokens.withDigest(digest);
    if (made === undefined) return undefined;
    const { id, tenant, rights } = made;
    const caller = holder({ id, tenant, rights: new Rights(rights), made });
    caller.digest = digest;
    if (!this.#extend(caller, made)) return undefined;
    this.#made.set(digest, caller);
    return caller;
  }

  /** Gives a caller the current terms of its token. Returns false if its secret has ended. */
  #extend(caller: Holder, made: MadeToken): boolean {
    const [, endsAtMicros = -Infinity] =
      secretEndsOf(made).find(([digest]) => digest === caller.digest) ?? [];
    if (endsAtMicros <= this.#nowMicros) return false;
    caller.made = made;
    caller.endsAtMicros = endsAtMicros;
    caller.noteAtMs = endsAtMicros === Infinity ? Infinity : -Infinity;
    return true;
  }

  #renewMade(changes: readonly TokenChange[]): void {
    const gone: Holder[] = [];
    for (const { before, after } of changes) {
      if (before === undefined) continue;
      // A name stands for the current secret.
      this.#byName.delete(before.name);
      this.#byRule.delete(before.name);
      for (const [digest] of secretEndsOf(before)) {
        const caller = this.#made.get(digest);
        if (caller === undefined || (after && this.#extend(caller, after))) continue;
        this.#made.delete(digest);
        this.#byHeader.delete(caller.header);
        gone.push(caller);
      }
    }
    this.#changed(gone);
  }

  /** Ends the callers that are gone. */
  #changed(gone: readonly Holder[]): void {
    this.#isShared = this.#hasSeveralTenants();
    for (const caller of gone) caller.isEnded = true;
    if (gone.length > 0) this.#onEnded();
  }

  /** It ends early, because a tenant has few tokens. */
  #hasSeveralTenants(): boolean {
    const tenants = new Set(this.#given.values().map(({ tenant }) => tenant));
    for (const { tenant, expiresAtMicros = Infinity } of this.#tokens) {
      if (expiresAtMicros > this.#nowMicros && tenants.add(tenant).size > 1) break;
    }
    return tenants.size > 1;
  }
}

/** Beginning of each token that is made at run time. */
export const madePrefix = "ank_";

/** Returns a caller of its own. All have one shape, which keeps the code that reads them fast. */
function holder({ id, tenant, rights, made }: Caller): Holder {
  return {
    id,
    tenant,
    rights,
    made,
    endsAtMicros: Infinity,
    isEnded: false,
    isUnconfirmed: false,
    digest: "",
    header: "",
    noteAtMs: Infinity,
  };
}

function tokenIn(authorization: string | null): string | undefined {
  if (authorization === null || authorization.length > headerLengthMax) return undefined;
  return bearer.exec(authorization)?.[1];
}

/** Also `db.` alone, as from a script whose variable was empty: it opens nothing. */
const databaseName = /^db\.(.*)$/;

/** Returns the rights of a token from flag or file. */
function rightsOf(tokenName: string): Rights {
  const [, database] = databaseName.exec(tokenName) ?? [];
  return database === undefined
    ? Rights.all
    : new Rights([{ prefix: `db/${database}/`, can: "write" }]);
}

/** Checks that a token opens a path. @throws {RequestError} `forbidden` */
export function checkReach(tokenName: string, path: string): void {
  const [, database] = databaseName.exec(tokenName) ?? [];
  if (database === undefined || `${path}/`.startsWith(`/db/${database}/`)) return;
  throw new RequestError(
    "forbidden",
    `Permission denied: the access token is valid only for the Deno KV database ${database}`,
  );
}

const secret = randomBytes(32).toString("hex");

function digestOf(token: string): string {
  return hash("sha256", secret + token);
}
