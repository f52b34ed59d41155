/**
 * Evaluates a range request: its filters, order, limit and count.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { contains, writeCountersOf } from "../node/mod.ts";
import { type KeyValue, type RangeRequest, sortFields, SortOrder } from "./requests.ts";
import {
  type Entry,
  keyValueOf,
  pageCountMax,
  pageSizeBytesMax,
  type Snapshot,
  type Span,
  spanOf,
} from "./snapshot.ts";
import { sumBy } from "../../storage/env/mod.ts";

/** A `RangeResponse` without its header. */
export interface RangeResult {
  /** The entries before `kvs`, from `Store.encode`. */
  readonly encoded?: readonly Uint8Array[];
  readonly kvs: readonly KeyValue[];
  readonly more: boolean;
  /** The keys in the range, regardless of the filters and the limit. */
  readonly count: bigint;
}

/** The earlier writes of a transaction, by key; undefined for a deleted one. */
export type Overlay = ReadonlyMap<string, Entry | undefined>;

/** The memory of an entry in a response, besides its key and value. */
const entryOverheadBytes = 1_024;
/** The same for a key that is only compared, or deleted and reported to watches. */
const keyOverheadBytes = 208;
/** A page with so many entries is encoded at once: as objects they would take many times their size. */
const encodedCountMin = 128;
const noBytes = new Uint8Array(0);

/** Returns the result of a request at a snapshot, whatever revision the request names. */
export async function readRange(
  request: RangeRequest,
  snapshot: Snapshot,
  overlay?: Overlay,
): Promise<RangeResult> {
  const span = spanOf(request);
  const isOverlaid = overlay?.keys().some((key) => contains(span, key)) === true;
  if (request.countOnly && !isOverlaid) {
    return { kvs: [], more: false, count: BigInt(await snapshot.count(span)) };
  }
  let limit = request.limit > 0n ? Number(request.limit) : Infinity;
  const field = sortFields[request.sortTarget];
  const reverse = request.sortOrder === SortOrder.descend;
  const isInOrder = field === "key" && !isOverlaid;
  const isPaged = isInOrder && limit < Infinity;
  const keysOnly = request.countOnly || (request.keysOnly && field !== "value");
  const options = isInOrder ? { keysOnly, reverse, wanted: limit + 1 } : { keysOnly };
  let kvs: KeyValue[] = [];
  let count = 0;
  const encoded: Uint8Array[] = [];
  const take = (entries: readonly Entry[]): void => {
    count += entries.length;
    if (request.countOnly) return;
    let keptBytes = 0;
    const freeBytes = isPaged ? snapshot.store.freeBytes ?? Infinity : Infinity;
    for (const entry of entries) {
      if (!matches(request, entry)) continue;
      const sizeBytes = sizeOf([entry]);
      // A page ends where the result would become too large.
      if (keptBytes + sizeBytes > freeBytes && kvs.length > 0) limit = Math.min(limit, kvs.length);
      kvs.push(keyValueOf(entry.key, detached(entry)));
      // This entry only shows that there are more.
      if (isInOrder && kvs.length > limit) break;
      keptBytes += sizeBytes;
    }
    snapshot.store.keep(keptBytes);
  };
  const sign = reverse ? -1 : 1;
  const sort = (): KeyValue[] =>
    kvs.sort((a, b) => sign * order(a[field], b[field]) || order(a.key, b.key));
  for await (const page of snapshot.pages(span, options)) {
    take(isOverlaid ? page.filter(({ key }) => overlay?.has(key) !== true) : page);
    if (!isInOrder && kvs.length > 2 * limit) {
      const dropped = sort().splice(limit + 1);
      snapshot.store.keep(-sizeOfShown(dropped));
    }
    const { store } = snapshot;
    if (isInOrder && store.encode && kvs.length <= limit && isWorthEncoding(kvs)) {
      const done = kvs.slice(0, -1);
      const bytes = store.encode(done);
      const addedBytes = bytes.length - sizeOfShown(done);
      // JSON enlarges the values, which must not fail a page that is nearly full.
      if (isPaged && addedBytes > (store.freeBytes ?? Infinity)) continue;
      kvs.splice(0, done.length);
      encoded.push(bytes);
      store.keep(addedBytes);
      limit -= done.length;
    }
    if (!isInOrder || kvs.length <= limit) continue;
    count = await snapshot.count(span);
    break;
  }
  if (isOverlaid && overlay !== undefined) take(writtenIn(span, overlay));
  if (!isInOrder) sort();
  const more = kvs.length > limit;
  if (more) kvs.length = limit;
  if (request.keysOnly) kvs = kvs.map((kv) => ({ ...kv, value: noBytes }));
  return { encoded, kvs, more, count: BigInt(count) };
}

/** Returns all entries of a span. */
export async function readAll(span: Span, snapshot: Snapshot, keysOnly: boolean): Promise<Entry[]> {
  const entries: Entry[] = [];
  for await (const page of snapshot.pages(span, { keysOnly })) {
    snapshot.store.keep(sizeOf(page, !keysOnly));
    entries.push(...page.map(detached));
  }
  return entries;
}

/** Compares two numbers, or two byte strings. */
function order(left: bigint | Uint8Array, right: bigint | Uint8Array): number {
  if (left instanceof Uint8Array && right instanceof Uint8Array) return Buffer.compare(left, right);
  return left < right ? -1 : Number(left > right);
}

function isWorthEncoding(kvs: readonly KeyValue[]): boolean {
  return kvs.length >= encodedCountMin && kvs.length <= 2 * pageCountMax &&
    sizeOfShown(kvs) <= 2 * pageSizeBytesMax;
}

function sizeOfShown(kvs: readonly KeyValue[]): number {
  return sumBy(kvs, ({ key, value }) => entryOverheadBytes + key.length + value.length);
}

/** Copies a value that would keep a much larger block in memory. */
function detached(entry: Entry): Entry {
  const { bytes } = entry;
  return 2 * bytes.length >= bytes.buffer.byteLength
    ? entry
    : { ...entry, bytes: Buffer.from(bytes) };
}

function matches(request: RangeRequest, entry: Entry): boolean {
  return isBetween(entry.version, request.minModRevision, request.maxModRevision) &&
    isBetween(
      writeCountersOf(entry).createdAt,
      request.minCreateRevision,
      request.maxCreateRevision,
    );
}

/** A bound of 0 is none. */
function isBetween(revision: number, min: bigint, max: bigint): boolean {
  return revision >= min && (max === 0n || revision <= max);
}

function writtenIn(span: Span, overlay: Overlay): Entry[] {
  return [...overlay.values()].flatMap((entry) =>
    entry && contains(span, entry.key) ? [entry] : []
  );
}

/** Returns the memory that entries count as. @param isShown False if they do not become part of a response. */
export function sizeOf(
  entries: readonly Entry[],
  isShown = true,
): number {
  const overheadBytes = isShown ? entryOverheadBytes : keyOverheadBytes;
  return sumBy(entries, ({ key, bytes }) => overheadBytes + key.length + bytes.length);
}
