import { deepEqual, equal, ok } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { ErrorCode, Flag, Setting } from "../../../../server/transport/etcd_http2/frames.ts";
import { HeaderDecoder } from "../../../../server/transport/etcd_http2/hpack.ts";
import { MemoryBudget } from "../../../../server/transport/etcd_http2/memory.ts";
import {
  call,
  CONTINUATION,
  DATA,
  encode,
  END_HEADERS,
  END_STREAM,
  fields,
  type Frame,
  GOAWAY,
  HEADERS,
  PING,
  preface,
  PRIORITY,
  PUSH,
  RESET,
  SETTINGS,
  WINDOW,
} from "../../raw_http2.ts";
import { greeting, open, Peer, responding, setting, windowUpdate, zeros } from "./peer.ts";

const { protocol, frameSize, flowControl, streamClosed, refusedStream, internal } = ErrorCode;
const ping = zeros(PING, 0, 8);
const unfinished = { ...open(1), flags: 0 };
const pseudo = { ":method": "GET", ":scheme": "http", ":path": "/" };
const block = (...parts: Record<string, string>[]): Frame => ({
  ...call(1, "/"),
  payload: Buffer.concat(parts.map(fields)),
});
/** Returns the frames for so many stream IDs. */
const times = (count: number, make: (id: number) => Frame | Frame[]): Frame[] =>
  Array.from({ length: count }, (_, index) => make(2 * index + 1)).flat();

Deno.test("Http2Connection reports the connection errors of RFC 9113", async () => {
  const cases: Record<string, [number, ...Frame[]]> = {
    "4.2 a long frame": [frameSize, open(1), zeros(DATA, 1, 16_385)],
    "4.2 a short priority": [frameSize, zeros(HEADERS, 1, 4, Flag.priority)],
    "4.3 a bad block": [ErrorCode.compression, { ...open(1), payload: Buffer.of(0x80) }],
    "4.3 a frame inside a block": [protocol, unfinished, ping],
    "5.1 idle DATA": [protocol, zeros(DATA, 1, 1)],
    "5.1 idle RST_STREAM": [protocol, zeros(RESET, 1, 4)],
    "5.1 idle WINDOW_UPDATE": [protocol, windowUpdate(1, 1)],
    "5.1.1 an even ID": [protocol, open(2)],
    "5.1.1 a lower ID": [protocol, open(3), open(1)],
    "5.1.1 a used ID": [protocol, open(1), zeros(RESET, 1, 4), open(1)],
    "5.5 an extension inside a block": [protocol, unfinished, zeros(99, 1, 0)],
    "6.1 stream": [protocol, zeros(DATA, 0, 1)],
    "6.1 padding": [protocol, open(1), {
      ...zeros(DATA, 1, 0, Flag.padded),
      payload: Buffer.of(1),
    }],
    "6.2 stream": [protocol, open(0)],
    "6.3 stream": [protocol, zeros(PRIORITY, 0, 5)],
    "6.3 length": [frameSize, zeros(PRIORITY, 1, 4)],
    "6.4 stream": [protocol, zeros(RESET, 0, 4)],
    "6.4 length": [frameSize, open(1), zeros(RESET, 1, 3)],
    "6.5 stream": [protocol, zeros(SETTINGS, 1, 0)],
    "6.5 length": [frameSize, zeros(SETTINGS, 0, 5)],
    "6.5 acknowledgement": [frameSize, zeros(SETTINGS, 0, 6, Flag.ack)],
    "6.5.2 push": [protocol, setting(Setting.enablePush, 2)],
    "6.5.2 window": [flowControl, setting(Setting.initialWindowSize, 2 ** 31)],
    "6.5.2 small frames": [protocol, setting(Setting.maxFrameSize, 16_383)],
    "6.5.2 large frames": [protocol, setting(Setting.maxFrameSize, 2 ** 24)],
    "6.7 stream": [protocol, zeros(PING, 1, 8)],
    "6.7 length": [frameSize, zeros(PING, 0, 7)],
    "6.8 stream": [protocol, zeros(GOAWAY, 1, 8)],
    "6.9 zero": [protocol, windowUpdate(0, 0)],
    "6.9 length": [frameSize, zeros(WINDOW, 0, 3)],
    "6.9.1 overflow": [flowControl, windowUpdate(0, 2 ** 31 - 65_535)],
    "6.9.2 overflow": [flowControl, open(1), windowUpdate(1, 1), setting(4, 2 ** 31 - 1)],
    "6.10 no block": [protocol, open(1), zeros(CONTINUATION, 1, 0)],
    "6.10 another stream": [protocol, unfinished, zeros(CONTINUATION, 3, 0)],
    "8.4 push": [protocol, open(1), zeros(PUSH, 1, 4)],
  };
  for (const [name, [code, ...frames]] of Object.entries(cases)) {
    const peer = new Peer();
    await peer.send(...frames);
    deepEqual([peer.errors, peer.socket.writable], [[[0, code]], false], name);
  }
  for (const first of [Buffer.from("PRI * HTTP/1.1"), Buffer.concat([preface, encode(ping)])]) {
    const peer = new Peer({ first });
    await peer.send();
    deepEqual(peer.errors, [[0, protocol]]);
  }
});

