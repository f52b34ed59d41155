import { deepEqual, equal, ok } from "node:assert/strict";
import { valuesOf } from "../../../../sharding/shard/documents/fields.ts";
import { Reservoir } from "../../../../sharding/shard/statistics/reservoir.ts";
import type { Cursor } from "../../../../storage/mod.ts";
import { envelopeOf } from "./sampled_tree.ts";

function add(reservoir: Reservoir, key: string, json: unknown, rank: number): void {
  const source = envelopeOf(json);
  const entry = { key: `k${key}`, version: 1, source, valueStart: 0, valueEnd: source.length };
  if (rank < reservoir.limit) Array.from(reservoir.add(entry as Cursor, rank) ?? []);
}

Deno.test("Reservoir keeps the lowest ranks in the order of keys, and its limit is the next rank", () => {
  const reservoir = new Reservoir({ count: 3, memoryBytes: Infinity });
  for (const [n, rank] of [0.9, 0.3, 0.8, 0.7, 0.6, 0.1, 0.5, 0.2, 0.4].entries()) {
    add(reservoir, `${n}`, {}, rank);
    ok(reservoir.entries.length <= 4);
  }
  reservoir.cut();
  const kept = () => [reservoir.entries.map(({ key }) => key), reservoir.limit];
  deepEqual(kept(), [["1", "5", "7"], 0.4]);
  reservoir.cut(reservoir.memoryBytes - 1);
  deepEqual(kept(), [["5", "7"], 0.3]);
});

Deno.test("Reservoir keeps some scalars of each field of a large value, and its whole size", () => {
  const reservoir = new Reservoir({ count: 3, memoryBytes: 100_000 });
  const names = Array.from({ length: 5_000 }, (_, n) => [`name${n}`, n]);
  const json = {
    text: "x".repeat(100_000),
    list: names,
    map: Object.fromEntries(names),
    address: { city: "Wien" },
  };
  add(reservoir, "a", json, 0.5);
  add(reservoir, "b", "no object", 0.5);
  const [{ document, sizeBytes }, other] = reservoir.entries;
  deepEqual(valuesOf(["address", "city"], "a", document), ["Wien"]);
  deepEqual(valuesOf(["text"], "a", document), ["x".repeat(256)]);
  ok(JSON.stringify(document).length < 2_000);
  equal(sizeBytes, 1 + JSON.stringify(json).length);
  deepEqual(other.document?.object, {});
});

Deno.test("Reservoir parses a copy of a large value in steps, and drops it if the limit has fallen", () => {
  for (const limit of [1, 0.5]) {
    const reservoir = new Reservoir({ count: 3, memoryBytes: Infinity });
    const source = envelopeOf({ id: 7, text: "x".repeat(200_000) });
    const steps = reservoir.add({
      key: "ka",
      version: 1,
      source,
      valueStart: 0,
      valueEnd: source.length,
    }, 0.5);
    source.fill(0);
    reservoir.limit = limit;
    equal([...steps ?? []].length, 1);
    deepEqual(
      reservoir.entries.flatMap(({ document }) => valuesOf(["id"], "a", document)),
      limit === 1 ? [7] : [],
    );
  }
});
