import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { crc32 } from "node:zlib";
import { protocolVersionMax, protocolVersionMin } from "../../../consensus/peers/protocol.ts";
import { PeerGreeter } from "../../../consensus/peers/greeter_deno.ts";
import { encodeHello, HandshakeRefusedError } from "../../../consensus/peers/handshake.ts";
import { splitAddress } from "../../../consensus/peers/stream_deno.ts";
import { RefusalNotes, TcpTransport } from "../../../consensus/peers/transport_tcp_deno.ts";
import { type Logger, silentLogger } from "../../../storage/env/mod.ts";
import { certificates, hasOpenssl } from "../../support/certificates.ts";
import { Relay, type RelayCuts } from "../../cluster/relay.ts";
import { bytes, isError, RecordingHandler, transportSuite } from "../../suites/transport_suite.ts";
import { clusterId, drained, introduce, secret, strange, tcpNode, until } from "./tcp_fixture.ts";

transportSuite("TcpTransport", () => {
  const made: TcpTransport[] = [];
  const addresses = new Map<unknown, string>();
  return {
    make: () => {
      const transport = new TcpTransport({ listen: "127.0.0.1:0", secret, logger: silentLogger });
      made.push(transport);
      return transport;
    },
    addressOf: (transport) => {
      if (!(transport instanceof TcpTransport)) return "";
      const address = addresses.get(transport) ?? transport.address;
      addresses.set(transport, address);
      return address;
    },
    until,
    settled: (promise) => promise,
    farMs: () => performance.now() + 600_000,
    close: async () => {
      for (const transport of made) await transport.close();
    },
  };
});

Deno.test("TcpTransport.start() says where the port is taken", async () => {
  const a = await tcpNode(1);
  const b = new TcpTransport({ listen: a.transport.address, secret, logger: silentLogger });
  await rejects(
    b.start(new RecordingHandler()),
    isError("refused", /Cannot listen for peers on 127\.0\.0\.1:\d+: the port is in use/),
  );
  await a.transport.close();
});

Deno.test("TcpTransport.close() has given back its port when it resolves", async () => {
  for (const tls of hasOpenssl ? [undefined, await certificates("peer")] : [undefined]) {
    const { transport } = await tcpNode(1, { tls });
    const address = splitAddress(transport.address);
    await transport.close();
    Deno.listen(address).close();
  }
});

Deno.test("TcpTransport finds a node again that was started anew", async () => {
  const a = await tcpNode(1);
  const b = await tcpNode(2);
  introduce([a, b]);
  await until(() => a.handler.up.has(2));
  const { address } = b.transport;
  await b.transport.close();
  await until(() => !a.handler.up.has(2));
  const again = await tcpNode(2, { listen: address });
  again.transport.setPeers([{ nodeId: 1, address: a.transport.address }]);
  await until(() => a.handler.up.has(2) && again.handler.up.has(1));
  deepEqual(a.handler.events, ["up 2", "down 2", "up 2"]);
  equal(again.transport.send(1, bytes("back"), "control"), true);
  await until(() => a.handler.frames.length === 1);
  await Promise.all([a.transport.close(), again.transport.close()]);
});

Deno.test("TcpTransport agrees on the newest version that both speak", async () => {
  const old = await tcpNode(1, { protocolVersionMax: protocolVersionMin });
  const b = await tcpNode(2);
  const c = await tcpNode(3);
  introduce([old, b, c]);
  await until(() => [old, b, c].every(({ handler }) => handler.up.size === 2));
  equal(old.transport.protocolOf(2), protocolVersionMin);
  equal(b.transport.protocolOf(1), protocolVersionMin);
  equal(b.transport.protocolOf(3), protocolVersionMax);
  equal(c.transport.protocolOf(2), protocolVersionMax);
  for (const { transport } of [old, b, c]) await transport.close();
});

