/**
 * Grants and renews leases, each server in its own protocol: HTTP/1.1 for Ankylo, and gRPC streams for etcd.
 *
 * @module
 */
import { on } from "node:events";
import { connect } from "node:http2";
import { setTimeout as delay } from "node:timers/promises";
import { grpcFrame, varint } from "./grpc_messages.ts";
import type { ClusterName } from "./protocols.ts";

/** A load of renewals. */
export interface RenewalLoad {
  readonly name: ClusterName;
  readonly port: number;
  readonly ids: readonly string[];
  readonly durationMs: number;
  /** Infinity for as many as possible. */
  readonly perSecond: number;
}

/** A connection with one renewal in flight. */
interface Renewer extends Disposable {
  /** @throws unless the lease was renewed. */
  renew(id: string): Promise<void>;
}

const connectionCount = 64;
/** No lease expires while the other server is measured. */
const ttlSeconds = 3_600;
const [encoder, decoder] = [new TextEncoder(), new TextDecoder()];

/** Runs a task for each index below `count`, 64 at a time. */
export async function inParallel(
  count: number,
  task: (index: number) => Promise<void>,
): Promise<void> {
  let next = 0;
  await Promise.all(Array.from({ length: connectionCount }, async () => {
    while (next < count) await task(next++);
  }));
}

/** Grants leases, and returns their IDs. */
export async function grantLeases(
  name: ClusterName,
  port: number,
  count: number,
): Promise<string[]> {
  const ids: string[] = [];
  await inParallel(count, async (index) => {
    const [path, request] = name === "etcd"
      ? ["/v3/lease/grant", { TTL: ttlSeconds, ID: index + 1 }]
      : ["/v1/leases", { ttl: `${ttlSeconds}s` }];
    const response = await fetch(`http://127.0.0.1:${port}${path}`, {
      method: "POST",
      headers: { "content-type": "application/json" },
      body: JSON.stringify(request),
    });
    if (!response.ok) throw new Error(`Cannot grant a lease at ${name}: ${await response.text()}`);
    const { id, ID } = await response.json();
    ids[index] = id ?? ID;
  });
  return ids;
}

/** Renews the leases in turn. @returns The number of renewals. */
export async function runRenewals(load: RenewalLoad): Promise<number> {
  const { name, port, ids, durationMs, perSecond } = load;
  const startMs = performance.now();
  let count = 0;
  await inParallel(connectionCount, async () => {
    using renewer = name === "etcd" ? etcdRenewer(port) : await ankyloRenewer(port);
    while (performance.now() < startMs + durationMs) {
      const number = count++;
      const earlyMs = startMs + number / perSecond * 1_000 - performance.now();
      if (earlyMs > 0) await delay(earlyMs);
      await renewer.renew(ids[number % ids.length]);
    }
  });
  return count;
}

async function ankyloRenewer(port: number): Promise<Renewer> {
  const connection = await Deno.connect({ hostname: "127.0.0.1", port });
  connection.setNoDelay(true);
  const buffer = new Uint8Array(4_096);
  return {
    async renew(id) {
      const head = `PUT /v1/leases/${id} HTTP/1.1\r\nhost: 127.0.0.1\r\ncontent-length: 0\r\n\r\n`;
      await connection.write(encoder.encode(head));
      let text = "";
      while (!/\}\s*$/.test(text)) {
        const sizeBytes = await connection.read(buffer);
        if (sizeBytes === null) break;
        text += decoder.decode(buffer.subarray(0, sizeBytes));
      }
      if (!text.startsWith("HTTP/1.1 200")) throw new Error(`Cannot renew at ankylo: ${text}`);
    },
    [Symbol.dispose]: () => connection.close(),
  };
}

function etcdRenewer(port: number): Renewer {
  const session = connect(`http://127.0.0.1:${port}`);
  const stream = session.request({
    ":method": "POST",
    ":path": "/etcdserverpb.Lease/LeaseKeepAlive",
    "content-type": "application/grpc",
    te: "trailers",
  });
  const responses = on(stream, "data", { close: ["end"] });
  // A response ends with its field 3, the TTL, which is absent for an unknown lease.
  const ending = Uint8Array.of(3 << 3, ...varint(ttlSeconds)).toHex();
  return {
    async renew(id) {
      stream.write(grpcFrame(Uint8Array.of(1 << 3, ...varint(Number(id)))));
      const { value } = await responses.next();
      if (!value?.[0].toString("hex").endsWith(ending)) {
        throw new Error(`Cannot renew ${id} at etcd`);
      }
    },
    [Symbol.dispose]: () => session.destroy(),
  };
}
