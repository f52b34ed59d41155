/**
 * YCSB clients for Ankylo (HTTP/1.1) and etcd (gRPC). Both use `fetch` and leave responses undecoded, so that the load
 * generator costs about the same for each.
 *
 * @module
 */
import { setTimeout as sleep } from "node:timers/promises";
import { latin1Bytes } from "../../storage/env/mod.ts";
import { grpcFrame, varint } from "./grpc_messages.ts";
import { type Entry, recordSizeBytes, type YcsbStore } from "./ycsb_workloads.ts";

/** Returns a client of the Ankylo node on a loopback port. It retries after a 429. */
export function ankyloStore(port: number): YcsbStore {
  const call = async (method: string, path: string, body?: string): Promise<void> => {
    const type = method === "POST" ? "application/json" : "text/plain";
    const headers = { "content-type": type, "accept-encoding": "identity" };
    const response = await fetch(`http://127.0.0.1:${port}/v1/${path}`, { method, headers, body });
    if (response.status !== 429) return check(response, method === "GET" ? recordSizeBytes : 1);
    await response.bytes();
    await sleep(100);
    return call(method, path, body);
  };
  return {
    get: (key) => call("GET", `kv/${key}`),
    put: ([key, value]) => call("PUT", `kv/${key}`, value),
    putMany: (entries) => {
      const mutations = entries.map(([key, value]) => ({ op: "set", key, value }));
      return call("POST", "txn", JSON.stringify({ mutations }));
    },
    scan: ({ start, end, limit }) => call("GET", `kv?start=${start}&end=${end}&limit=${limit}`),
  };
}

/** Returns a client of the etcd member on a loopback port. `client` must use HTTP/2 only. */
export function etcdStore(port: number, client: Deno.HttpClient): YcsbStore {
  const call = async (method: string, message: string): Promise<void> => {
    const response = await fetch(`http://127.0.0.1:${port}/etcdserverpb.KV/${method}`, {
      client,
      method: "POST",
      headers: { "content-type": "application/grpc", te: "trailers" },
      body: grpcFrame(latin1Bytes(message)) as Uint8Array<ArrayBuffer>,
    });
    // A gRPC error has status 200 and no body.
    await check(response, method === "Range" ? recordSizeBytes : 1);
  };
  const putRequest = ([key, value]: Entry): string => field(1, key) + field(2, value);
  return {
    get: (key) => call("Range", field(1, key)),
    put: (entry) => call("Put", putRequest(entry)),
    putMany: (entries) =>
      call("Txn", entries.map((entry) => field(2, field(2, putRequest(entry)))).join("")),
    scan: ({ start, end, limit }) =>
      call("Range", field(1, start) + field(2, end) + field(3, limit)),
  };
}

/** Encodes a Protocol Buffers field, with one character per byte. */
function field(number: number, value: string | number): string {
  return typeof value === "number"
    ? String.fromCharCode(number << 3, ...varint(value))
    : String.fromCharCode(number << 3 | 2, ...varint(value.length)) + value;
}

async function check(response: Response, sizeBytesMin: number): Promise<void> {
  const body = await response.bytes();
  if (response.ok && body.length >= sizeBytesMin) return;
  const detail = response.headers.get("grpc-message") ?? new TextDecoder().decode(body);
  throw new Error(`Unexpected response from ${response.url}: ${response.status} ${detail}`);
}
