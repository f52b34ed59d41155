/**
 * Lists and counts the keys of a range.
 *
 * A placed list requests a share of the page from each shard, and more from a shard whose keys run out. It
 * reads the large values last; see `deferred_values.ts`.
 *
 * @module
 */
import type { KeyRange, ScanOptions, ScanResult, StoredEntry } from "../api/database.ts";
import { ownerOf, owningWriter } from "../conflicts/owner.ts";
import { linksOf } from "../conflicts/settings.ts";
import type { CursorEntry } from "../model/cursor_entries.ts";
import { resharding } from "../model/failures.ts";
import { Heap } from "../model/heap.ts";
import { roleFlagsOf } from "../model/item_role.ts";
import { userKeyOf } from "../model/key_codec.ts";
import { walkRange } from "../model/range_walk.ts";
import {
  expiresAtOf,
  valueBodyStart,
  valueContentType,
  valueWriter,
  withExtendedFields,
} from "../model/value.ts";
import { type DeferringRequest, defers } from "./deferred_values.ts";
import type {
  PlacedExecutor,
  ReadContext,
  ShardCall,
  ShardClient,
  ShardRead,
} from "./dispatcher.ts";
import { type RangeAt, type RangeRead, rangeRead, walkOf } from "./range_read.ts";
import { withRemoteTimeout } from "./remote_timeout.ts";
import { gatherStoredValues } from "./values.ts";

/** A request for one page. */
export interface ScanRequest
  extends RangeAt, Pick<ScanOptions, "limit" | "reverse" | "keysOnly" | "withOwners"> {
  readonly sizeBytesMax: number;
}

const noBytes = new Uint8Array(0);
/** Each shard is asked for so much more than its share of a page: then few are asked again. */
const shareFactor = 1.25;
const spareCount = 8;

/** An entry of a shard. With `deferredBytes`, its value of that size has been left out. */
type PartEntry = StoredEntry & { readonly deferredBytes?: number };

interface PagePart extends ScanResult {
  readonly entries: readonly PartEntry[];
}

/** The entries of one shard for a page. */
interface Lane {
  readonly shard: ShardClient;
  entries: readonly PartEntry[];
  place: number;
  hasMore: boolean;
}

const scanCall: ShardCall<ScanRequest & DeferringRequest, PagePart> = {
  name: "scan",
  returnsValues: true,
  limitPage: (request, sizeBytesMax): ScanRequest => ({
    ...request,
    sizeBytesMax: Math.min(request.sizeBytesMax, sizeBytesMax),
  }),
  async answer({ range, ...options }, { shard, deadlineMs, onStep }) {
    const page = await shard.reads.scan(range, { ...options, deadlineMs, onStep });
    // Only the first entry can exceed the size of a page.
    const [first] = page.entries;
    if (first === undefined || !defers(options, first.bytes.length)) return page;
    return { ...page, entries: [{ ...first, bytes: noBytes, deferredBytes: first.bytes.length }] };
  },
};

/** Reads one page of a range. */
export const scanRead: ShardRead<ScanRequest, ScanResult> = {
  call: scanCall,
  read: readPage,
  gather: (request, placed, context) =>
    withRemoteTimeout(gatherPage(request, placed, context), context),
};

/** Counts the keys of a range. */
export const countRead: RangeRead<RangeAt, number> = rangeRead({
  name: "count",
  async read(request, context) {
    let count = 0;
    await walkRange({ ...walkOf(request, context), isUnordered: true }, () => {
      count++;
      return true;
    });
    return count;
  },
  merge: (counts) => counts.reduce((sum, count) => sum + count, 0),
});

