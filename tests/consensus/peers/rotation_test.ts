import { equal, match, ok, rejects } from "node:assert/strict";
import {
  dialStream,
  listenStreams,
  type PeerStream,
} from "../../../consensus/peers/stream_deno.ts";
import type { TcpTransportOptions } from "../../../consensus/peers/transport_tcp_deno.ts";
import type { Logger } from "../../../storage/env/mod.ts";
import { bytes, isError } from "../../suites/transport_suite.ts";
import { certificates, hasOpenssl } from "../../support/certificates.ts";
import { introduce, tcpNode, until } from "./tcp_fixture.ts";

type Options = Partial<TcpTransportOptions>;

const withOpenssl = { ignore: !hasOpenssl };
const oldOnly: Options = { secret: "old" };
const both: Options = { secret: "new", previousSecret: { secret: "old" } };
const newOnly: Options = { secret: "new" };

async function pair(dialer: Options, listener: Options) {
  const lines: [string[], string[]] = [[], []];
  const loggerOf = (index: number): Logger => ({
    log: (_, event, fields) => void lines[index].push(`${event} ${fields?.reason}`),
  });
  const a = await tcpNode(1, { ...dialer, logger: loggerOf(0) });
  const b = await tcpNode(2, { ...listener, logger: loggerOf(1) });
  const deadlineMs = performance.now() + 600_000;
  const ask = () => a.transport.ask(b.transport.address, bytes("who"), { deadlineMs });
  const close = async () => void await Promise.all([a.transport.close(), b.transport.close()]);
  return { a, b, lines, ask, [Symbol.asyncDispose]: close };
}

/** Exchanges frames in both directions. Returns whether the dialer fell back to plaintext. */
async function connects(dialer: Options, listener: Options): Promise<boolean> {
  await using nodes = await pair(dialer, listener);
  const { a, b, lines } = nodes;
  equal(new TextDecoder().decode(await nodes.ask()), "who!");
  equal(lines[0].join(), "");
  introduce([a, b]);
  await until(() => a.handler.up.has(2) && b.handler.up.has(1));
  const text = "x".repeat(600_000);
  a.transport.send(2, bytes(text), "bulk");
  b.transport.send(1, bytes(text), "control");
  await until(() => a.handler.frames.length + b.handler.frames.length === 2);
  ok([a, b].every(({ handler }) => handler.frames[0].text === text));
  return lines[0].some((line) => line.startsWith("peer_plaintext"));
}

/** Checks that both nodes give the advice, whichever of them dials. */
async function refuses(one: Options, other: Options, advice: RegExp): Promise<void> {
  for (const [dialer, listener] of [[one, other], [other, one]]) {
    await using nodes = await pair(dialer, listener);
    await rejects(nodes.ask(), isError("refused", advice));
    await until(() => nodes.lines[1].length > 0);
    for (const lines of nodes.lines) match(lines.join(), advice);
    equal(nodes.b.transport.statistics().acceptedCount, 0);
  }
}

Deno.test("nodes at adjacent steps of a secret rotation connect", async () => {
  for (const other of [oldOnly, both, newOnly]) {
    await connects(both, other);
    await connects(other, both);
  }
});

Deno.test("nodes without a common secret are refused, and name the missing step", async () => {
  await refuses(oldOnly, newOnly, /--previous-cluster-secret-file/);
  await refuses(both, { secret: "" }, /does not know the cluster secret/);
});

Deno.test("optional peer TLS uses plaintext only where TLS fails", withOpenssl, async () => {
  const [tls, strange] = [await certificates("peer"), await certificates("stranger")];
  const optional = { tls, isTlsOptional: true };
  equal(await connects(optional, {}), true);
  await connects({}, optional);
  equal(await connects(optional, optional), false);
  equal(await connects(optional, { tls }), false);
  equal(await connects({ tls }, optional), false);
  equal(await connects({ ...optional, ...both }, oldOnly), true);
  equal(await connects({ ...optional, ...both }, { ...optional, ...oldOnly }), false);
  // Wrong certificates must not split the cluster when its last member enters this mode.
  equal(await connects({ ...optional, tls: strange }, optional), true);
  equal(await connects({ ...optional, tls: { ...strange, ca: tls.ca } }, optional), true);
  await refuses({ ...optional, ...newOnly }, oldOnly, /does not know the cluster secret/);
});

// Guarantee: SEC-7
Deno.test(
  "required peer TLS never uses plaintext, and names the missing step",
  withOpenssl,
  async () => {
    const [tls, strange] = [await certificates("peer"), await certificates("stranger")];
    await refuses({ tls }, {}, /--peer-tls-mode optional/);
    const optional = { tls: strange, isTlsOptional: true };
    for (const [dialer, listener] of [[{ tls }, optional], [optional, { tls }]]) {
      await using nodes = await pair(dialer, listener);
      await rejects(nodes.ask(), isError("refused", /add the new one to --peer-tls-ca/));
    }
  },
);

Deno.test("nodes at adjacent steps of a CA replacement connect", withOpenssl, async () => {
  const [old, next] = [await certificates("peer"), await certificates("next")];
  const ca = old.ca + next.ca;
  const steps = [old, { ...old, ca }, { ...next, ca }, next].map((tls) => ({ tls }));
  for (let step = 1; step < steps.length; step++) {
    await connects(steps[step - 1], steps[step]);
    await connects(steps[step], steps[step - 1]);
  }
});

Deno.test("a slow reader of a peer stream holds up its writer", withOpenssl, async () => {
  const tls = await certificates("peer");
  const block = new Uint8Array(1_048_576);
  const modes = [[false, tls], [true, tls], [true, undefined]] as const;
  for (const [isTlsOptional, dialerTls] of modes) {
    const { promise: accepted, resolve: onStream } = Promise.withResolvers<PeerStream>();
    const listener = await listenStreams("127.0.0.1:0", { tls, isTlsOptional, onStream });
    const dialed = await dialStream(listener.address, { tls: dialerTls, timeoutMs: 600_000 });
    await dialed.write(block.subarray(0, 1));
    const served = await accepted;
    await served.read(new Uint8Array(1));
    try {
      for (const [writer, reader] of [[dialed, served], [served, dialed]]) {
        let count = 0;
        let isBlocked = false;
        let writing: Promise<void> | undefined;
        while (!isBlocked) {
          ok(++count < 64, "the reader buffers without bound");
          isBlocked = true;
          writing = writer.write(block).then(() => void (isBlocked = false));
          let turnCount = 0;
          await until(() => !isBlocked || ++turnCount > 30);
        }
        const target = new Uint8Array(block.length);
        for (let leftBytes = count * block.length; leftBytes > 0;) {
          const sizeBytes = await reader.read(target);
          ok(sizeBytes !== null);
          leftBytes -= sizeBytes;
        }
        await writing;
      }
    } finally {
      dialed.close();
      served.close();
      await listener.close();
    }
  }
});
