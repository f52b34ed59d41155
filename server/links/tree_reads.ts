/**
 * The reads of links in one tree. `reads.ts` says what they mean, and puts the answers of several together.
 *
 * @module
 */
import { crc32 } from "node:zlib";
import { ByteReader, ByteWriter } from "../../storage/env/mod.ts";
import {
  linkedKeyOf,
  linkSpaces,
  mapReads,
  type RangeSize,
  readWithoutBlocking,
  versionMax,
} from "../../storage/mod.ts";
import { changesOf, changeTreeKey } from "../../sharding/shard/model/change_record.ts";
import {
  type KeyRange,
  prefixRange,
  treeKeyOf,
  treeRange,
} from "../../sharding/shard/model/key_codec.ts";
import {
  decodeMarker,
  dueKeyOf,
  prefetchRecord,
  readRecord,
  recordOf,
  type StoredRecord,
} from "../../sharding/shard/conflicts/record.ts";
import { type Links, type LinkSettings, linksOf } from "../../sharding/shard/conflicts/settings.ts";
import { hasMovedExpiry } from "../../sharding/shard/conflicts/lifetime.ts";
import { isOver, viewOf } from "../../sharding/shard/conflicts/view.ts";
import {
  covers,
  decodeName,
  decodeWrite,
  encodeName,
  encodeWrite,
  type Write,
  type WriteName,
} from "../../sharding/shard/conflicts/write.ts";
import type { StoreValue } from "../../sharding/shard/model/replica_store.ts";
import { valueBodyStart, valueContentType, valueExpiry } from "../../sharding/shard/model/value.ts";
import { type Knowledge, seenOf } from "./knowledge.ts";
import type { Tree, TreeRead } from "./trees.ts";
import { type CursorEntry, entriesOf } from "../../sharding/shard/model/cursor_entries.ts";

/** A key with all its writes. */
export interface KeyState {
  readonly key: string;
  /** Those that the taker knows. */
  readonly known: readonly WriteName[];
  /** All others. */
  readonly fresh: readonly Write[];
  /** As in its record. */
  readonly toldAt: number;
  /** Of its visible value, if the read was `withValues`; 0 if that cannot be compared. */
  readonly digest?: number;
  /** In a page of changes: the first and the last commit that changed the key. */
  readonly changed?: { readonly first: number; readonly last: number };
}

/** Bounds of a page. Bytes are those of keys, names and fresh writes. */
export interface PageBounds {
  readonly keyCountMax: number;
  readonly sizeBytesMax: number;
}

/** Keys at a version. One without writes counts as absent. */
export interface KeysAt {
  /** In order, and apart. */
  readonly ranges: readonly KeyRange[];
  readonly at: number;
  /** Its pasts name the own writes. */
  readonly links: LinkSettings;
  /** Leaves out keys with neither a value nor a lost write. */
  readonly withoutDead?: boolean;
  /** Includes a digest of each visible value in sums and records. */
  readonly withValues?: boolean;
}

/** The changes under some prefixes above `after`, up to `at`. */
export interface ChangesAt {
  readonly prefixes: readonly string[];
  readonly after: number;
  readonly at: number;
  /** Its pasts name the own writes. */
  readonly links: LinkSettings;
}

/** The answer of a tree that has come as far as before the key `next`; to the end without it. */
export interface Part<Row> {
  readonly rows: readonly Row[];
  readonly next?: string;
}

/** A {@linkcode KeyState} between nodes. */
export type PackedKey = readonly [key: string, bytes: Uint8Array, digest?: number];

/** Knowledge between nodes. Without it all writes count as known. */
type Knowing = {
  readonly known?: ReturnType<typeof packKnowledge>;
  readonly doubted?: readonly [number, number][];
};

/** Sums wrap here, so that two of them add up to a safe integer. */
const sumEnd = 2 ** 52;

const stepsPerPause = 128;
const pauseAfterCount = 2_048;
/** Changes of any keys after which a page ends. */
const walkedCountMax = 65_536;
const sample = { keyCountMax: 128, walkedCountMax: 4_096 };

export const stateRead: TreeRead<{ name: string; at: number }, StoreValue | undefined> = {
  name: "link_state",
  needsNoHold: true,
  read: ({ name, at }, { replica }) =>
    readWithoutBlocking(() => replica.store.get(linkSpaces.state + name, at)),
};

