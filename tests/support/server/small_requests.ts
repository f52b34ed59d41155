/**
 * One small request of each kind, for tests of how requests affect each other.
 *
 * @module
 */
import { message } from "../../server/api/kv_connect/kv_client.ts";

/** A request without its host and its token. */
export interface PlainRequest {
  readonly method: string;
  readonly path: string;
  readonly body?: string | Uint8Array<ArrayBuffer>;
  readonly headers?: Readonly<Record<string, string>>;
}

const keys = Array.from({ length: 64 }, (_, at) => `small/${at}`);
const gets = keys.map((key) => ({ op: "get", key }));
const set = { op: "set", key: "small/1", value: { n: 1 } };
const kvKey = (name: string) => message([1, `\x02${name}\0`], [2, `\x02${name}\0\0`], [3, 1]);

/** In this order, each gets 200 from an empty database. */
export const smallRequests = {
  put: { ...post("/v1/kv/small/0", { n: 0 }), method: "PUT" },
  "put of 100 kB": { method: "PUT", path: "/v1/kv/medium", body: new Uint8Array(100_000) },
  get: get("/v1/kv/small/0"),
  "get of 100 kB": get("/v1/kv/medium"),
  list: get("/v1/kv?prefix=small/"),
  stream: get("/v1/kv?prefix=small/", { accept: "application/x-ndjson" }),
  query: get("/v1/kv?prefix=small/&where=n%3E0"),
  sum: get("/v1/kv?prefix=small/&sum=n"),
  history: get("/v1/history/small/0"),
  conflicts: get("/v1/conflicts"),
  "batch of gets": post("/v1/batch", { operations: gets }),
  "mixed batch": post("/v1/batch", { operations: [set, ...gets] }),
  "read-only transaction": post("/v1/txn", { reads: keys }),
  transaction: post("/v1/txn", { reads: keys, mutations: [set] }),
  enqueue: post("/v1/queue/mail", 1),
  peek: get("/v1/queue/mail?peek=100"),
  take: { method: "POST", path: "/v1/queue/mail/take?limit=100&for=10m" },
  "Deno KV getMany": kvRead(kvKey("x"), kvKey("y")),
  "Deno KV list": kvRead(message([1, "\x02x"], [2, "\x02z"], [3, 100])),
} as const satisfies Record<string, PlainRequest>;

export function get(path: string, headers?: Record<string, string>): PlainRequest {
  return { method: "GET", path, headers };
}

/** Returns a `POST` with a JSON body. */
export function post(path: string, body: unknown): PlainRequest {
  const headers = { "content-type": "application/json" };
  return { method: "POST", path, body: JSON.stringify(body), headers };
}

function kvRead(...ranges: Uint8Array[]): PlainRequest {
  const body = message(...ranges.map((range) => [1, range] as const));
  return { method: "POST", path: "/v2/snapshot_read", body };
}
