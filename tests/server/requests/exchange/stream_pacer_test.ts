import { deepEqual, equal } from "node:assert/strict";
import {
  restFactor,
  restMsMax,
  restMsMin,
  StreamPacer,
  turnCountMax,
} from "../../../../server/requests/exchange/stream_pacer.ts";
import { ManualClock } from "../../../support/manual_clock.ts";

function pacing() {
  const clock = new ManualClock();
  const closing = new AbortController();
  const pacer = new StreamPacer(clock, closing.signal);
  const written: number[] = [];
  const wait = (index: number) => pacer.wait({ onTurn: () => void written.push(index) });
  return { clock, closing, pacer, written, wait };
}

Deno.test("StreamPacer gives turns in order, and lets other work run in between", async () => {
  const { clock, written, wait } = pacing();
  const count = turnCountMax + 2;
  for (let index = 0; index < count; index++) wait(index);
  equal(clock.timerCount, 1);
  clock.advance(restMsMin - 1);
  equal(written.length, 0);
  clock.advance(1);
  equal(written.length, turnCountMax);
  await Promise.resolve();
  deepEqual(written, Array.from({ length: count }, (_, index) => index));
  await Promise.resolve();
  equal(clock.timerCount, 0);
});

Deno.test("StreamPacer lets streams rest the longer, the longer a round has taken", async () => {
  const { clock, written, wait } = pacing();
  /** Waits for a turn, which takes a time. Returns how long the rest before it was. */
  const round = async (tookMs: number) => {
    const { length } = written;
    let restMs = 0;
    for (; written.length === length; restMs++) clock.advance(1);
    // One that has just written waits for the next round.
    wait(0);
    clock.advance(tookMs);
    await Promise.resolve();
    equal(written.length, length + 1);
    return restMs;
  };
  wait(0);
  const restsMs = [];
  for (const tookMs of [1, restMsMin, restMsMax, 0, 0]) restsMs.push(await round(tookMs));
  deepEqual(restsMs, [restMsMin, restMsMin, restFactor * restMsMin, restMsMax, restMsMin]);
});

Deno.test("StreamPacer gives no turn once the server stops, and leaves no timer", async () => {
  const { clock, closing, written, wait } = pacing();
  for (let index = 0; index < turnCountMax + 1; index++) wait(index);
  clock.advance(restMsMin);
  wait(0);
  closing.abort();
  wait(0);
  await Promise.resolve();
  equal(written.length, turnCountMax);
  equal(clock.timerCount, 0);
});

Deno.test("StreamPacer.isFree() lets a limited number write at once within a rest", () => {
  const { clock, pacer } = pacing();
  for (let count = 0; count < turnCountMax; count++) equal(pacer.isFree(), true);
  equal(pacer.isFree(), false);
  clock.advance(restMsMin);
  equal(pacer.isFree(), true);
});
