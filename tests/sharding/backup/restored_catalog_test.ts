import { deepEqual, equal, notDeepEqual, ok } from "node:assert/strict";
import { archivedKeys } from "../../../server/backup/restore/archived_keys.ts";
import { findWrites } from "../../../server/backup/restore/archived_writes.ts";
import { pausedRuleWarning } from "../../../sharding/backup/restored_catalog.ts";
import {
  restoreFolder,
  type RestoreRequest,
} from "../../../server/backup/restore/restored_folder.ts";
import { catalogOf, declaredAt } from "../../../sharding/shard/model/catalog_journal.ts";
import { prefixRange } from "../../../sharding/shard/model/key_codec.ts";
import { linksOf } from "../../../sharding/shard/conflicts/settings.ts";
import { SeededRandom, silentLogger, SystemClock } from "../../../storage/env/mod.ts";
import { LogConsolidator, openScratch, segmentsIn } from "../../../storage/mod.ts";
import { isSweep, numbersTo, withShare } from "../../support/share.ts";
import { MemoryDisk } from "../../support/storage/memory_disk.ts";
import { transaction } from "../../support/sharding/entry_building.ts";
import { commit, place, unplacedCluster } from "../router/placed_cluster.ts";
import { dataDirectory, TestNode } from "../../support/sharding/test_node.ts";
import { builtIndex, createUnique, putUser, told } from "../../support/sharding/unique_users.ts";
import { ArchivedCluster, TestStore } from "../../server/backup/archive_fixture.ts";
import {
  centuryMicros,
  DeclaredHistory,
  hasMoment,
  paused,
  protect,
} from "../../server/backup/declared_history.ts";
import {
  LinkedHistory,
  setLinks,
  settings,
  Trees,
  treesOf,
} from "../../server/backup/linked_history.ts";
import { folder, HandArchive, write } from "../../server/backup/hand_archive.ts";
import type { DrillReport } from "../../../server/backup/archiving/archive_admin.ts";
import { compareWithMembers } from "../../support/server/node_inspection.ts";

const clock = new SystemClock();

function readingOf(cluster: ArchivedCluster) {
  const folder = `${cluster.state().past}/`;
  return { store: cluster.store, folder, disk: new MemoryDisk(), scratchDirectory: "/s", clock };
}

async function restored(cluster: ArchivedCluster, to: number, given?: Partial<RestoreRequest>) {
  const reading = readingOf(cluster);
  const report = await restoreFolder({
    ...{ ...reading, to, dataDirectory, nodeName: "node1" },
    ...{ random: new SeededRandom(7), logger: silentLogger, ...given },
  });
  return { report, node: await TestNode.openOn(reading.disk, {}) };
}

/** Restores each moment of a history, into several layouts. */
async function restoreAll(cluster: ArchivedCluster, history: DeclaredHistory): Promise<void> {
  for (const [place, moment] of history.moments.entries()) {
    // Just after its commit, or just before the next one.
    const to = place % 2 === 0
      ? moment.version
      : (history.moments.at(place + 1)?.version ?? moment.version + 1) - 1;
    await using node =
      (await restored(cluster, to, { layout: { shardCount: 1 + place % 3 } })).node;
    await hasMoment(node.node, paused(moment));
  }
}

// Guarantee: QRY-2
Deno.test("restoreFolder() makes the claims of a unique index that was whole, and of no other", async () => {
  await using cluster = await protect(await ArchivedCluster.open(["a"], { shardCount: 2 }));
  await commit(cluster, putUser("a", 1));
  await commit(cluster, putUser("z", 1, 3_000_000));
  const declared = await commit(cluster, createUnique);
  const { clash } = await builtIndex(cluster);
  const failed = await commit(cluster, putUser("b", 2));
  await cluster.run(3_000);
  await commit(cluster, {
    kind: "declare",
    declaration: { action: "drop_index", prefix: "u/", fields: "v" },
  });
  await commit(cluster, createUnique);
  await builtIndex(cluster);
  const whole = await commit(cluster, putUser("c", 3));
  await cluster.run(3_000);
  for (const to of [declared, failed]) {
    await using node = (await restored(cluster, to)).node;
    const [index] = (await node.database.catalog(node.soon)).indexes;
    if (to === failed) deepEqual(index.clash, clash);
    // Its build may end at any moment: the second holder has expired by now.
    ok(index.wholeVersion === 0 || index.wholeVersion > to);
  }
  await using node = (await restored(cluster, whole, { layout: { shardCount: 3 } })).node;
  const refusals = [1, 2, 3].map(async (v) =>
    told(await node.database.run(putUser("x", v), node.soon))
  );
  deepEqual(await Promise.all(refusals), ["u/a", "u/b", "u/c"]);
  deepEqual((await node.node.checkIndexes()).faults, []);
});

