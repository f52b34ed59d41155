import { deepEqual, equal, ok } from "node:assert/strict";
import { isAtEnd, isBeingBuilt } from "../../../../sharding/shard/model/declarations.ts";
import { ArchivedCluster } from "../../../server/backup/archive_fixture.ts";
import { numbersTo } from "../../../support/share.ts";
import {
  builtIndex,
  checkClaims,
  createUnique,
  expectAll,
  putUser,
  setUsers,
} from "../../../support/sharding/unique_users.ts";
import { reshard } from "../../resharding/resharded_cluster.ts";

const numbers = numbersTo(300);
const names = ["a", "b", "c"];

/** Returns a cluster of one shard whose build has passed some keys. The last key has the given value. */
async function midBuild(lastValue: number, protocolVersion?: number): Promise<ArchivedCluster> {
  const cluster = ArchivedCluster.closed(names, { indexWork: { buildKeyCount: 1 } });
  await cluster.start(names.map((name) => [name, undefined]), {
    isArchiving: false,
    protocolVersion,
    diskLatencyMs: 10,
  });
  await cluster.run(3_000);
  const users = { ...Object.fromEntries(numbers.map((n) => [n, n])), last: lastValue };
  await expectAll(cluster, [[setUsers(users)], [createUnique]]);
  while (countOf(cluster, "build") < 5) await cluster.run(1);
  await assertUnbuilt(cluster);
  return cluster;
}

async function assertUnbuilt(cluster: ArchivedCluster): Promise<void> {
  const { node, soon, scheduler } = cluster.member();
  const { indexes: [index] } = await scheduler.until(node.database.catalog(soon));
  ok(isBeingBuilt(index) && !isAtEnd(index), "The build has ended too early");
}

function countOf(cluster: ArchivedCluster, kind: "build" | "claim"): number {
  return cluster.member().node.statistics().commands?.[kind] ?? NaN;
}

Deno.test("The steps of a build take their own claims only from cluster version 20", async () => {
  for (const version of [19, 20]) {
    await using cluster = await midBuild(-1, version);
    equal((await builtIndex(cluster)).clash, undefined);
    equal(countOf(cluster, "claim"), version === 19 ? numbers.length + 1 : 0);
  }
});

const interruptions: Readonly<Record<string, (cluster: ArchivedCluster) => Promise<void>>> = {
  "a split": async (cluster) => {
    await reshard(cluster, { kind: "split", shard: 1 });
    await assertUnbuilt(cluster);
  },
  "a crash of all nodes": async (cluster) => {
    await cluster.start(names.map((name) => [name, cluster.kill(name)]), { isArchiving: false });
    await cluster.run(3_000);
  },
};

for (const [about, interrupt] of Object.entries(interruptions)) {
  Deno.test(`The claims that steps have taken before ${about} count after it`, async () => {
    await using sound = await midBuild(-1);
    await interrupt(sound);
    equal((await builtIndex(sound)).clash, undefined);
    await expectAll(sound, numbers.slice(0, 9).map((n) => [putUser("other", n), `u/${n}`]));
    await checkClaims(sound);

    await using duplicated = await midBuild(1);
    await interrupt(duplicated);
    deepEqual((await builtIndex(duplicated)).clash?.toSorted(), ["u/1", "u/last"]);
  });
}

Deno.test("Duplicates within one step fail a build, with the same keys at every cluster version", async () => {
  const clashes = [];
  for (const protocolVersion of [19, 20]) {
    await using cluster = ArchivedCluster.closed(names, {});
    await cluster.start(names.map((name) => [name, undefined]), {
      isArchiving: false,
      protocolVersion,
    });
    await cluster.run(3_000);
    await expectAll(cluster, [[setUsers({ a: 1, b: 2, c: 1, d: 3 })], [createUnique]]);
    clashes.push((await builtIndex(cluster)).clash);
  }
  deepEqual(clashes[0]?.toSorted(), ["u/a", "u/c"]);
  deepEqual(clashes[1], clashes[0]);
});
