import { deepEqual, equal, rejects } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { PeerConnection } from "../../../consensus/peers/connection_deno.ts";
import type { PeerStream } from "../../../consensus/peers/stream_deno.ts";
import * as fc from "../../support/fast_check.ts";

/** A stream that gives what it was given, in pieces, and holds writes back where that is wanted. */
class FakeStream implements PeerStream {
  readonly written: Uint8Array[] = [];
  readonly #pieces: Uint8Array[];
  hold: Promise<void> = Promise.resolve();
  isClosed = false;

  constructor(pieces: Uint8Array[] = []) {
    this.#pieces = pieces.filter(({ length }) => length > 0);
  }

  read(target: Uint8Array): Promise<number | null> {
    const piece = this.#pieces.shift();
    if (piece === undefined) return Promise.resolve(null);
    const count = Math.min(piece.length, target.length);
    target.set(piece.subarray(0, count));
    if (count < piece.length) this.#pieces.unshift(piece.subarray(count));
    return Promise.resolve(count);
  }

  async write(source: Uint8Array): Promise<void> {
    this.written.push(source.slice());
    await this.hold;
  }

  close(): void {
    this.isClosed = true;
  }
}

const options = { queueSizeBytesMax: 1_048_576 };

async function framesOf(bodies: Uint8Array[]): Promise<Uint8Array> {
  const stream = new FakeStream();
  const connection = new PeerConnection(stream, options);
  for (const body of bodies) connection.send(body);
  await connection.drained();
  return joined(stream.written);
}

function joined(parts: Uint8Array[]): Uint8Array {
  const target = new Uint8Array(parts.reduce((sum, { length }) => sum + length, 0));
  let at = 0;
  for (const part of parts) {
    target.set(part, at);
    at += part.length;
  }
  return target;
}

Deno.test("PeerConnection.next() hands frames over whole, however they come in pieces", async () => {
  const arbitrary = fc.record({
    sizes: fc.array(fc.oneof(fc.nat(50), fc.nat(200_000)), { maxLength: 6 }),
    cuts: fc.array(fc.integer({ min: 1, max: 100_000 }), { minLength: 1, maxLength: 6 }),
  });
  await fc.assert(
    fc.property(arbitrary, async ({ sizes, cuts }) => {
      const bodies = sizes.map((size, place) => new Uint8Array(size).fill(place + 1));
      const bytes = await framesOf(bodies);
      const pieces: Uint8Array[] = [];
      for (let at = 0, turn = 0; at < bytes.length; turn++) {
        const size = cuts[turn % cuts.length];
        pieces.push(bytes.subarray(at, at + size));
        at += size;
      }
      const reader = new PeerConnection(new FakeStream(pieces), options);
      reader.frameSizeBytesMax = 1_048_576;
      for (const body of bodies) {
        const found = await reader.next();
        equal(found !== undefined && Buffer.compare(found, body) === 0, true);
      }
      equal(await reader.next(), undefined);
    }),
    { numRuns: 60 },
  );
});

Deno.test("PeerConnection.next() of 20,000 mutated streams ends without worse than RangeError", async () => {
  const bytes = await framesOf([Uint8Array.of(1, 2, 3), new Uint8Array(20), new Uint8Array(0)]);
  const mutation = fc.tuple(fc.nat(bytes.length - 1), fc.nat(255), fc.nat(bytes.length));
  await fc.assert(
    fc.property(mutation, async ([at, byte, length]) => {
      const mutated = bytes.slice(0, length);
      if (at < length) mutated[at] = byte;
      const reader = new PeerConnection(new FakeStream([mutated]), options);
      try {
        while (await reader.next() !== undefined);
      } catch (error) {
        equal(error instanceof RangeError, true);
      }
    }),
    { numRuns: 20_000 },
  );
});

Deno.test("PeerConnection.next() takes no frame longer than a stranger may send", async () => {
  const bytes = await framesOf([new Uint8Array(65_537)]);
  const reader = new PeerConnection(new FakeStream([bytes]), options);
  await rejects(reader.next(), RangeError);
});

Deno.test("PeerConnection.next() knows the port of an API by its answer", async () => {
  const bytes = new TextEncoder().encode("HTTP/1.1 400 Bad Request\r\n\r\n");
  const reader = new PeerConnection(new FakeStream([bytes]), options);
  await rejects(reader.next(), { name: "RangeError", message: /HTTP: use the peer address/ });
});

Deno.test("PeerConnection.send() gathers what comes while a write is under way", async () => {
  const stream = new FakeStream();
  const gate = Promise.withResolvers<void>();
  stream.hold = gate.promise;
  const connection = new PeerConnection(stream, options);
  for (let count = 0; count < 5; count++) connection.send(Uint8Array.of(count));
  equal(connection.queuedBytes, 4 * 9);
  gate.resolve();
  await connection.drained();
  deepEqual(stream.written.map(({ length }) => length), [9, 36]);
});

Deno.test("PeerConnection.send() takes no more than the queue holds", () => {
  const stream = new FakeStream();
  stream.hold = new Promise(() => {});
  const connection = new PeerConnection(stream, { queueSizeBytesMax: 100 });
  equal(connection.send(new Uint8Array(10)), true);
  equal(connection.send(new Uint8Array(50)), true);
  equal(connection.send(new Uint8Array(50)), false);
  equal(connection.send(new Uint8Array(20)), true);
  connection.close();
  equal(stream.isClosed, true);
  equal(connection.send(new Uint8Array(1)), false);
});

Deno.test("PeerConnection closes where a write fails", async () => {
  const stream = new FakeStream();
  stream.hold = Promise.reject(new Error("Broken pipe"));
  const connection = new PeerConnection(stream, options);
  connection.send(Uint8Array.of(1));
  await connection.drained();
  equal(connection.isClosed, true);
});

Deno.test("PeerConnection writes a transferred frame without a copy, and keeps the order", async () => {
  const bodies = [1, 2, 3, 4, 5].map((byte) => new Uint8Array(100).fill(byte));
  const stream = new FakeStream();
  const connection = new PeerConnection(stream, options);
  for (const [at, body] of bodies.entries()) connection.send(body, at % 3 !== 1);
  equal(connection.queuedBytes, 432);
  await connection.drained();
  deepEqual(stream.written.map(({ length }) => length), [8, 100, 116, 100, 8, 100, 108]);
  deepEqual(joined(stream.written), await framesOf(bodies));
});
