import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import type { PeerObserver } from "../../../consensus/peers/channel.ts";
import {
  Neighbours,
  type NodeReport,
  type ShardReport,
} from "../../../sharding/router/neighbours.ts";
import { Scheduler } from "../../sim/time/scheduler.ts";
import { SimClock } from "../../sim/time/sim_clock.ts";
import { SetView } from "../shard/rpc/call_fixture.ts";

/** Nodes 1 and 2, which hear each other unless that is switched off. They are not started. */
function pair() {
  const scheduler = new Scheduler();
  const clock = new SimClock(scheduler);
  const handlers = new Map<number, (question: never) => Promise<unknown>>();
  const wire = { silentSinceMs: Infinity, callCount: 0, reportCount: 0 };
  const observers: PeerObserver[] = [];
  const open = (nodeId: number) => {
    const told = { report: {} as Partial<NodeReport>, led: [] as number[], newsCount: 0 };
    const neighbours = new Neighbours({
      ...{ nodeId, clock, metaGroup: new SetView(1), dataNodes: () => [1, 2] },
      calls: {
        handle: (_kind, _group, handler) =>
          void handlers.set(nodeId, (question) => handler(question, { deadlineMs: Infinity })),
        async atNode(to, { question }) {
          wire.callCount++;
          if (Object.hasOwn(question as object, "report")) wire.reportCount++;
          if (wire.silentSinceMs < Infinity) throw new Error("It is lost");
          return await handlers.get(to)?.(question as never) as never;
        },
      },
      channel: {
        isConnected: () => true,
        onPeer: (observer) => void observers.push(observer),
        heardAtMs: () => Math.min(clock.monotonicMs(), wire.silentSinceMs),
      },
      report: () => ({
        shards: [],
        isWatched: false,
        writtenBytes: 0,
        isFull: false,
        ...told.report,
      }),
      onLed: (_, shards) => told.led = shards.map(({ groupId }) => groupId),
      onNews: () => told.newsCount++,
    });
    return Object.assign(told, { neighbours });
  };
  const silence = () => wire.silentSinceMs = clock.monotonicMs();
  const reconnect = () => observers.forEach((observer) => observer.up?.(1));
  return { scheduler, wire, silence, reconnect, one: open(1), two: open(2) };
}

Deno.test("Neighbours holds everything after a start, until each node has told or has had a minute", async () => {
  for (const isTelling of [true, false]) {
    const { scheduler, one, two } = pair();
    one.neighbours.start();
    await scheduler.run(50_000);
    equal(one.neighbours.heldVersion, 1);
    if (isTelling) two.neighbours.start();
    await scheduler.run(isTelling ? 1_000 : 11_000);
    equal(one.neighbours.heldVersion, Infinity);
  }
});

Deno.test("Neighbours counts a hold at once, and for a minute after its node has fallen silent", async () => {
  const { scheduler, silence, one, two } = pair();
  for (const { neighbours } of [one, two]) neighbours.start();
  await scheduler.run(1_000);
  two.report = { heldVersion: 50 };
  two.neighbours.tell();
  equal(one.neighbours.heldVersion, 50);
  two.report = { heldVersion: 70 };
  await scheduler.run(1_000);
  silence();
  await scheduler.run(55_000);
  equal(one.neighbours.heldVersion, 70);
  await scheduler.run(10_000);
  equal(one.neighbours.heldVersion, Infinity);
});

Deno.test("Neighbours takes a silent node for no leader, and waits for it no longer", async () => {
  const { scheduler, silence, one, two } = pair();
  two.report = { shards: [{ groupId: 3 } as ShardReport], isFull: true };
  for (const { neighbours } of [one, two]) neighbours.start();
  const waiting = one.neighbours.whileThere(2, new Promise(() => {})).catch(({ code }) => code);
  await scheduler.run(5_000);
  const view = () => [one.led, one.neighbours.isFull, one.neighbours.isThere(2)];
  deepEqual([view(), await Promise.race([waiting, "waits"])], [[[3], true, true], "waits"]);
  silence();
  equal(await scheduler.until(waiting), "unreachable");
  deepEqual(view(), [[], false, false]);
  const last = one.neighbours.whileThere(2, new Promise(() => {}));
  one.neighbours.stop();
  await rejects(last, { code: "stopped" });
});

Deno.test("Neighbours repeats a changed report for a second, and then mostly sends a short note", async () => {
  const { scheduler, wire, reconnect, two } = pair();
  const sentIn = async (durationMs: number) => {
    Object.assign(wire, { callCount: 0, reportCount: 0 });
    await scheduler.run(durationMs);
    return [wire.callCount, wire.reportCount];
  };
  two.neighbours.start();
  deepEqual([await sentIn(1_000), await sentIn(4_000)], [[4, 4], [16, 2]]);
  two.report = { heldVersion: 50 };
  deepEqual([await sentIn(1_000), await sentIn(500)], [[4, 4], [2, 0]]);
  reconnect();
  deepEqual(await sentIn(1_000), [4, 4]);
});

Deno.test("Neighbours restores the shards of a silent node from its first short note", async () => {
  const { scheduler, wire, silence, one, two } = pair();
  two.report = { shards: [{ groupId: 3 } as ShardReport] };
  for (const { neighbours } of [one, two]) neighbours.start();
  await scheduler.run(2_000);
  silence();
  await scheduler.run(2_000);
  deepEqual(one.led, []);
  Object.assign(wire, { silentSinceMs: Infinity, reportCount: 0 });
  await scheduler.run(250);
  deepEqual([one.led, wire.reportCount], [[3], 0]);
});

Deno.test("Neighbours.applied() tells a node that watches at once, but not of every entry", async () => {
  const { scheduler, wire, one, two } = pair();
  for (const { neighbours } of [one, two]) neighbours.start();
  one.neighbours.tell();
  two.neighbours.applied(1, true);
  equal(one.neighbours.newestVersion, 0);
  one.report = { isWatched: true };
  one.neighbours.tell();
  wire.callCount = 0;
  for (let version = 2; version <= 100; version++) two.neighbours.applied(version, true);
  equal(one.neighbours.newestVersion, 2);
  await scheduler.run(20);
  deepEqual([one.neighbours.newestVersion, one.newsCount], [100, 2]);
  ok(wire.callCount <= 2);
});

Deno.test("Neighbours.writtenBytes counts from the first report, and over a restart of the other", () => {
  const { one, two } = pair();
  two.neighbours.start();
  const counts = [1_000, 1_300, 0, 50].map((writtenBytes) => {
    two.report = { writtenBytes };
    two.neighbours.tell();
    return one.neighbours.writtenBytes;
  });
  deepEqual(counts, [0, 300, 300, 350]);
});
