import { deepEqual, equal, ok } from "node:assert/strict";
import type {
  BatchOperation,
  BatchOperationResult,
  BatchOptions,
} from "../../../../sharding/shard/api/database.ts";
import { ShardError } from "../../../../sharding/shard/model/errors.ts";
import type { ArchivedCluster } from "../../../server/backup/archive_fixture.ts";
import { createIndex, identity } from "../../../support/sharding/entry_building.ts";
import {
  all,
  keys,
  reshard,
  servingAt,
  text,
  textsAt,
} from "../../resharding/resharded_cluster.ts";
import { commit, placedCluster, restart, unplacedCluster } from "../../router/placed_cluster.ts";
import { withoutBatchCommands } from "../../../support/sharding/unbatched.ts";

type Results = readonly BatchOperationResult[];

const adds: readonly BatchOperation[] = keys.map((key) => ({ op: "add", key, operand: 1 }));
const request = identity(1, 1);

function send(
  cluster: ArchivedCluster,
  operations: readonly BatchOperation[],
  { name, ...options }: Partial<BatchOptions> & { readonly name?: string } = {},
): Promise<Results> {
  const { node, soon, scheduler } = cluster.member(name);
  return scheduler.until(node.database.batch(operations, { ...soon, ...options }));
}

async function batchCommandCount(cluster: ArchivedCluster, name = "a"): Promise<number> {
  await cluster.run(500);
  const { commands } = cluster.member(name).node.statistics();
  ok(commands !== undefined);
  return commands.batch;
}

function outcomesOf(results: Results): string[] {
  return results.map((one) => one.kind === "write" ? one.result.outcome : one.kind);
}

function json(value: unknown): ReturnType<typeof text> {
  return { ...text(JSON.stringify(value)), contentType: "application/json" };
}

Deno.test("A batch is one command per shard, and any node repeats its results after a split or merge", async () => {
  await using cluster = await unplacedCluster();
  const first = await send(cluster, adds, { request });
  equal(await batchCommandCount(cluster), 2);
  const quota = new ShardError("disk_full", "Cannot write");
  const retry = async (): Promise<void> => {
    for (const name of cluster.names) {
      deepEqual(await send(cluster, adds, { request, name }), first);
    }
    // A refused operation runs alone, and only if it finds its record.
    deepEqual(await send(cluster, adds, { request, refusalOf: () => quota }), first);
    const other = await send(cluster, [adds[0], ...adds], { request: identity(1, 2) });
    deepEqual(new Set(outcomesOf(other)), new Set(["request_mismatch"]));
    deepEqual(await textsAt(cluster), all("1"));
  };
  await retry();
  await reshard(cluster, { kind: "split", shard: 1 });
  await retry();
  await reshard(cluster, { kind: "merge", shards: [servingAt(cluster)[1], 2] });
  await restart(cluster, "a");
  await retry();
});

Deno.test("A merge keeps what both halves of a split have added to a batch record", async () => {
  await using cluster = await unplacedCluster({ shardCount: 1 });
  const quota = new ShardError("disk_full", "Cannot write");
  let applied: Results = [];
  const applyUpTo = async (count: number): Promise<void> => {
    const refusalOf: BatchOptions["refusalOf"] = (command) =>
      command.kind === "transaction" && keys.indexOf(command.mutations[0].key) >= count
        ? quota
        : undefined;
    const results = await send(cluster, adds, { request, refusalOf });
    deepEqual(outcomesOf(results), keys.map((_, at) => at < count ? "committed" : "failed"));
    deepEqual(results.slice(0, applied.length), applied);
    applied = results.slice(0, count);
  };
  await applyUpTo(10);
  await reshard(cluster, { kind: "split", shard: 1 });
  await applyUpTo(20);
  await applyUpTo(30);
  const [left, right] = servingAt(cluster);
  await reshard(cluster, { kind: "merge", shards: [left, right] });
  await applyUpTo(35);
  for (const name of cluster.names) await restart(cluster, name);
  await applyUpTo(keys.length);
  deepEqual(await textsAt(cluster), all("1"));
});

