import { deepEqual, equal, ok } from "node:assert/strict";
import { Filter } from "../../../../sharding/shard/documents/filter.ts";
import { documentIn, entriesOf, entryValue } from "../../../../sharding/shard/indexes/entries.ts";
import { prefixRange, type TreeRange } from "../../../../sharding/shard/model/key_codec.ts";
import type { ReadStore, StoreRange } from "../../../../sharding/shard/model/replica_store.ts";
import { encodeHead } from "../../../../sharding/shard/model/value.ts";
import { compareRanks, type Rank, rankOf } from "../../../../sharding/shard/query/ranking.ts";
import { type Lane, runQuery } from "../../../../sharding/shard/query/run.ts";
import { walkStep } from "../../../../sharding/shard/query/step.ts";
import { tieScanLength } from "../../../../sharding/shard/query/ties.ts";
import { ByteWriter, SeededRandom } from "../../../../storage/env/mod.ts";
import { Memtable } from "../../../../storage/memtable/memtable.ts";
import { emptyCatalog, EntryKind, noHorizons } from "../../../../storage/mod.ts";
import { VisibleCursor } from "../../../../storage/reads/visible_cursor.ts";
import { askedOf, indexOf } from "./indexed_tree.ts";
import { stillClock as clock } from "./lanes.ts";

interface Row {
  readonly key: string;
  readonly envelope: Uint8Array;
}

function rowsOf(length: number, valueOf: (at: number) => object): Row[] {
  return Array.from({ length }, (_, at) => {
    const out = new ByteWriter();
    encodeHead(out, { contentType: "application/json", expiry: undefined });
    out.bytes(new TextEncoder().encode(JSON.stringify(valueOf(at))));
    return { key: `c/${100_000 + at}`, envelope: out.copy() };
  });
}

/** Returns a lane over some rows and one index. */
function laneOf(rows: readonly Row[], fields: string): Lane {
  const memtable = new Memtable();
  const put = (key: string, value: Uint8Array) =>
    memtable.put(key, 1, EntryKind.value, value, 0, value.length);
  let arrayFields = 0;
  for (const { key, envelope } of rows) {
    const entries = entriesOf(indexOf(fields), key, documentIn(envelope));
    put(`k${key}`, envelope);
    for (const entry of entries.keys) put(entry, entryValue(entries, Infinity));
    arrayFields |= entries.arrayFields;
  }
  const cursor = (range: StoreRange) => new VisibleCursor(memtable.cursor(), range);
  const store = {
    cursor,
    get: () => undefined,
    locate: (key: string, version: number) => memtable.get(key, version),
    sizeOf: ({ start, end }: TreeRange) => memtable.sizeBetween(start, end),
    isVacant: (start: string) => !cursor({ start, end: `${start}\xff`, version: 1 }).isValid,
  } as unknown as ReadStore;
  const catalog = { ...emptyCatalog, indexes: [indexOf(fields, { arrayFields })] };
  const horizons = { ...noHorizons, catalog };
  const replica = { store, horizons, samplesOf: () => undefined, recordIndexUse() {} };
  const hold = () => ({ id: "", version: 1, isEnded: false, release() {} });
  return (step) => walkStep({ replica, clock, hold, deadlineMs: Infinity }, step);
}

function lanesOf(rows: readonly Row[], fields: string, length: number): Lane[] {
  return Array.from(
    { length },
    (_, lane) => laneOf(rows.filter((_, at) => Math.floor(at / 7) % length === lane), fields),
  );
}

/** Reads all pages and compares them with the sorted rows. Returns the figures of each. */
async function checkPages(
  rows: readonly Row[],
  lanes: readonly Lane[],
  { text, reverse = false, limit = 50, index, examinedCountMax = Infinity }: {
    readonly text: string;
    readonly reverse?: boolean;
    readonly limit?: number;
    readonly index?: string;
    readonly examinedCountMax?: number;
  },
): Promise<{ examined: number; estimated: number }[]> {
  const { query } = askedOf(text);
  const filter = new Filter(query.where);
  const wanted = rows.map(({ key, envelope }) => ({ key, document: documentIn(envelope) }))
    .filter(({ key, document }) => filter.takesKey(key) && filter.takesValue(document, key))
    .map(({ key, document }) => rankOf(query.order, key, document))
    .sort((left, right) => compareRanks({ order: query.order, isReverse: reverse }, left, right));
  const options = { query, at: 1, reverse, limit, index, examinedCountMax, isExplained: true };
  const pages = [];
  for (let start = 0; start < wanted.length; start += limit) {
    const after: Rank | undefined = wanted[start - 1];
    const found = await runQuery(
      prefixRange("c/"),
      { ...options, after, sizeBytesMax: 1e9, deadlineMs: Infinity },
      { lanes, clock },
    );
    const keys = wanted.slice(start, start + limit).map(({ key }) => key);
    deepEqual(found.entries.map(({ key }) => key), keys, `${text} from ${start}`);
    deepEqual([found.hasMore, found.stoppedBy], [start + limit < wanted.length, undefined]);
    const estimates = found.plans.map(({ estimates }) => estimates?.[0].examinedCount ?? 0);
    pages.push({ examined: found.examinedCount, estimated: estimates.reduce((a, b) => a + b) });
  }
  return pages;
}