Deno.test("Http2Connection reports the stream errors of RFC 9113, and serves the next request", async () => {
  const length = { "content-length": "2" };
  const cases: Record<string, [number, ...Frame[]]> = {
    "5.1 DATA after the end": [streamClosed, call(1, "/"), zeros(DATA, 1, 1)],
    "5.1 HEADERS after the end": [streamClosed, call(1, "/"), call(1, "/")],
    "6.9 zero": [protocol, open(1), windowUpdate(1, 0)],
    "6.9.1 overflow": [flowControl, open(1), windowUpdate(1, 2 ** 31 - 65_535)],
    "6.9.1 too much": [flowControl, open(1), ...times(17, () => zeros(DATA, 1, 16_384))],
    "8.1 trailers that do not end": [protocol, open(1), zeros(HEADERS, 1, 0, END_HEADERS)],
    "8.1 a pseudo-header trailer": [protocol, open(1), block(pseudo)],
    "8.1.1 a short body": [protocol, call(1, "/", length)],
    "8.1.1 a long body": [protocol, open(1, length), zeros(DATA, 1, 3)],
    "8.1.1 no number": [protocol, open(1, { "content-length": "-1" })],
    "8.2.1 upper case": [protocol, open(1, { A: "" })],
    "8.2.1 no name": [protocol, open(1, { "": "" })],
    "8.2.1 a line break": [protocol, open(1, { a: "b\nc" })],
    "8.2.1 NUL": [protocol, open(1, { ":authority": "\0" })],
    "8.2.2 connection": [protocol, open(1, { connection: "close" })],
    "8.2.2 te": [protocol, open(1, { te: "gzip" })],
    "8.3 unknown": [protocol, block(pseudo, { ":status": "200" })],
    "8.3 late": [protocol, block(pseudo, { a: "", ":authority": "a" })],
    "8.3 repeated": [protocol, block(pseudo, { ":path": "/" })],
    "8.3.1 no path": [protocol, call(1, "")],
    "8.3.1 no method": [protocol, block({ ":scheme": "http", ":path": "/" })],
    "8.3.1 no scheme": [protocol, block({ ":method": "GET", ":path": "/" })],
  };
  for (const [name, [code, ...frames]] of Object.entries(cases)) {
    const peer = new Peer();
    // The client may have sent more before it learns of the reset.
    await peer.send(...frames, zeros(DATA, 1, 1), block({ a: "" }), call(3, "/next"));
    deepEqual(
      [peer.errors, peer.streams.map(({ head }) => head.path)],
      [[[1, code]], ["/next"]],
      name,
    );
  }
});

