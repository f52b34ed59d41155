import { deepEqual, equal, rejects } from "node:assert/strict";
import { restoreFolder } from "../../../server/backup/restore/restored_folder.ts";
import { joinedHorizons } from "../../../sharding/resharding/shard_copy.ts";
import type { Watch } from "../../../sharding/shard/api/database.ts";
import { decodeCommand } from "../../../sharding/shard/commands/command.ts";
import { Leader } from "../../../sharding/shard/replica/leader.ts";
import { ByteWriter, SeededRandom, silentLogger, SystemClock } from "../../../storage/env/mod.ts";
import { Engine, noHorizons } from "../../../storage/mod.ts";
import { MemoryDisk } from "../../support/storage/memory_disk.ts";
import { countRule, timeRule } from "../../storage/mvcc/rule_fixture.ts";
import { ArchivedCluster, target } from "../../server/backup/archive_fixture.ts";
import { LinkedHistory, treesOf } from "../../server/backup/linked_history.ts";
import { identity, putText, transaction } from "../../support/sharding/entry_building.ts";
import { keysIn, settle, unplacedCluster } from "../router/placed_cluster.ts";
import { dataDirectory, TestNode } from "../../support/sharding/test_node.ts";
import { all, keys, reshard, run, servingAt, setAll, text, textsAt } from "./resharded_cluster.ts";
import type { DrillReport } from "../../../server/backup/archiving/archive_admin.ts";

const split = { kind: "split", shard: 1 } as const;
const merge = { kind: "merge", shards: [2, 3] } as const;

async function told(cluster: ArchivedCluster, watch: Watch, count: number): Promise<string[]> {
  const events: string[] = [];
  // Signs of progress come for ever.
  for (let batchCount = 0; events.length < count; batchCount++) {
    equal(batchCount < count + 20, true, "Events are missing");
    const batch = await cluster.world.scheduler.until(watch.next(), 30_000);
    if (batch === undefined || batch.kind === "reset") throw new Error("The watch has ended");
    if (batch.kind !== "events") continue;
    // Within a commit the order is that of the shards, which change.
    const byVersion = batch.events.map(({ version }) => version);
    deepEqual(byVersion, byVersion.toSorted((left, right) => left - right));
    const sorted = batch.events.toSorted((left, right) =>
      left.version - right.version || (left.key < right.key ? -1 : 1)
    );
    events.push(...sorted.map(({ key, kind, version }) => `${kind} ${key} ${version}`));
  }
  return events;
}

// Guarantee: AVL-3
Deno.test("A split and a merge keep every version of every key, also over a restart", async () => {
  await using cluster = await ArchivedCluster.open(["a", "b", "c"]);
  const versions = [await setAll(cluster, "0"), await setAll(cluster, "1")];
  await run(cluster, { kind: "delete_range", range: {}, keyCountMax: 100 });
  await reshard(cluster, split);
  deepEqual([servingAt(cluster), await textsAt(cluster)], [[2, 3], []]);
  versions.push(await setAll(cluster, "2"));
  await reshard(cluster, merge);
  await cluster.start([["b", cluster.kill("b")]]);
  deepEqual(servingAt(cluster, "c"), [4]);
  for (const [place, at] of versions.entries()) {
    deepEqual(await textsAt(cluster, "b", at), all(String(place)));
  }
});

// Guarantee: AVL-3
Deno.test("A split and a merge copy a write that commits just before a source cedes", async () => {
  await using cluster = await ArchivedCluster.open(["a"]);
  const { node } = cluster.member();
  let pending: Promise<unknown> | undefined;
  let value = "";
  const { runStep } = Leader.prototype;
  Leader.prototype.runStep = async function (offer, options) {
    const out = new ByteWriter(64);
    if (offer.isStep) offer.encode(out);
    const { command } = offer.isStep ? decodeCommand(out.view(), 0, out.length) : {};
    if (command?.kind === "reshard" && command.step === "cede") {
      // Both sources of a merge wait for the same writes.
      pending ??= Promise.all(keys.map((key) => node.database.run(putText(key, value), options)));
      await pending;
    }
    return runStep.call(this, offer, options);
  };
  try {
    for (const job of [split, merge]) {
      [pending, value] = [undefined, job.kind];
      await reshard(cluster, job);
      deepEqual(await textsAt(cluster), all(job.kind));
    }
  } finally {
    Leader.prototype.runStep = runStep;
  }
});

