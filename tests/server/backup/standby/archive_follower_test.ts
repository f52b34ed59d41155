import { deepEqual, equal, match, notEqual, rejects } from "node:assert/strict";
import { isBeingBuilt } from "../../../../sharding/shard/model/declarations.ts";
import { ArchiveFollower } from "../../../../server/backup/standby/archive_follower.ts";
import { localData } from "../../../../sharding/backup/replayed_data.ts";
import type { ReplayContext } from "../../../../server/backup/standby/replay_context.ts";
import { ReplayStatus } from "../../../../server/backup/standby/replay_status.ts";
import { ReplaySteps } from "../../../../server/backup/standby/replay_steps.ts";
import { ShardImports } from "../../../../server/backup/standby/shard_imports.ts";
import type { MetaCommand } from "../../../../sharding/cluster/state/meta_state.ts";
import type { ArchiveTarget } from "../../../../server/backup/archiving/archive_context.ts";
import { ReplayPace } from "../../../../server/backup/standby/replay_pace.ts";
import type { StandbyState } from "../../../../sharding/cluster/state/standby_state.ts";
import type { AbandonedSpan } from "../../../../sharding/shard/model/abandoned_span.ts";
import { decodeCommand, type ImportCommand } from "../../../../sharding/shard/commands/command.ts";
import type { AppliedResult } from "../../../../sharding/shard/model/command_result.ts";
import { type Following, nothingFollowed } from "../../../../sharding/shard/commands/following.ts";
import { changesOf } from "../../../../sharding/shard/model/change_record.ts";
import { ShardMap } from "../../../../sharding/shard/model/shard_map.ts";
import { ByteWriter, silentLogger } from "../../../../storage/env/mod.ts";
import { noHorizons, segmentName } from "../../../../storage/mod.ts";
import { numbersTo, withShare } from "../../../support/share.ts";
import { SimClock } from "../../../sim/time/sim_clock.ts";
import { createIndex, putJson } from "../../../support/sharding/entry_building.ts";
import { commit } from "../../../sharding/router/placed_cluster.ts";
import { buildUnique, putUser, setUsers, told } from "../../../support/sharding/unique_users.ts";
import { ArchivedCluster, target, TestStore } from "../archive_fixture.ts";
import {
  centuryMicros,
  DeclaredHistory,
  declaredIn,
  hasMoment,
  keysOf,
  paused,
  protect,
} from "../declared_history.ts";
import { emptyMetaState } from "../../../../sharding/cluster/state/meta_state.ts";
import { LinkedHistory, treesOf } from "../linked_history.ts";
import {
  foundersOf,
  type Power,
  SimMember,
  type SimWorld,
  simWorld,
} from "../../../sharding/cluster/sim_members.ts";
import { folder, TestArchive, write } from "../../../storage/archive/archive_fixture.ts";
import { AppliedStore } from "../../../support/sharding/applied_store.ts";
import { buildEntry } from "../../../support/sharding/entry_building.ts";
import {
  done,
  ended,
  follows,
  has,
  openThree,
  PairArchive,
  seen,
  standbyOf,
  url,
} from "../pair_archive.ts";
import { shardProgress } from "../../../support/server/node_inspection.ts";

/** Lets virtual time pass until power is lost, or nothing is left to do. */
async function untilLost({ scheduler }: SimWorld, power: Power, member: Promise<SimMember>) {
  const clock = new SimClock(scheduler);
  let opened: SimMember | undefined;
  void member.then((one) => opened = one);
  for (let count = 0; count < 600 && power.left === undefined; count++) {
    await scheduler.until(clock.sleep(10));
  }
  return power.left ?? opened?.kill();
}