export const settingsRead: TreeRead<{ at: number }, Links | undefined> = {
  name: "link_settings",
  read({ at }, { replica: { horizons: { catalog }, abandoned } }) {
    const newest = linksOf(catalog, abandoned);
    if (newest === undefined || newest.version <= at) return newest;
    const declarations = catalog?.declarations?.filter(({ version }) => version <= at);
    return linksOf({ declarations }, abandoned);
  },
};

/** The last commit that is found up to `at`, or 0. Those up to `horizon` may be gone. */
export const commitRead: TreeRead<{ at: number }, { version: number; horizon: number }> = {
  name: "link_commit",
  needsNoHold: true,
  read: ({ at }, { replica }) =>
    readWithoutBlocking(() => {
      const { store, watermark } = replica;
      const range = { start: changeTreeKey(0), end: changeTreeKey(at + 1) };
      const before = store.cursor({ ...range, version: versionMax, reverse: true });
      let version = before.isValid ? before.version : 0;
      before.close();
      // A record that ends later may begin in time.
      for (const commit of changesOf(store, { after: at, through: at })) {
        version = Math.max(version, commit?.version ?? 0);
      }
      return { version, horizon: watermark };
    }),
};

/** The keys as of the last commit that was read. If `stop` is not above that, they did not fit: ask for less. */
export const changesRead: TreeRead<
  ChangesAt & Knowing & PageBounds,
  { rows: PackedKey[]; version: number; stop: number }
> = {
  name: "link_changes",
  async read(question, tree) {
    const keyCountMax = Math.ceil(tree.share * question.keyCountMax);
    const isWhole = keyCountMax === Infinity;
    const bounds = { keyCountMax, walkedCountMax: isWhole ? Infinity : walkedCountMax };
    const { changed, version, stop } = await changedKeys({ ...question, ...bounds }, tree);
    const offer = offering({ ...question, at: version }, tree);
    const readAt = recordReads(tree, changed, version);
    const rows: PackedKey[] = [];
    let sizeBytes = 0;
    let stepCount = 0;
    for (const [slot, change] of changed.entries()) {
      if (++stepCount % (stepsPerPause / 4) === 0) await tree.task.pause();
      const row = await readAt(slot, () => offer(change));
      if (row === undefined) continue;
      sizeBytes += sizeOfRow(row);
      if (rows.push(row) > keyCountMax || sizeBytes > tree.share * question.sizeBytesMax) {
        return { rows: [], version, stop: change.version };
      }
    }
    return { rows, version, stop };
  },
};

/** Reads the first changes, and takes the others to be like them. */
export const waitingRead: TreeRead<
  ChangesAt & Knowing,
  { keyCount: number; sizeBytes: number; oldest: number }
> = {
  name: "link_waiting",
  async read(question, tree) {
    const { changed, version, stop } = await changedKeys({ ...question, ...sample }, tree);
    const offer = offering({ ...question, at: version }, tree);
    const readAt = recordReads(tree, changed, version);
    const tried = changed.slice(0, sample.keyCountMax);
    const found = { keyCount: 0, sizeBytes: 0, oldest: stop };
    for (const [slot, change] of tried.entries()) {
      await tree.task.pause();
      const row = await readAt(slot, () => offer(change));
      if (row === undefined) continue;
      found.keyCount++;
      found.sizeBytes += sizeOfRow(row);
      found.oldest = Math.min(found.oldest, change.version);
    }
    const start = changeTreeKey(question.after + 1);
    const recordsTo = (last: number) =>
      tree.replica.store.sizeOf({ start, end: changeTreeKey(last + 1) }).count || 1;
    const times = changed.length / (tried.length || 1) *
      (stop === Infinity ? 1 : Math.max(
        1,
        await readWithoutBlocking(() => recordsTo(question.at) / recordsTo(version)),
      ));
    return { ...found, keyCount: found.keyCount * times, sizeBytes: found.sizeBytes * times };
  },
};

export const recordsRead: TreeRead<KeysAt & Knowing & PageBounds, Part<PackedKey>> = {
  name: "link_records",
  async read(question, tree) {
    const pack = packing(question);
    const rows: PackedKey[] = [];
    let sizeBytes = 0;
    const next = await walkRecords(question, tree, (key, record) => {
      const packed = pack(key, record);
      const row: PackedKey = question.withValues
        ? [key, packed[1], digestOf(key, record, question.at)]
        : packed;
      sizeBytes += sizeOfRow(row);
      const isFull = rows.length >= tree.share * question.keyCountMax ||
        (rows.length > 0 && sizeBytes > tree.share * question.sizeBytesMax);
      return !isFull && rows.push(row) > 0;
    });
    return { rows, next };
  },
};

