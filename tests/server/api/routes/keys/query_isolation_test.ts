/**
 * Noninterference: the responses to a tenant's random queries stay the same while everything else changes.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import type { Mutation } from "../../../../../server/node/mod.ts";
import { type Random, SeededRandom } from "../../../../../storage/env/random_seeded.ts";
import { commit, placedCluster } from "../../../../sharding/router/placed_cluster.ts";
import { jsonEntry } from "../../../../sharding/shard/query/lanes.ts";
import { transaction } from "../../../../support/sharding/entry_building.ts";
import { createIndexes, loneNode } from "../../../../support/sharding/indexed_cluster.ts";
import { isLongRun } from "../../../../support/share.ts";
import type { ArchivedCluster } from "../../../backup/archive_fixture.ts";
import { ServedCluster } from "../../../requests/access/served_cluster.ts";

/** Each prefix with the fields of its indexes. */
type Indexes = Readonly<Record<string, readonly string[]>>;

interface Scenario {
  readonly open: () => Promise<ArchivedCluster>;
  readonly indexes: Indexes;
  readonly keyCount: number;
  /** The fields in which the tenant itself has some arrays or long texts. */
  readonly unusual: readonly string[];
}

const shared: Indexes = { "t/": ["/2,at", "/2,state,at", "state", "tag,/2,at"] };
const patterns: Indexes = { "t/*/user/": ["at", "state,at"], "t/*/": ["tag,at", "state"] };
const fields = ["at", "state", "tag"];
const scenarios: Readonly<Record<string, Scenario>> = {
  "shared indexes": { open: () => loneNode(), indexes: shared, keyCount: 700, unusual: [] },
  "patterns": { open: () => loneNode(2), indexes: patterns, keyCount: 700, unusual: ["tag"] },
  ...isLongRun && {
    "few keys": { open: () => loneNode(), indexes: patterns, keyCount: 150, unusual: [] },
    "own arrays": { open: () => loneNode(2), indexes: shared, keyCount: 400, unusual: ["at"] },
    "placed": { open: placedCluster, indexes: shared, keyCount: 900, unusual: ["tag"] },
  },
};
const queryCount = isLongRun ? 80 : 40;

function oneOf<Item>(random: Random, items: readonly Item[]): Item {
  return items[random.below(items.length)];
}

function scalarOf(random: Random, field: string): number {
  return random.below({ at: 1_000, state: 2 }[field] ?? 40);
}

function documentOf(random: Random, unusual: readonly string[]): object {
  return Object.fromEntries(fields.map((field) => {
    const scalar = () => scalarOf(random, field);
    const roll = unusual.includes(field) ? random.below(20) : Infinity;
    return [field, roll === 0 ? "x".repeat(300) : roll < 4 ? [scalar(), scalar()] : scalar()];
  }));
}

function queryOf(random: Random, indexes: Indexes): string {
  const test = (): string => {
    const field = oneOf(random, fields);
    return `${field}${oneOf(random, ["=", "=", ">=", "<", "!="])}${scalarOf(random, field)}`;
  };
  const where = Array.from(
    { length: random.below(3) },
    () => random.below(6) === 0 ? `(${test()} or ${test()})` : test(),
  );
  if (random.below(5) > 0) where.push("/2=north");
  const order = oneOf(random, ["at", "-at", "-at", "state", "state,-at", "tag"]);
  const result = oneOf(random, [
    ...[3, 20, 300].map((limit) => `order=${order}&limit=${limit}`),
    ...["limit=10", "count_only", "group=state", "sum=at"],
  ]);
  return [
    `prefix=${oneOf(random, ["t/north/", "t/north/user/", "t/north/user/", "t/north/user/1"])}`,
    ...where.map((one) => `where=${encodeURIComponent(one)}`),
    result,
    ...random.below(6) === 0 ? [`index=${oneOf(random, Object.values(indexes).flat())}`] : [],
  ].join("&");
}

/** Leaves out what names the version of a read. */
function timeless(json: string): string {
  return json.replaceAll(/"(versionstamp|cursor)":"[^"]*"/g, "");
}

for (const [seed, [name, scenario]] of Object.entries(scenarios).entries()) {
  Deno.test(`no response to a tenant's query depends on other keys: ${name}`, async () => {
    const { indexes, keyCount, unusual } = scenario;
    const random = new SeededRandom(seed);
    await using served = new ServedCluster(await scenario.open());
    const { cluster } = served;
    const write = async (keys: string[], unusual: readonly string[], ttlMicros?: number) => {
      for (let first = 0; first < keys.length; first += 100) {
        const mutations = keys.slice(first, first + 100).map((key): Mutation => {
          const { bytes, contentType } = jsonEntry(key, documentOf(random, unusual));
          return { op: "set", key, value: { bytes, contentType, ttlMicros } };
        });
        await commit(cluster, transaction({ mutations }));
      }
    };
    const keysOf = (tenant: string, count: number, suffix = "") =>
      Array.from(
        { length: count },
        (_, at) => `t/${tenant}/${at % 9 ? "user" : "log"}/${at}${suffix}`,
      );
    const flush = async () => {
      for (const { node, scheduler } of cluster.members.values()) {
        await scheduler.until(node.flush());
      }
    };
    for (const [prefix, all] of Object.entries(indexes)) {
      await createIndexes(cluster, prefix, ...all);
    }
    await served.grant("north", { "t/north/": "write" });
    await write(keysOf("north", keyCount), unusual);
    const queries = Array.from({ length: queryCount }, () => queryOf(random, indexes));
    const ask = (token: string, query: string) => served.send(token, { path: `/v1/kv?${query}` });
    const responses = new Map<string, string>();
    const compare = async (change: string) => {
      for (const query of queries.flatMap((one) => [one, `${one}&explain`])) {
        const { status, headers, text } = await ask("north", query);
        const shown = [...headers].filter(([name]) =>
          !/session|request-id|version|cursor/.test(name)
        );
        const response = `${status} ${shown} ${timeless(text)}`;
        const first = responses.getOrInsert(query, response);
        ok(response === first, `${query} after ${change}:\n${first}\n${response}`);
      }
    };

    await compare("none");
    for (const tenant of ["nort", "north-east", "northern"]) {
      await write([`t/${tenant}`, ...keysOf(tenant, 300)], fields);
    }
    const { bytes, contentType } = jsonEntry("", { at: [1, 500, 999], state: [0, 1], tag: [1, 2] });
    const bare: Mutation = { op: "set", key: "t/north", value: { bytes, contentType } };
    await commit(cluster, transaction({ mutations: [bare] }));
    await compare("neighbors");
    await write(keysOf("north", 400, "-former"), fields, 1_000_000);
    await flush();
    await write(keysOf("south", 300), fields);
    await cluster.run(3_000);
    const { node, scheduler } = cluster.member();
    await scheduler.until(node.analyze(""));
    await compare("expired keys, a flush and new samples");

    let indexedCount = 0;
    for (const query of queries) {
      const found = await ask("north", query);
      if (found.status !== 200) continue;
      const scanned = await ask("root", `${query.replace(/&index=.*/, "")}&index=none`);
      const [own, wanted] = [found, scanned].map(({ body: { entries, count, groups, sum } }) => (
        { query, entries, count, groups, sum }
      ));
      deepEqual(own, wanted);
      equal(found.isCut, false);
      if ((await ask("north", `${query}&explain`)).body.plan.startsWith("index")) indexedCount++;
    }
    ok(indexedCount >= queryCount / 5, `${indexedCount} queries use an index`);
  });
}
