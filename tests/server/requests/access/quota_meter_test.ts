import { deepEqual, equal, ok } from "node:assert/strict";
import { QuotaCluster } from "./quota_cluster.ts";

const roundMs = 11_000;
const names = ["a", "b", "c"];

function folders(prefix: string, count: number): string[] {
  return Array.from({ length: count }, (_, at) => `${prefix}${1_000 + at}/`);
}

function fillEach(db: QuotaCluster, prefixes: readonly string[], length: number): Promise<void> {
  return db.fill(prefixes.map((prefix) => `${prefix}k`), length);
}

async function accepted(db: QuotaCluster, prefixes: readonly string[]): Promise<string[]> {
  const statuses = await Array.fromAsync(prefixes, (prefix) => db.probe(prefix));
  return prefixes.filter((_, at) => statuses[at] !== 507);
}

Deno.test("a pattern with too many full instances refuses the others, and displaces no neighbor", async () => {
  await using db = await QuotaCluster.open(["a"], { retentionMs: 1_000, instanceCountMax: 40 });
  await db.setQuota("t/*/", 2_000);
  await db.setQuota("t/many/*/", 200);
  await db.setQuota("t/many/", 1_000_000);
  const instances = folders("t/many/", 100);
  await fillEach(db, instances, 300);
  await db.cluster.run(2 * roundMs);
  await db.setQuota("literal/", 2_000);
  await fillEach(db, ["t/full/", "literal/"], 3_000);
  await db.cluster.run(roundMs);
  deepEqual(await accepted(db, [...instances, "t/full/", "literal/", "t/new/"]), ["t/new/"]);
  const { body } = await db.send("PUT", "/v1/kv/t/many/new/k", { json: 1 });
  deepEqual(
    [body.code, body.reason, body.prefix],
    ["quota_exceeded", "too_many_instances", "t/many/*/"],
  );
  const operations = [{ op: "set", key: "t/many/new/k", value: 1 }, { op: "delete", key: "x" }];
  const { results } = await db.must("POST", "/v1/batch", { operations });
  deepEqual([results[0].status, results[1].status < 300], [507, true]);
  await db.setQuota("t/many/own/", 200);
  equal(await db.probe("t/many/own/"), 200);

  await db.setQuota("t/many/*/", 10_000);
  await db.cluster.run(3 * roundMs);
  deepEqual(await accepted(db, instances), instances);
  await db.cluster.run(2 * roundMs);
  await db.setQuota("t/many/*/", 200);
  await db.cluster.run(2 * roundMs);
  deepEqual(await accepted(db, instances), []);
});

Deno.test("a burst of small instances refuses none of them, and hides no full one", async () => {
  await using db = await QuotaCluster.open(["a"], { instanceCountMax: 40 });
  await db.setQuota("t/*/", 2_000);
  await db.cluster.run(roundMs);
  const small = folders("t/", 100);
  await fillEach(db, small, 10);
  await fillEach(db, ["t/full/"], 3_000);
  await db.cluster.run(roundMs);
  deepEqual(await accepted(db, ["t/full/", ...small]), small);
});

Deno.test("emptied instances make room for new ones", async () => {
  await using db = await QuotaCluster.open(["a"], { retentionMs: 1_000, instanceCountMax: 40 });
  await db.setQuota("t/*/", 200);
  for (const generation of ["t/a", "t/b", "t/c"]) {
    const tenants = folders(generation, 38);
    await fillEach(db, tenants, 300);
    await db.cluster.run(roundMs);
    deepEqual(await accepted(db, [...tenants, `${generation}/`]), [`${generation}/`]);
    await db.must("DELETE", `/v1/kv?prefix=${generation}`);
    await db.cluster.run(3 * roundMs);
  }
});

Deno.test("a measurement during a suspended entry does not lose its writes", async () => {
  await using db = await QuotaCluster.open(["a"], { retentionMs: 1_000 });
  const { node } = db.cluster.member();
  const [{ engine }] = node.parts.shards;
  await db.fill(folders("t/a/", 20), 1_000);
  await db.cluster.world.scheduler.until(engine.flush());
  await db.setQuota("t/*/", 10_000);
  await db.cluster.run(roundMs);
  const before = await engine.usageOf({
    ranges: [],
    version: 0,
    horizons: engine.applied.horizons,
    preciseFromBytes: 0,
    slices: undefined as never,
  });
  await db.must("DELETE", "/v1/kv?prefix=t/a/");
  // Between the entry's last write and its commit, a measurement still finds the old keys.
  const stale = { ...before, liveBytes: 20_000 };
  Object.defineProperties(engine, {
    isSuspended: { value: true, configurable: true },
    usageOf: { value: () => Promise.resolve(stale), configurable: true },
  });
  equal((await db.must("GET", "/v1/admin/quotas?prefix=t/a/")).quotas[0].live, 20_000);
  for (const name of ["isSuspended", "usageOf"]) Reflect.deleteProperty(engine, name);
  await db.cluster.run(roundMs);
  equal(await db.probe("t/a/"), 200);
});

Deno.test("a member that reports slowly fails neither a change of a quota nor a write after a restart", async () => {
  await using db = await QuotaCluster.open(names, {});
  await db.setQuota("t/*/", 10_000);
  db.slowName = "c";
  const { clock } = db.cluster.member();
  const deadlineMs = clock.monotonicMs() + 3_000;
  const set = { json: { bytes: 5_000 }, timeout: "3s" };
  equal((await db.send("PUT", "/v1/admin/quotas?prefix=t/a/", set)).status, 200);
  ok(clock.monotonicMs() < deadlineMs);
  await db.restart();
  await db.cluster.until(() =>
    names.some((name) => db.cluster.member(name).node.cluster.isMetaLeader)
  );
  await db.cluster.run(500);
  equal((await db.send("PUT", "/v1/kv/t/b/k", { json: 1, timeout: "1s" })).status, 200);
});

Deno.test("finished jobs stop counting once their retention has passed", async () => {
  await using db = await QuotaCluster.open(["a"], { retentionMs: 1_000 });
  await db.setQuota("t/*/", 5_000);
  const mutations = folders("", 10).map((id) => ({
    op: "enqueue",
    queue: "t/a/q",
    value: id.repeat(200),
  }));
  await db.must("POST", "/v1/txn", { mutations });
  await db.cluster.run(roundMs);
  equal(await db.probe("t/a/"), 507);
  const { items } = await db.must("POST", "/v1/queue/t/a/q/take?limit=10");
  for (const { id } of items) await db.must("DELETE", `/v1/queue/t/a/q/${id}`);
  await db.cluster.run(2 * roundMs);
  equal(await db.probe("t/a/"), 200);
});

Deno.test("a member that was cut off when the first quota was set stores it at once", async () => {
  await using db = await QuotaCluster.open(names, {});
  const away = names.find((name) => !db.cluster.member(name).node.cluster.isMetaLeader) ?? "c";
  const [at] = names.filter((name) => name !== away);
  db.cluster.world.hub.isolate(away);
  await db.cluster.run(4_000);
  equal(
    (await db.send("PUT", "/v1/admin/quotas?prefix=t/", { json: { bytes: 1 }, at })).status,
    200,
  );
  db.cluster.world.hub.heal();
  const { machine } = db.cluster.member(away).node.parts;
  await db.cluster.until(() => machine.durableState.access?.quotas.length === 1, 20_000);
});
