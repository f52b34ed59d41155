import { deepEqual, equal, ok } from "node:assert/strict";
import { restoreFolder } from "../../../server/backup/restore/restored_folder.ts";
import type { Command } from "../../../sharding/shard/api/database.ts";
import type { Mutation } from "../../../sharding/shard/commands/mutation.ts";
import { contentTypeU64 } from "../../../sharding/shard/model/kv_number.ts";
import { answerMsMax } from "../../../sharding/shard/model/failures.ts";
import { SeededRandom, silentLogger, SystemClock } from "../../../storage/env/mod.ts";
import { target, TestStore } from "../../server/backup/archive_fixture.ts";
import { dataDirectory, TestNode } from "../../support/sharding/test_node.ts";
import { MemoryDisk } from "../../support/storage/memory_disk.ts";
import { transaction } from "../../support/sharding/entry_building.ts";
import { buildUnique, setUsers } from "../../support/sharding/unique_users.ts";
import { foundersOf, SimMember, simWorld } from "../cluster/sim_members.ts";
import { text } from "../resharding/resharded_cluster.ts";
import { setLinks, settingsOf } from "../shard/conflicts/fixture.ts";
import {
  commit,
  eventsThrough,
  placedCluster,
  textOf,
  unplacedCluster,
  watchAt,
} from "./placed_cluster.ts";

type Cluster = Awaited<ReturnType<typeof unplacedCluster>>;

const count = 12;
const numbers = Array.from({ length: count }, (_, at) => at + 1);
const add = (key: string): Mutation => ({ op: "add", key, operand: 1 });

/** Returns a key in each of the two shards. */
function hotKeys(cluster: Cluster): string[] {
  const { shardMap } = cluster.member().node.cluster;
  const keys = numbers.map((number) => `k${number}`);
  return [0, 1].map((shard) => keys.find((key) => shardMap.shardOf(key) === shard) ?? "");
}

/** Commits transactions at once, with their keys in both orders. Returns the results by version. */
async function race(cluster: Cluster, mutations: Mutation[]) {
  const members = [...cluster.members.values()];
  const running = numbers.map((number) => {
    const { node, soon } = members[number % members.length];
    const command: Command = transaction({
      mutations: number % 2 === 0 ? mutations : mutations.toReversed(),
    });
    return node.database.run(command, soon);
  });
  const results = await cluster.world.scheduler.until(Promise.all(running));
  const decidedCounts = members.map(({ node }) => node.statistics().commands?.decide_member ?? 0);
  ok(Math.max(...decidedCounts) > 1, "No transactions have shared a round");
  return results.map((result) => {
    ok(result.outcome === "committed");
    return result;
  }).sort((left, right) => left.version - right.version);
}

async function bytesOf(cluster: Cluster, key: string, at?: number): Promise<Uint8Array> {
  const { node, soon, scheduler } = cluster.member();
  const { value } = await scheduler.until(node.database.get(key, { ...soon, at }));
  ok(value !== undefined);
  return value.bytes;
}

for (const open of [unplacedCluster, placedCluster]) {
  Deno.test(`Watches and past reads see each member of a round at its own version: ${open.name}`, async () => {
    await using cluster = await open();
    const keys = hotKeys(cluster);
    const watch = await watchAt(cluster, "a");
    const results = await race(cluster, keys.map(add));
    deepEqual(results.map((result) => result.numbers), numbers.map((number) => [number, number]));
    const events = await eventsThrough(cluster, watch, results[count - 1].version);
    watch.close();
    deepEqual(
      events.map(({ version }) => version),
      results.flatMap(({ version }) => [version, version]),
    );
    for (const key of keys) {
      deepEqual(await bytesOf(cluster, key, results[6].version), text("7").bytes);
    }
  });
}

/** Runs one command at a time, whose time to wait ends in each of its steps. Returns the number of commits. */
async function commitInHaste(
  cluster: Cluster,
  commandOf: (at: number) => Command,
): Promise<number> {
  const { node, clock, scheduler } = cluster.member();
  let committedCount = 0;
  for (const number of numbers) {
    await cluster.run(60);
    const deadlineMs = clock.monotonicMs() + answerMsMax + number;
    const outcome: string = await scheduler.until(
      node.database.run(commandOf(number), { deadlineMs })
        .then(({ outcome }) => outcome, ({ code }) => code),
    );
    if (outcome === "committed") committedCount++;
    else equal(outcome, "deadline_exceeded");
  }
  return committedCount;
}

Deno.test("A transaction that is alone in its round reports no contention at its deadline", async () => {
  await using cluster = await unplacedCluster();
  const keys = hotKeys(cluster);
  const mutations = keys.map(add);
  await race(cluster, mutations);
  const total = count + await commitInHaste(cluster, () => transaction({ mutations }));
  for (const key of keys) deepEqual(await bytesOf(cluster, key), text(`${total}`).bytes);
});

