/**
 * The most expensive requests within the documented limits, in an order in which each finds its data.
 *
 * @module
 */
import { packMessage } from "../../server/wire/message_pack.ts";
import { contentTypeV8 } from "../../sharding/shard/model/kv_number.ts";

/** A request. One without a name only prepares data. */
export interface StallRequest {
  readonly name?: string;
  readonly method: string;
  readonly path: string;
  readonly body?: () => string | Uint8Array<ArrayBuffer>;
  readonly headers?: Readonly<Record<string, string>>;
}

const times = <Item>(length: number, make: (at: number) => Item) =>
  Array.from({ length }, (_, at) => make(at));
const sets = (prefix: string, count: number, valueOf: (at: number) => unknown) =>
  times(count, (at) => ({ op: "set", key: prefix + at, value: valueOf(at) }));
/** JSON of about so many bytes. */
const record = (sizeBytes: number) => ({
  items: times(sizeBytes / 50, (id) => ({ id: id % 10, text: "x".repeat(32) })),
});
const get = (name: string, path: string): StallRequest => ({ name, method: "GET", path });
const post = (name: string | undefined, path: string, body: () => unknown): StallRequest => (
  { name, method: "POST", path, body: () => JSON.stringify(body()) }
);
const index = (query: string): StallRequest => ({
  method: "PUT",
  path: `/v1/admin/indexes?${query}`,
});
const msgpack = "application/msgpack";
const asMsgpack = (request: StallRequest) => ({
  ...request,
  name: `${request.name}, MessagePack`,
  headers: { accept: msgpack },
});
const conditions = times(16, (at) => `where=a.b!=${at + 10}`).join("&");
const dense = () => ({ a: times(90_000, () => ({ b: "é" })) });
const page = get("page of 16 MiB", "/v1/kv?prefix=batch/&limit=10000");
const gets = post("batch of 10,000 gets, 60 MB", "/v1/batch", () => ({
  operations: times(10_000, (at) => ({ op: "get", key: `batch/${at}` })),
}));

export const stallRequests: readonly StallRequest[] = [
  post(
    "transaction with one dense 1 MB value",
    "/v1/txn",
    () => ({ mutations: sets("dense/", 1, dense) }),
  ),
  get(
    "query over it, 16 conditions and 4 sort fields",
    `/v1/kv?prefix=dense/&${conditions}&order=a.b,-a.b,a.c,a`,
  ),
  get("select from it", "/v1/kv?prefix=dense/&select=a.b"),
  get("group by its array", "/v1/kv?prefix=dense/&group=a.b"),
  post("transaction with the same value in V8 format", "/v1/txn", () => ({
    mutations: [{ op: "set", key: "v8/0", value: dense(), contentType: contentTypeV8 }],
  })),
  get("query over the V8 value", `/v1/kv?prefix=v8/&${conditions}`),
  ...times(8, (at) => index(`prefix=indexed/&fields=tags,f${at}`)),
  post("transaction of 6,000 keys with 64 index entries each", "/v1/txn", () => ({
    mutations: sets("indexed/", 6_000, (at) => ({ tags: times(8, (tag) => at * 8 + tag) })),
  })),
  { name: "range delete of those keys", method: "DELETE", path: "/v1/kv?prefix=indexed/" },
  { ...index("prefix=unique/&fields=id"), body: () => '{"unique":true}' },
  post("transaction of 10,000 keys under a unique index", "/v1/txn", () => ({
    mutations: sets("unique/", 10_000, (id) => ({ id })),
  })),
  post(
    "transaction of 10,000 keys, 15 MB",
    "/v1/txn",
    () => ({ mutations: sets("txn/", 10_000, () => record(1_500)) }),
  ),
  {
    ...post(
      "batch of 10,000 sets, 60 MB",
      "/v1/batch",
      () => ({ operations: sets("batch/", 10_000, () => record(6_000)) }),
    ),
    headers: { "idempotency-key": "stalls" },
  },
  {
    name: "batch of 16 sets of 1 MB, MessagePack",
    method: "POST",
    path: "/v1/batch",
    body: () =>
      packMessage({ operations: times(16, () => sets("large/", 1, () => record(1e6))[0]) }),
    headers: { "content-type": msgpack },
  },
  gets,
  page,
  asMsgpack(page),
  { ...page, name: `${page.name}, gzip`, headers: { "accept-encoding": "gzip" } },
  get("sorted page of 10,000 keys", "/v1/kv?prefix=txn/&order=items.id&limit=10000"),
  { ...get("stream of 15 MB", "/v1/kv?prefix=txn/"), headers: { accept: "application/x-ndjson" } },
  get("history of 16 MB", "/v1/history/large/0"),
  post("transaction that reads 60 MB", "/v1/txn", () => ({ reads: times(60, () => "large/0") })),
  { name: "range delete of 10,000 keys, 60 MB", method: "DELETE", path: "/v1/kv?prefix=batch/" },
];
