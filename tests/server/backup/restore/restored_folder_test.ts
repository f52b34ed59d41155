import { deepEqual, equal, ok, rejects, throws } from "node:assert/strict";
import {
  firstVersionAfter,
  restoreFolder,
} from "../../../../server/backup/restore/restored_folder.ts";
import type {
  RestoreReport,
  RestoreRequest,
} from "../../../../server/backup/restore/restored_folder.ts";
import {
  identityName,
  readIdentity,
  restoreMarkName,
} from "../../../../sharding/cluster/directory/identity.ts";
import { shardCountMax } from "../../../../sharding/cluster/state/shards_state.ts";
import { PlacedShard } from "../../../../sharding/router/placed_shard.ts";
import type { StoredEntry } from "../../../../sharding/shard/api/database.ts";
import { type Disk, SeededRandom, silentLogger, SystemClock } from "../../../../storage/env/mod.ts";
import type { RetentionRule, SegmentWrite } from "../../../../storage/mod.ts";
import { crashed, damageName, damages } from "../../../sim/disk/disk_damage.ts";
import type { DiskImage } from "../../../sim/disk/disk_image.ts";
import { Scheduler } from "../../../sim/time/scheduler.ts";
import { SimClock } from "../../../sim/time/sim_clock.ts";
import { SimDisk } from "../../../sim/disk/sim_disk.ts";
import { dataDirectory as simDirectory } from "../../../sim/node/single_node.ts";
import { MemoryDisk } from "../../../support/storage/memory_disk.ts";
import { SimMember, simWorld } from "../../../sharding/cluster/sim_members.ts";
import { join, place } from "../../../sharding/router/placed_cluster.ts";
import { putText, transaction } from "../../../support/sharding/entry_building.ts";
import { dataDirectory, TestNode } from "../../../support/sharding/test_node.ts";
import { ArchivedCluster, target, TestStore } from "../archive_fixture.ts";
import { folder, HandArchive, write } from "../hand_archive.ts";
import { application } from "../../../support/server/application.ts";
import { harness } from "../../../support/server/harness.ts";
import { versionstampText } from "../../../../server/formats/times.ts";
import { isSweep, withShare } from "../../../support/share.ts";

const second = 1_000_000;
const hour = 3_600 * second;
/** Some hours ago, so that the past is over for every clock. */
const start = (Date.now() - 5 * 3_600_000) * 1_000;

type Given = Partial<RestoreRequest> & { readonly to: number; readonly disk: Disk };

function restore({ store }: Pick<HandArchive, "store">, given: Given): Promise<RestoreReport> {
  return restoreFolder({
    store,
    folder,
    clock: new SystemClock(),
    random: new SeededRandom(7),
    logger: silentLogger,
    dataDirectory,
    nodeName: "node1",
    ...given,
  });
}

/** Restores into memory, and opens the folder. */
async function restored(
  archive: HandArchive,
  to: number,
  given: Partial<RestoreRequest> = {},
): Promise<{ node: TestNode; report: RestoreReport }> {
  const disk = new MemoryDisk();
  const report = await restore(archive, { ...given, to, disk });
  return { node: await TestNode.openOn(disk, {}), report };
}

async function content(node: TestNode): Promise<string[]> {
  return textsOf(await node.all());
}

function textsOf(entries: readonly StoredEntry[]): string[] {
  const decoder = new TextDecoder();
  return entries.map(({ key, bytes, version }) => `${key} ${decoder.decode(bytes)} ${version}`);
}

/** Returns what a database shows at a version. */
function truthAt(writes: readonly SegmentWrite[], version: number): string[] {
  const newest = new Map<string, SegmentWrite>();
  for (const one of writes) if (one.version <= version) newest.set(one.key, one);
  return [...newest.values()].filter(({ kind }) => kind === 1)
    .sort((left, right) => left.key < right.key ? -1 : 1)
    // Behind the head of the envelope: its code, and the writer with its length.
    .map(({ key, value, version: at }) =>
      `${key.slice(1)} ${new TextDecoder().decode(value.subarray(11))} ${at}`
    );
}

