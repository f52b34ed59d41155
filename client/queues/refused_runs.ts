/**
 * The server's rules for refused runs, for `memory()` and for servers before 0.5.0, which lack them.
 *
 * @module
 */
import type { Body } from "../types/operation_types.ts";
import type { Releasing } from "../types.ts";

const delayMsMin = 500;
const delayMsMax = 60_000;
const jobCountMax = 10_000;
/** Covers the header of a wrapped item up to its retry policy, in base64. */
const headerLengthMax = 1_024;

/** Returns the delay of a job after a number of consecutive refusals. */
export function refusalDelayMs(refusalCount: number): number {
  return Math.min(delayMsMin * 2 ** (refusalCount - 1), delayMsMax);
}

/** Expresses refusals in the options that older servers know. */
export class RefusalFallback {
  /** By the serial and the tries in a delivery's ID, which a refusal does not change. Least recent first. */
  readonly #counts = new Map<string, number>();

  /** Counts a refusal, and returns its release. @param item The value under the key of the delivery. */
  releaseOf(id: string, item: Body): Releasing {
    if (hasOneAttempt(item)) return { dead: true };
    const counts = this.#counts;
    const job = id.slice(id.indexOf("-"));
    const count = (counts.get(job) ?? 0) + 1;
    counts.delete(job);
    counts.set(job, count);
    const [oldest] = counts.keys();
    if (counts.size > jobCountMax) counts.delete(oldest);
    return { interrupted: true, delay: `${refusalDelayMs(count)}ms` };
  }
}

/** Older servers report a job's attempts only in its stored form (`server/queues/formats/queue_item.ts`). */
function hasOneAttempt({ contentType = "", valueBase64 = "" }: Body): boolean {
  return contentType === "application/x-ankylo-item"
    ? atob(valueBase64.slice(0, headerLengthMax)).includes('"retry":{"attempts":1,')
    : /;ankylo-job=[\w~-]*!1\.[\d.]+$/.test(contentType);
}
