/**
 * The ordinary operations of an application, as scripts for `wrk_load.ts`, and the data that they need.
 *
 * @module
 */
import type { Api } from "../datasets/api.ts";
import { until } from "./ankylo_node.ts";

/** One row of the comparison. */
export interface OperationLoad {
  readonly name: string;
  readonly script: string;
  readonly clientCount: number;
}

/** Loads only read `item/`, so that a node with faster writes has no more versions to skip. */
export const applicationPrefixes: readonly string[] = ["item/", "cart/", "count/", "mail/"];

const keyCount = 10_000;
const fillCount = 500;
const note = "n".repeat(200);

const helpers = `
document = '${JSON.stringify({ price: 1, note })}'
function key(prefix) return string.format("%s/%04d", prefix, math.random(${keyCount}) - 1) end
function list(count, format, prefix)
  local items = {}
  for at = 1, count do items[at] = string.format(format, key(prefix), document) end
  return "[" .. table.concat(items, ",") .. "]"
end
function sets(count) return list(count, '{"op":"set","key":"%s","value":%s}', "cart") end
function get(path) return wrk.format("GET", path) end
-- As in the client libraries, every write has an idempotency key.
run, sent = text(12), 0
function write(method, path, body, type)
  sent = sent + 1
  return wrk.format(method, path, {
    authorization = wrk.headers.authorization,
    ["content-type"] = type or "application/json",
    ["idempotency-key"] = run .. sent,
  }, body)
end
wrk.headers["content-type"] = "application/json"
`;

/** With more clients, much of a round's work would be unfinished at its end. */
const large = { clientCount: 4 };
const get = 'get("/v1/kv/" .. key("item"))';
const put = 'write("PUT", "/v1/kv/" .. key("cart"), document)';

/** Reads come before the writes, which leave background work. The first page is last, because it leaves cursors. */
export const operationLoads: readonly OperationLoad[] = [
  load("get", get),
  load("get, 1 client", get, { clientCount: 1 }),
  load(
    "batch of 32 gets",
    `wrk.format("POST", "/v1/batch", nil,
      '{"operations":' .. list(32, '{"op":"get","key":"%s"}', "item") .. "}")`,
    large,
  ),
  load("list of 10 keys", 'get("/v1/kv?prefix=" .. key("item"):sub(1, -2))'),
  load("list of 1,000 keys", 'get("/v1/kv?limit=2000&prefix=" .. key("item"):sub(1, -4))', large),
  load("index query", 'get("/v1/kv?prefix=item/&where=shelf=" .. math.random(999))'),
  load(
    "filtered count",
    'get("/v1/kv?where=price%3E0&count_only&prefix=" .. key("item"):sub(1, -3))',
  ),
  load("put", put),
  load("put, 1 client", put, { clientCount: 1 }),
  load(
    "merge patch",
    `write("PATCH", "/v1/kv/" .. key("cart"), '{"price":2}', "application/merge-patch+json")`,
  ),
  load(
    "counter",
    `write("POST", "/v1/txn",
      '{"mutations":' .. list(1, '{"op":"add","key":"%s","value":1}', "count") .. "}")`,
  ),
  load(
    "transaction with 20 reads",
    `write("POST", "/v1/txn",
      '{"reads":' .. list(20, '"%s"', "item") .. ',"mutations":' .. sets(2) .. "}")`,
  ),
  load(
    "batch of 32 puts",
    `write("POST", "/v1/batch", '{"operations":' .. sets(32) .. "}")`,
    large,
  ),
  load(
    "enqueue and take",
    `sent % 2 == 0 and write("POST", "/v1/queue/mail", document)
      or write("POST", "/v1/queue/mail/take?for=1h", "")`,
  ),
  load("first page", 'get("/v1/kv?prefix=item/&limit=10")'),
];

/** Writes the documents, their index, and enough jobs that no take finds the queue empty. */
export async function fillForOperations(api: Api): Promise<void> {
  const apply = (mutationOf: (at: number) => object): Promise<unknown> =>
    api.json("POST", "/v1/txn", {
      body: { mutations: Array.from({ length: fillCount }, (_, at) => mutationOf(at)) },
    });
  await api.json("PUT", "/v1/admin/indexes?prefix=item/&fields=shelf", { status: 202 });
  await until("the index", async () => {
    const { indexes } = await api.json<{ indexes: { state: string }[] }>(
      "GET",
      "/v1/admin/indexes",
    );
    return indexes[0]?.state === "ready";
  });
  for (const prefix of ["item/", "cart/"]) {
    for (let first = 0; first < keyCount; first += fillCount) {
      await apply((at) => ({
        op: "set",
        key: prefix + String(first + at).padStart(4, "0"),
        value: { shelf: (first + at) % 1_000, price: at, note },
      }));
    }
  }
  await apply(() => ({ op: "enqueue", queue: "mail", value: note }));
}

/** @param request A Lua expression for the next request. */
function load(name: string, request: string, { clientCount = 16 } = {}): OperationLoad {
  const isBatch = request.includes("/v1/batch");
  const script = `${helpers}isBatch = ${isBatch}\nfunction request() return ${request} end`;
  return { name, script, clientCount };
}
