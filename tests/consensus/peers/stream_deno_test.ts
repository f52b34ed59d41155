import { deepEqual, equal, rejects } from "node:assert/strict";
import { type PeerTls, splitAddress } from "../../../consensus/peers/stream_deno.ts";
import { dialStream, listenStreams } from "../../../consensus/peers/stream_deno.ts";
import { TcpTransport } from "../../../consensus/peers/transport_tcp_deno.ts";
import { silentLogger } from "../../../storage/env/mod.ts";
import { certificates, hasOpenssl } from "../../support/certificates.ts";
import { limitedCommand } from "../../support/limited_process.ts";
import { bytes, isError } from "../../suites/transport_suite.ts";
import { drained, introduce, secret, tcpNode, until } from "./tcp_fixture.ts";
import { fewOf } from "../../support/share.ts";

const addresses = [
  { address: "127.0.0.1:4513", want: { hostname: "127.0.0.1", port: 4513 } },
  { address: "[::1]:4513", want: { hostname: "::1", port: 4513 } },
  { address: "db-1.example:0", want: { hostname: "db-1.example", port: 0 } },
];
for (const { address, want } of addresses) {
  Deno.test(`splitAddress() takes ${address}`, () => deepEqual(splitAddress(address), want));
}

Deno.test("listenStreams() chooses a port, and says where one is taken", async () => {
  const listener = await listenStreams("127.0.0.1:0", { onStream: (stream) => stream.close() });
  equal(splitAddress(listener.address).port > 0, true);
  const again = listenStreams(listener.address, { onStream: () => {} });
  await rejects(again, isError("refused", /the port is in use/));
  listener.close();
});

Deno.test({
  name: "TcpTransport connects by certificates on both sides",
  ignore: !hasOpenssl,
  fn: async () => {
    const tls = await certificates("peer");
    const a = await tcpNode(1, { tls });
    const b = await tcpNode(2, { tls });
    const taken = listenStreams(a.transport.address, { tls, onStream: () => {} });
    await rejects(taken, isError("refused", /the port is in use/));
    introduce([a, b]);
    await until(() => a.handler.up.has(2) && b.handler.up.has(1));
    const text = "0123456".repeat(400_000);
    a.transport.send(2, bytes(text), "bulk");
    b.transport.send(1, bytes("small"), "control");
    await until(() => a.handler.frames.length === 1 && b.handler.frames.length === 1);
    equal(b.handler.frames[0].text === text, true);
    await b.transport.close();
    await until(() => !a.handler.up.has(2));
    await a.transport.close();
  },
});

Deno.test({
  name: "TcpTransport takes nobody whose certificate another has signed, or who has none",
  ignore: !hasOpenssl,
  fn: async () => {
    const own = await certificates("peer");
    const a = await tcpNode(1, { tls: own });
    const { address } = a.transport;
    const ask = async (tls: PeerTls | undefined) => {
      const b = await tcpNode(2, { tls });
      const deadlineMs = performance.now() + 600_000;
      try {
        return await b.transport.ask(address, bytes("who"), { deadlineMs });
      } finally {
        await b.transport.close();
      }
    };
    const strange = await certificates("stranger");
    await rejects(ask(strange), isError("refused", /TLS handshake failed: .*certificate/));
    await rejects(ask({ ...strange, ca: own.ca }), isError("unreachable"));
    await rejects(ask(undefined), isError("refused", /expects TLS/));
    equal(new TextDecoder().decode(await ask(own)), "who!");
    // Who says nothing at all does not keep it from closing.
    const silent = await dialStream(address, { timeoutMs: 5_000 });
    await a.transport.close();
    equal(await drained(silent), 0);
    silent.close();
  },
});

Deno.test({
  name:
    "TcpTransport.renewTls() uses other certificates for new connections, and keeps the open ones",
  ignore: !hasOpenssl,
  fn: async () => {
    const [old, renewed] = [await certificates("peer"), await certificates("peer")];
    const a = await tcpNode(1, { tls: old });
    const b = await tcpNode(2, { tls: old });
    introduce([a, b]);
    await until(() => a.handler.up.has(2) && b.handler.up.has(1));
    const asks = (tls: PeerTls) => {
      const c = new TcpTransport({ listen: "127.0.0.1:0", secret, tls, logger: silentLogger });
      const deadlineMs = performance.now() + 600_000;
      return c.ask(a.transport.address, bytes("who"), { deadlineMs }).finally(() => c.close());
    };
    equal(new TextDecoder().decode(await asks(old)), "who!");
    a.transport.renewTls(renewed);
    equal(new TextDecoder().decode(await asks(renewed)), "who!");
    await rejects(asks(old), isError("refused"));
    await rejects(asks({ ...old, ca: renewed.ca }));
    a.transport.send(2, bytes("still here"), "control");
    await until(() => b.handler.frames.length === 1);
    deepEqual(b.handler.events, ["up 1"]);
    await Promise.all([a.transport.close(), b.transport.close()]);
  },
});

Deno.test({
  name: "over TLS a crowd that says nothing costs no peer its connection",
  ignore: !hasOpenssl,
  fn: async () => {
    const tls = await certificates("peer");
    const a = await tcpNode(1, { tls });
    const b = await tcpNode(2, { tls });
    introduce([a, b]);
    await until(() => a.handler.up.has(2) && b.handler.up.has(1));
    await until(() => b.transport.statistics().openCount === 2);
    const before = [...b.handler.events];
    const { hostname, port } = splitAddress(b.transport.address);
    const crowd: Deno.Conn[] = [];
    for (let at = 0; at < 1_100; at++) crowd.push(await Deno.connect({ hostname, port }));
    await new Promise((resolve) => setTimeout(resolve, 300));
    const after = [...b.handler.events];
    for (const connection of crowd) connection.close();
    await a.transport.close();
    await b.transport.close();
    deepEqual(after, before);
  },
});

for (const isTls of fewOf(1, [false, true])) {
  Deno.test({
    name: `listenStreams() accepts again after a shortage of descriptors${
      isTls ? ", over TLS" : ""
    }`,
    ignore: isTls && !hasOpenssl,
    fn: async () => {
      const tls = isTls ? await certificates("peer") : undefined;
      const args = tls === undefined ? [] : [JSON.stringify(tls)];
      const script = "tests/consensus/peers/few_descriptors.ts";
      const child = limitedCommand(100, [script, ...args]).spawn();
      const lines = child.stdout.pipeThrough(new TextDecoderStream()).getReader();
      const address = (await lines.read()).value?.trim() ?? "";
      // The listener finds no descriptor for these.
      const { hostname, port } = splitAddress(address);
      const early = await Promise.all([1, 2, 3].map(() => Deno.connect({ hostname, port })));
      child.kill("SIGHUP");
      equal((await lines.read()).value, "free\n");
      for (const connection of early) connection.close();
      let isAccepted = false;
      while (!isAccepted) {
        isAccepted = await dialStream(address, { tls, timeoutMs: 1_000 })
          .then((stream) => (stream.close(), true), () => false);
      }
      child.kill("SIGKILL");
      await lines.cancel();
      await Promise.all([child.stderr.cancel(), child.status]);
    },
  });
}
