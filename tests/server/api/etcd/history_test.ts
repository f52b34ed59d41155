import { deepEqual, equal, match, ok } from "node:assert/strict";
import { nodeOptions } from "../../../../server/assembly/node_options.ts";
import { readConfig } from "../../../../server/config/config.ts";
import { SeededRandom } from "../../../../storage/env/mod.ts";
import { simWorld } from "../../../sharding/cluster/sim_members.ts";
import { Responses, toJson } from "./gateway_client.ts";
import { openPorts, type Settings, type SimPort } from "./sim_port.ts";

const retentionMs = 4_000;
/** Time in which released history is vacuumed. */
const settleMs = 15_000;
const dayMs = 86_400_000;

function keeping(historySizeBytesMax: number): Settings {
  return {
    retentionMs,
    memtableSizeBytesMax: 65_536,
    options: { historySizeBytesMax, upkeepMs: 1_000 },
  };
}

/** Writes `quiet`, and watches it from a revision. Returns the first event's revision, or that of the compaction. */
async function resume(
  port: SimPort,
  from: number,
): Promise<{ event?: number; compacted?: number }> {
  await port.put("quiet");
  const watch = async () => {
    const body = toJson({ create_request: { key: "quiet", start_revision: from } });
    await using responses = new Responses(await port.post("/v3/watch", body));
    equal((await responses.next()).created, true);
    return await responses.next();
  };
  const { events, compact_revision } = await port.member.scheduler.until(watch());
  return events === undefined
    ? { compacted: Number(compact_revision) }
    : { event: Number(events[0].kv.mod_revision) };
}

/** Overwrites keys with 4 kB that cannot be compressed, ten times a second. Returns the revisions. */
async function churn(port: SimPort, count: number): Promise<number[]> {
  const random = new SeededRandom(count);
  const revisions: number[] = [];
  for (let at = 0; at < count; at++) {
    const value = String.fromCharCode(...Array.from({ length: 4_000 }, () => random.below(256)));
    revisions.push(await port.put(`busy/${at % 4}`, value));
    await port.member.scheduler.run(100);
  }
  await port.member.scheduler.until(port.member.node.flush());
  await port.member.scheduler.run(settleMs);
  return revisions;
}

async function tableBytes({ member: { node, scheduler } }: SimPort): Promise<number> {
  return (await scheduler.until(node.vacuumReport())).sizeBytes;
}

Deno.test("etcd history: the port turns it on, unless a retention is set", () => {
  const sizeOf = (flags: Record<string, string>) =>
    nodeOptions(readConfig({ flags }))?.historySizeBytesMax;
  const etcdListen = "127.0.0.1:2379";
  equal(sizeOf({}), 0);
  equal(sizeOf({ etcdListen }), 2 ** 30);
  equal(sizeOf({ etcdListen, retention: "1h" }), 0);
  equal(sizeOf({ etcdListen, retention: "1h", etcdHistoryMax: "1MiB" }), 2 ** 20);
});

for (const [nodeCount, shardCount] of [[1, 1], [3, 3]]) {
  Deno.test(`etcd history: a watch resumes after idle days and restarts, with ${shardCount} shards`, async () => {
    const world = simWorld();
    const settings = { ...keeping(2 ** 30), shardCount };
    let ports = await openPorts(world, nodeCount, settings);
    const first = await ports[0].put("quiet");
    for (let round = 0; round < 2; round++) {
      const images = ports.map(({ member }) => member.kill());
      await world.scheduler.run(3 * dayMs);
      ports = await openPorts(world, images, settings);
      await churn(ports[0], 8);
      for (const { member } of ports) await world.scheduler.until(member.node.vacuum());
    }
    const second = await ports[0].put("quiet");
    ok(second - first > 6_000 * dayMs);
    for (const port of ports) {
      deepEqual(await resume(port, first + 1), { event: second });
      deepEqual(await resume(port, 1), { event: first });
    }
    const [holder] = ports[0].member.node.database.holders();
    deepEqual([holder.owner, holder.isHoldingBack], ["etcd history", true]);
  });

  Deno.test(`etcd history: Compact frees space, and keeps its own revision, with ${shardCount} shards`, async () => {
    const world = simWorld();
    const ports = await openPorts(world, nodeCount, { ...keeping(2 ** 30), shardCount });
    await churn(ports[0], 60);
    const revision = await ports[0].put("quiet");
    for (const { member } of ports) await world.scheduler.until(member.node.flush());
    for (const port of ports) ok(await tableBytes(port) > 240_000);
    await ports[0].call("kv/compaction", { revision });
    await world.scheduler.run(settleMs);
    for (const port of ports) {
      ok(await tableBytes(port) < 60_000);
      deepEqual(await resume(port, revision - 1), { compacted: revision });
      deepEqual(await resume(port, revision), { event: revision });
    }
  });
}