export const sumsRead: TreeRead<KeysAt & { keyCountMax: number }, Part<[string, number]>> = {
  name: "link_sums",
  async read(question, tree) {
    const rows: [key: string, sum: number][] = [];
    const next = await walkRecords(question, tree, (key, record) => {
      if (rows.length >= tree.share * question.keyCountMax) return false;
      const digest = question.withValues ? digestOf(key, record, question.at) : 0;
      return rows.push([key, addedSums(sumOf(key, record.writes), digest)]) > 0;
    });
    return { rows, next };
  },
};

/** The values in each of some ranges as they are now, about. */
export const sizeRead: TreeRead<Pick<KeysAt, "ranges" | "at">, RangeSize[]> = {
  name: "link_size",
  needsNoHold: true,
  read({ ranges }, { replica: { store } }) {
    const spans = ranges.map(treeRange).filter(({ start, end }) => start < end);
    return readWithoutBlocking(() => mapReads(spans, (one) => store.sizeOf(one)));
  },
};

/** `stepCount` has the markers that are gone too, about. */
export const lostRead: TreeRead<
  { prefixes: readonly string[]; at: number },
  { count: number; stepCount: number }
> = {
  name: "link_lost",
  async read({ prefixes, at }, tree) {
    const found = { count: 0, stepCount: 0 };
    for (const prefix of prefixes) {
      const { start = "", end = "" } = prefixRange(linkSpaces.marker + prefix);
      found.stepCount += await walk({ start, end, at }, tree, (cursor) => {
        found.count += decodeMarker(bytesAt(cursor)).lostCount;
        return true;
      });
    }
    return found;
  },
};

/** The entries from the tree key `start` that are due at `now`, each with the `droppedCount` of its record. */
export const dueRead: TreeRead<
  { start: string; now: number; at: number; links: LinkSettings; keyCountMax: number },
  Part<[string, number]>
> = {
  name: "link_due",
  async read({ start, now, at, links, keyCountMax }, tree) {
    const reading = { store: tree.replica.store, links, version: at };
    const rows: [entry: string, droppedCount: number][] = [];
    const due: { entry: string; key: string }[] = [];
    let next: string | undefined;
    await walk({ start, end: dueKeyOf(now + 1, ""), at }, tree, ({ key }) => {
      if (due.length >= tree.share * keyCountMax) next = key;
      else due.push({ entry: key, key: linkedKeyOf(key) });
      return next === undefined;
    });
    const readAt = recordReads(tree, due, at);
    for (const [slot, { entry, key }] of due.entries()) {
      if ((slot + 1) % stepsPerPause === 0) await tree.task.pause();
      rows.push([entry, await readAt(slot, () => readRecord(key, reading).droppedCount)]);
    }
    return { rows, next };
  },
};

/** All kinds: each node answers them. */
export const treeReads: readonly TreeRead<never, unknown>[] = [
  ...[stateRead, settingsRead, commitRead, changesRead, waitingRead],
  ...[recordsRead, sumsRead, sizeRead, lostRead, dueRead],
];

/** Returns knowledge as plain data. */
export function packKnowledge(
  knowledge: Knowledge,
): (KeyRange & { start: string; seen: [number, number][] })[] {
  return knowledge.map((range) => ({ ...range, seen: [...range.seen] }));
}

/** Adds two sums. */
export function addedSums(left: number, right: number): number {
  return left + right < sumEnd ? left + right : left + right - sumEnd;
}

/** Reads a key that a tree has packed. */
export function unpackKey([key, bytes, digest]: PackedKey): KeyState {
  const reader = new ByteReader(bytes);
  const toldAt = reader.varint();
  const known = reader.list(decodeName);
  const fresh = reader.list(decodeWrite);
  const changed = reader.remaining > 0 && { first: reader.varint(), last: reader.varint() };
  return {
    key,
    toldAt,
    known,
    fresh,
    ...digest !== undefined && { digest },
    ...changed && { changed },
  };
}

type IsKnown = (key: string, write: Write) => boolean;

function knowing({ known }: Knowing): IsKnown {
  const knowledge = known?.map((range) => ({ ...range, seen: new Map(range.seen) }));
  return (key, write) => knowledge === undefined || covers(seenOf(knowledge, key), write);
}

