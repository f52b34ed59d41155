import { deepEqual, equal, match, ok } from "node:assert/strict";
import type { AdminCommand } from "../../../server/node/mod.ts";
import { numbersTo, withShare } from "../../support/share.ts";
import { ArchivedCluster } from "../../server/backup/archive_fixture.ts";
import { transaction } from "../../support/sharding/entry_building.ts";
import { all, keys, order, reshard, servingAt, setAll, textsAt } from "./resharded_cluster.ts";
import { shardProgress } from "../../support/server/node_inspection.ts";

const names = ["a", "b", "c"];
const split = { kind: "split", shard: 1 } as const;

function lastJobEvent(cluster: ArchivedCluster, name = "a"): string {
  const events = cluster.member(name).node.cluster.events({ limit: 1_000 });
  return events.findLast(({ kind }) => kind === "split" || kind === "merge")?.reason ?? "";
}

/** Runs until a source has ceded on a node, and the job is not over. @returns The node. */
async function untilCeded(cluster: ArchivedCluster): Promise<string> {
  for (let count = 0; count < 50_000; count++) {
    for (const [name, { node }] of cluster.members) {
      const [{ isLeader, closedVersion }] = shardProgress(node);
      const { commands } = node.statistics();
      if (isLeader && (commands?.reshard ?? 0) > 0 && closedVersion > 0) return name;
    }
    await cluster.run(0.5);
  }
  throw new Error("No shard has ceded");
}

// Guarantee: AVL-3
Deno.test("Clients of all nodes see no error while shards are split and merged, and all counts once", async () => {
  await using cluster = await ArchivedCluster.open(names);
  const { scheduler } = cluster.world;
  let isOver = false;
  const add = async (name: string, some: readonly string[]) => {
    const command = transaction({ mutations: some.map((key) => ({ op: "add", key, operand: 1 })) });
    let count = 0;
    for (const member = cluster.member(name); !isOver; await member.clock.sleep(40)) {
      const { database } = member.node;
      equal((await database.run(command, member.soon)).outcome, "committed");
      const { value } = await database.get(some[0], member.soon);
      equal(new TextDecoder().decode(value?.bytes), String(++count));
    }
    return some.map(() => String(count));
  };
  const adding = Promise.all(
    names.map((name, at) => add(name, keys.slice(at * at, (at + 1) ** 2))),
  );
  // It fails once the nodes close, if the test has failed before.
  adding.catch(() => {});
  await reshard(cluster, split);
  await reshard(cluster, { kind: "split", shard: 3 });
  await reshard(cluster, { kind: "merge", shards: [2, 4] });
  isOver = true;
  const counts = await scheduler.until(adding);
  deepEqual([servingAt(cluster), await textsAt(cluster)], [[6, 5], counts.flat()]);
});

Deno.test(
  "A split ends, and loses nothing, whenever its worker is lost after the cede",
  withShare({ few: 1, sweep: Infinity }, async (share) => {
    for (const delayMs of share.of(numbersTo(16))) {
      await using cluster = await ArchivedCluster.open(names);
      await setAll(cluster, "0");
      await order(cluster, split);
      const worker = await untilCeded(cluster);
      await cluster.run(delayMs);
      const image = cluster.kill(worker);
      const [other] = cluster.members.keys();
      await cluster.member(other).put(keys[0], "0");
      await cluster.start([[worker, image]]);
      await cluster.until(() => names.every((name) => servingAt(cluster, name).length === 2));
      deepEqual(await textsAt(cluster, worker), all("0"));
    }
  }),
);

/** Gives an order, and kills the worker once the new shards have so many bytes. @returns Its name and disk. */
async function loseWorker(cluster: ArchivedCluster, command: AdminCommand, copiedBytes: number) {
  await order(cluster, command);
  const { node, soon, scheduler } = cluster.member();
  for (;;) {
    const [{ job, leader = "" }] = await scheduler.until(node.cluster.shards(soon));
    ok(job !== undefined, "The job is over too soon");
    if (job.copiedBytes >= copiedBytes) return [leader, cluster.kill(leader)] as const;
  }
}

/** Writes 400 keys of 1,000 bytes. @returns All keys and their versions. */
async function fill(cluster: ArchivedCluster): Promise<string[]> {
  for (let at = 0; at < 400; at++) await cluster.member().put(`key${at}`, "x".repeat(1_000));
  return await stampsAt(cluster, "a");
}

async function stampsAt(cluster: ArchivedCluster, name: string): Promise<string[]> {
  const { node, soon, scheduler } = cluster.member(name);
  const { entries } = await scheduler.until(node.database.scan({}, { ...soon, limit: 1_000 }));
  return entries.map(({ key, version }) => `${key} ${version}`);
}

