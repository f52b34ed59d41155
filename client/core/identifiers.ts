/**
 * Validates the names and IDs of leases, queues and jobs, and the due times of jobs.
 *
 * @module
 */
import { AnkyloError } from "./errors.ts";
import type { Key, Lease } from "../types.ts";
import { nameOf } from "./wire.ts";

/** Returns the `lease` field of a write. */
export function leaseIdOf(lease: Lease | string | undefined): string | undefined {
  const id = typeof lease === "object" ? lease?.id : lease;
  if (lease === undefined || (id && typeof id === "string")) return id;
  // Leaving the field out would write a key that stays forever.
  throw new AnkyloError("invalid", "Invalid lease: expected the result of lease() or an ID");
}

/** Returns a job ID that a URL can carry. The server checks its length. @throws {AnkyloError} `invalid`. */
export function checkedJobId(jobId: string): string {
  if (typeof jobId === "string" && !/^\.{0,2}$|\p{Cs}/u.test(jobId)) return jobId;
  const shown = typeof jobId === "string"
    ? JSON.stringify(jobId)
    : `a value of type ${typeof jobId}`;
  throw new AnkyloError("invalid", `Cannot use ${shown} as a job ID`);
}

/** Returns the `due` field of an enqueue. The server checks a string. @throws {AnkyloError} `invalid`. */
export function checkedDue(due: Date | string): string {
  // `instanceof` would reject a date of another realm, as under Jest.
  const text = typeof due === "string" ? due : due?.toJSON?.();
  if (typeof text === "string") return text;
  throw new AnkyloError("invalid", "Invalid due: expected a valid Date or an RFC 3339 time");
}

/** Returns the name of a queue without a final slash. @throws {AnkyloError} `invalid`. */
export function checkedQueueName(key: Key): string {
  const name = key && nameOf(key);
  // URLs cannot carry the segments `.` and `..`. The server drops one more final slash.
  if (typeof name === "string" && !/^\.{0,2}\/?$|\/\/$|\p{Cs}/u.test(name)) {
    return name.replace(/\/$/, "");
  }
  throw new AnkyloError("invalid", `Cannot use ${JSON.stringify(name)} as the name of a queue`);
}