Deno.test("A transaction that finds further claims reports no contention at its deadline", async () => {
  await using cluster = await unplacedCluster();
  await buildUnique(cluster);
  const usersOf = (round: number): Command =>
    setUsers(Object.fromEntries(numbers.map((number) => [number, round * count + number])));
  await commit(cluster, usersOf(0));
  await commitInHaste(cluster, usersOf);
});

Deno.test("Deno KV's sums share a round", async () => {
  await using cluster = await unplacedCluster();
  const keys = hotKeys(cluster);
  const value = { bytes: Uint8Array.of(1, 0, 0, 0, 0, 0, 0, 0), contentType: contentTypeU64 };
  await race(cluster, keys.map((key) => ({ op: "kv_sum", key, value })));
  for (const key of keys) equal((await bytesOf(cluster, key))[0], count);
});

for (const isExact of [true, false]) {
  Deno.test(`Rounds add to linked counters, ${isExact ? "with" : "without"} exact sums`, async () => {
    await using cluster = await unplacedCluster();
    await commit(cluster, setLinks({ ...settingsOf(1), isExact }));
    const keys = hotKeys(cluster);
    const results = await race(cluster, keys.map(add));
    deepEqual(results.map((result) => result.numbers), numbers.map((number) => [number, number]));
    for (const key of keys) deepEqual(await bytesOf(cluster, key), text(String(count)).bytes);
  });
}

Deno.test("History, previous values and restores have each member of a round", async () => {
  await using cluster = await unplacedCluster({ store: new TestStore() });
  const archiver = await cluster.shipping();
  await cluster.until(() => cluster.figures(archiver.name).isProtected);
  const { node: { database }, soon, scheduler } = cluster.member();
  const keys = hotKeys(cluster);
  const live = await watchAt(cluster, "a", { withPrevious: true });
  const from = live.version;
  const versions = (await race(cluster, keys.map(add))).map(({ version }) => version);
  for (const watch of [live, await watchAt(cluster, "b", { withPrevious: true, from })]) {
    const events = await eventsThrough(cluster, watch, versions[count - 1]);
    watch.close();
    deepEqual(
      events.map(({ previous, value }) => [textOf(previous) ?? "0", textOf(value)].map(Number)),
      numbers.flatMap((number) => keys.map(() => [number - 1, number])),
    );
  }
  for (const key of keys) {
    const history = await scheduler.until(database.history(key, { ...soon, limit: 100 }));
    deepEqual(
      history.versions.map(({ version, value }) => [version, Number(textOf(value))]).reverse(),
      versions.map((version, at) => [version, at + 1]),
    );
  }
  await scheduler.until(archiver.node.archives.archived(target, archiver.soon));
  for (const [at, to] of versions.entries()) {
    const disk = new MemoryDisk();
    await restoreFolder({
      ...{ store: cluster.store, folder: `${cluster.state().past}/`, to, disk, dataDirectory },
      ...{ clock: new SystemClock(), random: new SeededRandom(7), logger: silentLogger },
      nodeName: "node1",
    });
    await using node = await TestNode.openOn(disk, {});
    for (const key of keys) equal(await node.text(key), String(at + 1));
  }
});

Deno.test("A contended transaction that reads large values leaves its round, and applies once", async () => {
  const world = simWorld();
  const settings = { founders: foundersOf(["a"]), shardCount: 2, segmentSizeBytes: 8 * 2 ** 20 };
  const member = await world.scheduler.until(SimMember.open(world, "a", undefined, settings));
  await world.scheduler.run(3_000);
  const { node } = member;
  const keysIn = (shard: number): string[] =>
    numbers.map((at) => `k${at}`).filter((key) => node.cluster.shardMap.shardOf(key) === shard);
  const [hot, large] = [0, 1].map((at) => [keysIn(0)[at], keysIn(1)[at]]);
  for (const key of large) await member.put(key, "x".repeat(550_000));
  const command = transaction({ reads: [...large, ...large], mutations: hot.map(add) });
  const results = await world.scheduler.until(
    Promise.all([1, 2, 3].map(() => node.database.run(command, member.soon))),
  );
  const sums = results.map((one) => one.outcome === "committed" && one.numbers);
  deepEqual(sums.sort(), [[1, 1], [2, 2], [3, 3]]);
  const { prepare_round = 0, decide_member = 0 } = node.statistics().commands ?? {};
  deepEqual([prepare_round > 0, decide_member], [true, 0]);

  // The later members of its round are evaluated on its writes, which must not count.
  const small = transaction({ mutations: hot.map(add) });
  const mixed = await world.scheduler.until(
    Promise.all([command, small, small].map((one) => node.database.run(one, member.soon))),
  );
  const laterSums = mixed.map((one) => one.outcome === "committed" && one.numbers);
  deepEqual(laterSums.sort(), [[4, 4], [5, 5], [6, 6]]);
  ok((node.statistics().commands?.decide_member ?? 0) > 2, "No member had to be decided again");
});
