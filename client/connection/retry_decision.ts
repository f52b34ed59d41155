/**
 * Decides what follows a failed attempt. It reads no clock and changes nothing, so a table can test it.
 *
 * @module
 */
import { AnkyloError } from "../core/errors.ts";
import { type FailureKind, failureOf } from "../core/failures.ts";
import { overloadDelayMs, pauseMsOf } from "../core/time.ts";

/** How persistent a request is. A call retries until its timeout, but a person should hear of a failure early. */
export interface RetryPolicy {
  /** The request has a deadline and a lane, and each attempt a time limit. It waits out an overload. */
  readonly isTimed: boolean;
  /** It carries the session, and reports its end. */
  readonly usesSession: boolean;
  /** Its first attempt goes to the leader or the nearest node. */
  readonly isRouted: boolean;
  /** It asks for the primary from its first attempt, and waits for no other request's search. */
  readonly insistsOnPrimary: boolean;
  /** Returns true to give up after a failure that is worth another attempt. */
  isLast(failure: AnkyloError, attemptCount: number): boolean;
}

/** What the failed attempts of a request add up to. */
export interface Progress {
  readonly attemptCount: number;
  /** Attempts that were followed by no pause. They do not lengthen the backoff. */
  readonly skippedCount: number;
  /** Attempts whose connection was refused or reset. They are no reason to give the next one more time. */
  readonly refusedCount: number;
  /** Attempts whose node answered no probe. */
  readonly silentCount: number;
  /** Rounds over the URLs that ended in a wait for an overloaded cluster. */
  readonly overloadCount: number;
  /** The longest `Retry-After` of this round over the URLs; undefined without a 429. */
  readonly retryAfterMs?: number;
  /** The failure of an attempt that may have been applied. The request ends with it, unless it learns its result. */
  readonly doubt?: AnkyloError;
  /** Set once an attempt may have reached a node. */
  readonly wasSent: boolean;
  /** Set from a certificate error until a node responds, with the URLs that have not been tried since. */
  readonly distrust?: { readonly error: AnkyloError; readonly untried: readonly string[] };
}

/** The facts about a failed attempt. */
export interface FailedAttempt {
  readonly error: AnkyloError;
  readonly url: string;
  readonly elapsedMs: number;
  /** Set if the client has ended it, at its time limit or because its node answered no probe. */
  readonly overdue?: "late" | "silent";
  /** Why it cannot have reached the node. */
  readonly unsent?: "certificate" | "unconnected";
  /** Set if routing chose its URL in place of the current one. */
  readonly isDetour?: boolean;
  /** The error with which a write ends, once a cluster that cannot know its outcome has refused it. */
  readonly outcome?: AnkyloError;
  /** Set if it asked for the primary, and none has turned out to be listed. The next attempt does not ask. */
  readonly isWithdrawn?: boolean;
  /** Set if its cluster is not the primary, and another request is already searching for that. */
  readonly isFollower?: boolean;
}

/** The request at the time of the decision. */
export interface Situation {
  readonly policy: RetryPolicy;
  readonly isWrite: boolean;
  /** The URLs that the request may ask. */
  readonly urls: readonly string[];
  /** Time until its deadline. */
  readonly leftMs: number;
  /** From 0 up to 1, for jitter. */
  readonly random: number;
}

/** The next step of a request. */
export type Decision =
  /** No other attempt can help. */
  | { readonly action: "throw"; readonly error: AnkyloError }
  /** Another attempt might help, but the request ends after the delay. */
  | {
    readonly action: "giveUp";
    readonly progress: Progress;
    readonly delayMs?: number;
    readonly error: AnkyloError;
    /** How long-running work is to treat the error. */
    readonly kind: FailureKind;
  }
  | {
    readonly action: "retry";
    readonly progress: Progress;
    /** Without one, the next attempt begins at once. */
    readonly delayMs?: number;
    /** The time that must then be left for it. */
    readonly reserveMs: number;
    /** Where it goes, in place of the current URL. */
    readonly url?: string;
  }
  /** Retries once the other request's search for the primary has ended. */
  | { readonly action: "follow"; readonly progress: Progress };

/** The policy of the client's calls. */
export const untilTimeout: RetryPolicy = {
  isTimed: true,
  usesSession: true,
  isRouted: true,
  insistsOnPrimary: false,
  isLast: () => false,
};

/** Returns the policy of a command, which asks the given URLs in turn until `isLast` returns true. */
export function untilLast(isLast: RetryPolicy["isLast"]): RetryPolicy {
  return { isTimed: false, usesSession: false, isRouted: false, insistsOnPrimary: true, isLast };
}

/** The progress of a request before its first failure. */
export const noProgress: Progress = {
  attemptCount: 0,
  skippedCount: 0,
  refusedCount: 0,
  silentCount: 0,
  overloadCount: 0,
  wasSent: false,
};

/** Returns the time for the next attempt. A dead node must not take all the time, nor a slow link end each attempt. */
export function attemptMsOf({ attemptCount, skippedCount, refusedCount }: Progress): number {
  return 1_000 * 2 ** (attemptCount - skippedCount - refusedCount);
}

