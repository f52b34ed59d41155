/**
 * Notes that routes and other nodes leave on a request, for the audit.
 *
 * @module
 */
import type { Command, KeyRange } from "../../node/mod.ts";

/** The operations of a batch, and the result of each. */
export interface TouchedBatch {
  readonly asked: readonly (Error | { readonly op: string; readonly key: string })[];
  readonly shown?: readonly unknown[];
}

/** Keys of a request that its URL may not tell. A list is read. */
export type Touched = Command | TouchedBatch | KeyRange | readonly (string | KeyRange)[];

/** Plain data: a node that answers for another sends it back. */
export interface Subject {
  /** Members of a JSON object, each after a comma. */
  readonly fields: string;
  /** Set for a batch or a transaction that only reads. */
  readonly isRead?: boolean;
  /** The status with which an operation of a batch was refused. */
  readonly refusal?: number;
}

/** Statuses of requests that were not let in. */
export const refusals: ReadonlySet<unknown> = new Set([401, 403, 429, 507]);