/** Draws commits of one to four keys, many of them in the same millisecond. */
function drawWrites(random: SeededRandom, count: number): SegmentWrite[] {
  const writes: SegmentWrite[] = [];
  for (let version = start, at = 0; at < count; at++) {
    version += random.fraction() < 0.6 ? 1 : (1 + random.below(20)) * second;
    const keys = new Set(Array.from({ length: 1 + random.below(4) }, () => random.below(25)));
    for (const key of keys) {
      const text = random.fraction() < 0.25 ? undefined : `${at}`;
      writes.push(write(`k${key}`, version, text));
    }
  }
  return writes;
}

// Guarantee: BAK-2
Deno.test(
  "restoreFolder() brings back any version exactly as it was",
  withShare({ few: 12, sweep: 50 }, async (share) => {
    const random = new SeededRandom(13);
    const writes = drawWrites(random, 300);
    const versions = [...new Set(writes.map(({ version }) => version))];
    const last = versions[versions.length - 1] + second;
    const archive = new HandArchive({ shardCount: 2 });
    await archive.full(writes, versions[20]);
    await archive.full(writes, versions[150] + 5);
    // Pieces overlap, and some end between two commits of one millisecond.
    for (let from = versions[10], at = 10; from < last;) {
      at += 5 + random.below(36);
      const to = versions[at] ?? last;
      await archive.log(writes, from, to);
      from = random.fraction() < 0.3 ? versions[at - 3] ?? to : to;
    }
    const edges = [versions[20], versions[20] + 1, versions[150] + 5, versions[150] + 6, last];
    const moments = versions.slice(21).flatMap((version) => [version - 1, version, version + 1]);
    const drawn = Array.from({ length: 195 }, () => moments[random.below(moments.length)]);
    for (const [at, to] of [...edges, ...share.of(drawn)].entries()) {
      const layout = { shardCount: 1 + at % 3 };
      const { node, report } = await restored(archive, to, { layout });
      await using _ = node;
      deepEqual(await content(node), truthAt(writes, to), `the state at ${to}, moment ${at}`);
      deepEqual(report.layout.shardCount, layout.shardCount);
    }
  }),
);

Deno.test(
  "restoreFolder() brings back what a cluster has archived, at any commit over several shards",
  { ignore: !isSweep },
  async () => {
    await using cluster = await ArchivedCluster.open(["a", "b"], { shardCount: 3 });
    const { world: { scheduler }, store } = cluster;
    await cluster.shipping();
    await cluster.until(() => cluster.status("a")?.isProtected ?? cluster.figures("b").isProtected);
    const { node, soon } = cluster.member();
    const random = new SeededRandom(17);
    const truth = new Map<number, string[]>();
    for (let at = 0; at < 40; at++) {
      const keys = [...new Set(Array.from({ length: 5 }, () => `k${random.below(12)}`))];
      const value = { bytes: new TextEncoder().encode(`${at}`), contentType: "text/plain" };
      const mutations = keys.map((key) =>
        random.below(4) === 0 ? { op: "delete" as const, key } : { op: "set" as const, key, value }
      );
      const result = await scheduler.until(node.database.run(transaction({ mutations }), soon));
      const to = result.outcome === "committed" ? result.version : 0;
      const read = { deadlineMs: soon.deadlineMs, at: to, limit: 100 };
      const { entries } = await scheduler.until(node.database.scan({}, read));
      truth.set(to, textsOf(entries));
    }
    await cluster.run(5_000);
    const { past } = cluster.state();
    for (const [to, expected] of truth) {
      const disk = new MemoryDisk();
      await restore({ store }, { folder: `${past}/`, to, disk });
      await using restoredNode = await TestNode.openOn(disk, {});
      deepEqual(await content(restoredNode), expected, `the state at ${to}`);
    }
  },
);