Deno.test("etcd history: over its budget, only the oldest part goes", async () => {
  const [port] = await openPorts(simWorld(), 1, { ...keeping(200_000), shardCount: 2 });
  const revisions = await churn(port, 200);
  ok(await tableBytes(port) < 400_000);
  ok((await resume(port, revisions[185])).event);
  const { compacted } = await resume(port, revisions[100]);
  ok(compacted !== undefined);
  await churn(port, 20);
  ok((await resume(port, compacted)).event);
});

for (const cause of ["period", "rule", "period after a compaction"]) {
  Deno.test(`etcd history: compact_revision stays usable under a retention ${cause}`, async () => {
    const world = simWorld();
    const [port] = await openPorts(world, 1, keeping(cause === "rule" ? 2 ** 30 : 0));
    const { node: { database }, soon } = port.member;
    if (cause === "rule") {
      const rule = { kind: "duration", retentionMicros: 1_000 * retentionMs } as const;
      await world.scheduler.until(database.run({ kind: "retention", prefix: "q", rule }, soon));
    }
    const revision = await port.put("quiet");
    if (cause.endsWith("compaction")) await port.call("kv/compaction", { revision });
    const write = async (durationMs: number) => {
      for (let atMs = 0; atMs < durationMs; atMs += 100) {
        await port.put("other");
        await world.scheduler.run(100);
      }
    };
    await write(2 * retentionMs);
    const { compacted } = await resume(port, 1);
    ok(compacted !== undefined);
    await write(retentionMs / 3);
    ok((await resume(port, compacted)).event);
    equal((await port.call("kv/range", { key: "quiet", revision: compacted })).count, "1");
  });
}

Deno.test("etcd history: it gives way to a quota, but not to a full prefix at rest", async () => {
  const world = simWorld();
  const [port] = await openPorts(world, 1, keeping(2 ** 30));
  const setQuota = async (sizeBytesMax: number) => {
    await port.member.run({
      kind: "access",
      change: { step: "quota", prefix: "busy/", sizeBytesMax },
    });
    await world.scheduler.run(100);
  };
  await churn(port, 60);
  await setQuota(100_000);
  match((await port.call("kv/put", { key: "busy/0" })).message, /space exceeded/);
  await world.scheduler.run(2 * settleMs);
  await port.put("busy/0");

  await setQuota(1);
  await world.scheduler.run(2 * settleMs);
  const revision = await port.put("quiet");
  await port.put("other");
  await world.scheduler.run(2 * settleMs);
  deepEqual(await resume(port, revision), { event: revision });
});

Deno.test("etcd history: it leaves space on a small disk", async () => {
  const [port] = await openPorts(simWorld(), 1, keeping(2 ** 30));
  port.member.disk.capacityBytes = 1_200_000;
  const revisions = await churn(port, 350);
  ok((await resume(port, revisions[340])).event);
});

for (const isLeader of [true, false]) {
  Deno.test(`etcd history: it gives way to the full disk of a ${isLeader ? "leader" : "follower"}`, async () => {
    const world = simWorld();
    const ports = await openPorts(world, isLeader ? 1 : 2, keeping(2 ** 30));
    await churn(ports[0], 100);
    const [port] = ports.filter(({ member }) => member.node.cluster.isDataLeader === isLeader);
    const { disk, node } = port.member;
    disk.capacityBytes = disk.usedBytes() + 150_000;
    await world.scheduler.run(200);
    ok(node.shortage !== undefined);
    await port.call("kv/put", { key: "maybe" });
    await world.scheduler.run(settleMs);
    equal(node.shortage, undefined);
    await port.put("again");
  });
}