Deno.test(
  "ArchiveFollower goes on where it was, wherever its node loses power",
  withShare({ few: 4, sweep: 40 }, async (share) => {
    for (const lostAt of share.of(numbersTo(240))) {
      const pairs = await PairArchive.begun();
      await pairs.log(3);
      const world = simWorld();
      const standby = { ...pairs.opening, follow: { url, delayMs: 0 } };
      const given = { standby, shardCount: 3, memtableSizeBytesMax: 2_048 };
      const power: Power = { lostAt };
      const opening = SimMember.open(world, "a", undefined, { ...given, power });
      const left = await untilLost(world, power, opening);
      // By now, the way may begin with another full backup.
      await pairs.log(6);
      if (lostAt % 2 === 0) await pairs.backup();
      const member = await world.scheduler.until(SimMember.open(world, "a", left, given));
      await follows(member, pairs);
      await pairs.log(2);
      await follows(member, pairs);
      deepEqual(member.fatal, [], `Lost at ${lostAt}`);
      member.kill();
    }
  }),
);

Deno.test("ArchiveFollower begins anew behind a gap: keys that were deleted in it go", async () => {
  const pairs = await PairArchive.begun();
  await pairs.log(3);
  const [member] = await openThree(pairs, { url, delayMs: 0 });
  await follows(member, pairs);
  // It is never archived.
  pairs.commit(30);
  await pairs.backup();
  await pairs.log(3);
  await follows(member, pairs);
});

Deno.test("ArchiveFollower stays behind by its delay, and is promoted with what it has", async () => {
  const pairs = await PairArchive.begun();
  await pairs.log(100);
  const delayMs = 330_000;
  const [member] = await openThree(pairs, { url, delayMs });
  const { scheduler, clock } = member;
  let found = await seen(member);
  for (; found === undefined; found = await seen(member)) await scheduler.until(clock.sleep(50));
  const { version } = found;
  equal(version <= clock.wallMicros() - delayMs * 1_000, true);
  deepEqual(found.keys, pairs.at(version));
  done(await scheduler.until(standbyOf(member).promote({ ...member.soon, force: true })));
  await ended(member);
  const kept = member.node.database.abandoned?.after ?? 0;
  equal(kept < version + 60_000_000, true);
  await has(member, pairs, kept);
});

Deno.test("ArchiveFollower gives all shards the retention rules of the archived cluster", async () => {
  const pairs = await PairArchive.begun();
  const [member] = await openThree(pairs, { url, delayMs: 0 });
  const keeping = (prefix: string, versionCount: number) => ({
    prefix,
    versionCount,
    retentionMicros: undefined,
    isRetired: false,
    version: 1,
  });
  const counts = () =>
    member.node.database.retention().rules.map(({ prefix, term }) =>
      `${prefix} ${term.kind === "versions" ? term.versionCount : term.kind}`
    );
  await pairs.log(3, [keeping("ka", 3), keeping("kb", 5)]);
  await follows(member, pairs);
  deepEqual(counts(), ["a 3", "b 5"]);
  await pairs.log(3, [keeping("ka", 4)]);
  await follows(member, pairs);
  deepEqual(counts(), ["a 4"]);
});

Deno.test("ArchiveFollower has another node go on once its own is gone", async () => {
  const pairs = await PairArchive.begun();
  const members = await openThree(pairs, { url, delayMs: 0 });
  await follows(members[0], pairs);
  await pairs.log(9);
  const { scheduler } = members[0];
  const clock = new SimClock(scheduler);
  const leads = ({ node }: SimMember) => shardProgress(node)[0].isLeader;
  // The nodes share the leaderships in the first seconds.
  while (!members.some(leads)) await scheduler.until(clock.sleep(1));
  const worker = members.find(leads);
  const others = members.filter((member) => member !== worker);
  const { position } = standbyOf(others[0]).here ?? {};
  // It begins the step, and does not end it.
  const importCount = () => worker?.node.statistics().commands?.import;
  const before = importCount();
  while (importCount() === before) await scheduler.until(clock.sleep(1));
  worker?.kill();
  equal(standbyOf(others[0]).here?.position, position);
  for (const member of others) await follows(member, pairs);
  for (const { fatal } of others) deepEqual(fatal, []);
});

