/**
 * Cache-only mode, in which a table reports a miss instead of reading from a slow disk (`read_policy.ts`). It is
 * private to storage: other modules read through `reads/read_task.ts` and `reads/short_reads.ts`.
 *
 * Invariants:
 *
 *  1. Only {@linkcode attemptRead} sets the mode, and never across an `await`. One variable therefore serves all
 *     trees of a thread.
 *  2. A miss is neither an entry nor a `StorageError`. An attempt that met one has no result, even if the read
 *     caught it.
 *
 * @module
 */
import type { PinnableTable } from "./block_loads.ts";

/** Takes the place of a result that needs the disk. Point lookups return it, and all other reads throw it. */
export const blockMiss: unique symbol = Symbol("blockMiss");

/** A result, or a miss. */
export type OrMiss<Result> = Result | typeof blockMiss;

/** Receives the blocks that a read has missed. */
export interface MissHandler {
  /** Set to also receive blocks that are found because some request has pinned them. */
  readonly holdsShared?: boolean;
  add(table: PinnableTable, block: number): void;
}

let currentHandler: MissHandler | undefined;
let isAborted = false;

/** Runs a read in cache-only mode. Without a handler it may block, and never misses. */
export function attemptRead<Result, Argument = undefined>(
  handler: MissHandler | undefined,
  read: (argument: Argument) => Result,
  argument?: Argument,
): OrMiss<Result> {
  const outerHandler = currentHandler;
  const wasAborted = isAborted;
  currentHandler = handler;
  isAborted = false;
  try {
    const result = read(argument as Argument);
    return isAborted ? blockMiss : result;
  } catch (error) {
    if (isAborted) return blockMiss;
    throw error;
  } finally {
    currentHandler = outerHandler;
    isAborted = wasAborted;
  }
}

/** Returns true if a table must report a miss instead of reading a block. The handler then has the block. */
export function misses(table: PinnableTable, block: number): boolean {
  const handler = currentHandler;
  if (handler === undefined) return false;
  if (handler.holdsShared && table.isPinned(block)) handler.add(table, block);
  if (table.isResident(block)) return false;
  if (!table.isPinned(block) && table.mayBlockFor(block)) return false;
  handler.add(table, block);
  return isAborted = true;
}

/** Returns a result, and throws a miss. */
export function orThrow<Result>(result: OrMiss<Result>): Result {
  if (result === blockMiss) throw blockMiss;
  return result;
}
