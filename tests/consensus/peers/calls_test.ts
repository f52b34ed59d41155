import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import {
  decodeCallError,
  encodeCallError,
  PeerCallError,
  ReceivedCalls,
  SentCalls,
} from "../../../consensus/peers/calls.ts";
import { MalformedBytesError } from "../../../storage/env/mod.ts";
import { Scheduler } from "../../sim/time/scheduler.ts";
import { SimClock } from "../../sim/time/sim_clock.ts";
import { isError } from "../../suites/transport_suite.ts";
import * as fc from "../../support/fast_check.ts";

function sentCalls(incarnation = 7) {
  const scheduler = new Scheduler();
  const calls = new SentCalls(new SimClock(scheduler), incarnation);
  return { scheduler, calls };
}

Deno.test("SentCalls settles a call once, by the node and for the process that it names", async () => {
  const { scheduler, calls } = sentCalls();
  const { number, promise } = calls.add(2, 1_000);
  equal(calls.take(3, 7, number), undefined);
  equal(calls.take(2, 6, number), undefined);
  calls.take(2, 7, number)?.resolve(Uint8Array.of(2));
  equal(calls.take(2, 7, number), undefined);
  deepEqual([...await scheduler.until(promise)], [2]);
});

Deno.test("SentCalls numbers the calls of each node without gaps", () => {
  const { calls } = sentCalls();
  const numbers = [2, 3, 2, 2, 3].map((target) => calls.add(target, 1_000).number);
  deepEqual(numbers, [1, 1, 2, 3, 2]);
});

Deno.test("SentCalls fails a call at its deadline, and no other", async () => {
  const { scheduler, calls } = sentCalls();
  const soon = calls.add(2, 30);
  const later = calls.add(2, 10_000);
  await rejects(scheduler.until(soon.promise), isError("outcome_unknown", /deadline/));
  calls.take(2, 7, later.number)?.resolve(new Uint8Array(0));
  await scheduler.until(later.promise);
});

Deno.test("SentCalls.lost() fails the calls of one node", async () => {
  const { scheduler, calls } = sentCalls();
  const lost = calls.add(2, 1_000);
  const other = calls.add(3, 1_000);
  calls.lost(2);
  await rejects(scheduler.until(lost.promise), isError("outcome_unknown", /lost/));
  calls.take(3, 7, other.number)?.resolve(new Uint8Array(0));
  await scheduler.until(other.promise);
});

Deno.test("SentCalls.close() fails all calls", async () => {
  const { scheduler, calls } = sentCalls();
  const { promise } = calls.add(2, 1_000);
  calls.close();
  await rejects(scheduler.until(promise), isError("outcome_unknown"));
});

Deno.test("ReceivedCalls.isNew() holds once for each call, in whatever order they come", () => {
  const calls = new ReceivedCalls();
  const found = [2, 1, 2, 1].map((number) => calls.isNew(1, 7, number));
  deepEqual(found, [true, true, false, false]);
  equal(calls.isNew(2, 7, 1), true, "of another node");
});

Deno.test("ReceivedCalls.isNew() tells the calls of a process from those of the one before", () => {
  const calls = new ReceivedCalls();
  deepEqual([7, 3, 7, 3].map((process) => calls.isNew(1, process, 1)), [true, true, false, false]);
});

Deno.test("ReceivedCalls.isNew() knows a large call that thousands of small ones have overtaken", () => {
  const calls = new ReceivedCalls();
  const isNew = (number: number) => calls.isNew(1, 7, number);
  equal(isNew(100_000), true);
  for (let number = 100_002; number <= 120_000; number++) equal(isNew(number), true);
  equal(isNew(100_001), true);
  equal(isNew(100_001), false);
  equal(isNew(99_999), true, "it left before the first one that came");
  equal(isNew(99_999), false);
});

Deno.test("ReceivedCalls.isNew() takes what is older than all that it remembers for a copy", () => {
  const calls = new ReceivedCalls();
  for (let number = 2; number <= 40_000; number += 2) equal(calls.isNew(1, 7, number), true);
  equal(calls.isNew(1, 7, 3), false);
  equal(calls.isNew(1, 7, 39_999), true);
});

Deno.test("decodeCallError() reads a failure as it was written", () => {
  const error = new PeerCallError("not_leader", "Ask node 2 – now", { leaderId: 2 });
  const found = decodeCallError(encodeCallError(error));
  deepEqual(
    [found.code, found.message, found.details],
    ["not_leader", "Ask node 2 – now", { leaderId: 2 }],
  );
});

Deno.test("encodeCallError() gives other errors a code of their own", () => {
  equal(decodeCallError(encodeCallError(new TypeError("Odd"))).code, "internal_error");
});

Deno.test("decodeCallError() of any bytes throws MalformedBytesError, if it throws", async () => {
  const good = encodeCallError(new PeerCallError("a", "b", { c: 1 }));
  await fc.assert(
    fc.property(fc.nat(good.length - 1), fc.nat(255), fc.nat(good.length), (at, byte, length) => {
      const bytes = good.slice(0, length);
      if (at < length) bytes[at] = byte;
      try {
        decodeCallError(bytes);
      } catch (error) {
        ok(error instanceof MalformedBytesError, String(error));
      }
    }),
    { numRuns: 2_000 },
  );
});
