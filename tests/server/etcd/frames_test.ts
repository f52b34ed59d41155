import { deepEqual, equal } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { FrameRewriter } from "../../../server/etcd/frames.ts";
import * as fc from "../../support/fast_check.ts";
import {
  call,
  CONTINUATION,
  DATA,
  encode,
  END_HEADERS,
  END_STREAM,
  GOAWAY,
  HEADERS,
  okTrailers,
  preface,
  RESET,
} from "./raw_http2.ts";

const frames = fc.array(fc.record({
  type: fc.constantFrom(DATA, DATA, HEADERS, RESET, GOAWAY, CONTINUATION, 8, 255),
  flags: fc.nat(255),
  stream: fc.nat(2 ** 31 - 1),
  payload: fc.oneof(fc.uint8Array(), fc.constant(new Uint8Array(300).fill(GOAWAY))),
}));
const chunkSizes = fc.array(fc.oneof(fc.nat(12), fc.nat(1_000)), { maxLength: 200, size: "max" });

function rewritten(
  rewriter: FrameRewriter,
  sender: "client" | "server",
  bytes: Uint8Array,
  sizes: readonly number[] = [],
): Buffer {
  let offset = 0;
  return Buffer.concat([...sizes, bytes.length].map((size) => {
    const chunk = Buffer.from(bytes.subarray(offset, offset += size));
    if (sender === "server") return rewriter.fromServer(chunk);
    rewriter.fromClient(chunk);
    return chunk;
  }));
}

function afterPreface(): FrameRewriter {
  const rewriter = new FrameRewriter();
  rewriter.fromClient(preface);
  return rewriter;
}

Deno.test("FrameRewriter turns the end of a response body into trailers, however it is split", () => {
  fc.assert(fc.property(frames, chunkSizes, (sent, sizes) => {
    const expected = sent.flatMap((frame) =>
      frame.type === DATA && frame.flags & END_STREAM
        ? [{ ...frame, flags: frame.flags ^ END_STREAM }, okTrailers(frame.stream)]
        : [frame]
    );
    deepEqual(rewritten(afterPreface(), "server", encode(...sent), sizes), encode(...expected));
  }));
});

Deno.test("FrameRewriter changes nothing from a client but the type of a GOAWAY", () => {
  fc.assert(fc.property(frames, chunkSizes, (sent, sizes) => {
    const expected = sent.map((frame) => frame.type === GOAWAY ? { ...frame, type: 0xfa } : frame);
    deepEqual(
      rewritten(new FrameRewriter(), "client", Buffer.concat([preface, encode(...sent)]), sizes),
      Buffer.concat([preface, encode(...expected)]),
    );
  }));
});

Deno.test("FrameRewriter treats garbage the same, however it is split", () => {
  const garbage = fc.array(fc.oneof(fc.constantFrom(0, 0, 1, 7), fc.nat(255)), { size: "large" });
  const senders = fc.constantFrom("client", "server");
  fc.assert(fc.property(garbage, senders, chunkSizes, (numbers, sender, sizes) => {
    const [whole, split] = [[], sizes].map((given) => {
      const rewriter = afterPreface();
      const bytes = rewritten(rewriter, sender, Buffer.from(numbers), given);
      return [bytes, rewriter.streamCount, rewriter.progress, rewriter.isIncomplete];
    });
    deepEqual(split, whole);
  }));
});

Deno.test("FrameRewriter passes other protocols unchanged", () => {
  fc.assert(fc.property(fc.nat(preface.length - 1), frames, chunkSizes, (matched, sent, sizes) => {
    const rewriter = new FrameRewriter();
    const request = Buffer.concat([preface.subarray(0, matched), Buffer.of(0), encode(...sent)]);
    deepEqual(rewritten(rewriter, "client", request, sizes), request);
    deepEqual(rewritten(rewriter, "server", encode(...sent), sizes), encode(...sent));
    equal(rewriter.protocol, "http1");
  }));
});

Deno.test("FrameRewriter counts a stream until it is answered or reset", () => {
  const rewriter = afterPreface();
  rewriter.fromClient(encode(...[1, 3, 5, 7, 9].map((id) => call(id, "/"))));
  rewriter.fromServer(encode({ type: HEADERS, flags: END_HEADERS, stream: 1 }));
  equal(rewriter.streamCount, 5);
  rewriter.fromServer(encode({ type: DATA, flags: END_STREAM, stream: 1 }, okTrailers(3)));
  rewriter.fromServer(encode({ type: RESET, stream: 5 }));
  // A request's trailers open no stream.
  rewriter.fromClient(encode({ type: RESET, stream: 7 }, okTrailers(1)));
  equal(rewriter.streamCount, 1);
});
