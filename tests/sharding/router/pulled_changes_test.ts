import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { ShardError } from "../../../sharding/shard/model/errors.ts";
import { PulledChanges } from "../../../sharding/router/pulled_changes.ts";
import type { Watch, WatchEvent } from "../../../sharding/shard/api/database.ts";
import { silentLogger } from "../../../storage/env/mod.ts";
import { Scheduler } from "../../sim/time/scheduler.ts";
import { SimClock } from "../../sim/time/sim_clock.ts";
import { putText } from "../../support/sharding/entry_building.ts";
import { keys, setAll, text } from "../resharding/resharded_cluster.ts";
import {
  commit,
  eventsThrough,
  keysIn,
  moveTo,
  place,
  placedCluster,
  settle,
  textOf,
  unplacedCluster,
  watchAt,
} from "./placed_cluster.ts";

const lineOf = ({ version, key, value }: WatchEvent) => `${version} ${key} ${textOf(value)}`;

/** Takes the events of a watch as they come, until it is closed. */
function follow(watch: Watch): string[] {
  const lines: string[] = [];
  const take = async () => {
    for (let batch = await watch.next(); batch !== undefined; batch = await watch.next()) {
      if (batch.kind === "events") lines.push(...batch.events.map(lineOf));
      if (batch.kind === "reset") lines.push("reset");
    }
  };
  take().catch((error) => lines.push(String(error)));
  return lines;
}

// Guarantee: AVL-3
Deno.test("A watch goes on over the placement, moves, a split and a merge, and one from the past tells the same", async () => {
  await using cluster = await unplacedCluster();
  const from = await setAll(cluster, "0");
  const watches: Watch[] = [];
  for (const name of cluster.names) watches.push(await watchAt(cluster, name, { from }));
  const told = watches.map(follow);
  const written: string[] = [];
  let isOver = false;
  const write = async () => {
    const member = cluster.member("b");
    for (let count = 0; !isOver; await member.clock.sleep(count % 4 === 0 ? 200 : 0)) {
      const key = keys[count++ % keys.length];
      const result = await member.node.database.run(putText(key, `${count}`), member.soon);
      ok(result.outcome === "committed");
      written.push(`${result.version} ${key} ${count}`);
    }
  };
  const writing = write();
  // It fails once the nodes close, if the test has failed before.
  writing.catch(() => {});
  await place(cluster, ["b", "c"]);
  await settle(cluster, { kind: "split", shard: 1 });
  await moveTo(cluster, 3, "a");
  await settle(cluster, { kind: "merge", shards: [4, 2] });
  isOver = true;
  await cluster.world.scheduler.until(writing);
  watches.push(await watchAt(cluster, "c", { from }));
  told.push(follow(watches[3]));
  await cluster.run(1_000);
  for (const lines of told) deepEqual(lines, written);
  for (const watch of watches) watch.close();
});

Deno.test("PulledChanges gives each of many watches its own keys, with previous values if it asks", async () => {
  await using cluster = await placedCluster();
  const from = await setAll(cluster, "0");
  const middle = await setAll(cluster, "1");
  // More ranges than a question names.
  const requests = keys.flatMap((start) => [
    { range: { start, end: `${start}\0` }, from, withPrevious: true },
    { range: { start, end: `${start}~` }, from: middle, withPrevious: false },
  ]);
  const watches: Watch[] = [];
  for (const request of requests) watches.push(await watchAt(cluster, "a", request));
  await setAll(cluster, "2");
  const batches = await cluster.world.scheduler.until(
    Promise.all(watches.map((one) => one.next())),
  );
  deepEqual(
    batches.map((batch) =>
      batch?.kind === "events" &&
      batch.events.map(({ key, previous, value }) => [key, textOf(previous), textOf(value)])
    ),
    keys.flatMap((key) => [[[key, "0", "1"], [key, "1", "2"]], [[key, undefined, "2"]]]),
  );
  for (const watch of watches) watch.close();
});

Deno.test("PulledChanges tells of keys that expire, and of progress, while nobody writes", async () => {
  await using cluster = await placedCluster();
  const { scheduler } = cluster.world;
  const watch = await watchAt(cluster, "a", { withPrevious: true, progressMs: 10_000 });
  const [[first], [second]] = [keysIn(cluster, 0), keysIn(cluster, 1)];
  await commit(cluster, { kind: "put", key: first, value: text("late", 2_000_000) });
  const version = await commit(cluster, {
    kind: "put",
    key: second,
    value: text("soon", 1_000_000),
  });
  const events = await eventsThrough(cluster, watch, version + 1_500_000);
  deepEqual(events.map(({ kind, key, previous }) => [kind, key, textOf(previous)]), [
    ["set", first, undefined],
    ["set", second, undefined],
    ["expire", second, "soon"],
    ["expire", first, "late"],
  ]);
  watch.close();
  const idle = await watchAt(cluster, "a", { progressMs: 300 });
  for (let before = idle.version, count = 0; count < 3; before = idle.version, count++) {
    const batch = await scheduler.until(idle.next());
    ok(batch?.kind === "progress" && batch.version > before, JSON.stringify(batch));
  }
  equal(cluster.member().node.statistics().watch.laggingCount, 0);
  idle.close();
});