Deno.test(
  "A split and a merge go on where they were after the loss of their worker, and copy nothing twice",
  withShare({ few: 2, sweep: 3 }, async (share) => {
    for (const step of share.of(numbersTo(12))) {
      const isMerge = step % 2 === 1;
      await using cluster = await ArchivedCluster.open(names, {
        shardCount: isMerge ? 2 : 1,
        retentionMs: 0,
      });
      const stamps = await fill(cluster);
      const command = isMerge ? { kind: "merge", shards: [1, 2] } as const : split;
      const [worker, image] = await loseWorker(cluster, command, (step + 4) * 20_000);
      const [other] = cluster.members.keys();
      // One of them is copied already, and the other is not.
      for (const key of ["key0", "key99"]) {
        const { node, soon, scheduler } = cluster.member(other);
        await scheduler.until(node.database.run({ kind: "delete", key }, soon));
      }
      const targets = isMerge ? [3] : [2, 3];
      await cluster.until(() => lastJobEvent(cluster, other).includes("is done"));
      await cluster.start([[worker, image]]);
      await cluster.until(() =>
        names.every((name) => `${servingAt(cluster, name)}` === `${targets}`)
      );
      deepEqual(await stampsAt(cluster, worker), stamps.slice(1, -1));
      const pieceCount = cluster.member(other).node.statistics().commands?.reshard ?? Infinity;
      // Six keys fill a piece. Some more pieces open the targets and end the rounds.
      ok(pieceCount < 400 / 6 + 16, `It took ${pieceCount} pieces`);
    }
  }),
);

Deno.test("A split begins anew if its worker is lost within a key", async () => {
  await using cluster = await ArchivedCluster.open(names);
  for (let at = 0; at < 400; at++) await cluster.member().put("key", `${at}`.repeat(400));
  const stamps = await stampsAt(cluster, "a");
  await loseWorker(cluster, split, 200_000);
  const [other] = cluster.members.keys();
  await cluster.until(() => servingAt(cluster, other).length === 2);
  deepEqual([servingAt(cluster, other), await stampsAt(cluster, other)], [[4, 5], stamps]);
});

Deno.test("A source that has ceded serves again once the split is cancelled", async () => {
  await using cluster = await ArchivedCluster.open(names);
  await setAll(cluster, "0");
  await order(cluster, split);
  const worker = cluster.member(await untilCeded(cluster));
  equal((await worker.run({ kind: "cancel" })).isDone, true);
  await setAll(cluster, "1");
  match(lastJobEvent(cluster), /^the split of shard 1 is given up: an operator has cancelled it$/);
  deepEqual([servingAt(cluster), await textsAt(cluster, "b")], [[1], all("1")]);
});

Deno.test("A split is refused if any member has no room for it", async () => {
  await using cluster = await ArchivedCluster.open(names);
  await setAll(cluster, "x".repeat(100));
  await cluster.run(5_000);
  for (const name of names) {
    const { disk } = cluster.member(name);
    disk.capacityBytes = disk.usedBytes() + 4_000;
    const outcome = await cluster.member().run(split);
    match(outcome.isDone ? "" : outcome.reason, new RegExp(`bytes, and ${name} has \\d+ free$`));
    disk.capacityBytes = Infinity;
  }
});

Deno.test("The copy of a split or merge is no backlog of the archive", async () => {
  await using cluster = await ArchivedCluster.open(names, { backlogBytesMax: 100_000 });
  await cluster.shipping();
  const fill = async () => {
    for (const key of keys) await cluster.put(key, "x".repeat(8_000));
  };
  await fill();
  await cluster.run(15_000);
  cluster.store.isAway = true;
  await cluster.put("unarchived", "1");
  for (
    const command of [
      split,
      { kind: "split", shard: 2 },
      { kind: "merge", shards: [4, 5] },
    ] as const
  ) {
    await reshard(cluster, command);
    await cluster.run(20_000);
    const { backlogBytes, gapCount } = cluster.figures();
    ok(backlogBytes > 0 && backlogBytes < 100_000, String(backlogBytes));
    equal(gapCount, 0);
  }
  await fill();
  await cluster.until(() => cluster.figures().gapCount === 1);
});

Deno.test("A split is refused while a member is unreachable, and a dry run begins none", async () => {
  await using cluster = await ArchivedCluster.open(names);
  await order(cluster, { ...split, isDry: true });
  equal(lastJobEvent(cluster), "");
  cluster.kill("c");
  await cluster.run(5_000);
  const outcome = await cluster.member().run(split);
  ok(!outcome.isDone);
  match(outcome.reason, /^c is unreachable/);
});

Deno.test("An order to cancel the moves leaves a split alone", async () => {
  await using cluster = await ArchivedCluster.open(names);
  await order(cluster, split);
  equal((await cluster.member().run({ kind: "cancel", only: "moves" })).isDone, false);
  await cluster.until(() => servingAt(cluster).length === 2);
});
