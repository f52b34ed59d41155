/**
 * Loads a cluster with the requests of tenants, each with its own token, over TLS.
 *
 * @module
 */
import { writeAll } from "../load_generator.ts";
import { answerReader, requestMaker } from "../protocols.ts";
import { connect } from "../socket_clients.ts";
import {
  documentCount,
  documentOf,
  folderOf,
  type Tenant,
  type TenantCluster,
} from "./tenant_cluster.ts";

/** The request line and the body of each operation, for a tenant's folder and one of its documents. */
export const operations = {
  gets: (folder, at) => ({ line: `GET /v1/kv/${folder}${at}`, body: "" }),
  puts: (folder, at) => ({
    line: `PUT /v1/kv/${folder}${at}`,
    body: JSON.stringify(documentOf(at)),
  }),
  "first sorted page": (folder) => ({
    line: `GET /v1/kv?prefix=${folder}&order=at&limit=${documentCount}`,
    body: "",
  }),
} satisfies Record<string, (folder: string, at: number) => { line: string; body: string }>;

interface TenantLoad {
  readonly operation: keyof typeof operations;
  /** Each request is of a random one. */
  readonly tenants: readonly Tenant[];
  readonly sockets: readonly Deno.Conn[];
  readonly durationMs: number;
}

/** What a load has done and cost. */
export interface LoadResult {
  readonly count: number;
  readonly seconds: number;
  /** Of all nodes. */
  readonly cpuSeconds: number;
}

const connectionCount = 32;

/** Opens the connections of a load to the leader, and adds them to a stack. */
export function connectTo(
  { port }: TenantCluster,
  { ca, stack }: { readonly ca: string; readonly stack: DisposableStack },
): Promise<Deno.Conn[]> {
  return Array.fromAsync(
    { length: connectionCount },
    async () => stack.use(await connect({ port, ca }, "http/1.1")),
  );
}

/** Keeps one request in flight on each connection. @throws if a request fails. */
export async function runTenantLoad(
  cluster: TenantCluster,
  { operation, tenants, sockets, durationMs }: TenantLoad,
): Promise<LoadResult> {
  const [startMs, cpuBefore] = [performance.now(), cluster.cpuSeconds()];
  let count = 0;
  await Promise.all(sockets.map(async (socket) => {
    const [reader, buffer] = [answerReader("ankylo"), new Uint8Array(65_536)];
    for (; performance.now() < startMs + durationMs; count++) {
      const tenant = tenants[Math.floor(Math.random() * tenants.length)];
      const request = operations[operation](
        folderOf(tenant),
        Math.floor(Math.random() * documentCount),
      );
      await writeAll(socket, requestMaker("ankylo", { kind: "json", ...request }, tenant.token)(0));
      let received: Uint8Array;
      do {
        const sizeBytes = await socket.read(buffer);
        if (sizeBytes === null) {
          throw new Error("Cannot read a response: the connection was closed");
        }
        received = buffer.subarray(0, sizeBytes);
      } while (!reader.take(received));
      if (reader.isSuccess) continue;
      throw new Error(`Cannot ${request.line}: ${new TextDecoder().decode(received)}`);
    }
  }));
  return {
    count,
    seconds: (performance.now() - startMs) / 1_000,
    cpuSeconds: cluster.cpuSeconds() - cpuBefore,
  };
}
