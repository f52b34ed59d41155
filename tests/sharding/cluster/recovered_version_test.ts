import { deepEqual, equal, ok } from "node:assert/strict";
import { ConsensusError } from "../../../consensus/mod.ts";
import { recoverQuorum } from "../../../server/node/lifecycle.ts";
import type { MetaMachine } from "../../../sharding/cluster/directory/meta_machine.ts";
import { knownRecoveredVersion } from "../../../sharding/cluster/recovered_version.ts";
import { applyMeta, emptyMetaState } from "../../../sharding/cluster/state/meta_state.ts";
import type { CommandResult } from "../../../sharding/shard/model/command_result.ts";
import { RangeLatches } from "../../../sharding/shard/writes/range_latches.ts";
import { GroupCalls } from "../../../sharding/shard/rpc/group_calls.ts";
import { SeededRandom, silentLogger } from "../../../storage/env/mod.ts";
import { ArchivedCluster } from "../../server/backup/archive_fixture.ts";
import type { DiskImage } from "../../sim/disk/disk_image.ts";
import { SimClock } from "../../sim/time/sim_clock.ts";
import { SimDisk } from "../../sim/disk/sim_disk.ts";
import { dataDirectory } from "../../sim/node/single_node.ts";
import { transaction } from "../../support/sharding/entry_building.ts";
import { reshard, text } from "../resharding/resharded_cluster.ts";
import { holdersOf, join, keysIn, restart, settle } from "../router/placed_cluster.ts";

const range = { end: "z" };

async function list(cluster: ArchivedCluster, name: string) {
  const { node, soon, scheduler } = cluster.member(name);
  return await scheduler.until(node.database.scan(range, { ...soon, limit: 10 }));
}

/** Returns the outcomes of a check alone, with a write, and with a write that the log remembers. */
async function outcomes(cluster: ArchivedCluster, name: string, since: number): Promise<string[]> {
  const { node, scheduler } = cluster.member(name);
  const checks = [{ range, since }];
  const write = transaction({ checks, mutations: [{ op: "set", key: "z", value: text("") }] });
  const id = new SeededRandom(Math.floor(scheduler.nowMs) + since).bytes(16);
  const found = [];
  for (
    const [command, request] of [
      [transaction({ checks }), undefined],
      [write, undefined],
      [write, { id, fingerprint: id }],
    ] as const
  ) {
    const options = { ...cluster.member(name).soon, request };
    found.push((await scheduler.until(node.database.run(command, options))).outcome);
  }
  return found;
}

/** Asserts that checks with a version fail, and those with the version of a new read hold. */
async function assertFenced(cluster: ArchivedCluster, name: string, seen: number): Promise<void> {
  const { version } = await list(cluster, name);
  deepEqual(await outcomes(cluster, name, seen), Array(3).fill("check_failed"));
  deepEqual(await outcomes(cluster, name, version), Array(3).fill("committed"));
}

async function recover(
  cluster: ArchivedCluster,
  image: DiskImage,
  options: { clockAheadMs?: number } = {},
): Promise<void> {
  const { scheduler } = cluster.world;
  const disk = new SimDisk(image);
  const given = { disk, clock: new SimClock(scheduler), logger: silentLogger, dataDirectory };
  await scheduler.until(
    recoverQuorum({ ...given, random: new SeededRandom(1), isConfirmed: true }),
  );
  await cluster.start([["a", disk.image]], { isArchiving: false, ...options });
  await scheduler.until(cluster.member("a").node.cluster.created);
}

for (const shardCount of [1, 2]) {
  // Guarantee: CON-9
  Deno.test(`After recover-quorum of ${shardCount} shards, a range check with an earlier version fails`, async () => {
    await using cluster = ArchivedCluster.closed([..."abc"], { shardCount });
    await cluster.start(cluster.names.map((name) => [name, undefined]), { isArchiving: false });
    await cluster.member("b").put("kept", "");
    await cluster.run(1_000);
    const image = cluster.kill("a");
    await cluster.run(3_000);
    await cluster.member("b").put("lost", "");
    const seen = await list(cluster, "b");
    for (const name of "bc") cluster.kill(name);
    await cluster.run(1_000);
    await recover(cluster, image);
    deepEqual([seen.entries.length, (await list(cluster, "a")).entries.length], [2, 1]);
    await assertFenced(cluster, "a", seen.version);
    await restart(cluster, "a");
    await assertFenced(cluster, "a", seen.version);
    await join(cluster, "d", "data");
    await reshard(cluster, { kind: "split", shard: 1 });
    await assertFenced(cluster, "d", seen.version);
  });
}

/** Opens five nodes. `c` is down, and has missed a write to the first shard that only `d` and `e` have. */
async function withStaleCopy(shardCount: number): Promise<[ArchivedCluster, DiskImage]> {
  const cluster = ArchivedCluster.closed([..."abcde"], { shardCount: 2 });
  await cluster.start(cluster.names.map((name) => [name, undefined]), { isArchiving: false });
  await cluster.run(1_500);
  if (shardCount === 1) await reshard(cluster, { kind: "merge", shards: [1, 2] });
  await settle(cluster, { kind: "rebalance", replicaCount: 3 });
  const shards = shardCount === 1 ? [[3, "cde"]] as const : [[1, "cde"], [2, "abc"]] as const;
  for (const [shard, wanted] of shards) {
    for (const to of wanted) {
      const holders = holdersOf(cluster, shard);
      const from = holders.find((name) => !wanted.includes(name)) ?? "";
      if (!holders.includes(to)) await settle(cluster, { kind: "move", shard, from, to });
    }
  }
  await cluster.run(6_000);
  // The first range check needs all members.
  await outcomes(cluster, "a", 0);
  await cluster.run(500);
  const image = cluster.kill("c");
  await cluster.run(3_000);
  await cluster.member("a").put(keysIn(cluster, 0)[0], "");
  return [cluster, image];
}