Deno.test("TcpTransport refuses whoever does not know the secret, and both sides log that", async () => {
  const lines: string[][] = [[], []];
  const loggerOf = (index: number): Logger => ({
    log: (level, event, fields) => {
      if (level === "warn") lines[index].push(`${event} ${fields?.peer} ${fields?.reason}`);
    },
  });
  const a = await tcpNode(1, { secret: "wrong", logger: loggerOf(0) });
  const b = await tcpNode(2, { logger: loggerOf(1) });
  introduce([a, b]);
  const asking = a.transport.ask(b.transport.address, bytes("who"), {
    deadlineMs: performance.now() + 600_000,
  });
  await rejects(asking, isError("refused", /does not know the cluster secret/));
  deepEqual([a.handler.events, b.handler.events], [[], []]);
  const reason = "node 1 does not know the cluster secret; to change it, restart all members " +
    "with the old one in --previous-cluster-secret-file before any drops it";
  deepEqual(lines[0], [`peer_refused ${b.transport.address} the peer refused: ${reason}`]);
  match(lines[1].join("\n"), new RegExp(`^peer_refused 127\\.0\\.0\\.1:\\d+ ${reason}$`));
  await a.transport.close();

  const { refusedCount } = b.transport.statistics();
  const { connection } = await strange(b.transport.address);
  connection.send(hello());
  ok(await connection.next());
  connection.send(randomBytes(32));
  const refusal = await connection.next();
  equal(refusal?.[0], 0);
  await until(() => b.transport.statistics().refusedCount > refusedCount);
  connection.close();
  await b.transport.close();
});

Deno.test("TcpTransport does not take a proof a second time", async () => {
  const a = await tcpNode(1);
  const { connection } = await strange(a.transport.address);
  const sent: Uint8Array[] = [];
  const send = connection.send.bind(connection);
  connection.send = (body) => {
    sent.push(body.slice());
    return send(body);
  };
  const greeter = new PeerGreeter({ secret, versionMax: 20 });
  await greeter.dial(connection, { nodeId: 0, clusterId: "" }, { purpose: "ask" });
  connection.close();
  equal(sent.length, 2);
  const replayed = await strange(a.transport.address);
  for (const body of sent) replayed.connection.send(body);
  ok(await replayed.connection.next());
  equal((await replayed.connection.next())?.[0], 0);
  equal(a.transport.statistics().refusedCount, 1);
  replayed.connection.close();
  await a.transport.close();
});

const hostile: Record<string, () => Uint8Array> = {
  "garbage": () => new Uint8Array(4_096).fill(0xee),
  "HTTP": () => bytes("GET / HTTP/1.1\r\nHost: localhost\r\n\r\n"),
  "a frame that is too long": () => framed(new Uint8Array(8), { length: 0x7fffffff }),
  "a frame with another checksum": () => framed(hello(), { checksum: 1 }),
  "a frame that is no hello": () => framed(bytes("hello?")),
  "an empty frame": () => framed(new Uint8Array(0)),
};
for (const [name, make] of Object.entries(hostile)) {
  Deno.test(`TcpTransport closes and counts a connection with ${name}`, async () => {
    const a = await tcpNode(1);
    const { stream } = await strange(a.transport.address);
    await stream.write(make());
    equal(await drained(stream), 0);
    await until(() => a.transport.statistics().malformedCount === 1);
    stream.close();
    await a.transport.close();
  });
}

Deno.test("TcpTransport logs once that a host sends garbage", async () => {
  const reasons: unknown[] = [];
  const logger: Logger = {
    log: (level, _event, fields) => void (level === "warn" && reasons.push(fields?.reason)),
  };
  const a = await tcpNode(1, { logger });
  for (const make of Object.values(hostile)) {
    const { stream } = await strange(a.transport.address);
    await stream.write(make());
    await drained(stream);
    stream.close();
  }
  const count = Object.keys(hostile).length;
  await until(() => a.transport.statistics().malformedCount === count);
  deepEqual(reasons, ["it does not use the peer protocol"]);
  await a.transport.close();
});

Deno.test("TcpTransport counts nothing where a hello is cut short", async () => {
  const a = await tcpNode(1);
  const { stream } = await strange(a.transport.address);
  await stream.write(framed(hello()).subarray(0, 20));
  stream.close();
  // It serves others meanwhile and after.
  const b = await tcpNode(2);
  introduce([a, b]);
  await until(() => b.handler.up.has(1));
  equal(a.transport.statistics().malformedCount, 0);
  await Promise.all([a.transport.close(), b.transport.close()]);
});