Deno.test(
  "ArchiveFollower ends a promotion though its node loses power in it",
  withShare({ few: 4, sweep: 30 }, async (share) => {
    for (const lostAfter of share.of(numbersTo(60))) {
      const pairs = await PairArchive.begun();
      await pairs.log(3);
      const world = simWorld();
      const standby = { ...pairs.opening, follow: { url, delayMs: 0 } };
      const given = { standby, shardCount: 3 };
      const power: Power = {};
      const opening = SimMember.open(world, "a", undefined, { ...given, power });
      const before = await world.scheduler.until(opening);
      await follows(before, pairs);
      done(await world.scheduler.until(standbyOf(before).promote(before.soon)));
      power.lostAt = before.disk.operationCount + lostAfter;
      const left = await untilLost(world, power, opening);
      const after = await world.scheduler.until(SimMember.open(world, "a", left, given));
      await ended(after);
      await has(after, pairs, pairs.position);
      await after.put("x", "1");
      deepEqual(after.fatal, []);
      after.kill();
    }
  }),
);

Deno.test("ArchiveFollower follows a cluster whose clocks are ahead, and begins above its versions", async () => {
  const pairs = await PairArchive.begun();
  await pairs.log(9_000);
  const [member] = await openThree(pairs, { url, delayMs: 0 });
  await follows(member, pairs);
  equal(pairs.position > member.clock.wallMicros() + 3_600_000_000, true);
  // Its primary cannot be asked, and counts as alive from the first sighting of its last segment.
  const request = () => member.scheduler.until(standbyOf(member).promote(member.soon));
  equal((await request()).isDone, false);
  await member.scheduler.run(75_000);
  done(await request());
  await ended(member);
  await member.put("x", "1");
  const { version } = await member.scheduler.until(member.node.database.get("x", member.soon));
  equal(version > pairs.position + 1_000_000, true);
});

Deno.test("ArchiveFollower goes on after a gap before it is promoted, though it has just looked", async () => {
  const pairs = await PairArchive.begun();
  const [member] = await openThree(pairs, { url, delayMs: 0 });
  await follows(member, pairs);
  pairs.commit(30);
  await pairs.log(3);
  const { scheduler, clock } = member;
  await scheduler.until(clock.sleep(2_500));
  await pairs.backup();
  done(await scheduler.until(standbyOf(member).promote(member.soon)));
  await ended(member);
  await has(member, pairs, pairs.position);
});

Deno.test("ArchiveFollower keeps history while the archived cluster is idle", async () => {
  const pairs = await PairArchive.begun();
  const [member] = await openThree(pairs, { url, delayMs: 0 });
  await follows(member, pairs);
  const before = pairs.position;
  // A piece a minute, or a moment later.
  pairs.position += 61_000_000;
  await pairs.archive.log(before, pairs.position, []);
  await follows(member, pairs);
  const { node: { database }, scheduler, soon } = member;
  const { entries } = await scheduler.until(database.scan({}, { ...soon, at: before, limit: 99 }));
  equal(entries.length, pairs.at(before).length);
});

Deno.test("ArchiveFollower waits before a value that only a later version knows", async () => {
  const pairs = await PairArchive.begun();
  const [member] = await openThree(pairs, { url, delayMs: 0 });
  await follows(member, pairs);
  const { position } = pairs;
  // In all shards: this node leads some of them.
  const later = [..."cdefghij"].map((name) => write(`k${name}`, position + 1, "\x3ec"));
  await pairs.archive.log(position, position + 5, later);
  const { scheduler, clock, soon } = member;
  await scheduler.until(clock.sleep(5_000));
  const view = await scheduler.until(standbyOf(member).view(soon));
  match(view?.waiting ?? "", /newer release/);
  equal(view?.position, position);
  deepEqual(member.fatal, []);
});

/** A shard that takes imports, without a group. */
class BareShard {
  readonly applied = new AppliedStore();
  following: Following | undefined = nothingFollowed;
  abandoned: AbandonedSpan | undefined;
  #version = 1_000;

