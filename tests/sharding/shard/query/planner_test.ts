import { deepEqual, equal } from "node:assert/strict";
import { type KeyRange, prefixRange } from "../../../../sharding/shard/model/key_codec.ts";
import { planOf, type PlanRequest } from "../../../../sharding/shard/query/planner.ts";
import { emptyCatalog } from "../../../../storage/mod.ts";
import { askedOf, IndexedTree, indexOf } from "./indexed_tree.ts";

const indexes = ["land", "lat", "long"].map((fields, at) => indexOf(fields, { version: at + 1 }));
/** Land 0 lies in the south, and land 9 in the north. Their keys are in the same order. */
const tree = new IndexedTree(
  Array.from({ length: 10_000 }, (_, at) => (
    { land: Math.floor(at / 1_000), lat: at, half: at % 2, long: "x".repeat(at % 2 * 300) }
  )),
  indexes,
);
const entries = tree.entries.filter((_, at) => at % 7 === 0);

type Others = Partial<PlanRequest> & { readonly range?: KeyRange };

function planned(text: string, others: Others = {}, hasSample = true, declared = indexes) {
  const range = others.range ?? prefixRange("c/");
  const asks = { sizes: 0, samples: 0 };
  const plan = planOf(
    { ...askedOf(text, range), at: 1, wantedCount: 11, after: undefined, ...others },
    {
      store: {
        sizeOf: (span) => (asks.sizes++, tree.sizeOf(span)),
        cursor: (span) => tree.cursor(span),
      },
      catalog: { ...emptyCatalog, indexes: declared },
      samplesOf() {
        asks.samples++;
        return hasSample ? [{ entries, weight: 7, ageMs: 5, changed: 0.5 }] : undefined;
      },
    },
  );
  return { ...plan, asks, name: plan.index?.fields ?? "scan" };
}

const cases: readonly (readonly [why: string, query: string, wanted: string, Others?])[] = [
  ["takes the order where the matches come first", "land=0 by lat", "lat"],
  ["sorts where they come last", "land=9 by lat", "land"],
  ["sees the direction", "land=9 by -lat", "lat"],
  ["sees where the page before has ended", "land:4,5 by lat", "lat", {
    after: { key: "c/", values: [4_000] },
  }],
  ["scans where matches are many", "lat>=0 half=1", "scan"],
  ["does not scan up to late matches", "lat>=9000", "lat"],
  ["scans back to them", "lat>=9000", "scan", { isReverse: true }],
  ["counts entries without their values", "lat>=2000", "lat", { wantedCount: 0 }],
  ["does not fetch most values", "lat>=2000 half=1", "scan", { wantedCount: 0 }],
  ["stays below the bound", "lat>=2000 half=1", "lat", {
    wantedCount: 0,
    examinedCountMax: 9_000,
  }],
  ["counts the odd keys", 'long=""', "scan"],
  ["scans a few keys", "lat>=2000", "scan", { range: prefixRange("c/199"), wantedCount: 0 }],
  ["takes no index for more than its prefix", "lat=5", "scan", { range: {} }],
  ["takes none before it was whole", "lat=5", "scan", { at: 0, index: "lat" }],
  ["takes the index that is named", "lat=5", "land", { index: "land" }],
  ["takes none if told so", "lat=5", "scan", { index: "" }],
];
for (const [why, query, wanted, others] of cases) {
  Deno.test(`planOf() ${why}`, () => equal(planned(query, others).name, wanted));
}

const within = prefixRange("c/");
const withShared = [...indexes, indexOf("other", { version: 9, prefix: "k" })];
for (const [why, query, wanted, others] of cases) {
  Deno.test(`planOf() for a limited caller ${why}`, () => {
    equal(planned(query, { ...others, within }).name, wanted);
    equal(planned(query, { ...others, within }, true, withShared).name, wanted);
  });
}

Deno.test("planOf() reads nothing for a limited caller's plain sorted page", () => {
  tree.readCount = 0;
  const { name, asks } = planned("lat>5 by -lat", { within }, true, withShared);
  deepEqual([name, tree.readCount, asks.samples], ["lat", 0, 0]);
});

Deno.test("planOf() goes by the counts without a sample", () => {
  const queries = ["lat>=100", "lat>=9900", "land=9 by lat", "half=1 by lat"];
  deepEqual(queries.map((one) => planned(one, {}, false).name), ["scan", "lat", "land", "lat"]);
});

Deno.test("planOf() asks little where the choice is plain", () => {
  deepEqual(planned("half=1").asks, { sizes: 0, samples: 0 });
  deepEqual(planned("land=9").asks, { sizes: 1, samples: 0 });
  equal(planned("lat>9900 half=1").asks.samples, 0);
});

Deno.test("planOf() tells the rivals, and whether an index gives the order", () => {
  const { estimates, statistics, isOrderGiven } = planned("land=9 by lat", { isExplained: true });
  const names = estimates?.map(({ index, isSorting }) => [index?.fields, isSorting]);
  deepEqual(names, [["land", true], [undefined, true], ["lat", false]]);
  deepEqual([statistics, isOrderGiven], [{ ageMs: 5, changed: 0.5 }, true]);
  equal(planned("by lat", { index: "" }).isOrderGiven, false);
  equal(planned("land=9 by land,half").isOrderGiven, false);
});

Deno.test("Long lists of values are planned for a few of many indexes, and for a forced one", () => {
  const indexes = Array.from({ length: 8 }, (_, at) => indexOf(`a,b,f${at}`, { version: at + 1 }));
  const catalog = { indexes, partitionings: [], drops: [] };
  const store = new IndexedTree([{ a: 1 }], indexes);
  const planFor = (length: number, index?: string) => {
    const list = Array.from({ length }, (_, at) => at);
    const asked = { ...askedOf(`a:${list} b:${list}`), at: 1, wantedCount: 9, after: undefined };
    return planOf({ ...asked, index, isExplained: true }, { store, catalog, samplesOf: () => [] });
  };
  deepEqual([2, 64].map((length) => planFor(length).estimates?.length), [9, 5]);
  equal(planFor(64, "a,b,f7").index, indexes[7]);
});
