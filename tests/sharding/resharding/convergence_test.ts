import { deepEqual, equal, ok } from "node:assert/strict";
import type { AdminCommand, Command } from "../../../server/node/mod.ts";
import { ArchivedCluster } from "../../server/backup/archive_fixture.ts";
import { withShare } from "../../support/share.ts";
import type { SimMember } from "../cluster/sim_members.ts";
import { transaction } from "../../support/sharding/entry_building.ts";
import { settle } from "../router/placed_cluster.ts";
import { createUnique, user } from "../../support/sharding/unique_users.ts";
import { run, text } from "./resharded_cluster.ts";

/** Closed-loop clients on all nodes during a split or merge. Pieces have 8 KiB here. */
interface Workload {
  readonly name: string;
  readonly clientCount: number;
  readonly valueSizeBytes: number;
  readonly kind?: "transaction" | "batch" | "hot" | "indexed";
  readonly isMerge?: boolean;
  readonly isPlaced?: boolean;
  readonly diskLatencyMs?: number;
}

const workloads: readonly Workload[] = [
  { name: "puts", clientCount: 48, valueSizeBytes: 1_000 },
  { name: "many clients", clientCount: 300, valueSizeBytes: 10 },
  { name: "values larger than a piece", clientCount: 12, valueSizeBytes: 10_000 },
  { name: "a hot key", clientCount: 48, valueSizeBytes: 1_000, kind: "hot" },
  { name: "batches", clientCount: 24, valueSizeBytes: 1_000, kind: "batch" },
  { name: "a unique index", clientCount: 48, valueSizeBytes: 300, kind: "indexed" },
  { name: "slow syncs", clientCount: 48, valueSizeBytes: 1_000, diskLatencyMs: 30 },
  { name: "a merge", clientCount: 48, valueSizeBytes: 1_000, isMerge: true },
  { name: "placed shards", clientCount: 48, valueSizeBytes: 1_000, isMerge: true, isPlaced: true },
  {
    name: "transactions",
    clientCount: 24,
    valueSizeBytes: 1_000,
    isMerge: true,
    kind: "transaction",
  },
];

// Guarantee: AVL-3
Deno.test(
  "Splits and merges finish under saturating writes, and no write fails or is lost",
  withShare(1, async (share) => {
    for (const workload of share.of(workloads)) await converge(workload);
  }),
);

async function converge(workload: Workload): Promise<void> {
  const { name, clientCount, isMerge = false, diskLatencyMs } = workload;
  await using cluster = ArchivedCluster.closed(["a", "b", "c"], { shardCount: isMerge ? 2 : 1 });
  await cluster.start(cluster.names.map((node) => [node, undefined]), {
    isArchiving: false,
    diskLatencyMs,
  });
  ok((await cluster.member().run({ kind: "set", settings: { leaderLayout: "spread" } })).isDone);
  await cluster.run(4_000);
  if (workload.isPlaced) await settle(cluster, { kind: "rebalance", replicaCount: 2 });
  if (workload.kind === "indexed") await run(cluster, createUnique);
  const { node, scheduler } = cluster.member();
  for (let at = 0; at < 60; at++) await cluster.member().put(`old${at}`, "x".repeat(5_000));
  const shards = await scheduler.until(node.cluster.shards(cluster.member().soon));
  equal(new Set(shards.map(({ leader }) => leader)).size, shards.length, "different leaders");

  const command: AdminCommand = isMerge
    ? { kind: "merge", shards: [1, 2] }
    : { kind: "split", shard: 1 };
  ok((await cluster.member().run(command)).isDone);
  const reasons = () =>
    node.cluster.events({ limit: 1_000 })
      .filter(({ kind }) => kind === command.kind).map(({ reason }) => reason);
  for (let count = 0; count < 10_000 && reasons().length < 2; count++) await cluster.run(2);

  const versions = new Map<string, number>();
  let writeCount = 0;
  await scheduler.until(Promise.all(Array.from({ length: clientCount }, async (_, client) => {
    const member = cluster.member(cluster.names[client % 3]);
    while (reasons().length === 2) {
      ok(++writeCount < 200 * clientCount, `${name}: the copy does not converge`);
      for (const [key, version] of await write(member, workload, writeCount)) {
        versions.set(key, Math.max(version, versions.get(key) ?? 0));
      }
    }
  })));
  ok(reasons()[2].includes("is done"), `${name}: ${reasons()}`);
  ok(writeCount > 2 * clientCount, `${name}: clients made progress`);
  const { soon } = cluster.member();
  const stored = await scheduler.until(
    Promise.all(
      versions.keys().map(async (key) =>
        [key, (await node.database.get(key, soon)).value?.version] as const
      ),
    ),
  );
  deepEqual(new Map(stored), versions, name);
}

/** Sends one request with the default timeout. Returns the written keys and their versions. */
async function write(
  { node: { database }, clock }: SimMember,
  { kind, valueSizeBytes }: Workload,
  id: number,
): Promise<[string, number][]> {
  const options = { deadlineMs: clock.monotonicMs() + 5_000 };
  const key = kind === "hot" ? "hot" : `u/${id}`;
  const value = (kind === "indexed" ? user : text)(String(id).padEnd(valueSizeBytes, "x"));
  if (kind === "batch") {
    const results = await database.batch(Array(4).fill({ op: "set", key, value }), options);
    const versions = results.map((one) => {
      ok(one.kind === "write" && one.result.outcome === "committed");
      return one.result.version;
    });
    deepEqual(versions, versions.toSorted((left, right) => left - right), "order on one key");
    return [[key, versions[3]]];
  }
  const keys = kind === "transaction" ? [..."abcd"].map((suffix) => key + suffix) : [key];
  const command: Command = kind === "transaction"
    ? transaction({ mutations: keys.map((key) => ({ op: "set", key, value })) })
    : { kind: "put", key, value };
  const result = await database.run(command, options);
  ok(result.outcome === "committed");
  return keys.map((key) => [key, result.version]);
}
