import { deepEqual, equal, ok } from "node:assert/strict";
import type { Command } from "../../../../sharding/shard/api/database.ts";
import type { LeaseMutation } from "../../../../sharding/shard/commands/lease_mutation.ts";
import { leaseActionOf } from "../../../../sharding/shard/commands/mutation_traits.ts";
import { callPort, type UnaryCall } from "../etcd/port.ts";
import { HeldCommands } from "../held_commands.ts";
import { leaseKeyOf } from "../../../../storage/mod.ts";
import { leadsShardOf } from "../workload_tools.ts";
import {
  checkedEntryCount,
  isolate,
  keysOf,
  LeaseCluster,
  withLoadLimit,
} from "./lease_cluster.ts";

const ID = 7;
const notFound = "404 lease_not_found";

function hasAction(action: LeaseMutation["action"]): (command: Command) => boolean {
  return (command) =>
    command.kind === "transaction" &&
    command.mutations.some((one) => leaseActionOf(one) === action);
}

async function grant(
  cluster: LeaseCluster,
  terms: object,
  keys: readonly string[],
): Promise<string> {
  const { id: lease } = await cluster.ok("POST leases", terms);
  await cluster.ok("POST txn", {
    mutations: keys.map((key) => ({ op: "set", key, value: 1, lease })),
  });
  return lease;
}

/** Tries every use of a lease that has ended. None may write a key. */
async function expectEnded(
  cluster: LeaseCluster,
  lease: string,
  attachedAt: string,
): Promise<void> {
  const set = (key: string) => ({ op: "set", key, value: 2 });
  const spread = keysOf("new/", 8).map(set);
  const refusals: readonly [line: string, body: unknown, wanted: string][] = [
    [`PUT leases/${lease}`, undefined, notFound],
    [`GET leases/${lease}`, undefined, notFound],
    [`PUT kv/new?lease=${lease}`, 2, notFound],
    [`PUT kv/kept?lease=${lease}`, 2, notFound],
    ["POST txn", { mutations: [...spread, { ...set("new"), lease }] }, notFound],
    ["POST txn", { mutations: [{ op: "append", key: "new", value: "x", lease }] }, notFound],
    ["POST history/kept", { revertTo: attachedAt, keepLease: true }, notFound],
    // Fenced transactions that only read, that write one shard, and that write all.
    ["POST txn", { checks: [{ lease }], reads: ["kept"] }, "409 lock_lost"],
    ["POST txn", { checks: [{ lease }], mutations: [set("new")] }, "409 lock_lost"],
    ["POST txn", { checks: [{ lease }], mutations: spread }, "409 lock_lost"],
  ];
  for (const [line, body, wanted] of refusals) {
    equal(await cluster.refusal(line, body), wanted, `${line} ${JSON.stringify(body)}`);
  }
  const { results } = await cluster.ok("POST batch", { operations: [{ ...set("new"), lease }] });
  equal(results[0].code, "lease_not_found");
  deepEqual((await cluster.ok("GET leases")).leases, []);
}

/** The same through the etcd port, where the ID is not free yet. */
async function expectClosedForEtcd(
  { scheduler, members: [{ door }] }: LeaseCluster,
): Promise<void> {
  ok(door !== undefined);
  const call = (method: UnaryCall["method"], request: object) =>
    scheduler.until(callPort<{ TTL: number; leases: unknown[] }>(door, { method, request }));
  equal((await call("Lease/LeaseKeepAlive", { ID })).body?.TTL, 0);
  equal((await call("Lease/LeaseTimeToLive", { ID })).body?.TTL, -1);
  deepEqual((await call("Lease/LeaseLeases", {})).body?.leases, []);
  equal(
    (await call("Lease/LeaseGrant", { ID, TTL: 60 })).failure?.message,
    "etcdserver: lease already exists",
  );
  for (const request of [{ key: "new", lease: ID }, { key: "kept", ignoreLease: true }]) {
    equal(
      (await call("KV/Put", request)).failure?.message,
      "etcdserver: requested lease not found",
    );
  }
}

for (
  const [cause, shardCount, etcdId] of [["revoked", 1, `${ID}`], ["expired", 3, undefined]] as const
) {
  // Guarantee: LEA-1, LCK-3
  Deno.test(`a lease that is ${cause} refuses every use while its keys still exist`, async () => {
    using cluster = await LeaseCluster.open({ roles: ["data"], shardCount });
    const keys = ["added", "kept", "moved", "overwritten", "recreated"];
    const lease = await grant(cluster, { ttl: cause === "expired" ? "2s" : "1h", etcdId }, keys);
    const { versionstamp } = await cluster.ok(`PUT kv/kept?lease=${lease}`, 1);
    using removal = new HeldCommands(cluster.scheduler, hasAction("end"));
    const statuses: number[] = [];
    const revoke = (): void =>
      void cluster.send(`DELETE leases/${lease}`).then(({ status }) => statuses.push(status));
    if (cause === "revoked") revoke();
    await removal.untilHeld({ keepsHolding: true });
    revoke();
    await expectEnded(cluster, lease, versionstamp);
    if (etcdId !== undefined) await expectClosedForEtcd(cluster);
    deepEqual(await cluster.keys(), keys);

    // The removal has already listed these keys. Only an edit leaves its key attached.
    await cluster.ok("POST txn", { mutations: [{ op: "add", key: "added", value: 1 }] });
    const other = await cluster.grant("1h", ["moved"]);
    await cluster.ok("PUT kv/overwritten", 2);
    await cluster.ok("DELETE kv/recreated");
    await cluster.ok("PUT kv/recreated", 2);
    equal(statuses.length, 0, "A revocation waits for the keys");
    await removal.release();
    deepEqual(await cluster.keys(), ["moved", "overwritten", "recreated"]);
    await cluster.ok(`DELETE leases/${other}`);
    await expectEnded(cluster, lease, versionstamp);
    deepEqual(statuses, cause === "revoked" ? [200, 200] : [200]);
  });
}