/** Returns a function that packs keys. They share their memory: a buffer for each costs more than to read it. */
function packing(
  question: Knowing,
): (key: string, record: StoredRecord, change?: Changed) => PackedKey {
  const isKnown = knowing(question);
  const out = new ByteWriter(4_096);
  return (key, { writes, toldAt }, change) => {
    // The sender has to see all of these writes, to withhold them from a peer that would show them differently.
    const isWhole = question.known !== undefined && hasMovedExpiry(writes);
    const known = isWhole ? [] : writes.filter((write) => isKnown(key, write));
    const start = out.length;
    out.varint(toldAt);
    out.list(known, encodeName);
    out.varint(writes.length - known.length);
    for (const write of writes) if (!known.includes(write)) encodeWrite(out, write);
    if (change !== undefined && writes.length > known.length) {
      out.varint(change.version);
      out.varint(change.lastVersion);
    }
    return [key, out.buffer.subarray(start, out.length)];
  };
}

function sizeOfRow([key, bytes]: PackedKey): number {
  return key.length + bytes.length;
}

/** Returns a function that runs the read of the record in one slot of a list, and prefetches the later ones. */
function recordReads(
  { task, replica: { store } }: Tree,
  keys: readonly { readonly key: string }[],
  version: number,
): <Result>(slot: number, read: () => Result) => Result | Promise<Result> {
  const prefetch = ({ key }: { key: string }) => prefetchRecord(key, { store, version });
  return (slot, read) => task.lookup(read, { items: () => keys.slice(slot), read: prefetch });
}

/** A key whose value or record has changed. */
interface Changed {
  readonly key: string;
  /** That of its first change. */
  readonly version: number;
  lastVersion: number;
  /** Set if nothing else has happened than one change of its record. */
  isOnlyRecord: boolean;
}

/** Returns the keys of the commits up to `version`, by their first changes. `stop` is the next commit. */
async function changedKeys(
  { prefixes, after, at, ...bounds }: ChangesAt & typeof sample,
  tree: Tree,
): Promise<{ changed: Changed[]; version: number; stop: number }> {
  const changed = new Map<string, Changed>();
  let version = after;
  let walkedCount = 0;
  let pausedCount = 0;
  for (const commit of changesOf(tree.replica.store, { after, through: at }, tree.task)) {
    if (commit === undefined || walkedCount - pausedCount >= stepsPerPause) {
      pausedCount = walkedCount;
      await tree.task.pause();
    }
    if (commit === undefined || commit.version <= after) continue;
    const changes = commit.changes.filter(({ key, entry }) =>
      (entry?.startsWith(linkSpaces.record) ?? true) && prefixes.some((one) => key.startsWith(one))
    );
    const room = bounds.keyCountMax - changed.size;
    const isFull = changed.size > 0 && changes.length > room &&
      new Set(changes.map(({ key }) => key).filter((key) => !changed.has(key))).size > room;
    if (isFull || walkedCount >= bounds.walkedCountMax) {
      return { changed: [...changed.values()], version, stop: commit.version };
    }
    version = commit.version;
    walkedCount += commit.changes.length;
    for (const { key, entry } of changes) {
      const before = changed.get(key);
      if (before !== undefined) {
        before.isOnlyRecord = false;
        before.lastVersion = version;
      } else {
        changed.set(key, { key, version, lastVersion: version, isOnlyRecord: entry !== undefined });
      }
    }
  }
  return { changed: [...changed.values()], version, stop: Infinity };
}

/** Returns a function that reads a changed key, unless the taker needs nothing of it. */
function offering(
  question: ChangesAt & Knowing,
  { replica: { store } }: Tree,
): (change: Changed) => PackedKey | undefined {
  const { links, after, at: version } = question;
  const isKnown = knowing(question);
  const pack = packing(question);
  const doubted = new Map(question.doubted);
  return (change) => {
    const { key, isOnlyRecord } = change;
    const record = readRecord(key, { store, links, version });
    const { writes, toldAt, isStored } = record;
    if (isOnlyRecord && !isStored) return undefined;
    const isOld = writes.length > 0 && toldAt <= after && !hasMovedExpiry(writes) &&
      writes.every((one) => isKnown(key, one) && !covers(doubted, one));
    return isOld ? undefined : pack(key, record, change);
  };
}

