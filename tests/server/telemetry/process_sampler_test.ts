/**
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import {
  type Collection,
  GarbageMeter,
  ProcessSampler,
} from "../../../server/telemetry/process_sampler.ts";
import { ManualClock } from "../../support/manual_clock.ts";

Deno.test("ProcessSampler reports the longest delay since the last call, and stops", () => {
  const clock = new ManualClock();
  const sampler = new ProcessSampler(clock);
  clock.advance(5_000);
  const sample = sampler.statistics();
  equal(sample.eventLoopDelaySecondsMax, 0);
  deepEqual([sample.eventLoopDelay.bucketCounts[0], sample.eventLoopDelay.longestMs], [10, 0]);
  equal(sample.residentSizeBytes > 0, true);
  equal(sample.cpuSeconds.user > 0, true);
  sampler.close();
  equal(clock.timerCount, 0);
  clock.advance(2_000);
  equal(sampler.statistics().eventLoopDelaySecondsMax, 1.5);
});

/** A profiler that reports what it is given, once. */
class FakeProfiler {
  collections: Collection[] = [];
  startCount = 0;
  isRunning = false;

  start(): void {
    equal(this.isRunning, false);
    this.isRunning = true;
    this.startCount++;
  }

  stop(): { statistics: Collection[] } {
    equal(this.isRunning, true);
    this.isRunning = false;
    return { statistics: this.collections.splice(0) };
  }
}

Deno.test("GarbageMeter starts with the first call, and counts each collection once by kind", () => {
  const profiler = new FakeProfiler();
  const meter = new GarbageMeter(profiler);
  equal(profiler.startCount, 0);
  meter.collect();
  profiler.collections.push(
    { gcType: "Scavenge", cost: 2_000_000 },
    { gcType: "Scavenge", cost: 3_000_000 },
    { gcType: "NewKind7", cost: 1_000_000 },
    { gcType: "NewKind8", cost: 1_000_000 },
  );
  meter.collect();
  meter.collect();
  const sums = Object.entries(meter.statistics()).map(([kind, { sumMs }]) => [kind, sumMs]);
  deepEqual(sums, [["scavenge", 5], ["other", 2]]);
  meter.close();
  meter.close();
  equal(profiler.isRunning, false);
});

Deno.test("GarbageMeter finds nothing in a runtime without a profiler", () => {
  const meter = new GarbageMeter(null);
  meter.collect();
  meter.close();
  equal(Object.keys(meter.statistics()).length, 0);
});

Deno.test("GarbageMeter reads the runtime's own unit: collections take less than all the time", () => {
  const meter = new GarbageMeter();
  const startMs = performance.now();
  meter.collect();
  // The allocation that causes a collection depends on the heap's size, and on earlier tests.
  for (let round = 0; round < 10_000 && Object.keys(meter.statistics()).length === 0; round++) {
    Array.from({ length: 50_000 }, (_, index) => ({ index }));
    meter.collect();
  }
  meter.close();
  const passedMs = performance.now() - startMs;
  const sums = Object.values(meter.statistics()).map(({ sumMs }) => sumMs);
  ok(sums.length > 0);
  ok(sums.reduce((left, right) => left + right) < passedMs);
});