  take(command: ImportCommand): AppliedResult {
    const { following, abandoned, applied: { applier, horizons } } = this;
    const base = ++this.#version;
    const payload = buildEntry({ base }, [{ command }]);
    const outcome = applier.apply(payload, { base, horizons, following, abandoned });
    ({ following: this.following, abandoned: this.abandoned } = outcome);
    this.applied.horizons = outcome.horizons;
    return outcome.results[0];
  }
}

type BareConfig = Partial<ReplayContext> & Pick<ReplayContext, "store" | "scratch" | "clock"> & {
  /** Receives the commands for the meta group. */
  readonly committed?: MetaCommand[];
  onImport?(): void;
};

const bareState = { from: url, past: folder.slice(0, -1), delayMs: 0, isEnding: false, until: 400 };

/** Returns the context of the second worker of some shards. */
function bareContext(
  shards: readonly BareShard[],
  { onImport, committed = [], ...given }: BareConfig,
): ReplayContext {
  const node = {
    replay: bareState satisfies StandbyState,
    config: { identity: { clusterId: "ab" }, machine: { state: emptyMetaState } },
    commit: (command: MetaCommand) => Promise.resolve(void committed.push(command)),
  };
  return {
    mark: { version: 20 },
    node: node as unknown as ReplayContext["node"],
    source: bareState,
    archive: given.store,
    historyBytesMax: Infinity,
    worker: 2,
    importSizeBytes: 524_288,
    map: new ShardMap(shards.length, { kind: "whole" }),
    shards: shards.map((shard) => ({
      replica: {
        get following() {
          return shard.following;
        },
        get abandoned() {
          return shard.abandoned;
        },
        versionNow: 2_000,
        horizons: noHorizons,
        assignVersionsAbove: () => {},
      },
      catchUp: () => Promise.resolve(),
      leader: {
        runStep: ({ encode }) => {
          const out = new ByteWriter();
          encode(out);
          const { command } = decodeCommand(out.copy(), 0, out.length);
          if (command.kind !== "import") throw new Error(`It is ${command.kind}`);
          onImport?.();
          return Promise.resolve(shard.take(command));
        },
      },
    })),
    calls: { retry: (attempt) => attempt() },
    data: localData(shards[0].applied.store, {
      clock: given.clock,
      replicaOf: () => ({ store: shards[0].applied.store, following: shards[0].following }),
    }),
    oracle: undefined,
    signal: new AbortController().signal,
    status: new ReplayStatus(silentLogger),
    pace: new ReplayPace(given.clock),
    ...given,
  };
}

/** Replays all that the archive has. A shard without history stays so, as in a restore. */
async function replayAll(shard: BareShard, config: BareConfig): Promise<void> {
  const context = bareContext([shard], config);
  const imports = new ShardImports(context);
  const steps = new ReplaySteps(context, imports);
  await imports.claimShards();
  if (imports.shardsKeepHistory) await imports.enableHistory();
  while (await steps.advance(bareState, { replayed: await imports.readPosition(), limit: 400 }));
}

Deno.test("ArchiveFollower ends a release that the worker before it goes on with", async () => {
  const { store, scratch, clock } = new TestArchive();
  const shards = [new BareShard(), new BareShard()];
  const before = { kind: "import", worker: 1, writes: [] } as const;
  for (const shard of shards) shard.take({ ...before, number: 1, from: 0, to: 100, end: "step" });
  const committed: MetaCommand[] = [];
  const context = bareContext(shards, {
    store,
    scratch,
    clock,
    committed,
    onImport() {
      // The release of the worker before it was on its way.
      shards[0].take({ ...before, number: 2, from: 100, to: 900, end: "release" });
    },
  });
  await new ArchiveFollower(context).run();
  match(
    JSON.stringify(committed),
    /"step":"end","reason":"the cluster no longer follows an archive"/,
  );
  const abandoned = { after: 100, before: 901 };
  deepEqual(shards.map((shard) => shard.abandoned), [abandoned, abandoned]);
});

