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
  /** The server's CA. */
  readonly ca: string;
  readonly durationMs: number;
}

const connectionCount = 32;

/** Returns the requests per second, and per CPU-second of all nodes. @throws if a request fails. */
export async function runTenantLoad(
  cluster: TenantCluster,
  { operation, tenants, ca, durationMs }: TenantLoad,
): Promise<{ readonly perSecond: number; readonly perCpuSecond: number }> {
  using stack = new DisposableStack();
  const sockets = await Array.fromAsync(
    { length: connectionCount },
    async () => stack.use(await connect({ port: cluster.port, ca }, "http/1.1")),
  );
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
    perSecond: count / (performance.now() - startMs) * 1_000,
    perCpuSecond: count / (cluster.cpuSeconds() - cpuBefore),
  };
}