async function giveUp(cluster: ArchivedCluster, image: DiskImage): Promise<void> {
  await cluster.start([["c", image]], { isArchiving: false });
  await cluster.run(3_000);
  ok((await cluster.member("a").run({ kind: "give_up", names: ["d", "e"] })).isDone);
}

for (const shardCount of [1, 2]) {
  Deno.test(`After give-up with ${shardCount} shards, earlier range checks fail, also those in flight`, async () => {
    const [opened, image] = await withStaleCopy(shardCount);
    await using cluster = opened;
    const seen = await list(cluster, "a");
    const { take } = RangeLatches.prototype;
    using patch = new DisposableStack();
    patch.defer(() => void (RangeLatches.prototype.take = take));
    // The nodes are lost between the validation and the proposal.
    const lost = Promise.withResolvers<void>();
    RangeLatches.prototype.take = function (command) {
      for (const name of "de") cluster.kill(name);
      lost.resolve();
      return take.call(this, command);
    };
    const { node, soon, scheduler } = cluster.member("a");
    const key = keysIn(cluster, shardCount - 1)[1];
    const id = new Uint8Array(16);
    const inFlight = node.database.run(
      transaction({
        checks: [{ range, since: seen.version }],
        mutations: [{ op: "set", key, value: text("") }],
      }),
      { deadlineMs: soon.deadlineMs + 60_000, request: { id, fingerprint: id } },
    );
    await scheduler.until(lost.promise);
    patch.dispose();
    await giveUp(cluster, image);
    deepEqual(await scheduler.until(inFlight), { outcome: "check_failed", failedChecks: [0] });
    deepEqual([seen.entries.length, (await list(cluster, "a")).entries.length], [1, 0]);
    for (const name of "abc") await assertFenced(cluster, name, seen.version);
    await restart(cluster, "b");
    await assertFenced(cluster, "b", seen.version);
  });
}

Deno.test("A recovery that an older release recorded without a version counts from its time", () => {
  const created = { ...emptyMetaState, clusterId: "c" };
  const { state } = applyMeta(created, { kind: "recover", clusterId: "d", nodeId: 1 }, 500);
  const machine = { state } as MetaMachine;
  const versionAt = (nowMicros: number) =>
    knownRecoveredVersion({ machine, time: { wallMicros: () => nowMicros } });
  // A time in the future came from a wrong clock, and would fail every range check.
  deepEqual([versionAt(600), versionAt(400)], [500, 0]);
});

for (const shardCount of [1, 2]) {
  for (const clockAheadMs of [-3_600_000, 3_600_000]) {
    Deno.test(`New range checks hold after recover-quorum of ${shardCount} shards with a clock off by ${clockAheadMs} ms`, async () => {
      await using cluster = ArchivedCluster.closed([..."abc"], { shardCount });
      await cluster.start(cluster.names.map((name) => [name, undefined]), { isArchiving: false });
      await cluster.member("b").put("kept", "");
      await cluster.run(1_000);
      const [image] = [..."abc"].map((name) => cluster.kill(name));
      await recover(cluster, image, { clockAheadMs });
      // The restart corrects the clock.
      if (clockAheadMs > 0) await restart(cluster, "a");
      const { version } = await list(cluster, "a");
      deepEqual(await outcomes(cluster, "a", version), Array(3).fill("committed"));
    });
  }
}

for (const shardCount of [1, 2]) {
  Deno.test(`A transaction with a range check that survives give-up with ${shardCount} shards is not reported as failed`, async () => {
    const [opened, image] = await withStaleCopy(shardCount);
    await using cluster = opened;
    await cluster.start([["c", image]], { isArchiving: false });
    await cluster.run(3_000);
    const key = keysIn(cluster, 0)[1];
    const command = transaction({
      checks: [{ range, since: (await list(cluster, "a")).version }],
      mutations: [{ op: "set", key, value: text("once") }],
    });
    const { node, soon, scheduler } = cluster.member("a");
    const id = new Uint8Array(16);
    const options = { deadlineMs: soon.deadlineMs + 60_000, request: { id, fingerprint: id } };
    // The leader is lost after the commit, and so is its response.
    const { atLeaderOnce } = GroupCalls.prototype;
    using patch = new DisposableStack();
    patch.defer(() => void (GroupCalls.prototype.atLeaderOnce = atLeaderOnce));
    const lost = Promise.withResolvers<void>();
    GroupCalls.prototype.atLeaderOnce = async function (call, options) {
      const answer = await atLeaderOnce.call(this, call, options);
      if ((answer as CommandResult | undefined)?.outcome !== "committed") return answer as never;
      patch.dispose();
      await cluster.member("a").clock.sleep(500);
      for (const name of "de") cluster.kill(name);
      await cluster.member("a").clock.sleep(3_000);
      lost.resolve();
      throw new ConsensusError("outcome_unknown", "The response was lost");
    };
    const inFlight = node.database.run(command, options).catch(({ code }) => ({ outcome: code }));
    await scheduler.until(lost.promise);
    ok((await cluster.member("a").run({ kind: "give_up", names: ["d", "e"] })).isDone);
    equal((await scheduler.until(inFlight)).outcome, "outcome_unknown");
    equal(await cluster.member("a").text(key), "once");
    equal((await scheduler.until(node.database.run(command, options))).outcome, "committed");
  });
}