Deno.test("TcpTransport closes a peer that sends garbage once it is known", async () => {
  const b = await tcpNode(2);
  b.transport.setPeers([{ nodeId: 1, address: "127.0.0.1:1" }]);
  const { stream, connection } = await strange(b.transport.address);
  await new PeerGreeter({ secret, versionMax: 20 })
    .dial(connection, { nodeId: 1, clusterId }, { purpose: "control" });
  await until(() => b.handler.up.has(1));
  await stream.write(framed(bytes("frame"), { checksum: 7 }));
  await until(() => !b.handler.up.has(1));
  equal(b.transport.statistics().malformedCount, 1);
  deepEqual(b.handler.frames, []);
  connection.close();
  await b.transport.close();
});

Deno.test("TcpTransport lets a member in past a crowd that says nothing", async () => {
  const b = await tcpNode(2);
  const crowd = await Promise.all(Array.from({ length: 100 }, () => strange(b.transport.address)));
  const a = await tcpNode(1);
  introduce([a, b]);
  await until(() => a.handler.up.has(2) && b.handler.up.has(1));
  ok(b.transport.statistics().refusedCount >= 36);
  for (const { stream } of crowd) stream.close();
  await Promise.all([a.transport.close(), b.transport.close()]);
});

Deno.test("TcpTransport keeps a good connection though somebody is dialed there by mistake", async () => {
  const one = await tcpNode(1);
  const two = await tcpNode(2);
  introduce([one, two]);
  const openCount = () => two.transport.statistics().openCount;
  await until(() => one.handler.up.has(2) && openCount() === 2);
  const { acceptedCount } = two.transport.statistics();
  // Node 3 is said to be where node 2 is.
  const { port } = splitAddress(two.transport.address);
  const relay = new Relay({ index: 2, peerPort: port, cuts: new Set() });
  one.transport.setPeers([
    { nodeId: 2, address: two.transport.address },
    { nodeId: 3, address: relay.address },
  ]);
  await until(() => relay.acceptedCount > 4);
  deepEqual([one.handler.events, two.handler.events], [["up 2"], ["up 1"]]);
  equal(two.transport.statistics().acceptedCount, acceptedCount);
  relay.close();
  await Promise.all([one.transport.close(), two.transport.close()]);
});

Deno.test("TcpTransport closes whoever does not finish the handshake in time", async () => {
  const a = await tcpNode(1, { handshakeMsMax: 1 });
  const { stream } = await strange(a.transport.address);
  equal(await drained(stream), 0);
  stream.close();
  await a.transport.close();
});

Deno.test("what waits for a peer that does not read is bounded, and others go on", async () => {
  const queueSizeBytesMax = 4 * 1_048_576;
  const b = await tcpNode(2, { queueSizeBytesMax });
  const c = await tcpNode(3);
  b.transport.setPeers([
    { nodeId: 1, address: "127.0.0.1:1" },
    { nodeId: 3, address: c.transport.address },
  ]);
  c.transport.setPeers([{ nodeId: 2, address: b.transport.address }]);
  const { connection } = await strange(b.transport.address);
  await new PeerGreeter({ secret, versionMax: 20 })
    .dial(connection, { nodeId: 1, clusterId }, { purpose: "control" });
  await until(() => b.handler.up.has(1) && b.handler.up.has(3));
  const frame = new Uint8Array(262_144);
  let refusedCount = 0;
  for (let count = 0; refusedCount < 100; count++) {
    if (!b.transport.send(1, frame, "control")) refusedCount++;
    if (count % 16 === 0) await new Promise((resolve) => setImmediate(resolve));
    ok(b.transport.statistics().queuedBytes <= queueSizeBytesMax);
    ok(count < 10_000);
  }
  equal(b.transport.statistics().droppedFrameCount, 100);
  equal(b.transport.send(3, bytes("still here"), "control"), true);
  await until(() => c.handler.frames.length === 1);
  connection.close();
  await Promise.all([b.transport.close(), c.transport.close()]);
});