/** Returns the progress once a node has responded. That node is trusted, so the request can still succeed there. */
export function afterResponse(progress: Progress): Progress {
  return { ...progress, wasSent: true, distrust: undefined };
}

/** Returns what a request does after a failed attempt. */
export function decide(before: Progress, failed: FailedAttempt, situation: Situation): Decision {
  const { error } = failed;
  const { kind, remedy } = failureOf(error);
  const { policy, urls, leftMs, random } = situation;
  // One address may refuse what another accepts, for example if it expects a proxy's headers.
  const isAddressRefused = remedy === "access" && !error.problem?.needs && failed.isDetour;
  if (remedy !== "retry" && !isAddressRefused) {
    // A node that checks the token or a quota, or a proxy, refuses without a look at earlier attempts.
    return { action: "throw", error: remedy === "none" ? error : before.doubt ?? error };
  }
  const progress = advanced(error.problem ? afterResponse(before) : before, failed, situation);
  const { attemptCount, doubt, distrust, retryAfterMs } = progress;
  if (!failed.isWithdrawn && policy.isLast(error, attemptCount)) {
    return { action: "giveUp", progress, error: doubt ?? error, kind };
  }
  // Each node has a role and limits of its own, so all are asked before a wait.
  const endsRound = attemptCount % urls.length === 0;
  const mustWait = retryAfterMs !== undefined && endsRound;
  const url = distrust?.untried[0];
  if (distrust && url === undefined) {
    const refusal = certificateError(distrust.error, progress);
    return { action: "giveUp", progress, error: refusal, kind: "unreachable" };
  }
  if (distrust && !mustWait) return { action: "retry", progress, reserveMs: 0, url };
  const skipped = { ...progress, skippedCount: progress.skippedCount + 1 };
  if (failed.isFollower) return { action: "follow", progress: skipped };
  const reserveMs = reserveMsOf(kind, failed, situation.isWrite && !doubt);
  if (kind === "notPrimary" && !endsRound) return { action: "retry", progress: skipped, reserveMs };
  if (!mustWait) {
    // The holder of a lock must hear of the failure when its lease ends, not later.
    const pauseMs = pauseMsOf(before.attemptCount - before.skippedCount, random);
    const delayMs = Math.min(pauseMs, Math.max(0, leftMs + 1));
    return { action: "retry", progress, delayMs, reserveMs };
  }
  const roundCount = progress.overloadCount;
  const delayMs = overloadDelayMs(retryAfterMs, { roundCount, leftMs, random });
  if (delayMs > leftMs) return { action: "giveUp", progress, delayMs, error: doubt ?? error, kind };
  const waited = { ...progress, overloadCount: roundCount + 1, retryAfterMs: undefined };
  return { action: "retry", progress: waited, delayMs, reserveMs, url };
}

function advanced(before: Progress, failed: FailedAttempt, { policy, urls }: Situation): Progress {
  const { error, overdue, unsent } = failed;
  const { kind, isInDoubt } = failureOf(error);
  // The 429 may be that of one operation in a batch.
  const retryAfterMs = kind === "overloaded" && policy.isTimed
    ? Math.max(before.retryAfterMs ?? 0, 1_000 * Number(error.problem?.retryAfter) || 0)
    : before.retryAfterMs;
  // A command has its own rule for when to stop, and its own advice.
  const begun = unsent === "certificate" && policy.isTimed ? { error, untried: urls } : undefined;
  const distrust = before.distrust ?? begun;
  return {
    ...before,
    attemptCount: before.attemptCount + 1,
    refusedCount: before.refusedCount + (error.problem || overdue ? 0 : 1),
    silentCount: before.silentCount + (overdue === "silent" ? 1 : 0),
    retryAfterMs,
    doubt: failed.outcome ?? before.doubt ?? (isInDoubt ? error : undefined),
    wasSent: before.wasSent || !unsent,
    distrust: distrust &&
      { error: distrust.error, untried: distrust.untried.filter((url) => url !== failed.url) },
  };
}

/**
 * A write that the deadline cuts short would turn a definite failure into an unknown outcome. Only contention predicts
 * the next attempt: after other failures, another node may respond at once.
 */
function reserveMsOf(
  kind: FailureKind,
  { elapsedMs }: FailedAttempt,
  isUnapplied: boolean,
): number {
  return isUnapplied && kind === "contended" ? Math.min(1_000, 2 * elapsedMs) : 0;
}

function certificateError({ message, cause }: AnkyloError, progress: Progress): AnkyloError {
  const { wasSent, doubt } = progress;
  const isInDoubt = wasSent && doubt !== undefined;
  const effect = isInDoubt
    ? "An earlier attempt may have been applied"
    : `Nothing was ${wasSent ? "applied" : "sent"}`;
  const remedy = "Check that the certificate is current and names that host, and set the option " +
    "tlsCa or the variable ANKYLO_TLS_CA to the cluster's ca.pem; a fetch that you pass must trust " +
    "it itself";
  return new AnkyloError(
    isInDoubt ? "unknown" : "unavailable",
    `${message}. ${effect}. ${remedy}`,
    isInDoubt ? doubt.problem : undefined,
    cause,
  );
}
