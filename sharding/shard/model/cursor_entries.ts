/**
 * A cursor as an iterator, for loops that need not move it themselves.
 *
 * @module
 */
import type { ReadStore, StoreCursor, StoreRange } from "./replica_store.ts";

/** An entry that a cursor has shown. */
export type CursorEntry = Pick<
  StoreCursor,
  "key" | "version" | "source" | "valueStart" | "valueEnd"
>;

/** Yields the live values of a range, each valid until the next step; undefined at a pause. */
export function* entriesOf(
  store: Pick<ReadStore, "cursor">,
  range: StoreRange,
): Generator<CursorEntry | undefined, void, undefined> {
  if (range.end !== undefined && range.start >= range.end) return;
  const cursor = store.cursor(range);
  try {
    while (cursor.isValid || cursor.isPaused) {
      yield cursor.isValid ? cursor : undefined;
      if (cursor.isValid) cursor.next();
      else cursor.resume();
    }
  } finally {
    cursor.close();
  }
}
