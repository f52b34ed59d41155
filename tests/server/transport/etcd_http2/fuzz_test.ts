import { deepEqual, equal, ok } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { checkHead, Setting } from "../../../../server/transport/etcd_http2/frames.ts";
import { MemoryBudget } from "../../../../server/transport/etcd_http2/memory.ts";
import type { HttpStream } from "../../../../server/transport/etcd_http2/stream.ts";
import * as fc from "../../../support/fast_check.ts";
import { numbersTo, testSeed, withShare } from "../../../support/share.ts";
import { DATA, encode, END_STREAM, type Frame, HEADERS, RESET } from "../../raw_http2.ts";
import { open, Peer, setting, windowUpdate, zeros } from "./peer.ts";

const ids = [1, 3, 5, 7];
const id = fc.constantFrom(...ids);
const pattern = Uint8Array.from({ length: 17_000 }, (_, index) => index % 251);
const validFrame: fc.Arbitrary<Frame> = fc.oneof(
  {
    weight: 3,
    arbitrary: fc.tuple(id, fc.nat(16_384)).map(([stream, length]) => ({
      type: DATA,
      stream,
      payload: pattern.subarray(stream, stream + length),
    })),
  },
  fc.tuple(fc.constantFrom(0, ...ids), fc.nat(30_000)).map(([stream, added]) =>
    windowUpdate(stream, added + 1)
  ),
  fc.nat(30_000).map((size) => setting(Setting.initialWindowSize, size)),
);
const anyFrame: fc.Arbitrary<Frame> = fc.oneof(
  { weight: 20, arbitrary: validFrame },
  id.map((stream) => zeros(RESET, stream, 4)),
  id.map((stream) => zeros(DATA, stream, 0, END_STREAM)),
  fc.uint8Array().map((payload) => ({ ...open(9), payload })),
  fc.record({ type: fc.nat(10), flags: fc.nat(63), stream: fc.nat(11), payload: fc.uint8Array() }),
);

function echo(stream: HttpStream): void {
  let isBlocked = false;
  const copy = (): void => {
    isBlocked ||= !stream.write(stream.read());
    if (!isBlocked && stream.isInputOver) stream.end([]);
  };
  stream.onInput = copy;
  stream.onDrain = () =>
    queueMicrotask(() => {
      if (isBlocked) {
        isBlocked = false;
        copy();
      }
    });
  stream.respond(200, [], false);
  copy();
}

function fuzz<Values>(property: fc.Property<Values>) {
  return withShare(1, async (share) => {
    for (const batch of share.of(numbersTo(100))) {
      await fc.assert(property, { numRuns: 200, seed: 1_000 * testSeed + batch });
    }
  });
}

Deno.test(
  "Http2Connection echoes random bodies within random windows",
  fuzz(fc.property(
    fc.array(validFrame, { maxLength: 16, size: "max" }),
    async (frames) => {
      const peer = new Peer({ onStream: echo });
      const windows = new Map([0, ...ids].map((stream) => [stream, 65_535]));
      const add = (stream: number, bytes: number): number => {
        const sum = (windows.get(stream) ?? NaN) + bytes;
        windows.set(stream, sum);
        return sum;
      };
      let initialBytes = 65_535;
      await peer.send(...ids.map((stream) => open(stream)));
      const ends = ids.map((stream) => zeros(DATA, stream, 0, END_STREAM));
      for (const frame of [...frames, ...ends, setting(4, 1e6), windowUpdate(0, 1e6)]) {
        const payload = Buffer.from(frame.payload ?? []);
        if (frame.stream === undefined) {
          for (const stream of ids) add(stream, payload.readUInt32BE(2) - initialBytes);
          initialBytes = payload.readUInt32BE(2);
        } else if (frame.type !== DATA) add(frame.stream, payload.readUInt32BE());
        const seenCount = peer.frames.length;
        await peer.send(frame);
        for (const { type, stream, payload: { length } } of peer.frames.slice(seenCount)) {
          if (type === DATA && length > 0) ok(add(0, -length) >= 0 && add(stream, -length) >= 0);
        }
      }
      for (const own of ids) {
        const sent = frames.filter(({ type, stream }) => type === DATA && stream === own);
        ok(peer.body(own).equals(Buffer.concat(sent.flatMap(({ payload }) => payload ?? []))));
      }
      deepEqual([peer.errors, peer.budget.heldBytes, peer.budget.reservedBytes], [[], 0, 0]);
    },
  )),
);

Deno.test(
  "Http2Connection answers corrupt input with valid frames, and frees all memory",
  fuzz(fc.property(
    fc.array(
      fc.record({
        frame: anyFrame,
        cut: fc.nat(40),
        flippedBit: fc.integer({ min: -5_000, max: 200 }),
        event: fc.nat(40),
      }),
      { maxLength: 40, size: "max" },
    ),
    fc.constantFrom(100_000, 200_000, 1e9),
    async (steps, limitBytes) => {
      const peer = new Peer({ onStream: echo, budget: new MemoryBudget(limitBytes) });
      const { connection, budget } = peer;
      await peer.send(...ids.map((stream) => open(stream)));
      for (const { frame, cut, flippedBit, event } of steps) {
        const bytes = encode(frame);
        bytes[flippedBit >> 3] ^= 1 << (flippedBit & 7);
        connection.receive(bytes.subarray(0, cut));
        if (event === 21) connection.shutdown();
        if (event === 22) connection.tick(40_000);
        connection.receive(bytes.subarray(cut));
        if (event < 20) await peer.send();
        ok(budget.heldBytes <= limitBytes / 2);
      }
      connection.destroy();
      await peer.send();
      const ended = new Set<number>();
      for (const { type, flags, stream, payload } of peer.frames) {
        checkHead(type, stream, payload.length);
        const isContent = type === DATA || type === HEADERS;
        if (isContent) equal(ended.has(stream), false);
        if (type === RESET || (isContent && flags & END_STREAM)) ended.add(stream);
      }
      deepEqual([budget.heldBytes, budget.reservedBytes, budget.holding.size], [0, 0, 0]);
    },
  )),
);
