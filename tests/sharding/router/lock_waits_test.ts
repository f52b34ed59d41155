import { deepEqual } from "node:assert/strict";
import { mergedRates } from "../../../server/node/mod.ts";
import { transaction } from "../../support/sharding/entry_building.ts";
import { builtIndex, createUnique, putUser } from "../../support/sharding/unique_users.ts";
import { commit, unplacedCluster } from "./placed_cluster.ts";

Deno.test("nodes name the keys for which transactions wait, and no others", async () => {
  await using cluster = await unplacedCluster();
  const members = [...cluster.members.values()];
  const race = async (keysOf: (number: number) => string[]) => {
    await cluster.world.scheduler.until(Promise.all(Array.from({ length: 24 }, (_, number) => {
      const { node, soon } = members[number % members.length];
      const mutations = keysOf(number).map((key) => ({ op: "add", key, operand: 1 }) as const);
      return node.database.run(transaction({ mutations }), soon);
    })));
    return mergedRates(members.map(({ node }) => node.lockWaits())).map(([key]) => key);
  };
  const own = (name: string) => ["a", "b", "c"].map((letter) => `${name}${letter}`);
  deepEqual(await race((number) => own(`free${number}`)), []);
  deepEqual(await race((number) => [...own(`order${number}`), "total"]), ["total"]);
});

Deno.test("nodes do not name the claims of a unique index as keys", async () => {
  await using cluster = await unplacedCluster();
  await commit(cluster, createUnique);
  await builtIndex(cluster);
  const members = [...cluster.members.values()];
  await cluster.world.scheduler.until(Promise.all(Array.from({ length: 24 }, (_, number) => {
    const { node, soon } = members[number % members.length];
    return node.database.run(putUser(`user${number}`, 1), soon);
  })));
  const names = mergedRates(members.map(({ node }) => node.lockWaits())).map(([key]) => key);
  deepEqual(names.filter((name) => !name.startsWith("u/")), []);
});
