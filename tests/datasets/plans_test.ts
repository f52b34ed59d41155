/**
 * The planner on 171,075 real places: the costs of its plans for 1,500 random queries, beside those of the best plans.
 *
 * An entry that is scanned costs 1, one that an index fetches 3, and less than 1,000 counts as 1,000. The planner's
 * plan runs on a node. The costs of all plans are computed from the places, and that of the planner's must agree.
 *
 * @module
 */
import { equal, ok } from "node:assert/strict";
import { type Node, parseCondition, parseOrder, prefixRange } from "../../server/node/mod.ts";
import { bytesOfText } from "../../sharding/shard/documents/fields.ts";
import { Replica } from "../../sharding/shard/replica/replica.ts";
import { SeededRandom } from "../../storage/env/mod.ts";
import { withNode } from "../support/server/real_node.ts";
import { isSweep } from "../support/share.ts";
import { transaction } from "../support/sharding/entry_building.ts";
import { jsonEntry } from "../sharding/shard/query/lanes.ts";

const queryCount = 1_500;
const names = ["country", "admin1", "admin2"] as const;
const range = prefixRange("city/");

type Row = Readonly<Record<typeof names[number], string>> & {
  readonly key: string;
  readonly lat: number;
};

interface Asked {
  readonly equal: readonly (readonly [name: typeof names[number], value: string])[];
  readonly lats: readonly [start: number, end: number] | undefined;
  readonly isByLat: boolean;
  readonly limit: number;
}

/** Up to three fields of a place, in 30 % a span of latitudes, by key or latitude, and 1 to 1,000 results. */
function drawn(random: SeededRandom, rows: readonly Row[]): Asked {
  const between = (low: number, high: number) => low + (high - low) * random.below(1e6) / 1e6;
  const [row, other] = [0, 1].map(() => rows[random.below(rows.length)]);
  const left = [...names];
  const equal = Array.from({ length: random.below(4) }, () => {
    const [name] = left.splice(random.below(left.length), 1);
    return [name, row[name]] as const;
  });
  // The latitudes of another place often leave no match.
  const { lat } = random.below(4) === 0 ? other : row;
  const width = 10 ** between(-1, 1.5);
  const start = lat - between(0, width);
  return {
    equal,
    lats: random.below(10) < 3 ? [start, start + width] : undefined,
    isByLat: random.below(2) === 0,
    limit: Math.round(10 ** between(0, 3)),
  };
}

/** Computes the costs of plans from the places. */
class Costs {
  readonly #byKey: readonly Row[];
  readonly #byLat: readonly Row[];
  readonly #byValue: ReadonlyMap<string, ReadonlyMap<string, readonly Row[]>>;

