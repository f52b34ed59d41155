/**
 * The unit of work that an operator can list and cancel: a request with its response, or the pin of a cursor.
 *
 * @module
 */
import { RequestError } from "../../formats/errors.ts";
import type { Caller } from "./caller.ts";

/** What running work may wait for. */
export const waitReasons = [
  "admission",
  "memory",
  "client",
  "change",
  "job",
  "lock",
  "commit",
  "node",
] as const;

export type WaitReason = typeof waitReasons[number];

/** Work on behalf of one client. */
export interface Activity {
  readonly caller: Caller;
  /** On the monotonic clock. */
  readonly startedAtMs: number;
  /** Set by an operator. A write that may have begun ignores it. */
  isCancelled: boolean;
  /** Assigned when it is first listed. */
  runningId: string | undefined;
  /** Returns the client's IP address, or "" if there is none. The first call must precede the response. */
  clientAddress(): string;
}

/** Returns the error of work that an operator has cancelled, and that has changed nothing. */
export function cancelledError(): RequestError {
  return new RequestError("cancelled", "An administrator has cancelled the request");
}