Deno.test("ArchiveFollower shows no history with holes in a step that another worker has begun", async () => {
  const archive = new TestArchive();
  await archive.log(100, 200, [write("ka", 120), write("ka", 150)]);
  for (const isBegun of [false, true]) {
    const shard = new BareShard();
    const before = { kind: "import", worker: 1 } as const;
    shard.take({ ...before, number: 1, from: 0, to: 100, end: "step", writes: [] });
    // Its way led over a backup.
    const writes = [write("a", 150)];
    if (isBegun) shard.take({ ...before, number: 2, from: 100, to: 200, end: "none", writes });
    await replayAll(shard, archive);
    deepEqual(
      [shard.applied.story("a"), shard.applied.horizons.userVersion],
      isBegun ? [["150 delete"], 200] : [["120 delete", "150 delete"], 0],
    );
  }
});

/** Replays until a shard is at the version 400. Returns the versions of its change records. */
async function replayHistory(shard: BareShard, config: BareConfig): Promise<unknown[]> {
  await replayAll(shard, config);
  const commits = changesOf(shard.applied.store, { after: 0, through: 400 });
  return Array.from(commits, (commit) => commit?.version);
}

const withHistory = { kind: "import", worker: 1, writes: [], historyFrom: 100 } as const;

Deno.test("ArchiveFollower repeats a step through a backup only if the log does not reach its target", async () => {
  for (const hasGap of [false, true]) {
    const archive = new TestArchive();
    await archive.log(100, 200, [write("ka", 150)]);
    if (!hasGap) await archive.log(200, 300, [write("ka", 250)]);
    await archive.backup({ from: 100, to: 300 }, [{ level: 1, writes: [write("ka", 250)] }]);
    await archive.log(300, 400, [write("ka", 350)]);
    const shard = new BareShard();
    shard.take({ ...withHistory, number: 1, from: 0, to: 100, end: "step" });
    shard.take({ ...withHistory, number: 2, from: 100, to: 300, end: "none" });
    deepEqual(await replayHistory(shard, archive), hasGap ? [350] : [150, 250, 350]);
    equal(shard.following?.historyFrom, hasGap ? 300 : 100);
  }
});

Deno.test("ArchiveFollower keeps the newest history of a long step, wherever that is interrupted", async () => {
  const archive = new TestArchive();
  for (const from of [100, 200, 300]) {
    await archive.log(from, from + 100, [write("ka", from + 20), write("ka", from + 50)]);
  }
  for (const failingImport of [4, 5]) {
    const shard = new BareShard();
    shard.take({ ...withHistory, number: 1, from: 0, to: 100, end: "step" });
    let count = 0;
    const onImport = (): void => {
      if (++count === failingImport) throw new Error("Interrupted");
    };
    await rejects(
      replayHistory(shard, { ...archive, historyBytesMax: 1, onImport }),
      /Interrupted/,
    );
    // By its own limit, the next worker would keep everything.
    deepEqual(await replayHistory(shard, { ...archive, worker: 3 }), [320, 350]);
    deepEqual(shard.applied.story("a"), ["250 delete", "320 delete", "350 delete"]);
    deepEqual([shard.following?.historyFrom, shard.applied.horizons.userVersion], [300, 300]);
  }
});

/** Opens a new cluster in the world of another one, with a way to its archive. */
function openBeside(
  { world, store }: Pick<ArchivedCluster, "world" | "store">,
  { names = ["s"], image, isStandby = true, ...given }: {
    readonly names?: readonly string[];
    readonly image?: ReturnType<SimMember["kill"]>;
    readonly isStandby?: boolean;
    readonly shardCount?: number;
    readonly segmentSizeBytes?: number;
    readonly archives?: readonly ArchiveTarget[];
  } = {},
): Promise<SimMember[]> {
  const follow = isStandby ? { url, delayMs: 0 } : undefined;
  const standby = { openArchive: () => Promise.resolve({ store }), follow };
  const options = { ...given, founders: foundersOf(names), standby, memtableSizeBytesMax: 2_048 };
  return world.scheduler.until(
    Promise.all(names.map((name) => SimMember.open(world, name, image, options))),
  );
}

