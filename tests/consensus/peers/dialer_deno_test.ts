import { deepEqual, equal, rejects } from "node:assert/strict";
import { PeerDialer } from "../../../consensus/peers/dialer_deno.ts";
import { PeerGreeter } from "../../../consensus/peers/greeter_deno.ts";
import { listenStreams } from "../../../consensus/peers/stream_deno.ts";
import { bytes, isError } from "../../suites/transport_suite.ts";
import { clusterId, introduce, secret, tcpNode } from "./tcp_fixture.ts";

const identity = { nodeId: 0, clusterId: "" };

function dialer(): PeerDialer {
  const greeter = new PeerGreeter({ secret, versionMax: 20 });
  return new PeerDialer({ greeter, queueSizeBytesMax: 1_048_576, onRefused: () => {} });
}

Deno.test("PeerDialer.dial() hands out a connection of which it knows whose it is", async () => {
  const a = await tcpNode(1);
  const b = await tcpNode(2);
  introduce([a, b]);
  const { connection, challenge } = await dialer().dial(b.transport.address, {
    identity: { nodeId: 1, clusterId },
    purpose: "control",
    timeoutMs: 600_000,
  });
  deepEqual([challenge.nodeId, challenge.clusterId], [2, clusterId]);
  connection.close();
  await Promise.all([a.transport.close(), b.transport.close()]);
});

Deno.test("PeerDialer.dial() is refused with the reason of the other side", async () => {
  const b = await tcpNode(2);
  const dialing = dialer().dial(b.transport.address, {
    identity: { nodeId: 1, clusterId },
    purpose: "control",
    timeoutMs: 600_000,
  });
  await rejects(dialing, isError("refused", /node 1 is not a member/));
  await b.transport.close();
});

Deno.test("PeerDialer reaches nobody where nobody listens, or nobody answers in time", async () => {
  const listener = await listenStreams("127.0.0.1:0", { onStream: (stream) => stream.close() });
  const { address } = listener;
  const ask = (timeoutMs: number) => dialer().ask(address, bytes("?"), { identity, timeoutMs });
  await rejects(ask(600_000), isError("unreachable"));
  listener.close();
  await rejects(ask(600_000), isError("unreachable"));
});

Deno.test("PeerDialer.close() ends what is in its handshake", async () => {
  const taken = Promise.withResolvers<{ close(): void }>();
  const listener = await listenStreams("127.0.0.1:0", { onStream: taken.resolve });
  const own = dialer();
  const asking = own.ask(listener.address, bytes("?"), { identity, timeoutMs: 600_000 });
  const stream = await taken.promise;
  own.close();
  await rejects(asking, isError("unreachable"));
  stream.close();
  listener.close();
  equal(listener.address.startsWith("127.0.0.1:"), true);
});
