/**
 * Keeps the retries of a write from being applied by a second cluster.
 *
 * Each attempt names a retry scope. A cluster in another scope returns the recorded result if it has one, and otherwise
 * refuses. The write then moves to that scope only if no earlier attempt is in doubt. A write that knows no scope asks
 * for one, and is not executed until it names it. Servers before 0.4.0 ignore both.
 *
 * @module
 */
import { AnkyloError } from "../core/errors.ts";
import { classified, failureOf, isFinal } from "../core/failures.ts";
import { now } from "../core/time.ts";
import type { Warning } from "../types.ts";
import type { WarningReporter } from "../core/warning_reporter.ts";

/** The scope that a response states. */
interface StatedScope {
  readonly id: string;
  /** The time of the promotion or restore that began it, on this client's clock. */
  readonly beganAt: number;
  /** The scope of the cluster that it has replaced. */
  readonly previous: string | undefined;
}

/** The scope in which the new writes of a token begin. */
interface KnownScope {
  readonly token: string | undefined;
  id: string | undefined;
  /** Until then, writes do not ask for a scope, because a proxy has removed it from a response. */
  hiddenUntil?: number;
}

/** The attempts that may have been applied. */
interface Doubt {
  readonly firstSentAt: number;
  /** True if all of them ended with a refused connection. */
  isRefused: boolean;
}

const header = "ankylo-retry-scope";
/** The scope of no cluster, in which a write can only get its recorded result. */
const noScope = "0".repeat(24);
/** An attempt that a promotion overtakes by more than this may have been sent elsewhere first, by a proxy. */
const transitMsMax = 1_000;
/** The age of a scope is the difference between the clocks of two nodes. */
const ageErrorMsMax = 60_000;
const hiddenMs = 60_000;
const moveCountMax = 4;
const repeatableCountMax = 1_024;

const hiddenWarning: Warning = {
  code: "retry_scope_hidden",
  message: "A proxy hides the response header Ankylo-Retry-Scope, so a write that is retried on " +
    "another cluster may be applied twice. Let it pass that header, and expose it to browsers",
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
  #doubt: Doubt | undefined;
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
    return this.#doubt !== undefined;
  }

  /** True if the last response came from a cluster that cannot know an attempt in doubt. */
  get isStranded(): boolean {
    return this.#stated !== undefined && !this.#mayMoveTo(this.#stated);
  }

  /** Begins an attempt, and returns its headers. */
  attempt(headers: Record<string, string>): Record<string, string> {
    this.#sentAt = now();
    this.#stated = undefined;
    if (this.#scope !== undefined) return { ...headers, [header]: this.#scope };
    if (this.#sentAt < (this.#known.hiddenUntil ?? -Infinity)) return headers;
    return {
      ...headers,
      prefer: headers.prefer ? `${headers.prefer}, retry-scope` : "retry-scope",
    };
  }

  /** Notes the response to the attempt. */
  received({ headers }: Response): void {
    const text = headers.get(header);
    if (text === null) return;
    const ageMs = Number(/; age=(\d+)/.exec(text)?.[1] ?? Infinity);
    const previous = /; previous=(\w+)/.exec(text)?.[1];
    this.#stated = { id: text.split(";")[0], beganAt: now() - ageMs, previous };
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
      this.#doubt ??= { firstSentAt: this.#sentAt, isRefused: true };
      this.#doubt.isRefused &&= isConnectionRefused(error);
      // The cluster may be gone. A write that only asks it for its scope can still move to its successor.
      if (!error.problem?.code) this.#known.id = undefined;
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
      this.#doubt ??= { firstSentAt: this.#sentAt, isRefused: false };
    }
    if (this.#mayMoveTo(stated)) {
      // An attempt without a scope stays in doubt: an older node of this cluster may have executed it.
      this.#scope = stated.id;
    } else if (this.#scope === undefined) {
      this.#scope = noScope;
    } else {
      // Another URL may still lead to the original cluster.
      this.outcome = unknownOutcome(error);
      if (++this.#refusalCount > this.#urlCount) throw this.outcome;
      return false;
    }
    return ++this.#moveCount <= moveCountMax;
  }

  #mayMoveTo({ beganAt, previous }: StatedScope): boolean {
    if (this.#doubt === undefined) return true;
    // Even a refused connection proves nothing, since `fetch` may have sent the request twice.
    if (this.#scope !== undefined) return false;
    // Only an older release executes a write without a scope, and its successor names no previous scope.
    const { firstSentAt, isRefused } = this.#doubt;
    return previous !== undefined || beganAt + (isRefused ? 0 : ageErrorMsMax) < firstSentAt;
  }
}

function isConnectionRefused({ problem, message, cause }: AnkyloError): boolean {
  const failure = cause as { code?: string; cause?: { code?: string } } | undefined;
  const text = `${message} ${failure?.code} ${failure?.cause?.code}`;
  return problem === undefined && /ECONNREFUSED|connection ?refused/i.test(text);
}

function unknownOutcome(cause: AnkyloError): AnkyloError {
  const detail =
    "The write may or may not have been applied: an attempt got no response, and the cluster " +
    "that responds now cannot know its outcome. Read the data before you repeat the write";
  const problem = { status: 504, code: "outcome_unknown", detail };
  const error = new AnkyloError("unknown", detail, problem, cause);
  return classified(error, "unreachable", { ...failureOf(cause), isInDoubt: true });
}
