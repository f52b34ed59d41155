/**
 * Reads a page of the conflicts between linked clusters.
 *
 * @module
 */
import { sumBy } from "../../../storage/env/mod.ts";
import {
  type ConflictPage,
  type ConflictQuestion,
  conflictSizeOf,
  joinedPages,
  readConflicts,
} from "../conflicts/conflicts.ts";
import { linksOf } from "../conflicts/settings.ts";
import { resharding } from "../model/failures.ts";
import { completedWithin, defers } from "./deferred_values.ts";
import { type RangeAt, type RangeRead, rangeRead, walkOf } from "./range_read.ts";

/** Lists the conflicts of a key range. */
export const conflictsRead: RangeRead<ConflictQuestion & RangeAt, ConflictPage> = rangeRead({
  name: "conflicts",
  async read(request, context) {
    const { at } = request;
    const { store, horizons, abandoned } = context.replica;
    const links = linksOf(horizons.catalog, abandoned);
    if (links === undefined) return { conflicts: [], hasMore: false, version: at };
    const page = await readConflicts(request, {
      ...walkOf({ range: {}, at }, context),
      store,
      links,
    });
    // Only the first conflict can exceed the size of a page.
    const [first] = page.conflicts;
    if (first === undefined || !defers(request, conflictSizeOf(first))) return page;
    const [shown, lost] = [first.shown, first.lost].map((side) => ({ ...side, value: undefined }));
    return { ...page, conflicts: [{ ...first, shown, lost, merged: undefined, isDeferred: true }] };
  },
  async complete(page, request, readKey) {
    const conflicts = await completedWithin(page.conflicts, {
      sizeBytesMax: request.sizeBytesMax,
      sizeOf: conflictSizeOf,
      async read({ key, name }) {
        const { conflicts: [found] } = await readKey(key, { ...request, limit: 1 });
        if (found?.name !== name) throw resharding();
        return found;
      },
    });
    return {
      ...page,
      conflicts,
      hasMore: page.hasMore || conflicts.length < page.conflicts.length,
    };
  },
  ended: (page, { sizeBytesMax }) =>
    page.hasMore || sumBy(page.conflicts, conflictSizeOf) > sizeBytesMax
      ? { ...page, hasMore: true }
      : undefined,
  split: (request, partCount) => ({ ...request, sizeBytesMax: request.sizeBytesMax / partCount }),
  merge: (pages, { limit, at }) => ({ ...joinedPages(pages, limit), version: at }),
});
