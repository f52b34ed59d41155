/**
 * Races of the jobs that build, sweep and upgrade indexes, and that drop partitions.
 *
 * @module
 */
import { deepEqual, equal } from "node:assert/strict";
import { checkedEntryCount } from "../cluster/leases/lease_cluster.ts";
import type { Race, RaceScenario } from "./race.ts";
import { RaceCluster } from "./race_cluster.ts";
import { stepClaimCountMax } from "../../../sharding/shard/indexes/claims.ts";
import { numbersTo } from "../../support/share.ts";

const name = { prefix: "u/", fields: "id" } as const;
const unique = { action: "create_index", ...name, isUnique: true } as const;
const plain = { ...unique, isUnique: false } as const;
const drop = { action: "drop_index", ...name } as const;

export const catalogRaces: readonly RaceScenario[] = [
  ...inEachLayout("index build step", "the index is replaced", async (race, cluster) => {
    await cluster.ok("PUT kv/u/1", { id: 1 });
    await race.lose({
      pass: cluster.pass,
      start: () => cluster.declare(plain),
      async interfere() {
        await cluster.declare(drop);
        await cluster.ok("PUT kv/u/0", { id: 0 });
        await cluster.declare(plain);
      },
    });
    equal(await checkedEntryCount(cluster), 2);
  }),
  {
    race: "index build step",
    when: "another key takes a claim that was free",
    async run(race) {
      using cluster = await RaceCluster.open({ roles: ["data", "data"], shardCount: 1 });
      await cluster.ok("PUT kv/u/1", { id: 1 });
      await race.lose({
        pass: cluster.pass,
        start: () => cluster.declare(unique),
        interfere: () => cluster.ok("PUT kv/u/2", { id: 1 }),
      });
      await cluster.pass(2_000);
      equal((await cluster.ok("GET admin/indexes")).indexes[0].state, "failed");
    },
  },
  ...inEachLayout(
    "index build claim",
    "a value moves to another key",
    async (race, cluster, shardCount) => {
      // In one shard, a step takes fewer claims itself.
      await cluster.ok("PUT kv/u/1", {
        id: shardCount === 1 ? numbersTo(stepClaimCountMax + 1) : 1,
      });
      await race.lose({
        pass: cluster.pass,
        start: () => cluster.declare(unique),
        async interfere() {
          await cluster.ok("DELETE kv/u/1");
          await cluster.ok("PUT kv/u/2", { id: 1 });
        },
      });
      equal((await cluster.ok("GET admin/indexes")).indexes[0].state, "ready");
      await expectUnique(cluster);
    },
  ),
  ...inEachLayout("index build end", "the index is replaced", async (race, cluster) => {
    await cluster.ok("PUT kv/u/1", { id: 1 });
    await race.lose({
      pass: cluster.pass,
      start: () => cluster.declare(unique),
      async interfere() {
        await cluster.declare(drop);
        await cluster.ok("PUT kv/u/2", { id: 1 });
        await cluster.declare(unique);
      },
    });
    equal((await cluster.ok("GET admin/indexes")).indexes[0].state, "failed");
  }),
  ...inEachLayout("claim sweep", "a deleted owner returns", async (race, cluster) => {
    await cluster.declare(unique);
    await cluster.pass(2_000);
    await cluster.ok("PUT kv/u/1", { id: 1 });
    await race.lose({
      pass: cluster.pass,
      start: () => cluster.ok("DELETE kv/u/1"),
      interfere: () => cluster.ok("PUT kv/u/1", { id: 1 }),
    });
    await expectUnique(cluster);
  }),
  ...inEachLayout("index upgrade", "the index is dropped", async (race, cluster) => {
    await race.lose({
      pass: cluster.pass,
      start: () => cluster.declare({ ...unique, legacyRules: "doubles" }),
      interfere: () => cluster.declare(drop),
    });
    deepEqual((await cluster.ok("GET admin/indexes")).indexes, []);
  }),
  ...inEachLayout("partition drop", "the rule is removed", async (race, cluster) => {
    await cluster.ok("PUT kv/e/1999-01-01/a", 1);
    const rule = { prefix: "e/", unit: "day", keepMicros: 86_400_000_000 } as const;
    await race.lose({
      pass: cluster.pass,
      start: () => cluster.declare({ action: "set_partitions", ...rule }),
      interfere: () => cluster.declare({ action: "unset_partitions", prefix: "e/" }),
    });
    deepEqual(await cluster.keys(), ["e/1999-01-01/a"]);
  }),
];

/** With several shards, these commits are transactions. */
function inEachLayout(
  race: string,
  when: string,
  run: (race: Race, cluster: RaceCluster, shardCount: number) => Promise<void>,
): RaceScenario[] {
  return [1, 3].map((shardCount) => ({
    race,
    when: `${when}, with ${shardCount === 1 ? "one shard" : "several shards"}`,
    async run(race) {
      using cluster = await RaceCluster.open({ roles: ["data", "data"], shardCount });
      await run(race, cluster, shardCount);
    },
  }));
}

/** Asserts that one key has the value 1, and that no other can take it. */
async function expectUnique(cluster: RaceCluster): Promise<void> {
  equal((await cluster.call("PUT kv/u/rival", { body: { id: 1 } })).status, 409);
  equal(await checkedEntryCount(cluster), 1);
}
