/**
 * Visits every entry that a tree stores in a range, including those that no read can return any more.
 *
 * @module
 */
import type { Clock } from "../env/mod.ts";
import { type Cursor, versionMax } from "../model/cursor.ts";
import { CursorMover } from "./cursor_mover.ts";
import { MergeCursor } from "./merge_cursor.ts";
import { type ReadTask, runInSlices } from "./read_task.ts";

/** A walk over tree keys. */
export interface StoredEntryWalk {
  readonly start: string;
  readonly end: string;
  /** Returns false to end the walk. The entry is valid only during the call. */
  visit(
    entry: Pick<Cursor, "key" | "version" | "kind" | "source" | "valueStart" | "valueEnd">,
  ): boolean;
}

const entriesPerStep = 64;

/** @param options.check Throws once the tree is closed. @throws {StorageError} `corruption`, `io`, `closed`. */
export async function walkStoredEntries(
  { start, end, visit }: StoredEntryWalk,
  { sources, clock, check }: {
    readonly sources: Cursor[];
    readonly clock: Clock;
    check(): void;
  },
): Promise<void> {
  await runInSlices(function* (task: ReadTask) {
    const cursor = new MergeCursor(sources);
    using mover = new CursorMover(cursor, task, { end });
    yield* mover.seek(start, versionMax);
    for (let count = 1; cursor.isValid && cursor.key < end && visit(cursor); count++) {
      yield* mover.next();
      if (count % entriesPerStep > 0) continue;
      yield;
      check();
    }
  }, { clock });
}
