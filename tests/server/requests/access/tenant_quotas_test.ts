import { deepEqual, equal, match, ok } from "node:assert/strict";
import { Engine } from "../../../../storage/mod.ts";
import { settle } from "../../../sharding/router/placed_cluster.ts";
import { isSweep } from "../../../support/share.ts";
import { grant } from "./made_tokens.ts";
import { QuotaCluster } from "./quota_cluster.ts";

const path = "/v1/admin/quotas";
const roundMs = 11_000;
const names = ["a", "b", "c"];

function numbered(prefix: string, count: number, suffix = ""): string[] {
  return Array.from({ length: count }, (_, at) => `${prefix}${10_000 + at}${suffix}`);
}

async function listed(db: QuotaCluster, query: string, authorization?: string): Promise<string[]> {
  const { body } = await db.send("GET", `${path}?${query}`, { authorization });
  return body.quotas.map(({ prefix }: { prefix: string }) => prefix);
}

async function flush({ cluster }: QuotaCluster): Promise<void> {
  const flushes = [...cluster.members.values()]
    .flatMap(({ node }) => node.parts.trees.map((tree) => tree.flush()));
  await cluster.world.scheduler.until(Promise.all(flushes));
}

Deno.test("a quota on a pattern limits each tenant, and an exception replaces it at once on every node", async () => {
  await using db = await QuotaCluster.open(names, { shardCount: 2 });
  await db.fill(numbered("t/old/", 20), 1_000);
  await db.setQuota("t/*/", 10_000);
  await db.fill(
    [...numbered("t/new/", 15), ...numbered("t/small/", 5), ...numbered("t/", 20)],
    1_000,
  );
  await db.cluster.run(roundMs);
  const tenants = ["t/old/", "t/new/", "t/small/", "t/none/", "t/*/", "t/"];
  const statuses = async (at: string) => await Array.fromAsync(tenants, (one) => db.probe(one, at));
  deepEqual(await statuses("b"), [507, 507, 200, 200, 200, 200]);
  deepEqual(await listed(db, "prefix=t/*/&limit=2"), ["t/old/", "t/new/"]);
  await db.setQuota("t/old/", 30_000);
  await db.setQuota("t/small/", 1_000);
  for (const name of names) deepEqual(await statuses(name), [200, 507, 507, 200, 200, 200]);
  await db.must("DELETE", `${path}?prefix=t/old/`);
  equal(await db.probe("t/old/", "c"), 507);

  const first = await db.must("GET", `${path}?limit=1`);
  deepEqual([first.quotas[0].kind, first.quotas[0].exceeded, first.more], ["pattern", true, true]);
  deepEqual(await listed(db, `after=${encodeURIComponent(first.next)}`), ["t/small/"]);
  const { scheduler, node } = db.cluster.member();
  const { authorization } = await scheduler.until(
    grant(node.cluster, { name: "new" }, { "t/new/": "admin" }),
  );
  for (const query of ["", "prefix=t/", "prefix=t/*/", "prefix=t/new/"]) {
    deepEqual(await listed(db, query, authorization), ["t/new/"], query);
  }
  deepEqual(await listed(db, "prefix=t/old/", authorization), []);

  await db.setQuota("t/*/", 40_000);
  deepEqual(await statuses("a"), [200, 200, 507, 200, 200, 200]);
});

const ways: Record<string, (db: QuotaCluster, keys: string[]) => Promise<unknown>> = {
  deleted: (db) => db.must("DELETE", "/v1/kv?prefix=t/deleted/"),
  expired: () => Promise.resolve(),
  dropped: (db) => db.must("POST", "/v1/admin/partitions?prefix=t/", { drop: "dropped" }),
  shrunk: (db, keys) => db.fill(keys, 1),
};

Deno.test("bytes that nobody can read block no tenant, without VACUUM and on an idle cluster", async () => {
  await using db = await QuotaCluster.open(["a"], { retentionMs: 30_000, shardCount: 2 });
  await db.must("PUT", "/v1/admin/partitions?prefix=t/", { by: "segment" });
  await db.fill(numbered("t/large/", 250), 4_000);
  const tenants = Object.keys(ways).map((name) => `t/${name}/`);
  for (const prefix of tenants) {
    await db.fill(numbered(prefix, 30), 1_000, prefix === "t/expired/" ? { ttl: "5s" } : {});
  }
  await flush(db);
  await ways.shrunk(db, numbered("t/shrunk/", 30));
  await db.setQuota("t/*/", 10_000);
  const statuses = () => Array.fromAsync(tenants, (prefix) => db.probe(prefix));
  deepEqual(await statuses(), [507, 507, 507, 507]);
  await ways.deleted(db, []);
  await ways.dropped(db, []);
  await db.cluster.run(roundMs);
  // The next tenant of a dropped name is not charged for the versions that administrators can still read.
  equal(await db.probe("t/dropped/"), 200);
  for (const prefix of tenants.filter((one) => one !== "t/dropped/")) {
    const { body } = await db.send("PUT", `/v1/kv/${prefix}x`, { json: 1 });
    ok(body.live < 2_000 && body.retained > 20_000, JSON.stringify(body));
    match(body.detail, /deleting keys does not help/);
  }
  await db.cluster.run(30_000 + roundMs);
  deepEqual(await statuses(), [200, 200, 200, 200]);
});