// Guarantee: BAK-2
Deno.test(
  "restoreFolder() brings back keys, indexes and partitions of every moment, by all kinds of pieces",
  withShare(1, async (share) => {
    for (const seed of share.of(numbersTo(200))) {
      const options = { shardCount: 1 + seed % 3, retentionMs: 0, memtableSizeBytesMax: 1_024 };
      await using cluster = await protect(await ArchivedCluster.open(["a"], options));
      const history = new DeclaredHistory(cluster, seed);
      for (const kind of ["full", "incremental", "differential", "drill"] as const) {
        await history.go(isSweep ? 12 : 4);
        const { isPassed, reason } = await history.job(kind) as DrillReport;
        if (kind === "drill") ok(isPassed, reason);
      }
      if (seed % 2 === 0) {
        const { store, folder, disk } = readingOf(cluster);
        const scratch = openScratch({ disk, directory: "/s" });
        const { length } = await store.list(`${folder}log/`);
        await new LogConsolidator({ store, folder, scratch, clock }).run({
          position: Infinity,
        });
        equal((await store.list(`${folder}log/`)).length, length + 1);
      }
      await restoreAll(cluster, history);
    }
  }),
);

Deno.test("restoreFolder() brings back the catalog and the drops of placed shards", {
  ignore: !isSweep,
}, async () => {
  await using cluster = await protect(await unplacedCluster({ store: new TestStore() }));
  const { name } = await cluster.shipping();
  await place(cluster, cluster.names.filter((other) => other !== name));
  const history = new DeclaredHistory(cluster, 1);
  for (const [prefix, job] of [["e/", "full"], ["f/", "drill"]] as const) {
    await history.put(`${prefix}2026-11-01/a`, { n: 1 });
    await history.put(`${prefix}2026-11-02/a`, { n: 2 });
    await history.declare({ action: "create_index", prefix, fields: "n", isUnique: false });
    await history.declare({ action: "drop", prefix: `${prefix}2026-11-01` });
    equal((await history.job(job) as DrillReport).reason, undefined);
  }
  await restoreAll(cluster, history);
});

Deno.test("A drop with no other write is archived at once, found, and taken back", async () => {
  await using cluster = await protect(await ArchivedCluster.open(["a"], { shardCount: 2 }));
  const history = new DeclaredHistory(cluster, 1);
  const rule = {
    action: "set_partitions",
    prefix: "e/",
    unit: "day",
    keepMicros: centuryMicros,
  } as const;
  await history.declare(rule);
  await history.put("e/2026-11-01/a", { n: 1 });
  await history.put("e/2026-11-02/a", { n: 2 });
  await cluster.run(3_000);
  const version = await history.declare({ action: "drop", prefix: "e/2026-11-01" });
  await cluster.run(3_000);
  const found = async (prefix: string, kind?: "put" | "delete" | "drop") => {
    const search = { range: prefixRange(prefix), kind, after: 0, limit: 1 };
    const { writes } = await findWrites(readingOf(cluster), search);
    return writes.map((write) => `${write.kind} ${write.key} ${write.version === version}`);
  };
  for (const kind of [undefined, "delete", "drop"] as const) {
    deepEqual(await found("e/", kind), ["drop e/2026-11-01 true"]);
  }
  deepEqual(await found("e/2026-11-01/a"), ["drop e/2026-11-01 true"]);
  deepEqual(await found("e/2026-11-01", "put"), ["put e/2026-11-01/a false"]);
  deepEqual(await found("e/2026-11-02", "delete"), []);
  const keysAt = async (to: number) =>
    (await Array.fromAsync(archivedKeys(readingOf(cluster), { to }))).map(({ key }) => key);
  deepEqual(await keysAt(version - 1), ["e/2026-11-01/a", "e/2026-11-02/a"]);
  deepEqual(await keysAt(version), ["e/2026-11-02/a"]);
  const { node, report } = await restored(cluster, version - 1);
  await using _ = node;
  await hasMoment(node.node, paused(history.at(version - 1)));
  deepEqual(report.paused.map(pausedRuleWarning), [
    'old partitions of "e/" stay until its rule is set again with --keep 36500d',
  ]);
});