/** An archive with `a` written twice and `b` deleted, and the versions of that. */
async function smallArchive(rules: readonly RetentionRule[] = []): Promise<HandArchive> {
  const archive = new HandArchive({ rules });
  const writes = [
    write("a", start + 1, "1"),
    write("b", start + 1, "1"),
    write("a", start + 2, "2"),
    write("b", start + 3, undefined),
    write("c/1", start + 3, "3"),
  ];
  await archive.full(writes, start + 1);
  await archive.log(writes, start, start + hour);
  return archive;
}

Deno.test("A restored cluster gives versions above all that the old one can have given", async () => {
  const archive = await smallArchive();
  const before = Date.now() * 1_000;
  const { node, report: { abandoned } } = await restored(archive, start + 2);
  await using _ = node;
  equal(abandoned.after, start + 2);
  ok(abandoned.before >= before + second);
  ok(await node.commit(putText("a", "3")) >= abandoned.before);
  await node.restart();
  ok(await node.commit(putText("a", "4")) >= abandoned.before);
});

Deno.test("firstVersionAfter() stays ahead of versions that ran ahead of the clock", () => {
  equal(firstVersionAfter(5, 10), 10 + second);
  const year = 365 * 24 * hour;
  ok(firstVersionAfter(year, 10) >= year + 60 * second);
});

Deno.test("firstVersionAfter() keeps the short margin after an archive that is slightly ahead", () => {
  for (const lead of [1, second / 2, 2 * second]) {
    equal(firstVersionAfter(hour + lead, hour), hour + lead + second);
  }
});

Deno.test("A restored cluster reads what came back, and refuses what was given up", async () => {
  const { node, report: { abandoned } } = await restored(await smallArchive(), start + 2);
  await using _ = node;
  equal(await node.textAt("a", start + 2), "2");
  const watch = (from: number) => () =>
    node.database.watch({ range: {}, from, withPrevious: false, owner: "t" });
  for (const at of [start + 3, start + hour, abandoned.before - 1]) {
    const code = { code: "version_abandoned" };
    await rejects(node.database.get("a", { ...node.soon, at }), code);
    await rejects(node.database.scan({}, { ...node.soon, at, limit: 1 }), code);
    await rejects(node.database.reach(at, node.soon), code);
    const revert = { kind: "revert", key: "a", toVersion: at } as const;
    await rejects(node.database.run(revert, node.soon), code);
    throws(watch(at), code);
  }
  // What expires next would have a version that was given up.
  throws(watch(start + 2), { code: "version_abandoned" });
  equal(await node.textAt("a", abandoned.before), "2");
  await rejects(node.database.get("a", { ...node.soon, at: start + 1 }), {
    code: "version_vacuumed",
  });
  await node.restart();
  await rejects(node.database.reach(start + 3, node.soon), { code: "version_abandoned" });
});

Deno.test("restoreFolder() brings retention rules along", async () => {
  const rule = {
    prefix: "kc/",
    retentionMicros: hour,
    versionCount: 0,
    isRetired: false,
    version: 5,
  };
  const counting = { ...rule, prefix: "kd/", retentionMicros: undefined, versionCount: 3 };
  const gone = { ...rule, prefix: "ke/", retentionMicros: undefined, isRetired: true };
  const pattern = { ...rule, prefix: "kt/*/", pattern: { head: "kt/", tail: "" } };
  const derived = { ...rule, prefix: "kt/a/", isDerived: true as const };
  const archive = await smallArchive([rule, counting, gone, pattern, derived]);
  const { node } = await restored(archive, start + 2);
  await using _ = node;
  deepEqual(node.database.retention().rules, [
    { prefix: "c/", term: { kind: "duration", retentionMicros: hour }, oldestVersion: start + 2 },
    { prefix: "d/", term: { kind: "versions", versionCount: 3 }, oldestVersion: start + 2 },
    {
      prefix: "t/*/",
      pattern: { head: "t/", tail: "" },
      term: { kind: "duration", retentionMicros: hour, isPattern: true },
      oldestVersion: start + 2,
    },
  ]);
});

Deno.test("restoreFolder() restores one prefix alone", async () => {
  const { node } = await restored(await smallArchive(), start + 3, { prefix: "c/" });
  await using _ = node;
  deepEqual(await content(node), [`c/1 3 ${start + 3}`]);
});