/** Visits keys in order. Returns the one that the visitor has refused; undefined if it took all. */
async function walkRecords(
  { ranges, at: version, links, withoutDead }: KeysAt,
  tree: Tree,
  visit: (key: string, record: StoredRecord) => boolean,
): Promise<string | undefined> {
  const { store } = tree.replica;
  const reading = { store, links, version };
  const valueAt = treeKeyOf("").length;
  const recordAt = linkSpaces.record.length;
  let stepCount = 0;
  for (const range of ranges) {
    const { start, end } = treeRange(range);
    if (start >= end) continue;
    using open = new DisposableStack();
    const cursorOf = (bounds: { start: string; end: string | undefined }) =>
      open.adopt(
        store.cursor({ ...bounds, version, pauseAfterCount, task: tree.task }),
        (one) => one.close(),
      );
    const values = cursorOf({ start, end });
    const records = cursorOf({
      start: linkSpaces.record + start.slice(valueAt),
      end: range.end === undefined
        ? prefixRange(linkSpaces.record).end
        : linkSpaces.record + end.slice(valueAt),
    });
    for (;;) {
      const paused = values.isPaused ? values : records.isPaused ? records : undefined;
      if (paused !== undefined || ++stepCount % stepsPerPause === 0) await tree.task.pause();
      paused?.resume();
      if (paused !== undefined) continue;
      const ofValue = values.isValid ? values.key.slice(valueAt) : undefined;
      const ofRecord = records.isValid ? records.key.slice(recordAt) : undefined;
      const key = ofValue === undefined || (ofRecord ?? ofValue) < ofValue ? ofRecord : ofValue;
      if (key === undefined) break;
      const shown = key === ofValue
        ? { version: values.version, bytes: bytesAt(values) }
        : undefined;
      const bytes = key === ofRecord ? bytesAt(records) : undefined;
      // The values of hidden writes are separate entries.
      const record = await tree.task.lookup(() => recordOf(key, { shown, bytes }, reading));
      const isLeftOut = record.writes.length === 0 ||
        (withoutDead && shown === undefined &&
          viewOf(record.writes, version, links).lost.length === 0);
      if (!isLeftOut && !visit(key, record)) return key;
      if (shown !== undefined) values.next();
      if (bytes !== undefined) records.next();
    }
  }
  return undefined;
}

/** Visits entries until the visitor returns false. Returns the number of steps, with those over tombstones. */
async function walk(
  { start, end, at }: { readonly start: string; readonly end: string; readonly at: number },
  { replica: { store }, task }: Tree,
  visit: (entry: CursorEntry) => boolean,
): Promise<number> {
  let stepCount = 0;
  for (const entry of entriesOf(store, { start, end, version: at, pauseAfterCount, task })) {
    if (entry !== undefined && !visit(entry)) break;
    if (!task.isWaiting) stepCount += entry === undefined ? pauseAfterCount : 1;
    if (entry === undefined || stepCount % stepsPerPause === 0) await task.pause();
  }
  return stepCount;
}

function bytesAt({ source, valueStart, valueEnd }: CursorEntry): Uint8Array {
  return source.subarray(valueStart, valueEnd);
}

/**
 * Hashes a key with the bytes, content type and expiry that readers get. On the wire: never change.
 *
 * Returns 0 once one of its writes has expired, because each site decides that by its own clock.
 */
function digestOf(key: string, { writes, shown }: StoredRecord, at: number): number {
  if (writes.some((write) => isOver(write, at))) return 0;
  if (shown === undefined) return 1;
  const { bytes, bytes: { length } } = shown;
  const head = `${key}\n${valueContentType(bytes, 0, length)}\n${valueExpiry(bytes, 0, length)}`;
  const body = bytes.subarray(valueBodyStart(bytes, 0, length));
  return 2 + (body.length === 0 ? crc32(head) : crc32(body, crc32(head)));
}

/** Hashes a key with each name of its writes, in two lanes, and adds the hashes. On the wire: never change. */
function sumOf(key: string, writes: readonly WriteName[]): number {
  let sum = 0;
  for (const { identity, version, isAmount } of writes) {
    let low = isAmount ? 1 : 2;
    let high = key.length;
    const words = [identity | 0, identity / 2 ** 32 | 0, version | 0, version / 2 ** 32 | 0, 0];
    for (let at = -key.length; at < words.length; at++) {
      const word = at < 0 ? key.charCodeAt(key.length + at) : words[at];
      low = Math.imul(low ^ word, 0x85ebca6b);
      low ^= low >>> 15;
      high = Math.imul(high ^ word, 0xc2b2ae35) + low | 0;
      high ^= high >>> 13;
    }
    sum = addedSums(sum, (high >>> 12) * 2 ** 32 + (low >>> 0));
  }
  return sum;
}
