/**
 * The failed and slow requests of one node, kept in memory for the dashboard.
 *
 * Failures are counted by minute, operation and error code, so that an overload adds counts and no entries.
 *
 * @module
 */

/** Numbers of failed requests. On the wire between nodes, as are the following types. */
export interface FailureCounts {
  /** Status 500 and above. */
  readonly serverErrors: number;
  /** Status 429. */
  readonly rejections: number;
  /** Other statuses from 400, except for the normal outcomes. */
  readonly clientErrors: number;
}

/** Requests that failed in the same way within one minute. */
export interface Failure {
  readonly operation: string;
  readonly status: number;
  /** Null if the response came from another node, to which the request was forwarded. */
  readonly code: string | null;
  readonly count: number;
  /** Wall-clock time of the latest one. */
  readonly atMs: number;
}

/** A request that took at least `--slow-request`. */
export interface SlowRequest {
  /** Wall-clock time of its end. */
  readonly atMs: number;
  readonly requestId: string;
  readonly method: string;
  readonly path: string;
  readonly status: number;
  readonly durationMs: number;
  readonly token: string | null;
  readonly tokenName?: string | null;
  readonly operation?: string;
  readonly shape?: string;
  readonly traceparent?: string | null;
}

/** The contents of a log. */
export interface LoggedRequests {
  readonly failures: readonly Failure[];
  readonly slow: readonly SlowRequest[];
}

export const slowRequestCountMax = 100;
export const failureCountMax = 2_000;
export const pathLengthMax = 500;
const minuteMs = 60_000;
const retentionMs = 60 * minuteMs;

/** Returns false for a success and for the normal outcomes: a missing key and a failed condition. */
export function isFailure(status: number): boolean {
  return status >= 400 && status !== 404 && status !== 409 && status !== 412;
}

/** Adds up the failures that have the same operation, status and code. The latest comes first. */
export function mergedFailures(failures: readonly Failure[]): Failure[] {
  const merged = new Map<string, Failure>();
  for (const failure of failures) addTo(merged, kindOf(failure), failure);
  return [...merged.values()].sort((left, right) => right.atMs - left.atMs);
}

/** Records failed and slow requests, in bounded memory. */
export class RequestLog {
  #counts = { serverErrors: 0, rejections: 0, clientErrors: 0 };
  readonly #failures = new Map<string, Failure>();
  #slow: SlowRequest[] = [];

  /** The failures since the start, or since `take`. */
  get counts(): FailureCounts {
    return { ...this.#counts };
  }

  addFailure(failure: Failure): void {
    const { status, count, atMs } = failure;
    this.#counts[status >= 500 ? "serverErrors" : status === 429 ? "rejections" : "clientErrors"] +=
      count;
    const failures = this.#failures;
    addTo(failures, `${Math.floor(atMs / minuteMs)} ${kindOf(failure)}`, failure);
    if (failures.size > failureCountMax) failures.delete(failures.keys().next().value ?? "");
  }

  addSlow(request: SlowRequest): void {
    const { path } = request;
    const isLong = path.length > pathLengthMax;
    this.#slow.push(
      isLong ? { ...request, path: `${path.slice(0, pathLengthMax - 1)}…` } : request,
    );
    if (this.#slow.length > slowRequestCountMax) this.#slow.shift();
  }

  /** Returns the entries of the last hour. */
  recent(nowMs: number): LoggedRequests {
    const isRecent = ({ atMs }: { readonly atMs: number }) => nowMs - atMs < retentionMs;
    return {
      failures: mergedFailures([...this.#failures.values()].filter(isRecent)),
      slow: this.#slow.filter(isRecent),
    };
  }

  /** Removes the slow requests whose shapes name a prefix. */
  forget(prefix: string): void {
    this.#slow = this.#slow.filter(({ shape }) => !shape?.includes(prefix));
  }

  /** Empties the log of an HTTP worker, and returns its contents for `add` on the main thread. */
  take(): LoggedRequests {
    const taken = { failures: [...this.#failures.values()], slow: this.#slow };
    this.#counts = { serverErrors: 0, rejections: 0, clientErrors: 0 };
    this.#failures.clear();
    this.#slow = [];
    return taken;
  }

  add({ failures, slow }: LoggedRequests): void {
    for (const failure of failures) this.addFailure(failure);
    for (const request of slow) this.addSlow(request);
  }
}

function kindOf({ operation, status, code }: Failure): string {
  return `${operation} ${status} ${code}`;
}

function addTo(failures: Map<string, Failure>, key: string, failure: Failure): void {
  const known = failures.get(key);
  failures.set(
    key,
    known === undefined ? failure : {
      ...known,
      count: known.count + failure.count,
      atMs: Math.max(known.atMs, failure.atMs),
    },
  );
}
