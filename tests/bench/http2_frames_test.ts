import { deepEqual, equal } from "node:assert/strict";
import { type Frame, headerBlock, readFrames, writeFrame } from "./http2_frames.ts";

const frames: readonly Frame[] = [
  { type: 1, flags: 4, streamId: 259, payload: Uint8Array.of(7, 8) },
  { type: 0, flags: 1, streamId: 5, payload: new Uint8Array(300).fill(9) },
];

Deno.test("writeFrame() writes length, type, flags and stream before the payload", () => {
  const bytes = new Uint8Array(12);
  equal(writeFrame(bytes, 1, frames[0]), 12);
  deepEqual([...bytes], [0, 0, 0, 2, 1, 4, 0, 0, 1, 3, 7, 8]);
});

Deno.test("readFrames() consumes only complete frames, wherever the input ends", () => {
  const bytes = new Uint8Array(320);
  const ends = [writeFrame(bytes, 0, frames[0]), writeFrame(bytes, 11, frames[1])];
  for (let sizeBytes = 0; sizeBytes <= bytes.length; sizeBytes++) {
    const found: Frame[] = [];
    const consumedBytes = readFrames(bytes.subarray(0, sizeBytes), (frame) => found.push(frame));
    equal(consumedBytes, ends.findLast((end) => end <= sizeBytes) ?? 0);
    deepEqual(found, frames.filter((_, at) => ends[at] <= sizeBytes));
  }
});

Deno.test("headerBlock() encodes each header as a literal", () => {
  deepEqual([...headerBlock({ a: "bc", d: "" })], [0, 1, 97, 2, 98, 99, 0, 1, 100, 0]);
});
