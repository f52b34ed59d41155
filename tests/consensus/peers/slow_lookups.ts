/**
 * A process for `resolver_deno_test.ts`. It retries two peers and an HTTP server, with timeouts that are shorter than
 * a lookup, and fails if one of them never succeeds. Then several callers share one connection while DNS hangs.
 *
 * @module
 */
import { PeerDialer } from "../../../consensus/peers/dialer_deno.ts";
import { PeerGreeter } from "../../../consensus/peers/greeter_deno.ts";
import { protocolVersionMax } from "../../../consensus/peers/protocol.ts";
import type { PeerTls } from "../../../consensus/peers/stream_deno.ts";
import { requestGate } from "../../../storage/env/mod.ts";

const timeoutMs = 300;
const { hosts, tls, secret }: { hosts: string[]; tls: PeerTls; secret: string } = JSON.parse(
  Deno.args[0],
);

async function retry(attempt: () => Promise<unknown>): Promise<void> {
  for (let count = 1;; count++) {
    try {
      return void await attempt();
    } catch (error) {
      if (count === 100) throw error;
    }
  }
}

function ask(address: string, tls?: PeerTls): Promise<Uint8Array> {
  const greeter = new PeerGreeter({ secret, versionMax: protocolVersionMax });
  const dialer = new PeerDialer({ greeter, tls, queueSizeBytesMax: 1_048_576, onRefused() {} });
  const identity = { nodeId: 0, clusterId: "" };
  return dialer.ask(address, new Uint8Array(1), { identity, timeoutMs });
}

function request(url: string, limitMs = timeoutMs): Promise<string> {
  const signal = AbortSignal.timeout(limitMs + requestGate.allowanceMs(url));
  return requestGate.run(url, signal, async () => (await fetch(url, { signal })).text());
}

await Promise.all([1, 2, 3].flatMap(() => [
  retry(() => ask(hosts[0])),
  retry(() => ask(hosts[1], tls)),
  retry(() => request(`http://${hosts[2]}/`)),
]));

await request(`http://${hosts[3]}/`, 60_000);
await Promise.all(Array.from({ length: 12 }, async () => {
  for (let count = 0; count < 5; count++) await request(`http://${hosts[3]}/`, 60_000);
}));
Deno.exit(0);
