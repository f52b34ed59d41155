/**
 * Keeps the retries of a write from being applied by a second cluster.
 *
 * Each attempt names a retry scope. A cluster in another scope returns the recorded result if it has one, and otherwise
 * refuses. The write then moves to that scope only if no earlier attempt is in doubt. A write that knows no scope asks
 * for one, and is not executed until it names it.
 *
 * @module
 */
import { AnkyloError } from "../core/errors.ts";
import { classified, failureOf, isFinal } from "../core/failures.ts";
import { now } from "../core/time.ts";
import type { Reply } from "../http/transport.ts";
import type { Warning } from "../types.ts";
import type { WarningReporter } from "../core/warning_reporter.ts";

/** The scope that a response states. */
interface StatedScope {
  readonly id: string;
  /** The time of the promotion or restore that began it, on this client's clock. */
  readonly beganAt: number;
}

/** The scope in which the new writes of a token begin. */
interface KnownScope {
  readonly token: string | undefined;
  id: string | undefined;
  /** Until then, writes do not ask for a scope, because a proxy has removed it from a response. */
  hiddenUntil?: number;
}

const header = "ankylo-retry-scope";
/** An attempt that a promotion overtakes by more than this may have been sent elsewhere first, by a proxy. */
const transitMsMax = 1_000;
const hiddenMs = 60_000;
const moveCountMax = 4;
const repeatableCountMax = 1_024;

const hiddenWarning: Warning = {
  code: "retry_scope_hidden",
  message: "A proxy hides the response header Ankylo-Retry-Scope, so a write whose outcome is " +
    "unknown is not retried. Let it pass that header, and expose it to browsers",
};

/** What one client knows about scopes. */
export class RetryScopes {
  #known: KnownScope = { token: undefined, id: undefined };
  readonly #urlCount: number;
  readonly #repeatable = new Map<string, ScopedWrite>();
  readonly #warnings: WarningReporter;

  constructor(urlCount: number, warnings: WarningReporter) {
    this.#warnings = warnings;
    this.#urlCount = urlCount;
  }

  /** Begins a write. @param key Set if the caller may send the write again with this `Idempotency-Key`. */
  begin(token: string | undefined, key?: string): ScopedWrite {
    if (token !== this.#known.token) this.#known = { token, id: undefined };
    const write = new ScopedWrite(this.#known, this.#urlCount, this.#warnings);
    if (key === undefined) return write;
    const earlier = this.#repeatable.get(key);
    if (earlier?.isInDoubt) return earlier;
    this.#repeatable.set(key, write);
    const [oldest] = this.#repeatable.keys();
    if (this.#repeatable.size > repeatableCountMax) this.#repeatable.delete(oldest);
    return write;
  }
}

/** The attempts of one write. */
export class ScopedWrite {
  /** The error with which the write ends if no cluster knows it. Set once one has refused it in doubt. */
  outcome: AnkyloError | undefined;
  readonly #known: KnownScope;
  readonly #urlCount: number;
  readonly #warnings: WarningReporter;
  #scope: string | undefined;
  #stated: StatedScope | undefined;
  /** Set once an attempt may have been applied. */
  #isInDoubt = false;
  /** Set if the attempt only asks for the scope. */
  #isAsking = false;
  #sentAt = 0;
  #moveCount = 0;
  #refusalCount = 0;

  constructor(known: KnownScope, urlCount: number, warnings: WarningReporter) {
    this.#warnings = warnings;
    this.#known = known;
    this.#urlCount = urlCount;
    this.#scope = known.id;
  }

  get isInDoubt(): boolean {
    return this.#isInDoubt;
  }

  /** True if the last response came from a cluster that cannot know an attempt in doubt. */
  get isStranded(): boolean {
    return this.#stated !== undefined && this.#isInDoubt;
  }

  /** Begins an attempt, and adds its headers. */
  attempt(headers: Record<string, string>): void {
    this.#sentAt = now();
    this.#stated = undefined;
    this.#isAsking = this.#scope === undefined &&
      this.#sentAt >= (this.#known.hiddenUntil ?? -Infinity);
    if (this.#scope !== undefined) headers[header] = this.#scope;
    else if (this.#isAsking) {
      headers.prefer = headers.prefer ? `${headers.prefer}, retry-scope` : "retry-scope";
    }
  }

  /** Notes the response to the attempt. */
  received({ headers }: Reply): void {
    const text = headers.get(header);
    if (text === null) return;
    const ageMs = Number(/; age=(\d+)/.exec(text)?.[1] ?? Infinity);
    this.#stated = { id: text.split(";")[0], beganAt: now() - ageMs };
    this.#known.id = this.#stated.id;
  }

  /**
   * Notes the failure of the attempt.
   *
   * @returns True if the write has moved to the server's scope, and should be sent there again at once.
   * @throws {AnkyloError} `unknown` if no further attempt can find out what has happened.
   */
  failed(error: AnkyloError): boolean {
    const stated = this.#stated;
    const { kind, isInDoubt } = failureOf(error);
    if (isInDoubt) {
      // Even a refused connection proves nothing, since `fetch` may have sent the request twice.
      this.#isInDoubt ||= !this.#isAsking;
      // The cluster may be gone. A write that only asks it for its scope can still move to its successor.
      if (!error.problem?.code) this.#known.id = undefined;
      // Without a scope, another cluster would execute a retry.
      if (this.#isInDoubt && this.#scope === undefined) throw unknownOutcome(error);
    }
    if (stated === undefined) {
      // A gateway may have replaced the body as well as the headers.
      if (error.problem?.status !== 428) return false;
      this.#known.hiddenUntil = now() + hiddenMs;
      this.#warnings.reportOnce(this.#known, header, hiddenWarning);
      return ++this.#moveCount <= moveCountMax;
    }
    if (kind !== "wrongScope") {
      // Such a failure says nothing about an attempt on another cluster.
      if (isFinal(error) && this.isStranded) throw unknownOutcome(error);
      return false;
    }
    if (this.#scope !== undefined && stated.beganAt > this.#sentAt + transitMsMax) {
      this.#isInDoubt = true;
    }
    if (this.#isInDoubt) {
      // Another URL may still lead to the original cluster.
      this.outcome = unknownOutcome(error);
      if (++this.#refusalCount > this.#urlCount) throw this.outcome;
      return false;
    }
    this.#scope = stated.id;
    return ++this.#moveCount <= moveCountMax;
  }
}

function unknownOutcome(cause: AnkyloError): AnkyloError {
  const detail =
    "The write may or may not have been applied: an attempt got no response, and the cluster " +
    "that responds now may not know its outcome. Read the data before you repeat the write";
  const problem = { status: 504, code: "outcome_unknown", detail };
  const error = new AnkyloError("unknown", detail, problem, cause);
  return classified(error, "unreachable", { ...failureOf(cause), isInDoubt: true });
}