/** Reads until a standby has the end of a history. All that it shows before must have been true. */
async function followsHistory(member: SimMember, history: DeclaredHistory): Promise<void> {
  const { node, scheduler, clock } = member;
  for (let count = 0; count < 2_000; count++) {
    await scheduler.until(clock.sleep(50));
    const { version = 0 } = await seen(member) ?? {};
    if (version < history.moments[0].version) continue;
    const found = await scheduler.until(keysOf(node));
    deepEqual(found.keys, history.at(found.version).keys);
    if (found.version >= history.last.version) return;
  }
  throw new Error("The node does not get to the end of the archive");
}

Deno.test(
  "ArchiveFollower brings drops and declarations, and a promotion ends with whole indexes",
  withShare(1, async (share) => {
    for (const seed of share.of(numbersTo(200))) {
      await using cluster = await protect(await ArchivedCluster.open(["a"], { shardCount: 2 }));
      const history = new DeclaredHistory(cluster, seed);
      await history.go(15);
      await history.job("full");
      const shardCount = 1 + seed % 3;
      let [member] = await openBeside(cluster, { shardCount });
      const restart = async () =>
        [member] = await openBeside(cluster, { shardCount, image: member.kill() });
      for (let round = 0; round < 4; round++) {
        await history.go(10);
        await cluster.run(seed * 7 % 2_000);
        if (round % 2 === 0) await restart();
        await followsHistory(member, history);
      }
      await history.put("e/2026-11-01/last", { n: 1 });
      await history.declare({ action: "create_index", prefix: "e/", fields: "n", isUnique: false });
      await followsHistory(member, history);
      done(
        await member.scheduler.until(standbyOf(member).promote({ ...member.soon, force: true })),
      );
      if (seed % 2 === 0) {
        while (member.node.database.abandoned === undefined) await cluster.run(1);
        await restart();
      }
      equal(await ended(member), "the cluster no longer follows an archive");
      await member.scheduler.until(hasMoment(member.node, history.last));
      deepEqual(member.fatal, []);
      member.kill();
    }
  }),
);

Deno.test("ArchiveFollower has a drop at its version, and the catalog of a full backup behind a gap", async () => {
  await using cluster = await protect(await ArchivedCluster.open(["a"], { retentionMs: 0 }));
  const history = new DeclaredHistory(cluster, 1);
  const index = { prefix: "e/", fields: "n" };
  await history.declare({ action: "create_index", ...index, isUnique: false });
  await history.put("f/1", { n: 1 });
  const [member] = await openBeside(cluster, { shardCount: 2 });
  await followsHistory(member, history);
  await history.put("e/1", { n: 1 });
  await history.declare({ action: "drop", prefix: "e/" });
  await history.put("e/2", { n: 1 });
  await followsHistory(member, history);
  for (const { version, keys } of history.moments.slice(2)) {
    deepEqual((await member.scheduler.until(keysOf(member.node, version))).keys, keys);
  }
  const image = member.kill();
  await history.declare({ action: "drop_index", ...index });
  await history.declare({ action: "drop", prefix: "f/" });
  for (const unit of ["day", "year"] as const) {
    // So the journal forgets the index.
    await cluster.run(15_000);
    await history.declare({ action: "set_partitions", prefix: "e/", unit, keepMicros: 0 });
  }
  const { to } = await history.job("full") as { to: number };
  for (const segment of await cluster.store.segments(cluster.state().past)) {
    if (segment.to < to) await cluster.store.delete(segmentName(segment));
  }
  const [again] = await openBeside(cluster, { shardCount: 2, image });
  await followsHistory(again, history);
  const catalog = await again.scheduler.until(again.node.database.catalog(again.soon));
  deepEqual(declaredIn(catalog), { indexes: [], rules: history.last.rules });
  again.kill();
});

