/**
 * `snapshot_read` of KV Connect: up to ten ranges at one version, linearizable.
 *
 * Deno asks for a key as the range that has nothing else in it.
 *
 * A range needs `read` on all its keys. It is not cut: the program sees no header, and would take a part for the whole.
 *
 * @module
 */
import { Slices, sumBy } from "../../../storage/env/mod.ts";
import type { KeyRange, SnapshotHold, StoredEntry } from "../../node/mod.ts";
import { RequestError } from "../../formats/errors.ts";
import type { Exchange } from "../../requests/exchange/exchange.ts";
import { orderSizeBytesMax } from "../../formats/limits.ts";
import { KvDatabase } from "./database.ts";
import type { Call } from "./early_answer.ts";
import { readMessage, refuse } from "./message_body.ts";
import type { KvEntry, ReadRange } from "../../formats/kv_messages.ts";
import { readReserved } from "./key_values.ts";

const rangeCountMax = 10;
const entryCountMax = 1_000;
const readKeySizeBytesMax = 2_049;
/** A thousand of the largest values of Deno. Other clients may have written larger ones. */
const answerSizeBytesMax = 67_108_864;

/** Reads a `SnapshotRead`, and returns what answers it. */
export const readCall: Call = async (exchange) => {
  const kv = new KvDatabase(exchange.path);
  const { message: ranges, codec } = await readMessage(
    exchange,
    (body, codec) => codec.readRanges(body),
    orderSizeBytesMax,
  );
  checkRanges(ranges);
  const { rights } = exchange.caller;
  const touched = exchange.touched = ranges.map(({ start, end }) =>
    end === `${start}\0` ? kv.storedKey(start) : kv.storedRange(start, end)
  );
  for (const read of touched) {
    if (typeof read === "string") rights.checkKey("read", read);
    else rights.checkRange("read", read);
  }
  exchange.resources.isPostedRead = true;
  return async () => {
    exchange.resources.countOperations(ranges.length);
    if (ranges.every(({ start, end }) => end === `${start}\0`)) {
      return codec.rangesAnswer(await readKeys(exchange, kv, ranges));
    }
    const found = await exchange.resources.memory.read({
      sizeBytesMax: sizeBytesMaxOf(exchange),
      read: (sizeBytes: number) => scanAll(exchange, kv, { ranges, sizeBytes }),
      isCut: (lists) => lists === undefined,
      sizeOf: (lists) => sumBy(lists?.flat() ?? [], ({ key, value }) => key.length + value.length),
    });
    return codec.rangesAnswer(found ?? refuseSize(exchange));
  };
};

function checkRanges(ranges: readonly ReadRange[]): void {
  if (ranges.length > rangeCountMax) refuse(`Too many ranges (max ${rangeCountMax})`);
  let entryCount = 0;
  for (const { start, end, limit } of ranges) {
    if (Math.max(start.length, end.length) > readKeySizeBytesMax) {
      refuse(`Key too large for read (max ${readKeySizeBytesMax} bytes)`);
    }
    if (limit < 1) refuse("Limit must be greater than 0");
    entryCount += limit;
  }
  if (entryCount > entryCountMax) refuse(`Too many entries (max ${entryCountMax})`);
}

/** Reads ranges that have room for one key each. */
async function readKeys(
  exchange: Exchange,
  kv: KvDatabase,
  ranges: readonly ReadRange[],
): Promise<KvEntry[][]> {
  const { context: { database }, deadlineMs } = exchange;
  const keys = ranges.map(({ start }) => kv.storedKey(start));
  const { values, version } = await readReserved(exchange, keys, {
    memory: exchange.resources.memory,
    deadlineMs,
    async read() {
      if (keys.length !== 1) return await database.getMany(keys, { deadlineMs });
      const only = database.getNow(keys[0]) ?? await database.get(keys[0], { deadlineMs });
      return { values: [only.value], version: only.version };
    },
  });
  return values.map((value, place) => {
    exchange.sawVersion(version, keys[place]);
    const entry = value && kv.entryOf({ ...value, key: keys[place] });
    return entry === undefined ? [] : [entry];
  });
}

/** Returns undefined if the entries exceed the size. */
async function scanAll(
  exchange: Exchange,
  kv: KvDatabase,
  { ranges, sizeBytes }: { readonly ranges: readonly ReadRange[]; readonly sizeBytes: number },
): Promise<KvEntry[][] | undefined> {
  const { context: { database }, deadlineMs, owner } = exchange;
  const version = ranges.length === 1 ? undefined : await database.fresh({ deadlineMs });
  const snapshot = version === undefined
    ? undefined
    : await database.hold({ kind: "read", owner }, { version });
  exchange.pinnedVersion = version;
  try {
    const found: KvEntry[][] = [];
    const room = { sizeBytes };
    for (const range of ranges) {
      if (room.sizeBytes < 0 && sizeBytes < sizeBytesMaxOf(exchange)) return undefined;
      const entries = await scan(exchange, kv, { ...range, snapshot, room });
      if (entries === undefined) return undefined;
      found.push(entries);
    }
    return found;
  } finally {
    snapshot?.release();
    exchange.pinnedVersion = undefined;
  }
}

async function scan(
  exchange: Exchange,
  kv: KvDatabase,
  asked: ReadRange & {
    readonly snapshot: SnapshotHold | undefined;
    readonly room: { sizeBytes: number };
  },
): Promise<KvEntry[] | undefined> {
  const { context: { clock, database }, deadlineMs } = exchange;
  const { limit, reverse, snapshot, room } = asked;
  const found: KvEntry[] = [];
  let range: KeyRange = kv.storedRange(asked.start, asked.end);
  let at: number | undefined;
  const slices = new Slices(clock);
  for (;;) {
    exchange.checkInterrupted();
    const wanted = limit - found.length;
    const sizeBytesMax = Math.max(1, room.sizeBytes);
    const options = { limit: wanted, sizeBytesMax, reverse, deadlineMs };
    const { entries, hasMore, version } = await database.scan(range, { ...options, snapshot, at });
    exchange.sawVersion(version, range);
    exchange.usage.scanned(entries.length);
    for (const stored of entries) {
      room.sizeBytes -= stored.key.length + stored.bytes.length;
      const entry = kv.entryOf(stored);
      if (entry !== undefined) found.push(entry);
    }
    if (!hasMore || found.length === limit) return found;
    // Fewer entries than asked for would mean to Deno that there are no more.
    if (room.sizeBytes <= 0) return undefined;
    // Keys of other clients were among them, or another node has shortened the page.
    range = rest(range, entries[entries.length - 1], reverse);
    at = snapshot === undefined ? version : undefined;
    await slices.next();
  }
}

function sizeBytesMaxOf({ resources }: Exchange): number {
  return Math.min(answerSizeBytesMax, resources.resultSizeBytesMax);
}

function refuseSize(exchange: Exchange): never {
  const message = `The response would exceed ${sizeBytesMaxOf(exchange)} bytes: use a smaller ` +
    "batchSize";
  throw new RequestError("invalid_request", message);
}

function rest({ start, end }: KeyRange, { key }: StoredEntry, reverse: boolean): KeyRange {
  return reverse ? { start, end: key } : { start: `${key}\0`, end };
}
