/**
 * Evaluates a range request: its filters, order, limit and count.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { contains, writeCountersOf } from "../../node/mod.ts";
import { andThen, type MaybePromise } from "./and_then.ts";
import { type KeyValue, type RangeRequest, sortFields, SortOrder } from "./requests.ts";
import {
  checkRevision,
  type Entry,
  isOneKey,
  keyValueOf,
  pageCountMax,
  pageSizeBytesMax,
  Snapshot,
  type Span,
  spanOf,
} from "./snapshot.ts";
import { sumBy } from "../../../storage/env/mod.ts";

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

/** Returns the result of a request at the revision that it names, or else at the `current` one. @throws {RequestError} */
export function readRangeAt(request: RangeRequest, current: Snapshot): MaybePromise<RangeResult> {
  if (request.revision <= 0n) return readRange(request, current);
  return checkRevision(request.revision, current).then(async () => {
    const { store } = current;
    const revision = Number(request.revision);
    const version = await store.permittedVersion?.(spanOf(request), revision) ?? revision;
    using past = new Snapshot(store, version);
    return await readRange(request, past);
  });
}

/** Returns the result of a request at a snapshot, whatever revision the request names. */
export function readRange(
  request: RangeRequest,
  snapshot: Snapshot,
  overlay?: Overlay,
): MaybePromise<RangeResult> {
  return new RangeReader(request, snapshot, overlay).read();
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

/** Collects the result of one request. */
class RangeReader {
  readonly #request: RangeRequest;
  readonly #snapshot: Snapshot;
  readonly #span: Span;
  readonly #isOneKey: boolean;
  /** Set only if it has keys of the span. */
  readonly #overlay: Overlay | undefined;
  /** True if the entries arrive in the order of the result. */
  readonly #isInOrder: boolean;
  readonly #isPaged: boolean;
  readonly #encoded: Uint8Array[] = [];
  readonly #kvs: KeyValue[] = [];
  /** Applies to the entries that are not encoded yet. */
  #limit: number;
  #count = 0;
  /** The last key of the result so far, and the number of keys up to it, regardless of the filters. */
  #lastKey = "";
  #lastRank = 0;

  constructor(request: RangeRequest, snapshot: Snapshot, overlay: Overlay | undefined) {
    this.#request = request;
    this.#snapshot = snapshot;
    const span = this.#span = spanOf(request);
    this.#isOneKey = isOneKey(span);
    this.#overlay = overlay?.keys().some((key) => contains(span, key)) ? overlay : undefined;
    this.#limit = request.limit > 0n ? Number(request.limit) : Infinity;
    this.#isInOrder = sortFields[request.sortTarget] === "key" && this.#overlay === undefined;
    this.#isPaged = this.#isInOrder && this.#limit < Infinity;
  }

  read(): MaybePromise<RangeResult> {
    if (!this.#isOneKey) return this.#scan().then(() => this.#result());
    return andThen(this.#snapshot.get(this.#span.start), (entry) => {
      if (entry !== undefined) this.#takeStored([entry]);
      return this.#result();
    });
  }

  async #scan(): Promise<void> {
    const [request, snapshot, span, kvs] = [this.#request, this.#snapshot, this.#span, this.#kvs];
    if (request.countOnly && this.#overlay === undefined) {
      this.#count = await snapshot.count(span);
      return;
    }
    const keysOnly = request.countOnly ||
      (request.keysOnly && sortFields[request.sortTarget] !== "value");
    const reverse = request.sortOrder === SortOrder.descend;
    const options = this.#isInOrder ? { keysOnly, reverse, wanted: this.#limit + 1 } : { keysOnly };
    for await (const page of snapshot.pages(span, options)) {
      this.#takeStored(page);
      if (!this.#isInOrder) {
        if (kvs.length <= 2 * this.#limit) continue;
        snapshot.store.keep(-sizeOfShown(this.#sort().splice(this.#limit + 1)));
      } else if (kvs.length > this.#limit) {
        const { version, store: { shared } } = snapshot;
        this.#count = shared?.remainingCounts.get(version, span) ?? await snapshot.count(span);
        shared?.remainingCounts.add(version, span, {
          key: this.#lastKey,
          remainingCount: this.#count - this.#lastRank,
          isReverse: reverse,
        });
        return;
      } else if (isWorthEncoding(kvs)) this.#encodeAhead();
    }
  }

  #takeStored(entries: readonly Entry[]): void {
    const overlay = this.#overlay;
    this.#take(overlay === undefined ? entries : entries.filter(({ key }) => !overlay.has(key)));
  }

  #take(entries: readonly Entry[]): void {
    let rank = this.#count;
    this.#count += entries.length;
    if (this.#request.countOnly) return;
    const { store } = this.#snapshot;
    const kvs = this.#kvs;
    const freeBytes = this.#isPaged ? store.freeBytes ?? Infinity : Infinity;
    let keptBytes = 0;
    for (const entry of entries) {
      rank++;
      if (!matches(this.#request, entry)) continue;
      const sizeBytes = entryOverheadBytes + entry.key.length + entry.bytes.length;
      // A page ends where the result would become too large.
      if (keptBytes + sizeBytes > freeBytes && kvs.length > 0) {
        this.#limit = Math.min(this.#limit, kvs.length);
      }
      kvs.push(keyValueOf(entry.key, detached(entry)));
      // This entry only shows that there are more.
      if (this.#isInOrder && kvs.length > this.#limit) break;
      keptBytes += sizeBytes;
      this.#lastKey = entry.key;
      this.#lastRank = rank;
    }
    store.keep(keptBytes);
  }

  /** Encodes all entries so far, except for the last. */
  #encodeAhead(): void {
    const { store } = this.#snapshot;
    if (store.encode === undefined) return;
    const done = this.#kvs.slice(0, -1);
    const bytes = store.encode(done);
    const addedBytes = bytes.length - sizeOfShown(done);
    // JSON enlarges the values, which must not fail a page that is nearly full.
    if (this.#isPaged && addedBytes > (store.freeBytes ?? Infinity)) return;
    this.#kvs.splice(0, done.length);
    this.#encoded.push(bytes);
    store.keep(addedBytes);
    this.#limit -= done.length;
  }

  #sort(): KeyValue[] {
    const field = sortFields[this.#request.sortTarget];
    const sign = this.#request.sortOrder === SortOrder.descend ? -1 : 1;
    return this.#kvs.sort((a, b) => sign * order(a[field], b[field]) || order(a.key, b.key));
  }

  #result(): RangeResult {
    if (this.#overlay !== undefined) this.#take(writtenIn(this.#span, this.#overlay));
    let kvs = this.#isInOrder ? this.#kvs : this.#sort();
    const more = kvs.length > this.#limit;
    if (more) kvs.length = this.#limit;
    if (this.#request.keysOnly) kvs = kvs.map((kv) => ({ ...kv, value: noBytes }));
    return { encoded: this.#encoded, kvs, more, count: BigInt(this.#count) };
  }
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