Deno.test("A batch that was planned before a split writes each key in its new shard", async () => {
  await using cluster = await unplacedCluster({ shardCount: 1 });
  const control = cluster.member().node.cluster;
  const outdated = control.shardMap;
  await reshard(cluster, { kind: "split", shard: 1 });
  const { node, soon, scheduler } = cluster.member();
  Object.defineProperty(control, "shardMap", { value: outdated, configurable: true });
  const running = node.database.batch(adds, { ...soon, request });
  Reflect.deleteProperty(control, "shardMap");
  deepEqual(outcomesOf(await scheduler.until(running)), all("committed"));
  equal(await batchCommandCount(cluster), 0);
  await send(cluster, adds);
  deepEqual(await textsAt(cluster), all("2"));
});

Deno.test("A batch applies once, whether its retry or its first attempt has batch commands", async () => {
  await using cluster = await unplacedCluster();
  const sendUnbatched = async (options: Partial<BatchOptions>): Promise<Results> => {
    using _ = withoutBatchCommands();
    return await send(cluster, adds, options);
  };
  const first = await sendUnbatched({ request });
  equal(await batchCommandCount(cluster), 0);
  deepEqual(await send(cluster, adds, { request }), first);
  const second = await send(cluster, adds, { request: identity(2, 2) });
  equal(await batchCommandCount(cluster), 4);
  deepEqual(await sendUnbatched({ request: identity(2, 2) }), second);
  deepEqual([await batchCommandCount(cluster), await textsAt(cluster)], [4, all("2")]);
});

Deno.test("The first batch has batch commands, also while a member is unseen", async () => {
  await using cluster = await unplacedCluster();
  cluster.kill("c");
  await restart(cluster, "a");
  await cluster.run(3_000);
  deepEqual(outcomesOf(await send(cluster, adds)), all("committed"));
  equal(await batchCommandCount(cluster), 2);
});

Deno.test("A node without replicas forwards one command to each placed shard", async () => {
  await using cluster = await placedCluster();
  const first = await send(cluster, adds, { request });
  for (const name of ["b", "c"]) equal(await batchCommandCount(cluster, name), 1);
  deepEqual(await send(cluster, adds, { request: { ...request, scope: "other" } }), first);
  const foreign = await send(cluster, adds, { request: { ...identity(2, 2), scope: "other" } });
  deepEqual([outcomesOf(foreign), await textsAt(cluster)], [all("failed"), all("1")]);
});

Deno.test("A batch keeps values unique, also if their claims are in other shards", async () => {
  for (const shardCount of [1, 3]) {
    await using cluster = await unplacedCluster({ shardCount });
    await commit(cluster, createIndex("key", "n", true));
    await cluster.run(3_000);
    const sets = keys.map((key, at): BatchOperation => ({
      op: "set",
      key,
      value: json({ n: at >> 1 }),
    }));
    const first = await send(cluster, sets, { request });
    deepEqual(outcomesOf(first).sort(), keys.map((_, at) => at < 20 ? "committed" : "not_unique"));
    equal(await batchCommandCount(cluster), shardCount === 1 ? 1 : 0);
    deepEqual(await send(cluster, sets, { request }), first);
  }
});

Deno.test("Every kind of operation shares the command of its batch", async () => {
  await using cluster = await unplacedCluster({ shardCount: 1 });
  const { node, soon, scheduler } = cluster.member();
  const grant = {
    op: "grant",
    lease: "0".repeat(8),
    ttlMs: 60_000,
    token: "",
    request: { id: "11".repeat(16), fingerprint: "22".repeat(16) },
  } as const;
  const granted = await scheduler.until(node.database.lease(grant, soon));
  ok(granted.outcome === "done");
  const operations: BatchOperation[] = [
    { op: "set", key: "a", value: json({ n: 1 }) },
    { op: "merge", key: "a", patch: json({ m: 1 }).bytes },
    { op: "field_add", key: "a", field: ["n"], digits: "1" },
    { op: "touch", key: "a", ttlMicros: 60_000_000 },
    { op: "max", key: "b", operand: 3 },
    { op: "delete", key: "b" },
    { op: "set", key: "c", value: { ...text("leased"), lease: granted.id } },
    { op: "get", key: "a" },
  ];
  const results = await send(cluster, operations, { request });
  deepEqual(outcomesOf(results), [...Array(7).fill("committed"), "read"]);
  const versions = results.map((one) => (one as { result: { version: number } }).result.version);
  deepEqual(versions, versions.map((_, at) => versions[0] + at));
  equal(await batchCommandCount(cluster), 1);
});
