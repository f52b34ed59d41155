import { deepEqual, equal, notEqual } from "node:assert/strict";
import type { CallHandler } from "../../../../consensus/peers/channel.ts";
import { ReadIndexBatcher } from "../../../../sharding/shard/replica/read_index_batcher.ts";
import { Scheduler } from "../../../sim/scheduler.ts";
import { SimClock } from "../../../sim/sim_clock.ts";

const mark = { mark: 7, index: 3 };

/** Returns a batcher that calls itself. Group 1 answers at once, 2 never, and 3 fails. Node 9 is older. */
function open(): { batcher: ReadIndexBatcher; scheduler: Scheduler; clock: SimClock } {
  const scheduler = new Scheduler();
  const clock = new SimClock(scheduler);
  let answer: CallHandler;
  const batcher = new ReadIndexBatcher({
    clock,
    channel: {
      handle: (_kind, handler) => void (answer = handler),
      call: (target, _kind, body, options) => answer(target, body, options),
      protocolOf: (nodeId) => nodeId === 9 ? 13 : 14,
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

Deno.test("ReadIndexBatcher adds no read to a batch that has left, or for an older peer", async () => {
  const { batcher, scheduler, clock } = open();
  const first = batcher.add({ groupId: 2, leaderId: 1 }, 5, Infinity);
  await scheduler.until(clock.sleep(1));
  notEqual(batcher.add({ groupId: 1, leaderId: 1 }, 5, Infinity), first);
  equal(batcher.add({ groupId: 1, leaderId: 9 }, 5, Infinity), undefined);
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
