import { deepStrictEqual, equal, ok } from "node:assert/strict";
import { isDeepStrictEqual } from "node:util";
import { closePort, portEnds, Ring } from "../../../../server/transport/thread_channels/ring.ts";
import { ByteWriter } from "../../../../storage/env/mod.ts";

function framed(message: Uint8Array): Uint8Array {
  const out = new ByteWriter();
  out.u32(message.length);
  out.bytes(message);
  return out.copy();
}

/** Opens both sides. The first one sends; `closed` has what the second has heard. */
function open(ends = portEnds()) {
  const heard: Uint8Array[] = [];
  const closed = Promise.withResolvers<Uint8Array[]>();
  const drained = Promise.withResolvers<void>();
  const nothing = () => {};
  const ring = new Ring(ends[0], {
    onMessage: nothing,
    onDrained: drained.resolve,
    onClosed: nothing,
  });
  new Ring(ends[1], {
    onMessage: (message) => heard.push(message),
    onDrained: nothing,
    onClosed: () => closed.resolve(heard),
  });
  return {
    ring,
    drained: drained.promise,
    closed: closed.promise,
    close: () => closePort(ends[0]),
  };
}

Deno.test("Ring carries messages of any size in order, also where its counts wrap around", async () => {
  const ends = portEnds();
  // The counts of what side 0 has written, and side 1 has read.
  const words = new Int32Array(ends[0].memory);
  words[1] = words[32 + 2] = 2 ** 31 - 2;
  const { ring, drained, closed, close } = open(ends);
  const messages = [1, 262_137, 5, 700_000, 3].map((length) =>
    new Uint8Array(length).map((_, index) => (index + length) % 251)
  );
  ring.send(messages.map(framed));
  await drained;
  equal(ring.queuedSizeBytes, 0);
  close();
  // A failed assertion would take minutes to show the difference.
  ok(isDeepStrictEqual(await closed, messages));
});

Deno.test("Ring delivers the whole messages of a side that has ended, and no part of another", async () => {
  const { ring, closed, close } = open();
  ring.send([framed(Uint8Array.of(1)), framed(new Uint8Array(100)).subarray(0, 50)]);
  close();
  deepStrictEqual(await closed, [Uint8Array.of(1)]);
});
