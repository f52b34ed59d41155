import { equal } from "node:assert/strict";
import { adviceOf, type MachineLoad } from "../../../server/telemetry/advice.ts";

interface Case extends Partial<Omit<MachineLoad, "threads">> {
  /** Busy ratios. */
  readonly data: readonly number[];
  readonly fronts?: readonly number[];
  readonly led?: number;
  readonly isStopped?: boolean;
}

const cases: readonly (readonly [Case, string | undefined])[] = [
  [{ data: [0.79], fronts: [0.79], hotRatio: 1 }, undefined],
  [{ data: [0.8] }, "d0 is saturated, but cores are idle: start with --http-workers 2"],
  [{ data: [1], hotRatio: 1 }, "d0 is saturated, but cores are idle: start with --http-workers 2"],
  [{ data: [1], cores: { count: 2, busy: 1.2 } }, "d0 is saturated: add nodes or cores"],
  [{ data: [1], holdsData: false }, "d0 is saturated: add nodes, or connect clients to data nodes"],
  [
    { data: [0.5], fronts: [0.7, 0.9] },
    "the HTTP workers are saturated: start with --http-workers 3 or more",
  ],
  [
    { data: [0.5], fronts: [0.1, 0.9] },
    "f1 is saturated, but other HTTP workers are not: use more client connections",
  ],
  [
    { data: [0.9], fronts: [0], isStopped: true },
    "d0 is saturated, and the HTTP workers are stopped: they need requests on several connections, and free memory",
  ],
  [{ data: [0.8, 0.9], fronts: [1] }, "d1 is saturated: start with --data-threads 3"],
  [{ data: [0.9], fronts: [0.5], led: 0 }, "d0 is saturated: start with --data-threads 2"],
  [
    { data: [0.9], fronts: [0.5], led: 1 },
    "d0 is saturated by one shard: run ankylo split, and start with --data-threads 2",
  ],
  [{ data: [0.9, 0], fronts: [0.5], led: 1 }, "d0 is saturated by one shard: run ankylo split"],
  [
    { data: [0.9], fronts: [0.5], hotRatio: 0.5, cores: { count: 8, busy: 8 } },
    "d0 is saturated by one hot key, so more threads will not help: see ankylo hot",
  ],
  [
    { data: [0.5], fronts: [0.5], cores: { count: 8, busy: 7 } },
    "all cores are saturated: add nodes or cores",
  ],
];

for (const [given, want] of cases) {
  Deno.test(`adviceOf() ${JSON.stringify(given)}`, () => {
    const { data, fronts = [], led: ledShardCount = 4, isStopped, ...rest } = given;
    const of = (kind: "data" | "front", ratios: readonly number[]) =>
      ratios.map((busyRatio, at) => ({
        name: kind[0] + at,
        kind,
        busyRatio,
        ledShardCount,
        isStopped,
      }));
    const threads = [...of("data", data), ...of("front", fronts)];
    const usual = { cores: { count: 8, busy: 3 }, holdsData: true, hotRatio: 0 };
    equal(adviceOf({ threads, ...usual, ...rest }), want);
  });
}