Deno.test("a tenant may rewrite its data twice, but cannot fill the disk with old versions", async () => {
  await using db = await QuotaCluster.open(["a"], { retentionMs: 3_600_000 });
  await db.setQuota("t/*/", 10_000);
  const statuses = [];
  for (let count = 0; count < 4; count++) {
    await db.fill(numbered("t/a/", 9), 1_000);
    await db.cluster.run(roundMs);
    statuses.push(await db.probe("t/a/"));
  }
  deepEqual(statuses, [200, 200, 200, 507]);
});

Deno.test("a tenant is charged its own entries in an index on a pattern, while they can be read", async () => {
  await using db = await QuotaCluster.open(["a"], { retentionMs: 1_000 });
  await db.setQuota("t/*/", 1_000_000);
  for (const key of [...numbered("t/a/user/", 2), ...numbered("t/ab/user/", 20)]) {
    await db.must("PUT", `/v1/kv/${key}`, { name: "n".repeat(200) });
  }
  const used = async () => {
    await db.cluster.run(roundMs);
    return (await db.must("GET", `${path}?prefix=t/a/`)).quotas[0].used;
  };
  const before = await used();
  const index = "/v1/admin/indexes?prefix=t/*/user/&fields=name";
  await db.must("PUT", index);
  const added = await used() - before;
  ok(added > 200 && added < 600, String(added));
  await db.must("DELETE", index);
  ok(await used() < before + 100);
  await db.must("PUT", index);
  await db.must("PUT", "/v1/admin/partitions?prefix=t/", { by: "segment" });
  ok(await used() > before + 200);
  await db.must("POST", "/v1/admin/partitions?prefix=t/", { drop: "a" });
  equal(await used(), 0);
});

Deno.test("a tenant stays over its quota through a restart, a split and a new leader", async () => {
  await using db = await QuotaCluster.open(names, { shardCount: 2 });
  await db.setQuota("t/*/", 19_000);
  await db.fill(numbered("t/full/", 20), 1_000);
  await db.cluster.run(roundMs);
  await db.restart();
  const operations = [{ op: "set", key: "t/full/x", value: 1 }];
  const batch = await db.send("POST", "/v1/batch", { json: { operations }, at: "b" });
  equal(batch.body.results[0].status, 507);
  await db.restart();
  deepEqual([await db.probe("t/full/"), await db.probe("t/other/")], [507, 200]);
  const staysBlocked = async (at: string) => {
    for (let count = 0; count < 24; count++) {
      equal(await db.probe("t/full/", at), 507);
      await db.cluster.run(500);
    }
  };
  await settle(db.cluster, { kind: "split", shard: 1 });
  await staysBlocked("b");
  const leader = names.find((name) => db.cluster.member(name).node.cluster.isMetaLeader) ?? "a";
  const [other] = names.filter((name) => name !== leader);
  db.kill(leader);
  await db.cluster.run(4_000);
  await staysBlocked(other);
  await db.send("DELETE", "/v1/kv?prefix=t/full/", { at: other });
  await db.cluster.run(roundMs);
  equal(await db.probe("t/full/", other), 200);
});

for (const tenantCount of [600, 10_000]) {
  const name = `measuring follows what has changed, with ${tenantCount} tenants over their quotas`;
  Deno.test(name, { ignore: tenantCount > 600 && !isSweep }, async () => {
    await using db = await QuotaCluster.open(names, { shardCount: 2 });
    const tenants = numbered("t/", tenantCount, "/");
    await db.fill(tenants.map((prefix) => `${prefix}k`), 200);
    await flush(db);
    await db.setQuota("t/*/", 100);
    await db.cluster.run(4 * roundMs);
    for (const name of names) equal(await db.probe(tenants[tenantCount - 1], name), 507);
    const top = await db.must("GET", `${path}?prefix=t/*/`);
    deepEqual([top.quotas.length, top.more], [256, true]);
    // Naming a tenant gives it a result in the shards where it has no key.
    await db.cluster.run(roundMs);

    let measuredCount = 0;
    const { usageOf } = Engine.prototype;
    using stack = new DisposableStack();
    stack.defer(() => void (Engine.prototype.usageOf = usageOf));
    Engine.prototype.usageOf = function (this: Engine, request) {
      measuredCount++;
      return usageOf.call(this, request);
    };
    db.exchangedBytes = 0;
    await db.setQuota(tenants[5], 1_000);
    await db.must("DELETE", `/v1/kv/${tenants[6]}k`);
    await db.cluster.run(10_000);
    equal(await db.probe(tenants[5], "c"), 200);
    ok(measuredCount < 200 && db.exchangedBytes < 30_000, `${measuredCount}, ${db.exchangedBytes}`);
  });
}