// Guarantee: BAK-2
Deno.test("ArchiveFollower ends a restore with whole indexes, and with rules that drop nothing", async () => {
  await using cluster = await protect(await ArchivedCluster.open());
  const history = new DeclaredHistory(cluster, 1);
  await history.declare({
    action: "set_partitions",
    prefix: "e/",
    unit: "day",
    keepMicros: centuryMicros,
  });
  await history.declare({ action: "create_index", prefix: "e/", fields: "n", isUnique: false });
  for (let n = 0; n < 9; n++) await history.put(`e/2026-11-01/${n}`, { n });
  const until = await history.declare({ action: "drop", prefix: "e/2026-11-01" }) - 1;
  await history.declare({ action: "drop_index", prefix: "e/", fields: "n" });
  await cluster.run(3_000);
  const members = await openBeside(cluster, { names: ["s", "t"], shardCount: 3, isStandby: false });
  const [member, { node, scheduler }] = members;
  done(await scheduler.until(standbyOf(member).follow({ from: url, until }, member.soon)));
  for (const one of members) {
    match(String(await ended(one)), /an archive; old partitions of "e\/" stay .* 36500d$/);
  }
  await scheduler.until(hasMoment(node, paused(history.at(until))));
  for (const one of members) one.kill();
});

Deno.test("A promoted standby keeps the array paths of its indexes", async () => {
  await using cluster = await protect(await ArchivedCluster.open());
  const [member] = await openBeside(cluster, { shardCount: 2 });
  const { node, scheduler } = member;
  await commit(cluster, createIndex("u/", "tags.0", true));
  await commit(cluster, createIndex("u/", "sizes.name,sizes.code", true));
  const sizes = [{ name: "S", code: 1 }, { name: "M", code: 2 }];
  await commit(cluster, putJson("u/a", { tags: ["x", "y"], sizes }));
  await cluster.run(3_000);
  done(await scheduler.until(standbyOf(member).promote({ ...member.soon, force: true })));
  await ended(member);
  const put = async (value: object) =>
    told(await scheduler.until(node.database.run(putJson("u/b", value), member.soon)));
  equal(await put({ tags: ["x"] }), "u/a");
  equal(await put({ sizes: [{ name: "M", code: 2 }] }), "u/a");
  equal(await put({ tags: ["y", "x"], sizes: [{ name: "S", code: 2 }] }), "committed");
  deepEqual((await scheduler.until(node.checkIndexes())).faults, []);
  member.kill();
});

Deno.test("A promoted standby keeps an index that ignores case", async () => {
  await using cluster = await protect(await ArchivedCluster.open());
  const [member] = await openBeside(cluster, { shardCount: 2 });
  const { node, scheduler } = member;
  await commit(cluster, putJson("u/a", { mail: "Åda" }));
  await commit(cluster, createIndex("u/", "nocase(mail)", true));
  await cluster.run(3_000);
  done(await scheduler.until(standbyOf(member).promote({ ...member.soon, force: true })));
  await ended(member);
  const result = await scheduler.until(
    node.database.run(putJson("u/b", { mail: "åDA" }), member.soon),
  );
  equal(told(result), "u/a");
  deepEqual((await scheduler.until(node.checkIndexes())).faults, []);
  member.kill();
});

Deno.test("ArchiveFollower ends a restore once the builds of unique indexes have ended, well or not", async () => {
  await using cluster = await protect(await ArchivedCluster.open());
  await commit(cluster, setUsers({ "a/x": 1, "b/x": 2 }));
  await buildUnique(cluster);
  const until = await commit(cluster, createIndex("u/", "/3", true));
  await cluster.run(3_000);
  const [member] = await openBeside(cluster, { shardCount: 3, isStandby: false });
  const { node: { database }, scheduler } = member;
  done(await scheduler.until(standbyOf(member).follow({ from: url, until }, member.soon)));
  await ended(member);
  const { indexes } = await scheduler.until(database.catalog(member.soon));
  deepEqual(indexes.map(({ clash }) => clash?.toSorted()), [undefined, ["u/a/x", "u/b/x"]]);
  equal(told(await scheduler.until(database.run(putUser("c", 2), member.soon))), "u/b/x");
  member.kill();
});

