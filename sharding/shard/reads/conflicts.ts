/**
 * Reads a page of the conflicts between linked clusters.
 *
 * @module
 */
import {
  type ConflictPage,
  type ConflictQuestion,
  joinedPages,
  readConflicts,
} from "../conflicts/conflicts.ts";
import { linksOf } from "../conflicts/settings.ts";
import { type RangeAt, type RangeRead, rangeRead, walkOf } from "./range_read.ts";

/** Lists the conflicts of a key range. */
export const conflictsRead: RangeRead<ConflictQuestion & RangeAt, ConflictPage> = rangeRead({
  name: "conflicts",
  read(request, context) {
    const { at } = request;
    const { store, horizons, abandoned } = context.replica;
    const links = linksOf(horizons.catalog, abandoned);
    if (links === undefined) return { conflicts: [], hasMore: false, version: at };
    return readConflicts(request, { ...walkOf({ range: {}, at }, context), store, links });
  },
  split: (request, partCount) => ({ ...request, sizeBytesMax: request.sizeBytesMax / partCount }),
  merge: (pages, { limit, at }) => ({ ...joinedPages(pages, limit), version: at }),
});