Deno.test("Backups alone give the catalog, and entries live as long as their renewed keys", async () => {
  await using cluster = await protect(await ArchivedCluster.open(["a"], { retentionMs: 0 }));
  const history = new DeclaredHistory(cluster, 1);
  await history.declare({ action: "create_index", prefix: "e/", fields: "list", isUnique: false });
  for (let count = 0; count < 60; count++) {
    await history.put(`e/${count % 3}/${count}`, { list: [count, 99] });
  }
  await history.declare({ action: "drop", prefix: "e/0/" });
  await history.job("full");
  await history.declare({ action: "drop", prefix: "e/1/" });
  await history.declare({ action: "set_partitions", prefix: "e/", unit: "segment", keepMicros: 0 });
  const { node: { database }, scheduler, soon } = cluster.member();
  const value = {
    bytes: new TextEncoder().encode("{}"),
    contentType: "application/json",
    ttlMicros: 60_000_000,
  };
  await scheduler.until(database.run({ kind: "put", key: "e/short", value }, soon));
  const { kind, to } = await history.job("incremental") as { kind: string; to: number };
  equal(kind, "incremental");
  const { store, folder } = readingOf(cluster);
  const log = await store.list(`${folder}log/`);
  ok(segmentsIn(log.map(({ name }) => name)).length > 0);
  for (const { name } of log) await store.delete(name);
  await using node = (await restored(cluster, to, { renewsTtl: true })).node;
  await hasMoment(node.node, { ...history.last, keys: [...history.last.keys, "e/short {}"] });
  equal((await node.database.catalog(node.soon)).indexes[0].arrayFields, 1);
  await node.passAnHour();
  await hasMoment(node.node, history.last);
});

Deno.test("restoreFolder() heeds a drop and has an index that the cluster has long forgotten", {
  ignore: !isSweep,
}, async () => {
  await using cluster = await protect(
    await ArchivedCluster.open(["a"], { shardCount: 2, retentionMs: 0 }),
  );
  const history = new DeclaredHistory(cluster, 1);
  const index = { prefix: "e/", fields: "n" };
  const { node, scheduler } = cluster.member();
  const forget = async () => {
    await cluster.run(15_000);
    await history.put("other", { n: history.moments.length });
    await scheduler.until(node.vacuum());
    await history.declare({ action: "set_partitions", prefix: "e/", unit: "day", keepMicros: 0 });
    await scheduler.until(node.vacuum());
    return await scheduler.until(node.database.catalog(cluster.member().soon));
  };
  await history.declare({ action: "create_index", ...index, isUnique: false });
  for (let n = 1; n <= 4; n++) await history.put(`e/2026-11-0${1 + n % 2}/${n}`, { n });
  await history.job("full");
  // The log waits in the trees, and so do its drops and declarations.
  cluster.store.isAway = true;
  await history.declare({ action: "drop", prefix: "e/2026-11-01" });
  await history.declare({ action: "drop_index", ...index });
  equal((await forget()).drops.length, 2);
  cluster.store.isAway = false;
  await history.job("drill");
  const { drops, declarations } = await forget();
  deepEqual([drops, declarations?.length], [[], 2]);
  await history.job("full");
  await restoreAll(cluster, history);
});

async function restoredTrees(...given: Parameters<typeof restored>): Promise<Trees> {
  await using node = (await restored(...given)).node;
  deepEqual((await node.node.check()).problems, []);
  return await Trees.of(node);
}

Deno.test(
  "restoreFolder() brings back records, states and settings of links, by all kinds of pieces",
  withShare(1, async (share) => {
    for (const seed of share.of(numbersTo(100))) {
      const shardCount = 2 + seed % 2;
      const options = { shardCount, memtableSizeBytesMax: 1_024 };
      await using cluster = await protect(await ArchivedCluster.open(["a"], options));
      const history = await LinkedHistory.begin(cluster, seed);
      const moments: number[] = [];
      for (const kind of ["full", "incremental", "differential", "drill"] as const) {
        await history.go(12);
        const { to, reason } = await new DeclaredHistory(cluster, seed).job(kind) as DrillReport & {
          to?: number;
        };
        equal(reason, undefined);
        moments.push(to ?? history.last, history.versions[history.versions.length - 4]);
      }
      await using truth = await treesOf(cluster.member());
      for (const [place, to] of moments.entries()) {
        const layout = { shardCount: place % 2 === 0 ? shardCount : 1 + place % 4 };
        await using trees = await restoredTrees(cluster, to, { layout });
        deepEqual(trees.at(to), truth.at(to));
        const { pasts: [old, ...others] = [], policies, isRestored } = trees.links ?? {};
        deepEqual([[old], policies, isRestored], [settings.pasts, settings.policies, true]);
        deepEqual(others.map(({ after }) => after), [to]);
      }
    }
  }),
);