Deno.test("TcpTransport.close() sends first what it has taken", async () => {
  const a = await tcpNode(1);
  const b = await tcpNode(2);
  introduce([a, b]);
  await until(() => a.handler.up.has(2) && b.handler.up.has(1));
  for (let count = 0; count < 50; count++) b.transport.send(1, bytes("farewell"), "control");
  await b.transport.close();
  await until(() => !a.handler.up.has(2));
  equal(a.handler.frames.length, 50);
  await a.transport.close();
});

function hello(): Uint8Array {
  return encodeHello({
    nodeId: 0,
    clusterId: "",
    purpose: "ask",
    versionMin: 19,
    versionMax: 20,
    nonce: randomBytes(32),
  });
}

function framed(body: Uint8Array, options: { length?: number; checksum?: number } = {}) {
  const frame = new Uint8Array(8 + body.length);
  const view = new DataView(frame.buffer);
  view.setUint32(0, options.length ?? body.length, true);
  view.setUint32(4, options.checksum ?? crc32(body), true);
  frame.set(body, 8);
  return frame;
}

Deno.test("TcpTransport gets over a bulk connection that only looks alive", async () => {
  const nodes = [await tcpNode(1), await tcpNode(2)];
  const [one, two] = nodes;
  const cuts: RelayCuts = new Set();
  const { port } = splitAddress(two.transport.address);
  const relay = new Relay({ index: 1, peerPort: port, cuts });
  two.transport.setPeers([{ nodeId: 1, address: one.transport.address }]);
  one.transport.setPeers([{ nodeId: 2, address: relay.address }]);
  const hasOpened = () => nodes.every(({ transport }) => transport.statistics().openCount === 2);
  await until(hasOpened);
  // Both know who of them has dialed: the way of that connection is cut.
  cuts.add("0>1 bulk").add("1>0 bulk");
  await until(() => !hasOpened());
  cuts.clear();
  await until(hasOpened);
  for (const { handler } of nodes) {
    ok(handler.bulkLostCount > 0, "its calls are told");
    equal(handler.events.length, 1, "it still hears the other");
  }
  one.transport.send(2, bytes("large"), "bulk");
  await until(() => two.handler.frames.length === 1);
  for (const { transport } of nodes) await transport.close();
  relay.close();
});

function noting(): { notes: RefusalNotes; warned: string[] } {
  const warned: string[] = [];
  const notes = new RefusalNotes({
    log: (level, _event, fields) => {
      if (level === "warn") warned.push(String((fields as { reason: string }).reason));
    },
  });
  return { notes, warned };
}

Deno.test("RefusalNotes tells of a reason once a minute", () => {
  const { notes, warned } = noting();
  for (let nowMs = 0; nowMs < 125_000; nowMs += 500) {
    notes.note(new HandshakeRefusedError("no secret"), "h:1", nowMs);
  }
  notes.note(new HandshakeRefusedError("another"), "h:1", 125_000);
  deepEqual(warned, ["no secret", "no secret", "no secret", "another"]);
});

Deno.test("RefusalNotes is quiet about a node that is not known yet, and tells of one that stays so", () => {
  const { notes, warned } = noting();
  const unknown = () => new HandshakeRefusedError("not a member", { isPassing: true });
  for (let nowMs = 0; nowMs < 9_000; nowMs += 500) notes.note(unknown(), "h:1", nowMs);
  // The same again much later, such as after a restart of this node's peer.
  for (let nowMs = 60_000; nowMs < 69_000; nowMs += 500) notes.note(unknown(), "h:1", nowMs);
  deepEqual(warned, []);
  for (let nowMs = 69_000; nowMs < 75_000; nowMs += 500) notes.note(unknown(), "h:1", nowMs);
  equal(warned.length, 1);
});

Deno.test("RefusalNotes tells of each host, and of no more than fit into a minute", () => {
  const { notes, warned } = noting();
  const refusal = new HandshakeRefusedError("no secret");
  for (const port of [1, 2]) notes.note(refusal, `first:${port}`, 0);
  equal(warned.length, 1);
  for (let host = 0; host < 1_000; host++) notes.note(refusal, `h${host}:1`, 1_000);
  equal(warned.length, 64);
  notes.note(refusal, "late:1", 62_000);
  equal(warned.length, 65);
});
