/**
 * The fields of an index in which the keys of one query have arrays.
 *
 * The catalog's flags are shared by all keys of an index. A plan that followed them would tell a tenant about its
 * neighbors, so they only say where to look. An index on a pattern has array markers (`entries.ts`). In any other, a
 * **probe** reads the caller's entries. That is needed only if a flag would change the path, as for a range on the
 * sort field.
 *
 * @module
 */
import { type DeclaredIndex, indexedKeyOf, keyOfOwner } from "../../../storage/mod.ts";
import { requiredTests } from "../documents/conditions.ts";
import {
  arrayMarkerPrefix,
  documentIn,
  entriesOf,
  fieldsOf,
  headOf,
  severalFlag,
} from "../indexes/entries.ts";
import { type CursorEntry, locateIn } from "../model/cursor_entries.ts";
import { type TreeRange, userKeyOf } from "../model/key_codec.ts";
import { type WalkOptions, walkRange } from "../model/range_walk.ts";
import type { ReadStore } from "../model/replica_store.ts";
import { mayHaveEntries, type WalkedStore } from "./confined_store.ts";
import { groupsByValue, isCovered } from "./coverage.ts";
import { coversIndex, isReadable } from "./index_scope.ts";
import { commonPrefixOf, isInSpans } from "./key_spans.ts";
import { indexPath, type Path, type PathQuery, tailOfKeys } from "./path.ts";
import { PathCursor } from "./path_cursor.ts";

/** A search for arrays among the keys of some spans. */
export interface ArrayProbe {
  /** It has an entry of every match that is not odd. */
  readonly path: Path;
  readonly index: DeclaredIndex;
  readonly keySpans: readonly TreeRange[];
}

/** The data in which a planner looks for arrays. */
export interface ArraySource {
  readonly store: WalkedStore & Pick<ReadStore, "isVacant">;
  /** Returns the result of a probe. Without it, all fields that it could find count. */
  readonly probed?: (probe: ArrayProbe) => number;
}

/** Keys that a probe remembers, so that it reads a value once for all its entries. */
const seenCountMax = 4_096;

/**
 * Returns an index with flags that are right for a query, and give the same path whatever the keys outside `within`
 * have. @throws {StorageError}
 */
export function withOwnArrays(
  index: DeclaredIndex,
  asked: PathQuery & { readonly at: number },
  { store, probed }: ArraySource,
  within: TreeRange | undefined,
): DeclaredIndex {
  const { query, keySpans, isReverse } = asked;
  const flagged = (arrayFields: number): DeclaredIndex => ({ ...index, arrayFields });
  if (index.segment !== undefined) {
    return index.arrayFields === 0 ? index : flagged(markedFields(index, asked, store));
  }
  if (within === undefined || coversIndex(within, index)) return index;
  const anyField = fieldsOf(index)
    .reduce<number>((bits, field, place) => Array.isArray(field) ? bits | 1 << place : bits, 0);
  // An equality holds for some entry of a key, whichever arrays it has.
  const where = requiredTests(query.where).filter(({ operator }) => operator === "=");
  const path = indexPath(flagged(anyField), { query: { where, order: [] }, keySpans, isReverse });
  if (!isReadable(path, { within, keySpans })) return flagged(anyField);
  if (index.arrayFields === 0) return index;
  const [plain, careful] = [flagged(0), index].map((one) => indexPath(one, asked));
  const isSame = plain.met.length === careful.met.length &&
    plain.met.every((one, place) => one === careful.met[place]) &&
    plain.given.length === careful.given.length;
  const mayGiveGroups = groupsByValue(query) && isCovered(plain, { query, wantedCount: 0 });
  if (isSame && !mayGiveGroups) return index;
  return flagged(probed?.({ path, index, keySpans }) ?? index.arrayFields);
}

/** The probes of one plan. Planning is synchronous, so it names those that it lacks, and is then repeated. */
export class ArrayProbes {
  readonly #results = new Map<string, number>();
  readonly #missing = new Map<string, ArrayProbe>();

  /** Set if a plan has used a guess. */
  get isIncomplete(): boolean {
    return this.#missing.size > 0;
  }

  readonly probed = (probe: ArrayProbe): number => {
    const name = JSON.stringify([probe.path.spans, probe.keySpans]);
    const found = this.#results.get(name);
    if (found === undefined) this.#missing.set(name, probe);
    return found ?? probe.index.arrayFields;
  };

  /** Runs the missing probes. @throws {ShardError} `deadline_exceeded`, `version_vacuumed`. */
  async complete(store: ReadStore, walk: Omit<WalkOptions, "store">): Promise<void> {
    for (const [name, probe] of this.#missing) {
      this.#results.set(name, await arrayFieldsOf(probe, store, walk));
    }
    this.#missing.clear();
  }
}

async function arrayFieldsOf(
  { path, index, keySpans }: ArrayProbe,
  store: ReadStore,
  walk: Omit<WalkOptions, "store">,
): Promise<number> {
  let found = 0;
  const seen = new Set<string>();
  const entries: WalkedStore = {
    cursor: ({ version, pauseAfterCount, task }) =>
      new PathCursor({ store, path, version, pauseAfterCount, task, odd: undefined, from: [] }),
  };
  let hasParsed = false;
  const unseenKeyOf = ({ key, source, valueStart }: CursorEntry): string | undefined => {
    if ((source[valueStart] & severalFlag) === 0) return undefined;
    const treeKey = keyOfOwner(key);
    return isInSpans(keySpans, treeKey) && !seen.has(treeKey) ? treeKey : undefined;
  };
  const prefetch = (entry: CursorEntry): void => {
    const treeKey = unseenKeyOf(entry);
    if (treeKey !== undefined) store.get(treeKey, walk.version);
  };
  await walkRange({ ...walk, store: entries, prefetch, isLookDue: () => hasParsed }, (entry) => {
    const treeKey = unseenKeyOf(entry);
    hasParsed = treeKey !== undefined;
    if (treeKey === undefined) return true;
    const value = locateIn(store, treeKey, walk.version);
    const document = value && documentIn(value.source, value.valueStart, value.valueEnd);
    found |= entriesOf(index, indexedKeyOf(entry.key), document).arrayFields;
    if (seen.size === seenCountMax) seen.clear();
    seen.add(treeKey);
    return found !== index.arrayFields;
  });
  return found;
}

/** Returns the fields in which an instance has a live marker, from the first to the last span of keys. */
function markedFields(
  index: DeclaredIndex,
  { keySpans, at }: Pick<PathQuery, "keySpans"> & { readonly at: number },
  store: ArraySource["store"],
): number {
  if (keySpans.length === 0) return 0;
  const tail = tailOfKeys({ start: keySpans[0].start, end: keySpans[keySpans.length - 1].end });
  const keyPrefix = userKeyOf(commonPrefixOf(keySpans));
  let found = 0;
  for (const place of fieldsOf(index).keys()) {
    if ((index.arrayFields >> place & 1) === 0) continue;
    const head = arrayMarkerPrefix(headOf(index), place);
    if (store.isVacant?.(`${head}\0${keyPrefix}`)) continue;
    if (mayHaveEntries(store, { start: head + tail.start, end: head + tail.end }, at)) {
      found |= 1 << place;
    }
  }
  return found;
}
