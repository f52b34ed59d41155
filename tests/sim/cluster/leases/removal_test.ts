import { deepEqual, equal } from "node:assert/strict";
import type { Mutation } from "../../../../sharding/shard/api/database.ts";
import { LocalDatabase } from "../../../../sharding/shard/database_local.ts";
import { Proposer } from "../../../../sharding/shard/replica/proposer.ts";
import { leaseKeyOf } from "../../../../storage/mod.ts";
import {
  checkedEntryCount,
  deletionCommitCount,
  keysOf,
  LeaseCluster,
  withLoadLimit,
} from "./lease_cluster.ts";

/** Enough for each of two shards to weigh its part. */
const keys = keysOf("k/", 160);
const tags = Array.from({ length: 12 }, (_, at) => at);
const json = { headers: { "content-type": "application/merge-patch+json" } };

async function addIndex(cluster: LeaseCluster, field: string): Promise<void> {
  await cluster.ok(`PUT admin/indexes?prefix=k/&fields=${field}`, {});
  await cluster.scheduler.run(2_000);
}

async function attach(cluster: LeaseCluster, names: string[], value: unknown): Promise<string> {
  const lease = await cluster.grant("1h");
  await cluster.ok("POST txn", {
    mutations: names.map((key) => ({ op: "set", key, value, lease })),
  });
  return lease;
}

async function matches(cluster: LeaseCluster, where: string): Promise<string[]> {
  const { entries } = await cluster.ok(`GET kv?prefix=k/&where=${where}`);
  return entries.map(({ key }: { key: string }) => key);
}

for (const [shardCount, cause] of [[1, "edits"], [2, "a later index"]] as const) {
  // Guarantee: LEA-1
  Deno.test(`a lease ends in one commit after ${cause} made its keys too large for one`, async () => {
    // Even one entry for each key is more.
    using _ = withLoadLimit(4_096);
    using cluster = await LeaseCluster.open({ roles: ["data"], shardCount });
    const lease = await attach(cluster, keys, cause === "edits" ? {} : { tags });
    await addIndex(cluster, "tags");
    if (cause === "edits") {
      await cluster.scheduler.until(Promise.all(
        keys.map((key) => cluster.send(`PATCH kv/${key}`, { ...json, body: { tags } })),
      ));
    }
    await cluster.ok("PUT kv/k/stays", { tags: 1 });
    equal(await checkedEntryCount(cluster), keys.length * tags.length + 1);
    const deletes = keys.map((key) => ({ op: "delete", key }));
    equal((await cluster.call("POST txn", { body: { mutations: deletes } })).status, 400);
    await cluster.ok(`DELETE leases/${lease}`);
    deepEqual(await cluster.keys(), ["k/stays"]);
    deepEqual(await matches(cluster, "tags=1"), ["k/stays"]);
    equal(await checkedEntryCount(cluster), 1);
    equal(await deletionCommitCount(cluster, keys), 1);
  });
}

Deno.test("index entries stay collapsed while their key is attached, and queries find it", async () => {
  using cluster = await LeaseCluster.open({ roles: ["data"], shardCount: 1 });
  const [member] = cluster.members;
  const names = ["k/a", "k/b", "k/c", "k/d"];
  const lease = await attach(cluster, names, { tags });
  await addIndex(cluster, "tags");
  const run = (mutations: Mutation[]) => {
    const command = { kind: "transaction", checks: [], mutations, reads: [] } as const;
    return member.node?.database.run(command, member.deadline(1_000));
  };
  // The second index is declared, but not built yet.
  await cluster.ok("PUT admin/indexes?prefix=k/&fields=name", {});
  await cluster.scheduler.until(Promise.resolve(
    run(names.map((key) => ({ op: "lease", action: "collapse", key, lease }))),
  ));
  await cluster.scheduler.run(2_000);
  equal(await checkedEntryCount(cluster), 2 * names.length);
  deepEqual([await matches(cluster, "tags=1"), await matches(cluster, "tags=99")], [names, []]);

  await cluster.ok("PATCH kv/k/a", { tags: [98, 99] }, json);
  equal(await checkedEntryCount(cluster), 2 * names.length);
  await cluster.ok("PUT kv/k/b", { tags: [1, 99] });
  await cluster.ok(`PUT kv/k/c?lease=${await cluster.grant("1h")}`, { tags: [2, 99] });
  await cluster.ok("DELETE kv/k/d");
  equal(await checkedEntryCount(cluster), 2 + 3 + 3);
  deepEqual(await matches(cluster, "tags=99"), ["k/a", "k/b", "k/c"]);
  await cluster.ok(`DELETE leases/${lease}`);
  equal(await checkedEntryCount(cluster), 3 + 3);
  deepEqual(await matches(cluster, "tags=99"), ["k/b", "k/c"]);
});

Deno.test("a removal that takes longer than its time limit gets more time", async () => {
  using cluster = await LeaseCluster.open({ roles: ["data"], shardCount: 1 });
  const lease = await cluster.grant("1h", keys);
  const { scheduler, members: [{ clock }] } = cluster;
  const { run } = LocalDatabase.prototype;
  using _ = { [Symbol.dispose]: () => void (LocalDatabase.prototype.run = run) };
  let attemptCount = 0;
  LocalDatabase.prototype.run = async function (command, options) {
    if (options.label === `lease ${lease} ended`) {
      attemptCount++;
      // As if it were reading gigabytes of values.
      await clock?.sleep(11_000);
    }
    return await run.call(this, command, options);
  };
  await cluster.call(`DELETE leases/${lease}`);
  await scheduler.run(25_000);
  deepEqual([await cluster.keys(), attemptCount], [[], 2]);
});

Deno.test("leases that expire together share one close, unless one of them is locked", async () => {
  using cluster = await LeaseCluster.open({ roles: ["data"], shardCount: 1 });
  const { decide } = Proposer.prototype;
  using _ = { [Symbol.dispose]: () => void (Proposer.prototype.decide = decide) };
  const closeCounts: number[] = [];
  let locked = "";
  Proposer.prototype.decide = function (offer, options) {
    const { writes } = offer.touched;
    if (writes.includes(locked)) return Promise.resolve({ outcome: "blocked" });
    closeCounts.push(writes.length);
    return decide.call(this, offer, options);
  };
  const grantTogether = async () => {
    const replies = await cluster.scheduler.until(Promise.all(
      Array.from({ length: 5 }, () => cluster.send("POST leases", { body: { ttl: "1s" } })),
    ));
    return replies.map(({ body }): string => body.id);
  };
  const remaining = async () => {
    await cluster.scheduler.run(2_000);
    const { activeCount = 0, endingCount = 0 } = cluster.members[0].node?.statistics().leases ?? {};
    return activeCount + endingCount;
  };
  await grantTogether();
  deepEqual([await remaining(), closeCounts], [0, [5]]);

  const [first, ...others] = await grantTogether();
  for (const lease of others) await cluster.ok(`PUT kv/${lease}?lease=${lease}`, 1);
  locked = leaseKeyOf(first);
  equal(await remaining(), 1);
  equal(await deletionCommitCount(cluster, others), 1);
  locked = "";
  equal(await remaining(), 0);
});

Deno.test("a revoke succeeds even if the lease's shard applies the commit late", async () => {
  using cluster = await LeaseCluster.open({
    roles: ["data", "data", "data"],
    shardCount: 4,
    leaderLayout: "spread",
  });
  for (const key of keysOf("k", 60)) {
    await cluster.ok(`DELETE leases/${await cluster.grant("1h", [key])}`);
    deepEqual(await cluster.keys(), []);
  }
});