Deno.test("Http2Connection reads padding, priorities, extensions and trailers, byte by byte", async () => {
  const peer = new Peer({ first: Buffer.of() });
  const frames = encode(
    zeros(99, 0, 3),
    setting(99, 1),
    zeros(PRIORITY, 9, 5),
    { ...ping, flags: Flag.ack },
    zeros(HEADERS, 1, 6, Flag.padded | Flag.priority),
    { ...open(1), type: CONTINUATION },
    { type: DATA, stream: 2 ** 31 + 1, flags: 0xfe, payload: Buffer.of(2, 7, 0, 0) },
    block({ a: "b" }),
    { type: PING, payload: Buffer.from("12345678") },
  );
  for (const byte of [...greeting, ...frames]) peer.connection.receive(Uint8Array.of(byte));
  await peer.send();
  deepEqual(
    [peer.errors, [...peer.streams[0].read()], peer.streams[0].isInputOver],
    [[], [7], true],
  );
  deepEqual(peer.frames.filter(({ type }) => type === PING).map(({ payload }) => `${payload}`), [
    "12345678",
  ]);
});

Deno.test("Http2Connection answers 431 to large headers, and continues its own", async () => {
  const peer = new Peer();
  const large = { ...call(1, "/"), payload: Buffer.alloc(1_000, 0x90) };
  await peer.send(setting(Setting.headerTableSize, 0), large, call(3, "/"));
  deepEqual(peer.frames.at(-1)?.payload, Buffer.from("\x20\x08\x03431"));
  const value = "v".repeat(40_000);
  peer.streams[0].respond(200, [["A", value]], true);
  await peer.send();
  const parts = peer.frames.slice(-3);
  deepEqual(parts.map(({ flags }) => flags), [END_STREAM, 0, END_HEADERS]);
  const bytes = Buffer.concat(parts.map(({ payload }) => payload));
  deepEqual(new HeaderDecoder().decode(bytes, 0, bytes.length), [[":status", "200"], ["a", value]]);
});

Deno.test("Http2Connection keeps to both windows, and a blocked stream delays no other", async () => {
  const peer = new Peer({ onStream: responding(100_000) });
  const steps: [Frame[], number[]][] = [
    [[setting(Setting.initialWindowSize, 10), call(1, "/"), call(3, "/")], [10, 10]],
    [[setting(Setting.initialWindowSize, 0), windowUpdate(1, 11)], [11, 10]],
    [[windowUpdate(3, 200_000)], [11, 65_524]],
    [[windowUpdate(0, 200_000)], [11, 100_000]],
    [[setting(Setting.initialWindowSize, 100_000)], [100_000, 100_000]],
  ];
  for (const [frames, sizes] of steps) {
    await peer.send(...frames);
    deepEqual([peer.body(1).length, peer.body(3).length], sizes);
  }
  deepEqual([peer.budget.heldBytes, peer.budget.reservedBytes], [0, 0]);
});

Deno.test("Http2Connection ends floods", async () => {
  const floods: Record<string, Frame[]> = {
    pings: times(11_000, () => ping),
    settings: times(11_000, () => ({ type: SETTINGS })),
    windows: times(11_000, () => windowUpdate(0, 1)),
    resets: times(
      11_000,
      (stream) => [{ ...unfinished, stream, flags: END_HEADERS }, zeros(RESET, stream, 4)],
    ),
    "malformed requests": times(11_000, (id) => zeros(HEADERS, id, 0, END_HEADERS)),
    "empty DATA": [open(1), ...times(11_000, () => zeros(DATA, 1, 0))],
    "empty CONTINUATION": [unfinished, ...times(200, () => zeros(CONTINUATION, 1, 0))],
    "long CONTINUATION": [unfinished, ...times(4, () => zeros(CONTINUATION, 1, 16_384))],
  };
  for (const [name, frames] of Object.entries(floods)) {
    const peer = new Peer();
    await peer.send(...frames);
    deepEqual([peer.errors.at(-1), peer.streams], [[0, ErrorCode.enhanceYourCalm], []], name);
  }
});

Deno.test("Http2Connection allows control frames in proportion to time and responses", async () => {
  const peer = new Peer({ onStream: responding(1) });
  await peer.send(...times(10_000, () => ping));
  peer.connection.tick(1_000);
  await peer.send(...times(1_000, () => ping), ...times(100, (id) => call(id, "/")));
  await peer.send(...times(400, () => ping));
  deepEqual(peer.errors, []);
});