const even = rowsOf(6_000, (at) => ({ state: `s${at % 3}`, at: at * 7_919 % 6_000, b: at % 2 }));

for (const laneCount of [1, 3]) {
  Deno.test(`A page among many ties examines a few times its size, in ${laneCount} lanes`, async () => {
    const lanes = lanesOf(even, "state,at", laneCount);
    const texts = [
      "by state",
      "by -state",
      "b=1 by state",
      "state:s0,s2 by -state",
      "state=s1 by state",
    ];
    for (const [place, text] of texts.entries()) {
      const pages = await checkPages(even, lanes, {
        text,
        reverse: (place + laneCount) % 4 < 2,
        index: "state,at",
      });
      const most = Math.max(...pages.map(({ examined }) => examined));
      ok(most < 750 + 150 * laneCount, `${text} examined ${most}`);
    }
  });
}

Deno.test("The estimate of a page counts its ties, whether they are scanned or sorted", async () => {
  const few = rowsOf(6_000, (at) => ({ state: at % 30, at }));
  const cases = [
    [even, "by state"],
    [even, "state=s1 by state"],
    [few, "by state"],
    [even, "by state,b"],
  ] as const;
  for (const [rows, text] of cases) {
    const pages = await checkPages(rows, lanesOf(rows, "state,at", 1), { text, limit: 100 });
    const { examined, estimated } = pages[0];
    ok(examined < 2 * estimated && estimated < 2 * examined, `${text}: ${estimated}, ${examined}`);
  }
});

Deno.test("A tie scan that finds nothing gives up, and does not cause a refusal", async () => {
  const rows = rowsOf(6_000, (at) => ({ state: Math.floor(at / 1_000), at: -at }));
  const lanes = lanesOf(rows, "state,at", 1);
  const pages = await checkPages(rows, lanes, { text: "by -state", examinedCountMax: 2_100 });
  const total = pages.reduce((sum, { examined }) => sum + examined, 0);
  // Only the pages at the ends of a group read all of it, after a scan of the same length.
  ok(total < 8 * rows.length, `${total}`);
});

Deno.test("Pages among ties are exact with arrays, odd keys, short steps and replicas of the previous release", async () => {
  const random = new SeededRandom(4);
  const pick = <Item>(...items: Item[]) => items[random.below(items.length)];
  for (let round = 0; round < 40; round++) {
    const [hasOdd, hasArrays, isClustered] = [
      pick(true, false),
      pick(true, false),
      pick(true, false),
    ];
    const rows = rowsOf(900, (at) => {
      const common = isClustered ? Math.floor(at / 300) : random.below(3);
      const rare = pick<unknown>("x", true, 1.5, hasArrays ? [0, 2] : 7);
      const state = random.below(20) === 0 ? rare : common === 2 ? undefined : common;
      const isOdd = hasOdd && random.below(30) === 0;
      return { state, b: random.below(5) > 0, at: isOdd ? "x".repeat(300) : random.below(1_000) };
    });
    const index = pick("state,at", "state,b,at");
    const [isMixed, countMax] = [pick(true, false), pick(9, 150, 4_096)];
    const lanes = lanesOf(rows, index, pick(1, 1, 2)).map((lane): Lane => (step) =>
      lane({
        ...step,
        tieScan: isMixed && random.below(3) === 0 ? undefined : step.tieScan,
        examinedCountMax: countMax,
      })
    );
    const where = pick("", "", "b=true ", "state=1 ", "state:0,1 b=true ", "state>0 ", "at>200 ");
    const text = `${where}by ${pick("state", "-state", "state", "-state", "-state,b", "state,-b")}`;
    const pages = await checkPages(rows, lanes, {
      text,
      index,
      reverse: pick(true, false),
      limit: pick(13, 40),
    });
    equal(pages.length > 0, true);
  }
});

Deno.test("A large page scans more keys than its group has, rather than fetch all their values", () => {
  const sizes = { tieCount: 25_000, keyCount: () => 75_000 };
  equal(tieScanLength(10_000, sizes), 30_000);
  equal(tieScanLength(10_000, { ...sizes, keyCount: () => 750_000 }), undefined);
});

Deno.test("Pages with a quarter of the keys do not each sort all the remaining ones", async () => {
  const rows = rowsOf(24_000, (at) => ({ state: `s${at % 3}`, at: at * 7_919 % 24_000 }));
  const lane = laneOf(rows, "state,at");
  let sortedCount = 0;
  const counting: Lane = async (step) => {
    const result = await lane(step);
    sortedCount += result.found.length;
    return result;
  };
  await checkPages(rows, [counting], { text: "by state", limit: 6_000 });
  ok(sortedCount < 1.75 * rows.length, `${sortedCount}`);
});
