/**
 * @module
 */
import { deepEqual, equal } from "node:assert/strict";
import { type TimeLimited, Timeouts } from "../../../../server/requests/exchange/timeouts.ts";
import { ManualClock } from "../../../support/manual_clock.ts";

function setUp() {
  const clock = new ManualClock();
  const closing = new AbortController();
  const timeouts = new Timeouts(clock, closing.signal);
  const ended: string[] = [];
  const add = (kind: TimeLimited["kind"], delayMs: number): TimeLimited => {
    const work: TimeLimited = {
      kind,
      endsAtMs: clock.monotonicMs() + delayMs,
      onTimeout: (reason) => void ended.push(`${kind} ${reason}`),
    };
    timeouts.add(work);
    return work;
  };
  return { clock, closing, timeouts, ended, add };
}

Deno.test("Timeouts ends work once its time is over, and keeps no timer without work", () => {
  const { clock, ended, add } = setUp();
  add("stream", 500);
  add("watch", 5_000);
  add("cursor", 500).endsAtMs += 5_000;
  clock.advance(2_000);
  deepEqual(ended, ["stream expired"]);
  clock.advance(10_000);
  deepEqual(ended, ["stream expired", "watch expired", "cursor expired"]);
  equal(clock.timerCount, 0);
});

Deno.test("Timeouts calls nothing that was removed, and counts by kind", () => {
  const { clock, timeouts, ended, add } = setUp();
  const work = add("stream", 500);
  add("body", 60_000);
  equal(timeouts.countOf("stream"), 1);
  timeouts.remove(work);
  equal(timeouts.countOf("stream"), 0);
  clock.advance(5_000);
  deepEqual(ended, []);
});

Deno.test("Timeouts.remove() takes out that work and no other", () => {
  const { clock, timeouts, ended, add } = setUp();
  const works = [add("stream", 500), add("watch", 500), add("cursor", 500), add("body", 500)];
  for (const work of [works[0], works[3], works[0]]) timeouts.remove(work);
  clock.advance(5_000);
  deepEqual(ended.sort(), ["cursor expired", "watch expired"]);
  equal(clock.timerCount, 0);
});

Deno.test("Timeouts ends streams when the server stops, and lets bodies finish", () => {
  const { clock, closing, timeouts, ended, add } = setUp();
  add("stream", 5_000);
  const body = add("body", 5_000);
  closing.abort();
  add("watch", 5_000);
  deepEqual(ended, ["stream closing", "watch closing"]);
  equal(clock.timerCount, 1);
  timeouts.remove(body);
  equal(clock.timerCount, 0);
});
