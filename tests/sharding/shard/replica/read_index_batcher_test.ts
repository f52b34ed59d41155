import { deepEqual, equal, notEqual, ok } from "node:assert/strict";
import type { CallHandler } from "../../../../consensus/peers/channel.ts";
import {
  ReadIndexBatcher,
  type SnapshotOracle,
} from "../../../../sharding/shard/replica/read_index_batcher.ts";
import { Scheduler } from "../../../sim/time/scheduler.ts";
import { SimClock } from "../../../sim/time/sim_clock.ts";

const mark = { mark: 7, index: 3 };

/** Returns a batcher that calls itself. Group 1 answers at once, 2 never, and 3 fails. Node 9 is older. */
function open(
  { oracle = {} }: { oracle?: Partial<SnapshotOracle> } = {},
): { batcher: ReadIndexBatcher; scheduler: Scheduler; clock: SimClock } {
  const scheduler = new Scheduler();
  const clock = new SimClock(scheduler);
  const handlers = new Map<string, CallHandler>();
  let version = 0;
  const batcher = new ReadIndexBatcher({
    clock,
    channel: {
      handle: (kind, handler) => void handlers.set(kind, handler),
      call(target, kind, body, options) {
        const answer = handlers.get(kind);
        ok(answer);
        return answer(target, body, options);
      },
    },
    oracle: {
      remoteId: 1,
      endorse: () => undefined,
      giveOne: () => Promise.resolve(++version),
      heard() {},
      ...oracle,
    },
  });
  for (const groupId of [1, 2, 3]) {
    batcher.serve({
      group: { groupId, isLeader: true, holdsLease: () => true },
      leader: {
        readIndexNow: () => groupId === 1 ? mark : undefined,
        readIndex: () => groupId === 2 ? new Promise(() => {}) : Promise.reject(new Error("lost")),
      },
    });
  }
  return { batcher, scheduler, clock };
}

Deno.test("ReadIndexBatcher answers a read although others wait, fail or name no shard", async () => {
  const { batcher, scheduler } = open();
  for (const target of ["key", 5]) {
    const [batch] = [2, 1, 3, 4].map((groupId) =>
      batcher.add({ groupId, leaderId: 1 }, target, Infinity)
    );
    const response = batch && await scheduler.until(batch.response);
    deepEqual(response?.marks, [undefined, mark, undefined, undefined]);
  }
});

Deno.test("ReadIndexBatcher adds no read to a batch that has left", async () => {
  const { batcher, scheduler, clock } = open();
  const first = batcher.add({ groupId: 2, leaderId: 1 }, 5, Infinity);
  await scheduler.until(clock.sleep(1));
  notEqual(batcher.add({ groupId: 1, leaderId: 1 }, 5, Infinity), first);
  await scheduler.until(clock.sleep(100));
});

Deno.test("ReadIndexBatcher does not give up on reads while all of them wait", async () => {
  const { batcher, scheduler, clock } = open();
  batcher.serve({
    group: { groupId: 4, isLeader: true, holdsLease: () => false },
    leader: { readIndexNow: () => undefined, readIndex: () => clock.sleep(150).then(() => mark) },
  });
  const [batch] = [4, 2].map((groupId) => batcher.add({ groupId, leaderId: 1 }, 5, Infinity));
  const response = batch && await scheduler.until(batch.response);
  deepEqual(response?.marks, [mark, undefined]);
});

// Guarantee: CON-1
Deno.test("ReadIndexBatcher shares a snapshot call within a turn, and never one that has left", async () => {
  const heard: number[] = [];
  const oracle = { heard: (version: number) => void heard.push(version) };
  const { batcher, scheduler, clock } = open({ oracle });
  const add = (groupId: number) => batcher.addSnapshot({ groupId, leaderId: 1 }, Infinity);
  const requests = [2, 1, 2, 3].map(add);
  deepEqual(requests.map((request) => request?.place), [0, 1, 0, 2]);
  await scheduler.until(clock.sleep(1));
  const [[first], later] = [requests, add(1)];
  ok(first && later);
  const responses = await scheduler.until(Promise.all([first.response, later.response]));
  deepEqual(responses.map(({ version, marks }) => ({ version, marks })), [
    { version: 1, marks: [undefined, mark, undefined] },
    { version: 2, marks: [mark] },
  ]);
  deepEqual(heard.toSorted(), [1, 2]);
});

// Guarantee: CON-1
Deno.test("ReadIndexBatcher closes no snapshot if the leader lease ends while the version is drawn", async () => {
  let holdsLease = true;
  const giveOne = async (): Promise<number> => {
    await clock.sleep(1);
    holdsLease = false;
    return 5;
  };
  const { batcher, scheduler, clock } = open({ oracle: { giveOne } });
  batcher.serve({
    group: { groupId: 4, isLeader: true, holdsLease: () => holdsLease },
    leader: {
      readIndexNow: () => holdsLease ? mark : undefined,
      readIndex: () => Promise.resolve(mark),
    },
  });
  const request = batcher.addSnapshot({ groupId: 4, leaderId: 1 }, Infinity);
  ok(request);
  const { version, marks } = await scheduler.until(request.response);
  deepEqual([version, marks], [5, [undefined]]);
});

Deno.test("ReadIndexBatcher sends a snapshot call only to an oracle that leads the shard", () => {
  const { batcher } = open();
  for (const leaderId of [2, undefined]) {
    equal(batcher.addSnapshot({ groupId: 1, leaderId }, Infinity), undefined);
  }
});

Deno.test("ReadIndexBatcher returns a snapshot's version in time if all its shards are blocked", async () => {
  const { batcher, scheduler, clock } = open();
  batcher.serve({
    group: { groupId: 4, isLeader: true, holdsLease: () => true },
    leader: { readIndexNow: () => undefined, readIndex: () => new Promise(() => {}) },
  });
  const startMs = clock.monotonicMs();
  const request = batcher.addSnapshot({ groupId: 4, leaderId: 1 }, startMs + 300);
  ok(request);
  const { version, marks } = await scheduler.until(request.response);
  deepEqual([version, marks], [1, [undefined]]);
  // The call has half the time of its read.
  ok(clock.monotonicMs() - startMs < 150);
});
