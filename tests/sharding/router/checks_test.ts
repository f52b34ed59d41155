import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { prefixRange } from "../../../server/node/mod.ts";
import { restoreFolder } from "../../../server/backup/restore/restored_folder.ts";
import { SeededRandom, silentLogger, SystemClock } from "../../../storage/env/mod.ts";
import { type ArchivedCluster, target, TestStore } from "../../server/backup/archive_fixture.ts";
import { dataDirectory, TestNode } from "../../support/sharding/test_node.ts";
import { MemoryDisk } from "../../support/storage/memory_disk.ts";
import { putJson, transaction } from "../../support/sharding/entry_building.ts";
import {
  drop,
  inEachLayout,
  loneCluster,
  putAll,
} from "../../support/sharding/partitioned_cluster.ts";
import { reshard, run, text } from "../resharding/resharded_cluster.ts";
import { commit, placedCluster, unplacedCluster } from "./placed_cluster.ts";

async function now(cluster: ArchivedCluster): Promise<number> {
  const { node, soon, scheduler } = cluster.member();
  return (await scheduler.until(node.database.scan({}, { ...soon, limit: 1 }))).version;
}

/** Returns whether a check holds, which a read and a write must agree on. */
async function holds(cluster: ArchivedCluster, since: number, prefix = "r/"): Promise<boolean> {
  const checks = [{ range: prefixRange(prefix), since }];
  const mutations = [{ op: "set" as const, key: "out", value: text("") }];
  const { outcome } = await run(cluster, transaction({ checks, mutations }));
  equal((await run(cluster, transaction({ checks }))).outcome, outcome);
  ok(outcome === "committed" || outcome === "check_failed");
  return outcome === "committed";
}

async function setMany(
  cluster: ArchivedCluster,
  prefix: string,
  ttlMicros?: number,
): Promise<void> {
  const value = text("", ttlMicros);
  for (let part = 0; part < 6; part++) {
    const keys = Array.from({ length: 250 }, (_, at) => `${prefix}${part}.${at}`);
    await commit(
      cluster,
      transaction({ mutations: keys.map((key) => ({ op: "set", key, value })) }),
    );
  }
}

Deno.test("A read-only transaction evaluates conditions on values that other nodes hold", async () => {
  await using cluster = await placedCluster();
  for (const n of [0, 1, 2, 3]) await commit(cluster, putJson(`k${n}`, { n }));
  const checks = [0, 1, 2, 3, 4].map((n) => ({ key: `k${n}`, where: ["n>=2"] }));
  deepEqual(await run(cluster, transaction({ checks })), {
    outcome: "check_failed",
    failedChecks: [0, 1, 4],
  });
});

Deno.test(
  "A range check sees expiries, reverts and drops, but no TTL that was replaced or lies outside",
  inEachLayout(async (cluster) => {
    // In a range this large, the expiry index answers first.
    await setMany(cluster, "r/many/");
    await putAll(cluster, ["r/replaced", "r/deleted", "s"], 1_000_000);
    const toVersion = await putAll(cluster, ["r/replaced", "r/1/a"]);
    await commit(cluster, { kind: "delete", key: "r/deleted" });
    let since = await putAll(cluster, ["r/expiring"], 3_000_000);
    await cluster.run(1_500);
    ok(await holds(cluster, since));
    await cluster.run(2_000);
    ok(!await holds(cluster, since));
    for (const change of [{ kind: "revert", key: "r/1/a", toVersion } as const, drop("r/1/")]) {
      since = await now(cluster);
      await commit(cluster, drop("s/"));
      ok(await holds(cluster, since));
      await commit(cluster, change);
      ok(!await holds(cluster, since));
    }
  }),
);

