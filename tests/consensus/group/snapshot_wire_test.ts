import { deepEqual, equal, throws } from "node:assert/strict";
import {
  decodeChunk,
  decodeChunkRequest,
  decodeSnapshotAnswer,
  decodeSnapshotRequest,
  decodeTransferId,
  encodeChunk,
  encodeChunkRequest,
  encodeSnapshotAnswer,
  encodeSnapshotRequest,
  encodeTransferId,
  snapshotOptions,
  snapshotOptionsDefault,
} from "../../../consensus/group/snapshot_wire.ts";
import { ByteWriter, MalformedBytesError } from "../../../storage/env/mod.ts";
import * as fc from "../../support/fast_check.ts";
import { expectedInvariant } from "../../support/invariants.ts";

const answer = {
  transferId: 7,
  index: 1_000_000,
  term: 9,
  membership: { voters: [1, 2, 3], votersOutgoing: [], learners: [4], witnesses: [3] },
  head: Uint8Array.of(1, 2, 3),
  parts: [0, 1, 4_294_967_296],
};

Deno.test("each call of a transfer survives its bytes", () => {
  const request = { groupId: 2, indexMin: 12_345, isWitness: true };
  deepEqual(decodeSnapshotRequest(encodeSnapshotRequest(request)), request);
  deepEqual(decodeSnapshotAnswer(encodeSnapshotAnswer(answer)), answer);
  const chunk = { transferId: 3, part: 2, position: 4_294_967_296, sizeBytes: 524_288 };
  deepEqual(decodeChunkRequest(encodeChunkRequest(chunk)), chunk);
  equal(decodeTransferId(encodeTransferId(300)), 300);
});

Deno.test("decodeChunk() finds every flipped bit and every lost byte", () => {
  const chunk = encodeChunk(Uint8Array.of(1, 2, 3, 4, 5));
  deepEqual(decodeChunk(chunk), Uint8Array.of(1, 2, 3, 4, 5));
  for (let bit = 0; bit < chunk.length * 8; bit++) {
    const flipped = chunk.slice();
    flipped[bit >> 3] ^= 1 << (bit & 7);
    equal(decodeChunk(flipped), undefined);
  }
  for (let length = 0; length < chunk.length; length++) {
    equal(decodeChunk(chunk.subarray(0, length)), undefined);
  }
});

for (
  const { name, decode } of [
    { name: "decodeSnapshotRequest", decode: decodeSnapshotRequest },
    { name: "decodeSnapshotAnswer", decode: decodeSnapshotAnswer },
    { name: "decodeChunkRequest", decode: decodeChunkRequest },
    { name: "decodeTransferId", decode: decodeTransferId },
  ]
) {
  Deno.test(`${name}() takes any bytes, or says that they are malformed`, async () => {
    await fc.assert(fc.property(fc.uint8Array({ maxLength: 64 }), (bytes) => {
      try {
        decode(bytes);
      } catch (error) {
        if (!(error instanceof MalformedBytesError)) throw error;
      }
    }));
  });
}

Deno.test("decodeSnapshotRequest() refuses a version that is not known", () => {
  const body = encodeSnapshotRequest({ groupId: 1, indexMin: 0, isWitness: false });
  body[0] = 2;
  throws(() => decodeSnapshotRequest(body), /version/);
});

Deno.test("snapshotOptions() replaces defaults by given options", () => {
  deepEqual(snapshotOptions(), snapshotOptionsDefault);
  equal(snapshotOptions({ chunkSizeBytes: 4_096 }).chunkSizeBytes, 4_096);
});

for (const key of Object.keys(snapshotOptionsDefault)) {
  Deno.test(`snapshotOptions() refuses ${key}=0`, () => {
    throws(() => snapshotOptions({ [key]: 0 }), expectedInvariant(/Cannot use/));
  });
}

Deno.test("decodeSnapshotAnswer() bounds the number of parts", () => {
  const membership = { voters: [1], votersOutgoing: [], learners: [], witnesses: [] };
  const empty = { transferId: 1, index: 1, term: 1, membership, head: new Uint8Array(), parts: [] };
  const out = new ByteWriter();
  out.bytes(encodeSnapshotAnswer(empty).subarray(0, -1));
  out.varint(2 ** 40);
  throws(() => decodeSnapshotAnswer(out.view()), /Too many parts/);
});