// Guarantee: LEA-1
Deno.test("a closed lease stays closed after a restart, which completes its removal", async () => {
  using cluster = await LeaseCluster.open({ roles: ["data"], shardCount: 2 });
  const { scheduler, members: [member] } = cluster;
  const lease = await cluster.grant("1h");
  const { versionstamp } = await cluster.ok(`PUT kv/kept?lease=${lease}`, 1);
  using lost = new HeldCommands(scheduler, hasAction("end"));
  void cluster.send(`DELETE leases/${lease}`);
  await lost.untilHeld();
  member.kill();
  using removal = new HeldCommands(scheduler, hasAction("end"));
  member.start();
  await removal.untilHeld({ keepsHolding: true });
  await cluster.write(member, 5_000);
  await expectEnded(cluster, lease, versionstamp);
  await removal.release();
  deepEqual(await cluster.keys(), []);
});

/** Revokes a lease, and has another leader remove it while a command of the first is held. */
async function overtake(cluster: LeaseCluster, lease: string, late: HeldCommands): Promise<void> {
  const { scheduler, members } = cluster;
  cluster.send(`DELETE leases/${lease}`).catch(() => {});
  await late.untilHeld();
  const next = members.find((member) => leadsShardOf(member, leaseKeyOf(lease)) === false);
  ok(next?.node !== undefined);
  await scheduler.until(
    next.node.cluster.run({ kind: "transfer", to: next.name }, next.deadline(3_000)),
  );
  await scheduler.run(2_000);
  deepEqual(await cluster.keys(), []);
}

const reused = { ttl: "1h", etcdId: `${ID}` };

// Guarantee: LEA-1, LEA-2
Deno.test("a former leader's removal spares the next lease with the same ID", async () => {
  using cluster = await LeaseCluster.open({ shardCount: 2 });
  const keys = keysOf("k/", 6);
  for (const isNextClosed of [false, true]) {
    const lease = await grant(cluster, reused, keys.slice(0, 4));
    using late = new HeldCommands(cluster.scheduler, hasAction("end"));
    await overtake(cluster, lease, late);
    equal(await grant(cluster, reused, keys.slice(2)), lease);
    if (!isNextClosed) await late.release();
    deepEqual((await cluster.ok(`GET leases/${lease}`)).keys, keys.slice(2));
    using own = new HeldCommands(cluster.scheduler, hasAction("end"));
    const revoking = cluster.send(`DELETE leases/${lease}`);
    await own.untilHeld();
    if (isNextClosed) await late.release();
    deepEqual(await cluster.keys(), keys.slice(2));
    await own.release();
    equal((await cluster.scheduler.until(revoking)).status, 200);
    deepEqual(await cluster.keys(), []);
  }
});

// Guarantee: LEA-2
Deno.test("a revocation whose response is lost is not repeated on the next lease with the same ID", async () => {
  using cluster = await LeaseCluster.open({ shardCount: 1 });
  const { scheduler, members, network } = cluster;
  const lease = await grant(cluster, reused, ["first"]);
  const via = cluster.keeper;
  const [follower] = members.filter((member) => member !== via);
  using removal = new HeldCommands(scheduler, hasAction("end"));
  const revoking = cluster.send(`DELETE leases/${lease}`, { via: follower });
  await removal.untilHeld();
  isolate(cluster, follower);
  await removal.release();
  await cluster.ok("POST leases", reused, { via });
  await cluster.ok(`PUT kv/next?lease=${lease}`, 1, { via });
  await scheduler.run(3_000);
  network.heal();
  equal((await scheduler.until(revoking)).body.code, "outcome_unknown");
  deepEqual(await cluster.keys(), ["next"]);
});

Deno.test("a former leader collapses no index entries of the next lease with the same ID", async () => {
  using cluster = await LeaseCluster.open({ shardCount: 1 });
  const keys = keysOf("k/", 80);
  const tags = Array.from({ length: 12 }, (_, at) => at);
  await cluster.ok("PUT admin/indexes?prefix=k/&fields=tags", {});
  await cluster.scheduler.run(2_000);
  const { id: lease } = await cluster.ok("POST leases", reused);
  await cluster.ok("POST txn", {
    mutations: keys.map((key) => ({ op: "set", key, value: { tags }, lease })),
  });
  using late = new HeldCommands(cluster.scheduler, hasAction("collapse"));
  {
    using _ = withLoadLimit(4_096);
    await overtake(cluster, lease, late);
  }
  await cluster.ok("POST leases", reused);
  await cluster.ok(`PUT kv/${keys[0]}?lease=${lease}`, { tags });
  await late.release();
  await cluster.scheduler.run(500);
  equal(await checkedEntryCount(cluster), tags.length);
});