Deno.test("Http2Connection counts a cancelled stream until its handler responds", async () => {
  const peer = new Peer({ streamCountMax: 1 });
  let abortCount = 0;
  await peer.send(call(1, "/"));
  peer.streams[0].onAbort = () => abortCount++;
  await peer.send(zeros(RESET, 1, 4), call(3, "/"));
  responding(1)(peer.streams[0]);
  await peer.send(call(5, "/"));
  deepEqual([peer.errors, abortCount, peer.streams.length], [[[3, refusedStream]], 1, 2]);
  ok(peer.frames.every(({ stream }) => stream !== 1));
});

Deno.test("Http2Connection.shutdown() refuses new streams, and completes the open ones", async () => {
  const peer = new Peer();
  await peer.send(call(1, "/"));
  peer.connection.shutdown();
  await peer.send(call(3, "/"));
  responding(5)(peer.streams[0]);
  await peer.send();
  deepEqual(
    [peer.errors, peer.body(1).length, peer.socket.writable],
    [[[0, 0], [3, refusedStream]], 5, false],
  );
  peer.connection.tick(2_000);
  ok(peer.socket.destroyed);
});

Deno.test("Http2Connection resets a stream that is not read, and closes such a socket", async () => {
  const peer = new Peer({ onStream: responding(100_000) });
  await peer.send(call(1, "/"));
  for (const errors of [[], [[1, internal]]]) {
    peer.connection.tick(40_000);
    await peer.send(ping);
    deepEqual(peer.errors, errors);
  }
  peer.reading = new Promise(() => {});
  for (const _round of [1, 2, 3]) {
    await peer.send(...times(9_000, () => ping));
    peer.connection.tick(10_000);
  }
  deepEqual([peer.socket.isPaused(), peer.socket.destroyed], [true, false]);
  peer.connection.tick(40_000);
  deepEqual([peer.socket.destroyed, peer.budget.heldBytes], [true, 0]);
});

Deno.test("MemoryBudget sheds the unread output or input of the client that has most", async () => {
  for (const isOutput of [true, false]) {
    const budget = new MemoryBudget(4_000_000);
    let reportedBytes = 0;
    budget.onChange = (addedBytes) => reportedBytes += addedBytes;
    const modest = new Peer({ budget, onStream: responding(200_000) });
    const greedy = new Peer({ budget, ...isOutput && { onStream: responding(100_000) } });
    await modest.send(call(1, "/"));
    for (let id = 1; id < 80; id += 2) {
      await greedy.send(open(id));
      if (!isOutput) await greedy.send(...times(6, () => zeros(DATA, id, 16_384)));
      ok(budget.heldBytes <= 2_000_000);
    }
    ok(greedy.errors.length >= 20 && greedy.socket.writable && reportedBytes > 0);
    await modest.send(windowUpdate(0, 200_000), windowUpdate(1, 200_000));
    equal(modest.body(1).length, 200_000);
    greedy.connection.destroy();
    for (const stream of greedy.streams) stream.respond(200, [], true);
    deepEqual([budget.heldBytes, reportedBytes], [0, 0]);
  }
});

Deno.test("MemoryBudget refuses streams beyond a connection's share, and admits a new client", async () => {
  const budget = new MemoryBudget(400_000);
  const counts = [];
  for (let index = 0; index < 6; index++) {
    const peer = new Peer({ budget });
    await peer.send(...times(50, open));
    deepEqual(peer.errors.at(-1), [99, refusedStream]);
    counts.push(peer.streams.length);
  }
  deepEqual(counts, [24, 12, 6, 3, 3, 3]);
});

Deno.test("MemoryBudget lets one message exceed it at a time", async () => {
  const peer = new Peer({ budget: new MemoryBudget(4_000_000), onStream: responding(5_000_000) });
  await peer.send(call(1, "/"), call(3, "/"));
  await peer.send(...[0, 1, 3].map((id) => windowUpdate(id, 6_000_000)));
  deepEqual([peer.errors, peer.body(3).length], [[[1, internal]], 5_000_000]);
});
