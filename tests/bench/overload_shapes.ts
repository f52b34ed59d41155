/**
 * The shapes of load in the overload benchmark, as scripts for `wrk_load.ts`.
 *
 * @module
 */

/** A shape of load. */
export interface Shape {
  readonly name: string;
  readonly script: string;
  /** The same for etcd's JSON gateway, if it has the operation. */
  readonly etcdScript?: string;
  /** Writes the keys that the load reads. */
  readonly fill?: Pick<Shape, "script" | "etcdScript">;
  readonly shardCount: number;
  /** The node that takes the load; by default the leader. */
  readonly via?: "follower" | "router";
  readonly flags?: readonly string[];
}

/** Lua for a random key. Eight digits are valid base64, which etcd's gateway requires. */
const randomKey = "math.random(10000000, 99999999)";

/** Returns a script that posts a list of items. `key` is Lua, and may use the item's number `at`. */
function posting(
  path: string,
  { list, item, count, size, key }: {
    readonly list: string;
    readonly item: string;
    readonly count: number;
    readonly size: number;
    readonly key: string;
  },
): string {
  return `value = text(${size})
function request()
  local items = {}
  for at = 1, ${count} do items[at] = string.format('${item}', ${key}, value) end
  return wrk.format("POST", "${path}", json, '{"${list}":[' .. table.concat(items, ",") .. ']}')
end`;
}

const item = '{"op":"set","key":"%d","value":"%s"}';

function base64Length(sizeBytes: number): number {
  return 4 * Math.ceil(sizeBytes / 3);
}

function transactions(count: number, size: number, key = randomKey): Required<Shape>["fill"] {
  return {
    script: posting("/v1/txn", { list: "mutations", item, count, size, key }),
    etcdScript: posting("/v3/kv/txn", {
      list: "success",
      item: '{"request_put":{"key":"%d","value":"%s"}}',
      count,
      size: base64Length(size),
      key,
    }),
  };
}

function etcdRange(body: object): string {
  return `wrk.method, wrk.path, wrk.body = "POST", "/v3/kv/range", '${JSON.stringify(body)}'`;
}

const large = transactions(16, 4_000);
const valueBytes = 262_144;

/** All shapes. */
export const shapes: readonly Shape[] = [
  { name: "64 kB transactions", ...large, shardCount: 4 },
  {
    name: "256 KiB values",
    // Made in advance: wrk shares its cores with the nodes.
    script: `value, pool = text(${valueBytes}), {}
function init()
  for at = 1, 500 do pool[at] = wrk.format("PUT", "/v1/kv/" .. ${randomKey}, nil, value) end
end
function request() return pool[math.random(#pool)] end`,
    etcdScript: transactions(1, valueBytes).etcdScript,
    shardCount: 1,
  },
  {
    name: "batches of 200 writes",
    script: "isBatch = true\n" +
      posting("/v1/batch", { list: "operations", item, count: 200, size: 100, key: randomKey }),
    shardCount: 4,
  },
  {
    name: "scans of 1,000 keys",
    script: 'wrk.path = "/v1/kv?limit=1000"',
    etcdScript: etcdRange({ key: "AA==", range_end: "AA==", limit: 1_000 }),
    fill: transactions(100, 256, "10000000 + 100 * math.random(20) + at"),
    shardCount: 4,
  },
  { name: "writes of one hot key", ...transactions(1, 256, "10000000"), shardCount: 4 },
  {
    name: "transactions on one hot key",
    ...transactions(4, 256, `at == 4 and 10000000 or ${randomKey}`),
    shardCount: 4,
  },
  { name: "64 kB transactions via a follower", ...large, shardCount: 1, via: "follower" },
  { name: "64 kB transactions via a router", script: large.script, shardCount: 4, via: "router" },
  {
    name: "64 kB transactions, --http-workers 2",
    script: large.script,
    shardCount: 4,
    flags: ["--http-workers-always", "--http-workers", "2"],
  },
];