Deno.test("Keys that ran out since then are gone, unless they live again for what they had left", async () => {
  const archive = new HandArchive();
  const writes = [
    write("over", start + 1, "1", { expiresAt: start + 5 }),
    write("short", start + 1, "1", { expiresAt: start + 10 + 60 * second }),
    write("long", start + 1, "1", { expiresAt: start + 48 * hour }),
  ];
  await archive.full(writes, start + 10);
  const keys = async (given: Partial<RestoreRequest>) => {
    const { node, report } = await restored(archive, start + 10, given);
    await using _ = node;
    const found = await node.all();
    return {
      found: found.map(({ key }) => key),
      ends: found.map(({ expiresAt }) => expiresAt),
      report,
    };
  };
  deepEqual((await keys({})).found, ["long"]);
  const before = Date.now() * 1_000;
  const { found, ends } = await keys({ renewsTtl: true });
  deepEqual(found, ["long", "short"]);
  const leftMicros = Number(ends[1]) - before;
  // Versions begin a second above now.
  ok(leftMicros >= 61 * second && leftMicros <= Date.now() * 1_000 - before + 61 * second);
});

Deno.test("Keys live again for what they had left, also if the old cluster's clock was ahead", async () => {
  const archive = new HandArchive();
  const now = Date.now() * 1_000 + hour;
  await archive.full([write("a", now - 1, "1", { expiresAt: now + 60 * second })], now);
  const { node } = await restored(archive, now, { renewsTtl: true });
  await using _ = node;
  deepEqual(await content(node), [`a 1 ${now - 1}`]);
});

Deno.test("Keys that expire later are told to watches of a restored cluster", async () => {
  const archive = new HandArchive();
  const expiresAt = Date.now() * 1_000 + hour;
  await archive.full([write("a", start, "1", { expiresAt })], start);
  const { node } = await restored(archive, start);
  await using _ = node;
  const watch = node.database.watch({ range: {}, withPrevious: false, owner: "test" });
  node.clock.pass(2 * hour);
  await node.commit(putText("b", "1"));
  const batch = await watch.next();
  watch.close();
  deepEqual(
    batch?.kind === "events" &&
      batch.events.map(({ kind, key, version }) => [kind, key, version === expiresAt]),
    [["expire", "a", true], ["set", "b", false]],
  );
});

Deno.test("restoreFolder() refuses a moment that the archive lacks, and touches nothing", async () => {
  const archive = await smallArchive();
  for (const to of [start, start + hour + 1]) {
    const disk = new MemoryDisk();
    await rejects(restore(archive, { to, disk }), { code: "not_covered" });
    equal(disk.exists(dataDirectory), false);
  }
});