async function readPage(request: ScanRequest, context: ReadContext): Promise<ScanResult> {
  const { at: version, limit, sizeBytesMax, keysOnly, withOwners } = request;
  const entries: StoredEntry[] = [];
  let sizeBytes = 0;
  let hasMore = false;
  const { replica } = context;
  const ownerAt = ({ key: treeKey, source, valueStart, valueEnd }: CursorEntry) => {
    const key = userKeyOf(treeKey);
    const links = linksOf(replica.catalogOf?.(key));
    if (links === undefined) return undefined;
    const reading = { store: replica.store, links, version };
    return ownerOf(
      key,
      owningWriter(key, valueWriter(source, valueStart, valueEnd), reading),
      links,
    );
  };
  const prefetch = withOwners === true && linksOf(replica.horizons.catalog) ? ownerAt : undefined;
  await walkRange({ ...walkOf(request, context), prefetch }, (cursor) => {
    const { key, source, valueStart, valueEnd } = cursor;
    // This may read the disk and repeat the visit, so it comes before any effect.
    const owner = withOwners === true ? ownerAt(cursor) : undefined;
    sizeBytes += key.length + (keysOnly === true ? 0 : valueEnd - valueStart);
    hasMore = entries.length === limit || (sizeBytes > sizeBytesMax && entries.length > 0);
    if (hasMore) return false;
    const bodyStart = valueBodyStart(source, valueStart, valueEnd);
    const value = {
      key: userKeyOf(key),
      bytes: keysOnly === true ? noBytes : source.subarray(bodyStart, valueEnd),
      contentType: valueContentType(source, valueStart, valueEnd),
      version: cursor.version,
      expiresAt: expiresAtOf(source, valueStart, valueEnd),
    };
    const extended = withExtendedFields(value, source, valueStart, valueEnd);
    const writer = withOwners === true ? valueWriter(source, valueStart, valueEnd) : "";
    const flags = roleFlagsOf(writer);
    const entry: StoredEntry = flags === undefined ? extended : { ...extended, ...flags };
    entries.push(owner === undefined ? entry : { ...entry, owner });
    return true;
  });
  return { entries, hasMore, version };
}

async function gatherPage(
  request: ScanRequest,
  placed: PlacedExecutor,
  context: ReadContext,
): Promise<ScanResult> {
  const page = await mergeParts(request, placed, context);
  const keys = page.entries.filter(({ deferredBytes }) => deferredBytes).map(({ key }) => key);
  if (keys.length === 0) return page;
  const values = await gatherStoredValues({ keys, at: request.at }, placed, context);
  const entries = page.entries.map(({ deferredBytes, ...entry }) => {
    if (deferredBytes === undefined) return entry;
    const value = values.get(entry.key);
    if (value?.version !== entry.version) throw resharding();
    return { ...entry, bytes: value.bytes };
  });
  return { ...page, entries };
}

async function mergeParts(
  { range, at, limit, sizeBytesMax, reverse, keysOnly, withOwners }: ScanRequest,
  placed: PlacedExecutor,
  { deadlineMs, onStep }: ReadContext,
): Promise<PagePart> {
  const shards = placed.shardsOf(range);
  const share = (all: number) => Math.min(all, Math.ceil(shareFactor * all / shards.length));
  const asked = {
    at,
    reverse,
    keysOnly,
    withOwners,
    limit: Math.min(limit, share(limit) + spareCount),
    sizeBytesMax: share(sizeBytesMax),
    mayDefer: shards.length > 1,
  };
  const fill = async (lane: Lane, rest: KeyRange) => {
    const part = await lane.shard.ask(scanCall, { ...asked, range: rest }, { deadlineMs, onStep });
    return Object.assign(lane, { entries: part.entries, place: 0, hasMore: part.hasMore });
  };
  const lanes = await Promise.all(
    shards.map((shard) => fill({ shard, entries: [], place: 0, hasMore: false }, range)),
  );
  if (lanes.length === 1) {
    return { entries: lanes[0].entries, hasMore: lanes[0].hasMore, version: at };
  }
  const entries: PartEntry[] = [];
  let sizeBytes = 0;
  const heap = new Heap(
    lanes.filter(({ entries }) => entries.length > 0),
    (left, right) => reverse === true ? keyOf(left) > keyOf(right) : keyOf(left) < keyOf(right),
  );
  for (let lane = heap.first; lane !== undefined; lane = heap.first) {
    const entry = lane.entries[lane.place++];
    sizeBytes += entry.key.length + (entry.deferredBytes ?? entry.bytes.length);
    const isFull = entries.length === limit || (sizeBytes > sizeBytesMax && entries.length > 0);
    if (isFull) return { entries, hasMore: true, version: at };
    entries.push(entry);
    if (lane.place === lane.entries.length && lane.hasMore) {
      if (entries.length === limit) return { entries, hasMore: true, version: at };
      const rest = reverse === true ? { end: entry.key } : { start: `${entry.key}\0` };
      await fill(lane, { ...range, ...rest });
    }
    if (lane.place < lane.entries.length) heap.firstChanged();
    else heap.removeFirst();
  }
  return { entries, hasMore: false, version: at };
}

function keyOf({ entries, place }: Lane): string {
  return entries[place].key;
}
