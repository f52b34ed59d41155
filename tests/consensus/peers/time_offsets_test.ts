import { deepEqual, equal } from "node:assert/strict";
import {
  distinctVersions,
  likelyVersions,
  meaningsOf,
  offsetAt,
  type OffsetSample,
  readOffsetSamples,
} from "../../../consensus/peers/time_offsets.ts";

const base = 1_800_000_000;
const year = 31_536_000;
const micros = (seconds: number) => (base + seconds) * 1e6;
const step = (at: number, offset: number) => ({ version: micros(at), offsetMicros: offset * 1e6 });

/** Returns the meanings of a time in seconds, in a history from 0 to 10,000 s. */
function meant(samples: readonly OffsetSample[], time: number): number[] {
  const wallMicros = micros(time);
  const isAvailable = (version: number) => version >= micros(0) && version <= micros(10_000);
  const versions = likelyVersions(meaningsOf(samples, wallMicros), { wallMicros, isAvailable });
  return distinctVersions(versions).map((version) => Math.round(version / 1e5 - base * 10) / 10);
}

Deno.test("offsetAt() slews an offset to zero and no further", () => {
  deepEqual([100, 504, 908, 5_000].map((at) => offsetAt(step(100, -8), micros(at))), [
    -8e6,
    -4e6,
    0,
    0,
  ]);
  deepEqual([496, 5_000].map((at) => offsetAt(step(100, 8), micros(at))), [4e6, 0]);
});

Deno.test("A time after a correction has one meaning, and a time before it has two", () => {
  deepEqual([50, 104, 208, 5_000].map((time) => meant([step(100, -8)], time)), [
    [42, 50],
    [96],
    [201],
    [5_000],
  ]);
  deepEqual([50, 95, 192].map((time) => meant([step(100, 8)], time)), [[50, 58], [103], [199]]);
});

Deno.test("A time is translated across a year", () => {
  deepEqual([50, 200].map((time) => meant([step(100, year)], time - year)), [[50], [199]]);
  deepEqual([50, 200].map((time) => meant([step(100, -year)], time + year)), [[50], [201]]);
});

Deno.test("A step that was undone leaves times as they were", () => {
  const samples = [step(100, -year), step(201, 1)];
  deepEqual([50, 150, 1_000].map((time) => meant(samples, time)), [[50], [150.5], [1_000]]);
});

Deno.test("A leap of the cluster time ends the offset, and is no step of the clocks", () => {
  const samples = [step(100, -1_000), { ...step(1_200, 0), isLeap: true } as const];
  deepEqual([1_150, 1_250].map((time) => meant(samples, time)), [[150.5], [1_250]]);
});

Deno.test("readOffsetSamples() refuses other JSON", () => {
  deepEqual(readOffsetSamples([step(1, 2)]), [step(1, 2)]);
  for (const value of [undefined, {}, [null], [{ version: "1", offsetMicros: 0 }]]) {
    equal(readOffsetSamples(value), undefined);
  }
});