  constructor(rows: readonly Row[]) {
    this.#byKey = rows.toSorted((left, right) => left.key < right.key ? -1 : 1);
    this.#byLat = this.#byKey.toSorted((left, right) => left.lat - right.lat);
    this.#byValue = new Map(
      names.map((name) => [name, Map.groupBy(this.#byKey, (row) => row[name])]),
    );
  }

  /** Returns the cost of each plan that is of any use, by the field of its index. */
  of({ equal, lats, isByLat, limit }: Asked): Map<string | undefined, number> {
    const [start, end] = lats ?? [-Infinity, Infinity];
    const walked = (rows: readonly Row[], isInOrder: boolean) => {
      let leftCount = limit + 1;
      const isLast = (row: Row) =>
        row.lat >= start && row.lat < end && equal.every(([name, value]) => row[name] === value) &&
        --leftCount === 0;
      return (isInOrder && rows.findIndex(isLast) + 1) || rows.length;
    };
    const inLats = lats ? this.#byLat.filter(({ lat }) => lat >= start && lat < end) : this.#byLat;
    return new Map([
      [undefined, walked(this.#byKey, !isByLat)],
      ["lat", 3 * walked(inLats, isByLat)],
      ...equal.map(([name, value]): [string, number] => [
        name,
        3 * walked(this.#byValue.get(name)?.get(value) ?? [], !isByLat),
      ]),
    ]);
  }
}

Deno.test({
  name: "the planner is near the best plan on 171,075 real places, also with a stale sample",
  ignore: !isSweep,
  fn: () => withNode(({ node }) => tryPlans(node)),
});

async function tryPlans(node: Node): Promise<void> {
  const { places } = await import("./places.ts");
  const rows = places(1).map(({ key, value }) =>
    ({
      ...value,
      key: bytesOfText(key),
      lat: Number(value.lat),
      lng: Number(value.lng),
    }) as unknown as Row
  );
  const options = { deadlineMs: Infinity };
  for (const fields of [...names, "lat"]) {
    const declaration = {
      action: "create_index",
      prefix: "city/",
      fields,
      isUnique: false,
    } as const;
    await node.database.run({ kind: "declare", declaration }, options);
  }
  // A build that is not over would fall behind the import.
  while ((await node.database.catalog(options)).indexes.some((one) => one.wholeVersion === 0)) {
    await new Promise((resolve) => setTimeout(resolve, 10));
  }
  const { samplesOf } = Replica.prototype;
  using stack = new DisposableStack();
  stack.defer(() => void (Replica.prototype.samplesOf = samplesOf));
  const ask = ({ equal, lats, isByLat, limit }: Asked) => {
    const where = [
      ...equal.map(([name, value]) => `${name}=${JSON.stringify(value)}`),
      ...lats ? [`lat>=${lats[0]}`, `lat<${lats[1]}`] : [],
    ].map(parseCondition);
    return node.database.query(range, {
      ...{ query: { where, order: isByLat ? parseOrder("lat") : [] }, limit, keysOnly: true },
      ...{ sizeBytesMax: 2 ** 24, examinedCountMax: Infinity, deadlineMs: Infinity },
    });
  };
  const southernmost: Asked = {
    equal: [["country", "US"]],
    lats: undefined,
    isByLat: true,
    limit: 10,
  };
  /** Imports some places, and returns the sample of all that are there then. */
  const imported = async (some: readonly Row[]) => {
    for (let start = 0; start < some.length; start += 2_000) {
      const mutations = some.slice(start, start + 2_000).map(({ key, ...json }) => {
        const { bytes, contentType } = jsonEntry(key, json);
        return { op: "set", key, value: { bytes, contentType } } as const;
      });
      await node.database.run(transaction({ mutations }), options);
    }
    await node.analyze("city/");
    let samples: ReturnType<typeof samplesOf>;
    Replica.prototype.samplesOf = function (this: Replica, keys) {
      return samples = samplesOf.call(this, keys);
    };
    await ask({ ...southernmost, equal: [["country", "CN"]] });
    ok(samples !== undefined);
    return samples;
  };
  const half = Math.ceil(rows.length / 2);
  const stale = await imported(rows.slice(0, half));
  const fresh = await imported(rows.slice(half));
  equal((await ask(southernmost)).examinedCount, 17_343);

  const costs = new Costs(rows);
  const random = new SeededRandom(1);
  const all = Array.from({ length: queryCount }, () => drawn(random, rows))
    .map((asked) => ({ asked, ofPlans: costs.of(asked) }));
  for (
    const [name, samples, shareMin] of [["fresh", fresh, 0.95], ["stale", stale, 0.93]] as const
  ) {
    Replica.prototype.samplesOf = () => samples;
    const ratios: number[] = [];
    for (const { asked, ofPlans } of all) {
      const { examinedCount, plans: [{ index }] } = await ask(asked);
      const cost = (index === undefined ? 1 : 3) * examinedCount;
      equal(cost, ofPlans.get(index?.fields), JSON.stringify({ asked, index }));
      ratios.push(Math.max(1_000, cost) / Math.max(1_000, Math.min(...ofPlans.values())));
    }
    const share = ratios.filter((ratio) => ratio <= 1.5).length / queryCount;
    const figures = `${(100 * share).toFixed(1)} % cost at most 1.5 times the best plan with a ` +
      `${name} sample, the worst ${Math.max(...ratios).toFixed(1)} times`;
    Deno.stdout.writeSync(new TextEncoder().encode(`${figures}\n`));
    ok(share >= shareMin, figures);
  }
}