// Guarantee: AVL-3
Deno.test("A request that was answered before a split or a merge gets the same answer afterwards", async () => {
  await using cluster = await ArchivedCluster.open(["a"], { shardCount: 2 });
  const tagged = keys.map((key) => `{${key}}`);
  const commands = [
    ...keys.map((key) => transaction({ mutations: [{ op: "add", key, operand: 1 }] })),
    transaction({ mutations: keys.map((key) => ({ op: "add", key, operand: 1 })) }),
    // Each runs in the one shard of its tag, and is remembered under no key.
    ...tagged.map((start) => ({
      kind: "delete_range" as const,
      range: { start, end: `${start}~` },
      keyCountMax: 9,
    })),
  ];
  const runAll = async () => {
    const results = [];
    for (const [id, command] of commands.entries()) {
      results.push(await run(cluster, command, identity(id, 1)));
    }
    return results;
  };
  const answers = await runAll();
  await reshard(cluster, split);
  deepEqual(await runAll(), answers);
  await reshard(cluster, { kind: "merge", shards: [4, 2] });
  deepEqual(await runAll(), answers);
  deepEqual(await textsAt(cluster), all("2"));
});

// Guarantee: AVL-3
Deno.test("A watch goes on over a split and a merge, and one that begins before them tells the same", async () => {
  await using cluster = await ArchivedCluster.open(["a", "b", "c"]);
  const from = await setAll(cluster, "0");
  const request = { range: {}, withPrevious: false, owner: "test", from };
  // As the route does, wait until this node has the version.
  await cluster.member("b").text(keys[0]);
  const live = cluster.member("b").node.database.watch(request);
  await run(cluster, { kind: "put", key: "brief", value: text("x", 20_000_000) });
  await setAll(cluster, "1");
  const events = await told(cluster, live, 1 + keys.length);
  await reshard(cluster, split);
  await setAll(cluster, "2");
  events.push(...await told(cluster, live, keys.length));
  await reshard(cluster, merge);
  events.push(...await told(cluster, live, 1));
  equal(events.at(-1)?.startsWith("expire brief"), true);
  const late = cluster.member("c").node.database.watch(request);
  deepEqual(await told(cluster, late, events.length), events);
  for (const watch of [live, late]) watch.close();
});

Deno.test("A split cuts change records by target: merged they keep their order, and each shard has its own", async () => {
  await using cluster = await unplacedCluster();
  const from = await setAll(cluster, "0");
  const { node: { database }, soon, scheduler } = cluster.member();
  const request = { range: {}, withPrevious: false, owner: "test", from };
  const own = keysIn(cluster, 0);
  // They come in one turn, so one record has many commits. Every third has keys of both targets.
  const commands = own.map((key, at) =>
    transaction({
      mutations: (at % 3 === 1 ? own : [key]).map((key) => ({ op: "set", key, value: text("1") })),
    })
  );
  const results = await scheduler.until(
    Promise.all(commands.map((one) => database.run(one, soon))),
  );
  const expected = results.flatMap((result, at) =>
    commands[at].mutations.map(({ key }) => `set ${key} ${"version" in result && result.version}`)
  );
  const replayed = async () => {
    const watch = database.watch(request);
    return await told(cluster, watch, expected.length).finally(() => watch.close());
  };
  await reshard(cluster, split);
  deepEqual(await replayed(), expected);
  await settle(cluster, { kind: "rebalance", replicaCount: 1 });
  deepEqual(await replayed(), expected);
  await settle(cluster, { kind: "merge", shards: [3, 4] });
  deepEqual(await replayed(), expected);
});

// Guarantee: AVL-3
Deno.test("A snapshot on any node outlives a split, though its version is older than the retention", async () => {
  await using cluster = await ArchivedCluster.open(["a", "b", "c"], { retentionMs: 100 });
  const version = await setAll(cluster, "old");
  const holds = [];
  for (const { node, soon } of cluster.members.values()) {
    await cluster.world.scheduler.until(node.database.reach(version, soon));
    holds.push(node.database.hold({ kind: "export", owner: "test" }, { version }));
  }
  await setAll(cluster, "new");
  await reshard(cluster, split);
  for (let count = 0; count < 3; count++) {
    await cluster.run(3_000);
    await setAll(cluster, "newer");
  }
  for (const name of cluster.names) deepEqual(await textsAt(cluster, name, version), all("old"));
  deepEqual(holds.map(({ isEnded }) => isEnded), [false, false, false]);
  for (const hold of holds) hold.release();
  for (let count = 0; count < 2; count++) {
    await cluster.run(3_000);
    await setAll(cluster, "last");
  }
  await rejects(textsAt(cluster, "a", version), { code: "version_vacuumed" });
});