Deno.test("PulledChanges gives no commit of one shard before the older ones of another", async () => {
  await using cluster = await placedCluster();
  const from = await setAll(cluster, "0");
  const [[large], [small]] = [keysIn(cluster, 0), keysIn(cluster, 1)];
  const versions: number[] = [];
  // The first shard tells a part at a time, and the second all at once.
  for (let count = 0; count < 40; count++) {
    versions.push(await commit(cluster, putText(large, "x".repeat(15_000))));
    versions.push(await commit(cluster, putText(small, "x")));
  }
  // The node hears of all of them before its first round.
  await cluster.run(500);
  const watch = await watchAt(cluster, "a", { from });
  const events = await eventsThrough(cluster, watch, Math.max(...versions));
  deepEqual(events.map(({ version }) => version), versions);
  watch.close();
});

Deno.test("A watch is reset if VACUUM has passed it while its node was away, and new ones are sound", async () => {
  await using cluster = await placedCluster({ retentionMs: 100 });
  const { hub, scheduler } = cluster.world;
  const old = await setAll(cluster, "0");
  const [first] = keysIn(cluster, 0);
  const ended = await watchAt(cluster, "a", { from: old });
  // The others forget the holds of a node that is away for over a minute.
  hub.isolate("a");
  for (const waitMs of [61_000, 1_500, 1_500]) {
    await cluster.run(waitMs);
    await cluster.member("b").put(first, "1");
  }
  hub.heal();
  await cluster.run(3_000);
  await rejects(ended.next(), { code: "no_leader" });
  const stale = await watchAt(cluster, "a", { from: ended.version });
  const sound = [await watchAt(cluster, "a"), await watchAt(cluster, "a")];
  const version = await commit(cluster, putText(first, "2"));
  const batches = await scheduler.until(Promise.all([stale, ...sound].map((one) => one.next())));
  deepEqual(
    batches.map((batch) =>
      batch?.kind === "events" ? batch.events.map(lineOf) : batch?.kind === "reset" && batch.reason
    ),
    ["vacuumed", ...sound.map(() => [`${version} ${first} 2`])],
  );
  for (const watch of sound) watch.close();
});

Deno.test("PulledChanges fails the watches whose versions are gone, and no other of their round", async () => {
  const scheduler = new Scheduler();
  const ask = (_: unknown, { after, through }: { after: number; through: number }) =>
    after < 50
      ? Promise.reject(new ShardError("version_vacuumed", "It is gone"))
      : Promise.resolve({ events: [{ kind: "set", key: "k", version: 90 }], through });
  const shards = [{ ask, leaderId: 1 }] as never;
  const told = new Map<number, unknown>();
  const changes = new PulledChanges({
    ...{ clock: new SimClock(scheduler), logger: silentLogger, oracle: {} as never },
    shardsOf: () => shards,
    newestVersion: () => 100,
    onWatched() {},
    onFatal: (error) => told.set(0, error),
  });
  for (const after of [70, 10, 50, 49, 60]) {
    changes.want({
      ...{ range: {}, withPrevious: false, after },
      isWanted: () => !told.has(after),
      isProgressDue: () => false,
      take: ({ events }) => told.set(after, events.length),
      fail: () => told.set(after, "failed"),
    });
  }
  await scheduler.run(1_000);
  await scheduler.until(changes.stop());
  deepEqual(Object.fromEntries(told), { 10: "failed", 49: "failed", 50: 1, 60: 1, 70: 1 });
});

Deno.test("A watch of one key goes on while another watch waits for a shard that is away", async () => {
  await using cluster = await placedCluster();
  await setAll(cluster, "0");
  const [[key], [other]] = [keysIn(cluster, 0), keysIn(cluster, 1)];
  const watch = await watchAt(cluster, "a", { range: { start: key, end: `${key}\0` } });
  const second = await watchAt(cluster, "a", { range: { start: other, end: `${other}\0` } });
  cluster.kill("c");
  await cluster.run(3_000);
  const ended = rejects(async () => {
    while (await second.next());
  }, { code: "no_leader" });
  for (let count = 0; count < 5; count++) {
    const version = await commit(cluster, putText(key, "1"));
    await cluster.run(300);
    // The clock is simulated. Held up, the watch would wait for a round that times out.
    const { clock } = cluster.member();
    const startMs = clock.monotonicMs();
    equal((await eventsThrough(cluster, watch, version)).length, 1);
    ok(clock.monotonicMs() - startMs < 1_000);
    await cluster.run(2_000);
  }
  await ended;
});