Deno.test("ArchiveFollower ends a restore only after its index builds", async () => {
  await using cluster = await protect(await ArchivedCluster.open());
  for (let batch = 0; batch < 30; batch++) {
    const ids = Array.from({ length: 100 }, (_, at) => 100 * batch + at);
    await commit(cluster, setUsers(Object.fromEntries(ids.map((id) => [id, id]))));
  }
  const until = await commit(cluster, createIndex("u/", "/2", true));
  await cluster.run(3_000);
  const [member] = await openBeside(cluster, {
    shardCount: 2,
    isStandby: false,
    segmentSizeBytes: 1_048_576,
  });
  const { node: { database }, scheduler } = member;
  done(await scheduler.until(standbyOf(member).follow({ from: url, until }, member.soon)));
  // A simulated build is shorter than the polling interval of `ended`.
  const hasEnded = () =>
    member.node.cluster.events({ limit: 100 }).some(({ reason }) =>
      reason.includes("no longer follows")
    );
  for (let step = 0; step < 50_000 && !hasEnded(); step++) {
    await scheduler.until(member.clock.sleep(0.1));
  }
  equal(hasEnded(), true);
  const { indexes } = await scheduler.until(database.catalog(member.soon));
  deepEqual(indexes.map(isBeingBuilt), [false]);
  member.kill();
});

Deno.test("ArchiveFollower brings links, also behind a gap, and each promotion begins a past", async () => {
  await using cluster = await protect(await ArchivedCluster.open(["a"], { shardCount: 2 }));
  const history = await LinkedHistory.begin(cluster, 1);
  await history.go(15);
  const store = new TestStore();
  const flags = { keepMs: 1e9, keepFullCount: 1 };
  const archives = [{ target, store, everyMs: 1_000, backlogBytesMax: 2 ** 30, flags }];
  const [first] = await openBeside(cluster, { shardCount: 3, archives });
  await cluster.run(4_000);
  const image = first.kill();
  await history.go(25);
  const { to } = await new DeclaredHistory(cluster, 1).job("full") as { to: number };
  for (const segment of await cluster.store.segments(cluster.state().past)) {
    if (segment.to < to) await cluster.store.delete(segmentName(segment));
  }
  await history.go(5);
  const [second] = await openBeside(cluster, { shardCount: 3, archives, image });
  const promoted = async (member: SimMember) => {
    await cluster.run(4_000);
    done(await member.scheduler.until(standbyOf(member).promote({ ...member.soon, force: true })));
    await ended(member);
    return await treesOf(member);
  };
  await using once = await promoted(second);
  await using truth = await treesOf(cluster.member());
  await cluster.until(() => second.node.archives.status(target)?.isProtected === true);
  const [third] = await openBeside({ world: cluster.world, store }, { names: ["t"] });
  await using twice = await promoted(third);
  const pasts = twice.links?.pasts ?? [];
  for (const [place, trees] of [once, twice].entries()) {
    const { after, identity } = pasts[place + 1];
    deepEqual(trees.at(after), truth.at(after));
    deepEqual([trees.links?.pasts, trees.links?.isRestored], [pasts.slice(0, place + 2), true]);
    notEqual(identity, pasts[place].identity);
  }
  for (const member of [second, third]) member.kill();
});

Deno.test("ArchiveFollower renews no linked key", async () => {
  await using cluster = await protect(await ArchivedCluster.open());
  const { last: until } = await LinkedHistory.begin(cluster, 1);
  await cluster.run(3_000);
  const [member] = await openBeside(cluster, { isStandby: false });
  const request = { from: url, until, renewsTtl: true };
  done(await member.scheduler.until(standbyOf(member).follow(request, member.soon)));
  await ended(member);
  await using trees = await treesOf(member);
  await using truth = await treesOf(cluster.member());
  const [[unlinked, ...linked], [then, ...others]] = [trees.at(until), truth.at(until)];
  deepEqual(linked, others);
  notEqual(unlinked, then);
  member.kill();
});