Deno.test("Targets have the rules of their sources, and refuse what VACUUM may have dropped there", async () => {
  await using cluster = await ArchivedCluster.open(["a"], { retentionMs: 100 });
  const rule = { kind: "duration", retentionMicros: 3_600_000_000 } as const;
  await run(cluster, { kind: "retention", prefix: "kept", rule });
  await run(cluster, putText("kept", "old"));
  const version = await setAll(cluster, "old");
  await run(cluster, putText("kept", "new"));
  for (let count = 0; count < 3; count++) {
    await cluster.run(3_000);
    await setAll(cluster, "new");
  }
  await cluster.world.scheduler.until(cluster.member().node.vacuum());
  await reshard(cluster, split);
  await rejects(textsAt(cluster, "a", version), { code: "version_vacuumed" });
  const { node, soon } = cluster.member();
  const { value } = await node.database.get("kept", { ...soon, at: version });
  equal(new TextDecoder().decode(value?.bytes), "old");
});

Deno.test("Dropped keys stay hidden after a split whose source forgets the drop during the copy", async () => {
  await using cluster = await ArchivedCluster.open(["a"]);
  const version = await setAll(cluster, "old");
  await run(cluster, { kind: "declare", declaration: { action: "drop", prefix: "key" } });
  await run(cluster, putText("key07", "new"));
  const { entries } = Engine.prototype;
  Engine.prototype.entries = function* (span) {
    yield* entries.call(this, span);
    Object.assign(this.applied.horizons.catalog ?? {}, { drops: [] });
  };
  try {
    await reshard(cluster, split);
  } finally {
    Engine.prototype.entries = entries;
  }
  deepEqual(await textsAt(cluster), ["new"]);
  deepEqual(await textsAt(cluster, "a", version), all("old"));
});

// Guarantee: AVL-3
Deno.test("An archive gives back the moments before, between and after splits and merges", async () => {
  await using cluster = await ArchivedCluster.open(["a"], { memtableSizeBytesMax: 4_096 });
  await cluster.shipping();
  await cluster.until(() => cluster.figures().isProtected);
  const versions = [await setAll(cluster, "0")];
  await reshard(cluster, split);
  versions.push(await setAll(cluster, "1"));
  await reshard(cluster, merge);
  versions.push(await setAll(cluster, "2"));
  // A restore makes two equal shards, into which the tables of these do not fit.
  await reshard(cluster, { kind: "split", shard: 4, at: 2 ** 29 });
  const { node } = cluster.member();
  // Only tables below level 0 are restored as they are.
  for (let count = 0; count < 12; count++) await setAll(cluster, "2");
  await cluster.world.scheduler.until(node.flush());
  await cluster.world.scheduler.until(node.vacuum());
  await cluster.world.scheduler.until(node.archives.run(target, "full"));
  const last = await run(cluster, putText(keys[0], "2"));
  await cluster.run(5_000);
  for (const [place, to] of [...versions, "version" in last ? last.version : 0].entries()) {
    const disk = new MemoryDisk();
    await restoreFolder({
      ...{ store: cluster.store, folder: `${cluster.state().past}/`, to, disk, dataDirectory },
      ...{ clock: new SystemClock(), random: new SeededRandom(7), logger: silentLogger },
      nodeName: "node1",
    });
    await using restored = await TestNode.openOn(disk, {});
    const found = await Promise.all(keys.map((key) => restored.text(key)));
    deepEqual(found, all(String(Math.min(place, 2))));
  }
});

Deno.test("joinedHorizons() lets the horizon of no key fall, and hides no gap", () => {
  const counting = { ...countRule("kb", 20, 3), countedFrom: 4 };
  const left = { ...noHorizons, userVersion: 10, rules: [timeRule("ka", 2), counting] };
  const right = { ...noHorizons, userVersion: 12, rules: [{ ...counting, countedFrom: 6 }] };
  const { userVersion, rules } = joinedHorizons([left, right]);
  deepEqual(
    [userVersion, rules.map(({ version }) => version), rules[1].countedFrom],
    [12, [12, 20], 6],
  );
});

Deno.test("A split and a merge keep records and states of links", async () => {
  await using cluster = await ArchivedCluster.open(["a"]);
  const history = await LinkedHistory.begin(cluster, 1);
  await history.go(10);
  await using before = await treesOf(cluster.member());
  const [...versions] = history.versions;
  for (const command of [split, merge]) {
    await reshard(cluster, command);
    // Each join needs the state of the one before.
    await history.go(10);
    await using trees = await treesOf(cluster.member());
    for (const version of versions) deepEqual(trees.at(version), before.at(version));
  }
  const { node, scheduler } = await cluster.shipping();
  const report = await scheduler.until(node.archives.run(target, "drill"), 200_000);
  equal((report as DrillReport).reason, undefined);
});