Deno.test("restoreFolder() leaves foreign files alone, and refuses a folder with a node's data", async () => {
  const archive = await smallArchive();
  const disk = new MemoryDisk();
  const foreign = [
    "notes.txt",
    "lost+found/1",
    "restore/a.sh",
    "log/app.log",
    "groups/0000000000000002/.DS_Store",
  ]
    .map((name) => `${dataDirectory}/${name}`);
  for (const path of foreign) {
    disk.createDirectory(path.slice(0, path.lastIndexOf("/")));
    disk.open(path, "create").close();
  }
  const signal = AbortSignal.abort(new Error("killed"));
  await rejects(restore(archive, { to: start + 2, disk, signal }), { message: "killed" });
  await restore(archive, { to: start + 2, disk });
  await using node = await TestNode.openOn(disk, {});
  equal(await node.text("a"), "2");
  deepEqual(foreign.filter((path) => !disk.exists(path)), []);
  const used = new MemoryDisk();
  used.createDirectory(`${dataDirectory}/audit`);
  await restore(archive, { to: start + 2, disk: used });
  equal(used.exists(`${dataDirectory}/audit`), true);
  await rejects(restore(archive, { to: start + 2, disk: used }), { message: /a node's data/ });
});

Deno.test("restoreFolder() refuses a disk without room before anything is written", async () => {
  const archive = await smallArchive();
  const disk = new MemoryDisk();
  disk.freeSpaceBytes = () => 10;
  await rejects(restore(archive, { to: start + 2, disk }), { code: "disk_full" });
  equal(disk.exists(dataDirectory), false);
});

Deno.test("A crash at any change of a restore leaves a folder that no node opens, and the restore goes on", async () => {
  const archive = await smallArchive();
  const run = (disk: SimDisk, to = start + 2) => {
    const scheduler = new Scheduler();
    const clock = new SimClock(scheduler);
    return scheduler.until(restore(archive, { to, disk, clock, dataDirectory: simDirectory }));
  };
  const reference = new SimDisk(undefined, { keepChanges: true });
  const empty = reference.image.fork();
  await run(reference);
  const random = new SeededRandom(3);
  let caseCount = 0;
  for (const [at, change] of reference.changes.entries()) {
    empty.apply(change);
    const damage = damages[at % damages.length];
    const label = `behind change ${at + 1} of ${reference.changes.length}, ${damageName(damage)}`;
    const disk = new SimDisk(crashed(empty, { damage, random }));
    const names = disk.exists(simDirectory) ? disk.list(simDirectory).map(({ name }) => name) : [];
    if (names.includes(identityName)) {
      ok(readIdentity(disk, simDirectory), label);
      continue;
    }
    if (names.includes(restoreMarkName)) {
      throws(() => readIdentity(disk, simDirectory), { code: "io", message: /restore/ }, label);
    }
    await run(disk, start + 1 + at % 2);
    ok(readIdentity(disk, simDirectory), label);
    caseCount++;
  }
  ok(caseCount > 20, `${caseCount} cases`);
});

Deno.test("Another restore may begin where one was broken off, and none where one has ended", async () => {
  const archive = await smallArchive();
  const disk = new MemoryDisk();
  const { store } = archive;
  const layout = { shardCount: 3 };
  const signal = AbortSignal.abort(new Error("killed"));
  await rejects(restore(archive, { to: start + 2, disk, layout, signal }), { message: "killed" });
  const other = { to: start + 3, disk, layout: { shardCount: 1 } };
  const list = store.list.bind(store);
  store.list = async (...given) => {
    store.list = list;
    await restore(archive, other);
    return await list(...given);
  };
  await rejects(restore(archive, { to: start + 2, disk }), { message: /a node's data/ });
  await using node = await TestNode.openOn(disk, {});
  deepEqual(await content(node), [`a 2 ${start + 2}`, `c/1 3 ${start + 3}`]);
  equal(disk.list(`${dataDirectory}/groups`).length, 2);
});

/** Restores two shards on node `a`. Returns the restored version. */
async function restoreOnFirst(cluster: ArchivedCluster): Promise<number> {
  const { scheduler } = cluster.world;
  const [clock, disk, archive] = [new SimClock(scheduler), new SimDisk(), new HandArchive()];
  const to = clock.wallMicros();
  await archive.full([write("r/a", to - 1_000, "")], to);
  const layout = { shardCount: 2 };
  const given = { to, disk, clock, layout, dataDirectory: simDirectory, nodeName: "a" };
  await scheduler.until(restore(archive, given));
  await scheduler.run(1_000);
  await scheduler.until(reopen(cluster, "a", disk.image));
  return to;
}

/** Also adds two nodes without shards. */
async function restorePlaced(cluster: ArchivedCluster): Promise<number> {
  const to = await restoreOnFirst(cluster);
  await join(cluster, "b", "data");
  await join(cluster, "c", "data");
  await place(cluster, ["a", "a"]);
  await cluster.run(5_000);
  return to;
}

async function reopen(cluster: ArchivedCluster, name: string, image: DiskImage): Promise<void> {
  cluster.members.set(name, await SimMember.open(cluster.world, name, image));
}

Deno.test("A node without shards rejects range checks and reverts with a discarded version right after its start", async () => {
  await using cluster = ArchivedCluster.closed(["a"]);
  const { scheduler } = cluster.world;
  const to = await restorePlaced(cluster);
  // The commands arrive before any report of the shards' leader.
  const holder = cluster.kill("a");
  await scheduler.until(reopen(cluster, "b", cluster.kill("b")));
  const { node, soon } = cluster.member("b");
  equal(node.database.abandoned, undefined);
  const checks = [{ range: { start: "r/" }, since: to + 1 }];
  const revert = { kind: "revert", key: "r/a", toVersion: to + 1 } as const;
  const rejections = [transaction({ checks }), revert].map((command) =>
    rejects(node.database.run(command, soon), { code: "version_abandoned" }, command.kind)
  );
  await scheduler.until(Promise.all([...rejections, reopen(cluster, "a", holder)]));
});

Deno.test("A node without shards rejects reads, sessions and watches at a discarded version before any report", async () => {
  await using cluster = ArchivedCluster.closed(["a"]);
  const { scheduler } = cluster.world;
  const to = await restorePlaced(cluster);
  const { hear, inquire } = PlacedShard.prototype;
  using patch = new DisposableStack();
  patch.defer(() => void Object.assign(PlacedShard.prototype, { hear, inquire }));
  PlacedShard.prototype.hear = () => {};
  PlacedShard.prototype.inquire = () => Promise.resolve();
  const inSession = (sessionVersion: number) =>
    ({ freshness: { kind: "eventual", sessionVersion } }) as const;
  const range = { start: "r/" };
  const calls: Record<string, (member: SimMember, version: number) => Promise<unknown>> = {
    async watch({ node: { database }, soon }, from) {
      await database.reach(from, soon);
      database.watch({ range, from, withPrevious: false, owner: "test" }).close();
    },
    "scan at": ({ node, soon }, at) => node.database.scan(range, { ...soon, at, limit: 1 }),
    "get in a session": ({ node, soon }, version) =>
      node.database.get("r/a", { ...soon, ...inSession(version) }),
    "scan in a session": ({ node, soon }, version) =>
      node.database.scan(range, { ...soon, ...inSession(version), limit: 1 }),
  };
  const outcomes: Record<string, string> = {};
  for (const [name, call] of Object.entries(calls)) {
    await scheduler.until(reopen(cluster, "b", cluster.kill("b")));
    await cluster.run(2_000);
    const member = cluster.member("b");
    equal(member.node.database.abandoned, undefined);
    outcomes[name] = await scheduler.until(call(member, to + 1).then(() => "", ({ code }) => code));
    const { version } = await scheduler.until(member.node.database.count(range, member.soon));
    await scheduler.until(call(member, version));
  }
  const expected = Object.keys(calls).map((name) => [name, "version_abandoned"]);
  deepEqual(Object.entries(outcomes), expected);
});

/** Returns the statuses of a write and a read in a session, sent to `b` before `then` runs. */
async function statusesInSession(
  cluster: ArchivedCluster,
  version: number,
  then: () => Promise<unknown>,
): Promise<number[]> {
  const { node: { database }, clock } = cluster.member("b");
  const { app } = application({ ...harness().server.context, database, clock });
  const headers = { "ankylo-session": versionstampText(version) };
  const sent = [{ method: "PUT", body: "new" }, { method: "GET" }].map(async (init) => {
    const response = await app.fetch(
      new Request("http://127.0.0.1/v1/kv/r/a", { ...init, headers }),
    );
    await response.body?.cancel();
    return response.status;
  });
  const [statuses] = await cluster.world.scheduler.until(Promise.all([Promise.all(sent), then()]));
  return statuses;
}

Deno.test("A restarted node without shards rejects writes and linearizable reads in a discarded session", async () => {
  await using cluster = ArchivedCluster.closed(["a"]);
  const { scheduler } = cluster.world;
  const to = await restorePlaced(cluster);
  for (const [version, status] of [[to + 1, 410], [to, 200]]) {
    const holder = cluster.kill("a");
    await scheduler.until(reopen(cluster, "b", cluster.kill("b")));
    equal(cluster.member("b").node.database.abandoned, undefined);
    const statuses = await statusesInSession(cluster, version, () => reopen(cluster, "a", holder));
    deepEqual(statuses, [status, status]);
  }
});

Deno.test("A new member rejects a discarded session before it has received the data", async () => {
  await using cluster = ArchivedCluster.closed(["a"]);
  const to = await restoreOnFirst(cluster);
  const added = { kind: "add", name: "b", peerAddress: "b", role: "data", zone: "" } as const;
  ok((await cluster.member().run(added)).isDone);
  const joining = SimMember.open(cluster.world, "b", undefined, { join: "a" });
  cluster.members.set("b", await cluster.world.scheduler.until(joining));
  equal(cluster.member("b").node.database.abandoned, undefined);
  deepEqual(await statusesInSession(cluster, to + 1, () => Promise.resolve()), [410, 410]);
});

for (const shardCount of [1, 3]) {
  Deno.test(`Nodes that join a restored cluster with ${shardCount} shards get all of it, and archive it anew`, async () => {
    const world = simWorld();
    const { scheduler } = world;
    const clock = new SimClock(scheduler);
    const archive = new HandArchive();
    const now = clock.wallMicros();
    const writes = Array.from(
      { length: 50 },
      (_, at) => write(`k${at}`, now - 1_000 + at, `v${at}`),
    );
    await archive.full(writes, now);
    const disk = new SimDisk();
    const layout = { shardCount };
    const given = { to: now, disk, clock, layout, dataDirectory: simDirectory, nodeName: "a" };
    const { abandoned } = await scheduler.until(restore(archive, given));
    // Versions begin a second above now: the time would be ahead.
    await scheduler.run(1_000);
    const store = new TestStore(archive.store);
    const flags = { keepMs: 1e9, keepFullCount: 1 };
    const archives = [{ target, store, everyMs: 1_000, backlogBytesMax: 2 ** 30, flags }];
    const open = (name: string, image?: DiskImage, join?: string) =>
      scheduler.until(SimMember.open(world, name, image, { archives, join }));
    const first = await open("a", disk.image);
    const second = await open("b", undefined, "a");
    await scheduler.run(10_000);
    deepEqual(await first.states(), ["1 a voter", "2 b voter"]);
    const kinds = first.node.cluster.events({ limit: 100 }).map(({ kind }) => kind);
    deepEqual([kinds[0], kinds.includes("created")], ["restored", true]);
    for (let at = 0; at < 50; at++) equal(await second.text(`k${at}`), `v${at}`);
    await second.put("k0", "later");
    equal(await first.text("k0"), "later");
    const past = second.node.database.get("k0", { ...second.soon, at: abandoned.before - 1 });
    await rejects(scheduler.until(past), { code: "version_abandoned" });
    const isProtected = ({ node }: SimMember) => node.archives.status(target)?.isProtected === true;
    while (![first, second].some(isProtected)) await scheduler.run(100);
    const to = await scheduler.until(second.node.archives.archived(target, second.soon));
    const own = first.node.archives.states()[0].past;
    const copy = new MemoryDisk();
    await restore({ store }, { folder: `${own}/`, to, disk: copy });
    await using restoredNode = await TestNode.openOn(copy, {});
    const found = (await content(restoredNode)).map((text) => text.split(" ")[1]);
    deepEqual(found.sort(), [...writes.slice(1).map((_, at) => `v${at + 1}`), "later"].sort());
    deepEqual([first.fatal, second.fatal], [[], []]);
    await scheduler.until(second.node.close());
    await scheduler.until(first.node.close());
  });
}

// Guarantee: BAK-2
Deno.test(
  "restoreFolder() restores into the largest number of shards",
  { ignore: !isSweep },
  async () => {
    const writes = [write("a", start + 1, "1"), write("b", start + 2, "2")];
    const to = start + second;
    const archive = new HandArchive();
    await archive.full(writes, to);
    const { node } = await restored(archive, to, { layout: { shardCount: shardCountMax } });
    await using _ = node;
    deepEqual(await content(node), truthAt(writes, to));
  },
);
