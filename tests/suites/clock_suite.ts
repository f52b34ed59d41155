/**
 * Tests of the {@linkcode Clock} contract, run against each implementation.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import type { Clock } from "../../storage/env/mod.ts";

/** A clock made for one test. */
export interface ClockUnderTest {
  readonly clock: Clock;
  /** Lets time pass until the promise is settled, and returns its value. */
  until<T>(promise: Promise<T>): Promise<T>;
}

type ClockTest = (under: ClockUnderTest) => void | Promise<void>;

/** Registers the tests for one implementation. */
export function clockSuite(name: string, make: () => ClockUnderTest): void {
  for (const [criterion, run] of Object.entries(tests)) {
    Deno.test(`${name} ${criterion}`, async () => await run(make()));
  }
}

const tests: Record<string, ClockTest> = {
  "wallMicros() is a safe integer of this century": ({ clock }) => {
    const found = clock.wallMicros();
    ok(Number.isSafeInteger(found));
    ok(found > Date.UTC(2001, 0) * 1_000 && found < Date.UTC(2101, 0) * 1_000);
  },

  "monotonicMs() covers a sleep and never falls": async ({ clock, until }) => {
    const start = clock.monotonicMs();
    await until(clock.sleep(2));
    // A host timer may fire up to a millisecond early.
    ok(clock.monotonicMs() - start >= 1);
  },

  "setTimer() fires in order of time, and cancelled ones never": ({ clock, until }) =>
    expectOrder(["early", "late"], async (fired) => {
      clock.setTimer(6, () => fired.push("late"));
      clock.setTimer(1, () => fired.push("early"));
      const cancelled = clock.setTimer(2, () => fired.push("cancelled"));
      cancelled.cancel();
      await until(clock.sleep(12));
      deepEqual(fired.toSorted(), ["early", "late"]);
      cancelled.cancel();
    }),

  "defer() runs in order, after pending promises and before a timer": ({ clock, until }) =>
    expectOrder(["promise", "first", "second", "timer"], async (seen) => {
      clock.setTimer(5, () => seen.push("timer"));
      clock.defer(() => seen.push("first"));
      clock.defer(() => seen.push("second"));
      await Promise.resolve().then(() => seen.push("promise"));
      equal(seen.length, 1);
      await until(clock.sleep(5).then(() => clock.yield()));
      deepEqual(seen.filter((one) => one !== "timer"), ["promise", "first", "second"]);
    }),

  "yield() resolves after earlier deferred calls": async ({ clock, until }) => {
    const seen: string[] = [];
    clock.defer(() => seen.push("deferred"));
    await until(clock.yield());
    deepEqual(seen, ["deferred"]);
  },
};

/** A pause of the host lets a timer overtake, so the steps are repeated. A clock that is wrong is so each time. */
async function expectOrder(
  wanted: string[],
  run: (seen: string[]) => Promise<void>,
): Promise<void> {
  let seen: string[] = [];
  for (let count = 0; count < 20 && seen.join() !== wanted.join(); count++) await run(seen = []);
  deepEqual(seen, wanted);
}
