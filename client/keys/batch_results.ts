/**
 * Settles the calls of a batch over all its attempts.
 *
 * Open gets continue as a new batch. Writes are sent again as they were: a proxy or `fetch` may have delivered an
 * attempt twice, so a refusal does not prove that a write is unapplied. The server repeats the recorded results, and
 * runs only the others. That keeps the order as long as the recorded writes of each key come before the others.
 *
 * @module
 */
import { AnkyloError, errorOf } from "../core/errors.ts";
import { classified, type Endpoints, failureOf, isFinal } from "../core/failures.ts";
import type { Shown } from "../core/wire.ts";

/** A call in a batch. */
export interface BatchCall {
  readonly key: string;
  readonly isWrite: boolean;
  resolve(result: Shown): void;
  reject(error: unknown): void;
}

/** The state of one batch. */
export class BatchResults<Call extends BatchCall> {
  readonly #calls: readonly Call[];
  readonly #endpoints: Endpoints;
  /** The results of the calls that are settled. A later attempt may fail to repeat them. */
  readonly #settled: (Shown | undefined)[] = [];

  constructor(calls: readonly Call[], endpoints: Endpoints) {
    this.#calls = calls;
    this.#endpoints = endpoints;
  }

  /** The calls that wait for another attempt. */
  get open(): Call[] {
    return this.#calls.filter((_, at) => !this.#settled[at]);
  }

  /**
   * Takes the results of an attempt. Returns its failure if the batch is to be sent again.
   *
   * @param doubt The failure of an earlier attempt that may have been applied.
   */
  settle(given: readonly Shown[], doubt: unknown): AnkyloError | undefined {
    const results = this.#calls.map((_, at) => this.#settled[at] ?? given[at]);
    const overtaken = overtakenOf(this.#calls, results);
    const open = new Map<Call, AnkyloError>();
    const openKeys = new Set<string>();
    let failure: AnkyloError | undefined;
    let wouldReorder = false;
    for (const [at, call] of this.#calls.entries()) {
      // The gets before this one have filled the response.
      const isCutOff = !call.isWrite && at > 0 && results[at].code === "request_too_large";
      const result = isCutOff ? { ...results[at], status: 429 } : results[at];
      const isDone = result.status === 200 || result.code === "key_not_found";
      const error = isDone
        ? undefined
        : errorOf(result, call.isWrite, { endpoints: this.#endpoints });
      if (error && (!isFinal(error) || (call.isWrite && isUnrecorded(error)))) {
        open.set(call, error);
        openKeys.add(call.key);
        // All get the same error, so it must not say that nothing was applied.
        if (!isFinal(error) && failure?.code !== "unknown") failure = error;
        continue;
      }
      wouldReorder ||= call.isWrite && openKeys.has(call.key) &&
        (isDone || error?.code === "conflict");
      this.#settled[at] = result;
      if (error) call.reject(error);
      else if (!overtaken.has(at)) call.resolve(result);
      else {
        const reordered = new AnkyloError("unknown", "Cannot preserve the order of writes");
        call.reject(
          classified(reordered, "unreachable", { isInDoubt: true, endpoints: this.#endpoints }),
        );
      }
    }
    // A repeated write must not overtake a later one to its key that has succeeded.
    if (failure && !wouldReorder) return failure;
    for (const [{ reject }, error] of open) {
      reject(doubt ?? error);
    }
    return undefined;
  }
}

/** Returns whether a refusal holds for one attempt only: an earlier or later one may apply the write. */
function isUnrecorded(error: AnkyloError): boolean {
  return failureOf(error).remedy !== "none";
}

/**
 * Returns the positions of the writes that were applied after a later one to their key: an attempt refused them and
 * applied the later one, and its response was lost.
 */
function overtakenOf(calls: readonly BatchCall[], results: readonly Shown[]): Set<number> {
  const overtaken = new Set<number>();
  const laterVersions = new Map<string, string>();
  for (let at = calls.length; calls[0].isWrite && at-- > 0;) {
    const { key } = calls[at];
    const { status, versionstamp } = results[at];
    if (status !== 200) continue;
    if (versionstamp > (laterVersions.get(key) ?? versionstamp)) overtaken.add(at);
    else laterVersions.set(key, versionstamp);
  }
  return overtaken;
}
