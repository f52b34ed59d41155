/**
 * Finds the entries that a range has received in a span of versions.
 *
 * Memtable leaves and tables outside the span are skipped, so reading a recent span costs little however large the
 * range is.
 *
 * @module
 */
import { versionMax } from "../model/cursor.ts";
import type { ContentEntry } from "../mvcc/range_content.ts";
import { CursorMover } from "../reads/cursor_mover.ts";
import { SstableCursor } from "../reads/sstable_cursor.ts";
import { type RangeSpan, runsInside } from "./engine_reads.ts";
import type { Tree } from "./tree.ts";

const entriesPerStep = 256;

/** See `Engine.recentEntries`. */
export function* recentEntriesIn(
  { files, memtables }: Pick<Tree, "files" | "memtables">,
  span: RangeSpan,
): Generator<readonly ContentEntry[], void, undefined> {
  const { start, end, after, through, task } = span;
  // Both are taken in one step, so a flush neither hides nor repeats an entry.
  using set = files.readable.hold();
  for (const memtable of [...memtables.all]) yield* memtable.recentEntries(span);
  for (const run of runsInside(set, span, after)) {
    const tables = run.tables.filter(({ meta }) => meta.oldestVersion <= through);
    if (tables.length === 0) continue;
    const cursor = new SstableCursor(tables, { end });
    using mover = new CursorMover(cursor, task, { start, end });
    let found: ContentEntry[] = [];
    for (const _ of mover.seek(start, versionMax)) yield [];
    for (let count = 1; cursor.isValid && cursor.key < end; count++) {
      if (cursor.version > after && cursor.version <= through) {
        const { key, version, kind, source, valueStart, valueEnd } = cursor;
        // A view would keep the whole block in memory.
        found.push({ key, version, kind, value: source.slice(valueStart, valueEnd) });
      }
      for (const _ of mover.nextIn(span)) yield [];
      if (count % entriesPerStep !== 0) continue;
      yield found;
      found = [];
    }
    yield found;
  }
}