Deno.test("restoreFolder() renews no linked key, and a prefix comes back without links", async () => {
  await using cluster = await protect(await ArchivedCluster.open());
  const { last: to } = await LinkedHistory.begin(cluster, 1);
  await cluster.run(3_000);
  await using truth = await treesOf(cluster.member());
  await using renewed = await restoredTrees(cluster, to, { renewsTtl: true });
  const [[unlinked, ...linked], [then, ...others]] = [renewed.at(to), truth.at(to)];
  deepEqual(linked, others);
  notDeepEqual(unlinked, then);
  await using partial = await restoredTrees(cluster, to, { prefix: "l/" });
  deepEqual(partial.at(to), others.filter((entry) => entry.startsWith("k")));
  equal(partial.links, undefined);
  const keys = await Array.fromAsync(archivedKeys(readingOf(cluster), { to }), ({ key }) => key);
  deepEqual(keys, ["hour", "l/0", "l/hour"]);
  const { writes } = await findWrites(readingOf(cluster), { range: {}, after: 0, limit: 99 });
  deepEqual(writes.map(({ key }) => key), ["hour", "l/hour", "l/0"]);
});

Deno.test("A counter under a former prefix begins anew after a drop, also in a restored folder", async () => {
  await using cluster = await protect(await ArchivedCluster.open());
  const add = transaction({ mutations: [{ op: "add", key: "l/n", operand: 2 }] });
  const before = await commit(cluster, setLinks());
  await commit(cluster, add);
  const unlinked = await commit(
    cluster,
    setLinks(before, { prefixes: [], formerPrefixes: ["l/"] }),
  );
  const to = await commit(cluster, {
    kind: "declare",
    declaration: { action: "drop", prefix: "l/" },
  });
  await cluster.run(3_000);
  for (const [moment, total] of [[unlinked, "4"], [to, "2"]] as const) {
    await using node = (await restored(cluster, moment)).node;
    const { version: before = 0 } = linksOf(await node.database.catalog(node.soon)) ?? {};
    await node.commit(setLinks(before));
    await node.commit(add);
    equal(await node.text("l/n"), total);
  }
});

Deno.test("A drill of placed shards with links is passed, and their replicas are equal", async () => {
  await using cluster = await protect(await unplacedCluster({ store: new TestStore() }));
  const history = await LinkedHistory.begin(cluster, 2);
  await history.go(8);
  const { name } = await cluster.shipping();
  await place(cluster, cluster.names.filter((other) => other !== name));
  for (const job of ["full", "drill"] as const) {
    await history.go(8);
    equal((await new DeclaredHistory(cluster, 1).job(job) as DrillReport).reason, undefined);
  }
  for (const { node, scheduler, soon } of cluster.members.values()) {
    deepEqual((await scheduler.until(compareWithMembers(node, soon))).differences, []);
  }
});

Deno.test("restoreFolder() restores all keys of a unique index with duplicates, and marks only that index as failed", async () => {
  const start = (Date.now() - 3_600_000) * 1_000;
  const declarations = ["v", "w"].flatMap((fields, place) => {
    const [index, indexVersion] = [{ prefix: "u/", fields }, start + 2 * place];
    return [
      // The node would start to replace an inexact index in the background.
      declaredAt({ action: "create_index", ...index, isUnique: true }, indexVersion),
      declaredAt({ action: "end_build", ...index, indexVersion }, indexVersion + 1),
    ];
  });
  // The second key is older, newer, or of the same commit.
  for (const [place, offset] of [-1, 1, 0].entries()) {
    const archive = new HandArchive({ changes: { drops: [], declarations } });
    const json = { contentType: "application/json" };
    const to = start + 20;
    await archive.full([
      write("u/a", start + 10, '{"v":1,"w":7}', json),
      write("u/b", start + 10 + offset, '{"v":2,"w":[7,8]}', json),
    ], to);
    const disk = new MemoryDisk();
    const { warnings } = await restoreFolder({
      ...{ store: archive.store, folder, to, disk, clock, dataDirectory, nodeName: "node1" },
      ...{ random: new SeededRandom(7), logger: silentLogger, layout: { shardCount: 1 + place } },
    });
    deepEqual(warnings.map((text) => text.includes('"w" of "u/" has duplicate')), [true]);
    await using node = await TestNode.openOn(disk, {});
    deepEqual((await node.all()).map(({ key }) => key), ["u/a", "u/b"]);
    const catalog = await node.database.catalog(node.soon);
    for (const { indexes } of [catalog, catalogOf(catalog.declarations ?? [])]) {
      deepEqual(indexes.map(({ clash }) => clash), [undefined, ["u/a", "u/b"]]);
    }
    equal(told(await node.database.run(putUser("x", 2), node.soon)), "u/b");
    deepEqual((await node.node.checkIndexes()).faults, []);
  }
});
