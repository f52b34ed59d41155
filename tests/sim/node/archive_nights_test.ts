import { deepEqual, equal, ok } from "node:assert/strict";
import { expireTimelines } from "../../../storage/mod.ts";
import { segmentsIn } from "../../../storage/archive/segment.ts";
import { restorableSpansOf } from "../../../storage/archive/restorable_spans.ts";
import { restoredState } from "../../support/restored_state.ts";
import { ArchivedCluster, target, TestStore } from "../../server/backup/archive_fixture.ts";
import { SimMember } from "../../sharding/cluster/sim_members.ts";

const names = ["a", "b", "c"];
const dayMs = 86_400_000;
const decoder = new TextDecoder();

/** Writes and deletes few keys again and again, and knows what they were at each version. */
class History {
  readonly #cluster: ArchivedCluster;
  readonly #state = new Map<string, string>();
  /** Texts by key, as of each version. */
  readonly states = new Map<number, ReadonlyMap<string, string>>();
  #count = 0;

  constructor(cluster: ArchivedCluster) {
    this.#cluster = cluster;
  }

  /** Makes some commits at a node. */
  async go(name: string, commitCount: number): Promise<void> {
    const { world: { scheduler } } = this.#cluster;
    for (let at = 0; at < commitCount; at++) {
      const key = `k${++this.#count % 5}`;
      const text = this.#count % 3 === 0 ? undefined : `${this.#count}`;
      const { node, clock } = this.#cluster.member(name);
      const value = { bytes: new TextEncoder().encode(text), contentType: "text/plain" };
      const result = await scheduler.until(
        node.database.run(
          text === undefined ? { kind: "delete", key } : { kind: "put", key, value },
          { deadlineMs: clock.monotonicMs() + 60_000 },
        ),
      );
      ok(result.outcome === "committed", result.outcome);
      if (text === undefined) this.#state.delete(key);
      else this.#state.set(key, text);
      this.states.set(result.version, new Map(this.#state));
    }
  }

  /** Restores to each version that can be had. Returns the oldest of them. */
  async judge(): Promise<number> {
    const { store, world: { scheduler } } = this.#cluster;
    const { past } = this.#cluster.state([...this.#cluster.members.keys()][0]);
    const { clock } = [...this.#cluster.members.values()][0];
    const folder = `${past}/`;
    const work = async () => {
      const reach = restorableSpansOf(
        segmentsIn((await store.list(folder)).map(({ name }) => name)),
      );
      let oldest = Infinity;
      for (const [version, state] of this.states) {
        if (!reach.some(({ from, to }) => from <= version && version <= to)) continue;
        oldest = Math.min(oldest, version);
        const { values } = await restoredState({ store, folder, clock }, version);
        const found = [...values].filter(([key]) => key.startsWith("k"))
          .map(([key, { bytes }]) => [key, decoder.decode(bytes)]).sort();
        deepEqual(found, [...state].sort(), `the state at ${version}`);
      }
      const newest = Math.max(...this.states.keys());
      ok(reach.some(({ from, to }) => from <= newest && newest <= to), JSON.stringify(reach));
      return oldest;
    };
    return await scheduler.until(work());
  }

  /** Waits until the newest commit is in the archive, behind a full backup. */
  async archived(): Promise<void> {
    const newest = Math.max(...this.states.keys());
    const isThere = () =>
      [...this.#cluster.members.values()].some(({ node }) => {
        const status = node.archives.status(target);
        return status?.isProtected === true && status.state.position >= newest;
      });
    await this.#cluster.until(isThere, 300_000);
  }
}

/** Starts one node after the other anew, with the archive. */
async function restartAll(cluster: ArchivedCluster, history: History): Promise<void> {
  for (const [place, name] of names.entries()) {
    const image = cluster.kill(name);
    await cluster.start([[name, image]]);
    await history.go(names[(place + 1) % names.length], 5);
  }
}

Deno.test("an archive is whole though a leader is lost in the second after it was switched on", async () => {
  await using cluster = ArchivedCluster.closed(names, { retentionMs: 1 });
  await cluster.start(names.map((name) => [name, undefined]), { isArchiving: false });
  const history = new History(cluster);
  await history.go("a", 20);
  await restartAll(cluster, history);
  await cluster.until(() => cluster.state("a") !== undefined);
  await cluster.run(300);
  const leader = names.find((name) => cluster.member(name).node.cluster.isDataLeader) ?? "a";
  const image = cluster.kill(leader);
  const other = names.find((name) => name !== leader) ?? "b";
  await history.go(other, 20);
  await cluster.start([[leader, image]]);
  await history.go(leader, 20);
  await history.archived();
  await history.go(leader, 20);
  await history.archived();
  await history.judge();
});

Deno.test("a rolling restart in the middle of a full backup does no harm", async () => {
  const store = new TestStore();
  await using cluster = await ArchivedCluster.open(names, { store, retentionMs: 1 });
  const history = new History(cluster);
  const begun = Promise.withResolvers<void>();
  let putCount = 0;
  store.beforePut = (name) => {
    if (!name.includes("/backup/") || ++putCount > 1) return;
    begun.resolve();
    // The process that has put it is gone before it is answered.
    return new Promise(() => {});
  };
  await history.go("a", 30);
  await cluster.world.scheduler.until(begun.promise, 120_000);
  await restartAll(cluster, history);
  await history.archived();
  // Moments before the first full backup cannot be had.
  await history.go("a", 10);
  await history.archived();
  await history.judge();
});

Deno.test("moments from before a clock was a year ahead for a minute stay, whatever expires", async () => {
  await using cluster = await ArchivedCluster.open(["a"]);
  const history = new History(cluster);
  await history.go("a", 10);
  await history.archived();
  await history.go("a", 10);
  await history.archived();
  const { clock, node } = cluster.member();
  const before = Math.max(...history.states.keys());
  clock.jump(365 * dayMs);
  await cluster.run(30_000);
  await history.go("a", 10);
  await cluster.run(30_000);
  clock.jump(-365 * dayMs);
  await history.go("a", 10);
  const { scheduler } = cluster.world;
  await scheduler.until(node.archives.run(target, "full"), 300_000);
  await history.archived();
  const { past } = cluster.state();
  const expired = await scheduler.until(
    expireTimelines({
      isSingleTimeline: true,
      store: cluster.store,
      clock,
      timeline: past,
      keepMs: dayMs,
      keepFullCount: 1,
    }),
  );
  const oldest = await history.judge();
  ok(oldest <= before, `${JSON.stringify(expired)} has left nothing before ${oldest}`);
});

// Guarantee: BAK-3
Deno.test("a node that starts with its clock a year ahead lets no moment expire", async () => {
  await using cluster = await ArchivedCluster.open(["a"]);
  const { scheduler } = cluster.world;
  const history = new History(cluster);
  const backUp = async (expireCount: number) => {
    await scheduler.until(cluster.member().node.archives.run(target, "full"), 300_000);
    await cluster.until(() => cluster.figures().jobs?.expire.successCount === expireCount, 300_000);
  };
  await cluster.until(() => cluster.status()?.jobs?.expire.successCount === 1);
  await history.go("a", 10);
  const [first] = history.states.keys();
  await history.archived();
  await backUp(2);
  await cluster.start([["a", cluster.kill("a")]], { clockAheadMs: 365 * dayMs });
  await cluster.until(() => cluster.status()?.jobs?.expire.successCount === 1, 300_000);
  await history.go("a", 10);
  ok(Math.max(...history.states.keys()) > first + 364 * dayMs * 1_000, "versions ran ahead");
  await history.archived();
  await backUp(2);
  equal(await history.judge(), first);
});

Deno.test("a node that is lost for good in the middle of a full backup does no harm", async () => {
  const store = new TestStore();
  let isBegun = false;
  store.beforePut = (name) => {
    if (!name.includes("/backup/") || isBegun) return;
    isBegun = true;
    return new Promise(() => {});
  };
  await using cluster = await ArchivedCluster.open(names, { store, retentionMs: 1 });
  const history = new History(cluster);
  await history.go("a", 30);
  await cluster.until(() => isBegun);
  const { name: lost } = await cluster.shipping();
  cluster.kill(lost);
  const other = names.find((name) => name !== lost) ?? "b";
  await history.go(other, 10);
  await history.archived();
  await history.go(other, 10);
  await history.archived();
  await history.judge();
});

Deno.test("every moment comes back while a member joins, and while the archiver is removed", async () => {
  await using cluster = await ArchivedCluster.open(names, { retentionMs: 1, shardCount: 2 });
  const history = new History(cluster);
  await history.go("a", 1);
  await history.archived();
  const { name: removed } = await cluster.shipping();
  const stays = names.find((name) => name !== removed) ?? "b";
  const { node, clock } = cluster.member(stays);
  const writeDuring = async <Result>(change: Promise<Result>): Promise<Result> => {
    let isOver = false;
    const changing = change.finally(() => isOver = true);
    while (!isOver) await history.go(stays, 1);
    // The groups change their members a moment after the table.
    for (let count = 0; count < 20; count++) {
      await history.go(stays, 1);
      await cluster.run(50);
    }
    return await changing;
  };
  await history.go(stays, 1);
  const first = Math.max(...history.states.keys());
  const joined = await writeDuring(SimMember.open(cluster.world, "d", undefined, { join: stays }));
  cluster.members.set("d", joined);
  const removal = { kind: "remove", name: removed, isForced: false } as const;
  const outcome = await writeDuring(
    node.cluster.run(removal, { deadlineMs: clock.monotonicMs() + 60_000 }),
  );
  ok(outcome.isDone, JSON.stringify(outcome));
  cluster.kill(removed);
  await history.archived();
  ok(await history.judge() <= first);
  deepEqual(cluster.events(stays), []);
});

Deno.test("a data disk that is always 92 % full is backed up, and its log has no gap", async () => {
  // The headroom for deletes is four memtables. Scaled down like the disk, it fits into the free 8 %.
  await using cluster = await ArchivedCluster.open(["a"], {
    retentionMs: 1,
    memtableSizeBytesMax: 8_192,
  });
  const { disk, node } = cluster.member();
  const history = new History(cluster);
  for (let count = 0; count < 100; count++) await cluster.put(`big ${count}`, "x".repeat(10_000));
  await cluster.until(() => cluster.status()?.isProtected === true);
  const freeBytes = Math.floor(disk.usedBytes() * 8 / 92);
  disk.freeSpaceBytes = () => freeBytes;
  for (const kind of ["full", "incremental", "differential"] as const) {
    await history.go("a", 10);
    await cluster.world.scheduler.until(node.archives.run(target, kind), 300_000);
  }
  await history.archived();
  deepEqual(cluster.events(), []);
  equal(await history.judge(), Math.min(...history.states.keys()));
});