Deno.test("A range check is exact whether the range or the activity outside it is larger", async () => {
  await using cluster = await loneCluster(2);
  await setMany(cluster, "large/");
  const since = await putAll(cluster, ["r/a", "t/a", "u/a"]);
  await putAll(cluster, ["e/a"], 2_000_000);
  const listed = await now(cluster);
  await setMany(cluster, "s/", 1_000_000);
  await commit(cluster, { kind: "delete", key: "t/a" });
  await putAll(cluster, ["v/a"]);
  await commit(cluster, { kind: "delete", key: "v/a" });
  ok(await holds(cluster, listed, "e/"));
  await cluster.run(2_500);
  ok(!await holds(cluster, listed, "e/"));
  const results = [];
  for (const prefix of ["large/", "r/", "t/", "v/"]) {
    results.push(await holds(cluster, since, prefix));
  }
  deepEqual(results, [true, true, false, false]);
});

Deno.test("A range check never commits after a put that races it in any shard", async () => {
  await using cluster = await unplacedCluster();
  const member = cluster.member();
  const outcomes = new Set<string>();
  for (let delayMs = 0; delayMs < 24; delayMs++) {
    const checks = [{ range: prefixRange("r/"), since: await now(cluster) }];
    const mutations = [{ op: "set" as const, key: "out", value: text("") }];
    const { node: { database }, clock, soon, scheduler } = member;
    const [checked, put] = await scheduler.until(Promise.all([
      database.run(transaction({ checks, mutations }), soon),
      clock.sleep(delayMs).then(() => database.run(putJson(`r/${delayMs}`, 1), soon)),
    ]));
    ok(put.outcome === "committed");
    if (checked.outcome === "committed") ok(checked.version < put.version, `${delayMs} ms`);
    outcomes.add(checked.outcome);
  }
  deepEqual([...outcomes].sort(), ["check_failed", "committed"]);
});

Deno.test("A range check spans splits and merges", async () => {
  await using cluster = await loneCluster();
  const since = await putAll(cluster, ["r/a", "t/a"]);
  await commit(cluster, { kind: "delete", key: "t/a" });
  for (const command of [{ kind: "split", shard: 1 }, { kind: "merge", shards: [2, 3] }] as const) {
    await reshard(cluster, command);
    deepEqual([await holds(cluster, since), await holds(cluster, since, "t/")], [true, false]);
  }
});

Deno.test("A range check outlasts a short retention rule, and fails once no history is left", async () => {
  await using cluster = await loneCluster(2);
  await commit(cluster, {
    kind: "retention",
    prefix: "r/",
    rule: { kind: "versions", versionCount: 1 },
  });
  const since = await putAll(cluster, ["r/a"]);
  const expiring = await putAll(cluster, ["r/e/a"], 1_000_000);
  for (let count = 0; count < 8; count++) {
    await cluster.run(2_000);
    await putAll(cluster, ["s/1", "s/2", "s/3", "s/4"]);
  }
  const { node, soon, scheduler } = cluster.member();
  const listing = node.database.scan(prefixRange("r/"), { ...soon, at: since, limit: 1 });
  await rejects(scheduler.until(listing), { code: "version_vacuumed" });
  ok(await holds(cluster, since, "r/a"));
  ok(!await holds(cluster, expiring, "r/e/"));
  ok(!await holds(cluster, 1, "never written/"));
});

Deno.test("After a restore, a range check accepts only the restored version and later ones", async () => {
  await using cluster = await unplacedCluster({ store: new TestStore() });
  const archiver = await cluster.shipping();
  await cluster.until(() => cluster.figures(archiver.name).isProtected);
  const before = await putAll(cluster, ["r/a"]);
  const to = await putAll(cluster, ["r/b"]);
  const abandoned = await putAll(cluster, ["r/c"]);
  await archiver.scheduler.until(archiver.node.archives.archived(target, archiver.soon));
  const disk = new MemoryDisk();
  await restoreFolder({
    ...{ store: cluster.store, folder: `${cluster.state().past}/`, to, disk, dataDirectory },
    ...{ clock: new SystemClock(), random: new SeededRandom(7), logger: silentLogger },
    nodeName: "node1",
  });
  await using node = await TestNode.openOn(disk, {});
  const outcomeOf = async (since: number) =>
    (await node.run(transaction({ checks: [{ range: prefixRange("r/"), since }] }))).outcome;
  deepEqual([await outcomeOf(before), await outcomeOf(to)], ["check_failed", "committed"]);
  await rejects(outcomeOf(abandoned), { code: "version_abandoned" });
});
