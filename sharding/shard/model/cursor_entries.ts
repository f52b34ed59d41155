/**
 * A cursor as an iterator, for loops that need not move it themselves.
 *
 * @module
 */
import type { LocatedValue, ReadStore, StoreCursor, StoreRange } from "./replica_store.ts";

/** An entry that a cursor has shown. */
export type CursorEntry = Pick<
  StoreCursor,
  "key" | "version" | "source" | "valueStart" | "valueEnd"
>;

/** Returns the live value of a key in the form in which a cursor shows it. */
export function locateIn(
  store: Pick<ReadStore, "get" | "locate">,
  key: string,
  version: number,
): LocatedValue | undefined {
  if (store.locate !== undefined) return store.locate(key, version);
  const found = store.get(key, version);
  return found &&
    { version: found.version, source: found.bytes, valueStart: 0, valueEnd: found.bytes.length };
}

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
