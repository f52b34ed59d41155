/**
 * Statistics of the process: event loop delay, garbage collection, memory and CPU time.
 *
 * The event loop delay is how late a timer fires that is due every half second. Its longest value
 * since the last look is reported beside the histogram: clients feel one long pause, and an average
 * hides it.
 *
 * @module
 */
import { stderrBuffer } from "./log_buffer.ts";
import process from "node:process";
import * as v8 from "node:v8";
import {
  type Clock,
  DurationHistogram,
  type DurationStatistics,
  PeriodicTask,
} from "../../storage/env/mod.ts";

const samplePeriodMs = 500;

/** Measures the process until it is closed. */
export class ProcessSampler {
  readonly #clock: Clock;
  readonly #garbage = new GarbageMeter();
  readonly #delays = new DurationHistogram();
  readonly #task: PeriodicTask;
  #dueMs: number;
  #delayMsMax = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#dueMs = clock.monotonicMs() + samplePeriodMs;
    this.#task = new PeriodicTask({ clock, periodMs: samplePeriodMs, run: () => this.#tick() });
    this.#task.start();
  }

  /** Returns the statistics since the start. Each call begins a new longest delay. */
  statistics() {
    const delayMs = Math.max(this.#delayMsMax, this.#clock.monotonicMs() - this.#dueMs);
    this.#delayMsMax = 0;
    const memory = Deno.memoryUsage();
    const cpu = process.cpuUsage();
    return {
      cpuSeconds: { user: cpu.user / 1_000_000, system: cpu.system / 1_000_000 },
      droppedLogLineCount: stderrBuffer.droppedCount,
      residentSizeBytes: memory.rss,
      heapUsedBytes: memory.heapUsed,
      externalBytes: memory.external,
      eventLoopDelay: this.#delays.statistics(),
      eventLoopDelaySecondsMax: Math.max(0, delayMs) / 1_000,
      garbageCollection: this.#garbage.statistics(),
    };
  }

  /** Stops the timer and the profiler. */
  close(): void {
    this.#task.stop();
    this.#garbage.close();
  }

  #tick(): void {
    const now = this.#clock.monotonicMs();
    this.#delays.observe(now - this.#dueMs);
    this.#delayMsMax = Math.max(this.#delayMsMax, now - this.#dueMs);
    this.#dueMs = now + samplePeriodMs;
    this.#garbage.collect();
  }
}

/** Used part of V8's `GCProfiler`. */
interface Profiler {
  start(): void;
  stop(): { readonly statistics: readonly Collection[] } | undefined;
}

/** One garbage collection, as V8 reports it. */
export interface Collection {
  readonly gcType: string;
  /** Duration in nanoseconds. Node.js reports microseconds. */
  readonly cost: number;
}

/** Labels of V8's kinds of garbage collection. */
const kindLabels: Readonly<Record<string, string>> = {
  Scavenge: "scavenge",
  MinorMarkSweep: "minor_mark_sweep",
  MarkSweepCompact: "mark_sweep_compact",
  IncrementalMarking: "incremental_marking",
  ProcessWeakCallbacks: "weak_callbacks",
};

/** Measures garbage collections. The profiler reports only when it is stopped. */
export class GarbageMeter {
  readonly #profiler: Profiler | null;
  readonly #durations: Record<string, DurationHistogram> = {};
  #isRunning = false;

  /** @param profiler Replaces V8's own in tests; `null` for none. */
  constructor(profiler: Profiler | null = hostProfiler()) {
    this.#profiler = profiler;
  }

  /** Counts the collections since the last call, and goes on measuring. */
  collect(): void {
    this.close();
    this.#profiler?.start();
    this.#isRunning = true;
  }

  /** Returns the durations of the collections by kind. */
  statistics(): Readonly<Record<string, DurationStatistics>> {
    return Object.fromEntries(
      Object.entries(this.#durations).map(([kind, durations]) => [kind, durations.statistics()]),
    );
  }

  /** Counts the collections since the last call, and stops. */
  close(): void {
    if (!this.#isRunning) return;
    this.#isRunning = false;
    for (const { gcType, cost } of this.#profiler?.stop()?.statistics ?? []) {
      const durations = this.#durations[kindLabels[gcType] ?? "other"] ??= new DurationHistogram();
      durations.observe(cost / 1_000_000);
    }
  }
}

/** Returns V8's profiler; `null` in a runtime without it. */
function hostProfiler(): Profiler | null {
  const { GCProfiler } = v8 as { GCProfiler?: new () => Profiler };
  return GCProfiler === undefined ? null : new GCProfiler();
}
