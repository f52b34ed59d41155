/**
 * One event for each mutation of the product, through every write path that has it.
 *
 * @module
 */
import { serialize } from "node:v8";
import type { Client } from "../../client/mod.ts";
import type { Mutation } from "../../server/node/mod.ts";
import { MutationType, ValueEncoding } from "../../server/formats/kv_messages.ts";
import { message } from "../server/api/kv_connect/kv_client.ts";
import { Caller, escaped } from "./caller.ts";
import { type NotApplicable, notApplicable } from "./cells.ts";
import { type Fixture, newTtl, u64Bytes } from "./fixture.ts";
import { type Event, on, onEach, type Way } from "./scene.ts";

type WritePath = "request" | "batch" | "transaction" | "kvConnect" | "client" | "cli";

/** An event that has, or explains the absence of, every write path. */
export interface WriteEvent extends Event {
  readonly ways: Readonly<Record<WritePath, Way | NotApplicable>>;
}

const noRoute = notApplicable("no route for a single key has this operation");
const notInDenoKv = notApplicable("Deno KV has no such operation");
const onlyInDenoKv = notApplicable("only Deno KV has this operation");
const onlyInEtcd = notApplicable("only etcd's API has this operation");

const seven = { n: 7 };
const sevenText = JSON.stringify(seven);
const replacement = [{ op: "replace", path: "/n", value: 7 }] as const;
const v8Seven = message([1, serialize(seven)], [2, ValueEncoding.v8]);

/** A new mutation does not compile without an event here, and then without a row in the table. */
export const mutationEvents: Readonly<Record<Mutation["op"], WriteEvent>> = {
  set: {
    title: "`set`",
    ways: {
      request: request("PUT", { body: seven }),
      ...inBody({ op: "set", value: seven }),
      kvConnect: kvConnect(MutationType.set, v8Seven),
      client: client((db, key) => db.set(key, seven)),
      cli: command("put", [sevenText, "-t", "json"]),
    },
  },
  overwrite: {
    title: "`set` with `keepTtl`",
    ways: {
      request: request("PUT", { body: seven, query: () => "?keep_ttl" }),
      ...inBody({ op: "set", value: seven, keepTtl: true }),
      kvConnect: notInDenoKv,
      client: client((db, key) => db.set(key, seven, { keepTtl: true })),
      cli: command("put", [sevenText, "-t", "json", "--keep-ttl"]),
    },
  },
  set_counted: {
    title: "etcd's `Put`",
    ways: {
      request: on("etcd", (scene) =>
        scene.each(({ key }) => {
          const body = { key: new TextEncoder().encode(key).toBase64(), value: btoa(sevenText) };
          return new Caller(scene.node.etcdUrl).http("POST /v3/kv/put", { body });
        })),
      batch: onlyInEtcd,
      transaction: onlyInEtcd,
      kvConnect: onlyInEtcd,
      client: onlyInEtcd,
      cli: onlyInEtcd,
    },
  },
  lease: {
    title: "`set` with a `lease`",
    ways: {
      request: request("PUT", { body: seven, query: ({ leases }) => `?lease=${leases.new}` }),
      ...inBody({ op: "set", value: seven }, ({ leases }) => ({ lease: leases.new })),
      kvConnect: notInDenoKv,
      client: client((db, key, { leases }) => db.set(key, seven, { lease: leases.new })),
      cli: onEach(({ key }, caller, { leases }) =>
        caller.cli(["put", key, sevenText, "-t", "json", "--lease", leases.new])
      ),
    },
  },
  delete: {
    title: "`delete`",
    ways: {
      request: request("DELETE", {}),
      ...inBody({ op: "delete" }),
      kvConnect: kvConnect(MutationType.delete, message()),
      client: client((db, key) => db.delete(key)),
      cli: command("del", []),
    },
  },
  touch: {
    title: "`touch`",
    ways: {
      request: noRoute,
      ...inBody({ op: "touch", ttl: newTtl }),
      kvConnect: notInDenoKv,
      client: client((db, key) => db.touch(key, newTtl)),
      cli: command("touch", [newTtl]),
    },
  },
  append: {
    title: "`append`",
    form: "number",
    ways: {
      request: noRoute,
      ...inBody({ op: "append", value: "0" }),
      batch: notApplicable("batches have no `append`"),
      kvConnect: notInDenoKv,
      client: client((db, key) => db.append(key, "0")),
      cli: transactionCommand({ op: "append", value: "0" }),
    },
  },
  add: arithmetic({ op: "add", value: 2 }, command("incr", ["2"])),
  min: arithmetic({ op: "min", value: 3 }),
  max: arithmetic({ op: "max", value: 7 }),
  field_add: arithmetic({ op: "add", field: "n", value: 2 }, command("incr", ["2", "--field=n"])),
  field_min: arithmetic({ op: "min", field: "n", value: 3 }),
  field_max: arithmetic({ op: "max", field: "n", value: 7 }),
  merge: {
    title: "`merge`, `patch`",
    ways: {
      request: request("PATCH", { body: seven, type: "application/merge-patch+json" }),
      ...inBody({ op: "merge", value: seven }),
      kvConnect: notInDenoKv,
      client: client((db, key) => db.merge(key, seven)),
      cli: command("patch", [sevenText]),
    },
  },
  merge_upsert: {
    title: "`merge` with `upsert`",
    ways: {
      request: request("PATCH", {
        body: seven,
        type: "application/merge-patch+json",
        query: () => "?upsert",
      }),
      ...inBody({ op: "merge", value: seven, upsert: true }),
      kvConnect: notInDenoKv,
      client: client((db, key) => db.merge(key, seven, { upsert: true })),
      cli: command("patch", [sevenText, "--upsert"]),
    },
  },
  patch: {
    title: "`merge`, `patch`",
    ways: {
      request: request("PATCH", { body: replacement, type: "application/json-patch+json" }),
      ...inBody({ op: "patch", value: replacement }),
      kvConnect: notInDenoKv,
      client: client((db, key) => db.patch(key, replacement)),
      cli: command("patch", [JSON.stringify(replacement)]),
    },
  },
  kv_sum: kvArithmetic(MutationType.sum, 2n),
  kv_min: kvArithmetic(MutationType.min, 3n),
  kv_max: kvArithmetic(MutationType.max, 7n),
  set_stamped: {
    title: "Deno KV's versionstamped `set`",
    ways: denoKvOnly(kvConnect(MutationType.setStamped, v8Seven)),
  },
};

/** Mutations with an option that changes their effect on the TTL. */
export const optionEvents = {
  setWithTtl: {
    title: "`set` with a `ttl`",
    ways: {
      request: request("PUT", { body: seven, query: () => `?ttl=${newTtl}` }),
      ...inBody({ op: "set", value: seven, ttl: newTtl }),
      kvConnect: kvConnect(MutationType.set, v8Seven, { ttlMs: 5 * 3_600_000 }),
      client: client((db, key) => db.set(key, seven, { ttl: newTtl })),
      cli: command("put", [sevenText, "-t", "json", "--ttl", newTtl]),
    },
  },
  addWithTtl: {
    ...arithmetic({ op: "add", value: 2, ttl: newTtl }, command("incr", ["2", "--ttl", newTtl])),
    title: "`add` with a `ttl`",
  },
  addWithWindow: {
    ...arithmetic(
      { op: "add", value: 2, window: newTtl },
      command("incr", ["2", "--window", newTtl]),
    ),
    title: "`add` with a `window`",
  },
} satisfies Record<string, WriteEvent>;

function request(
  method: string,
  { query, ...options }: {
    readonly body?: unknown;
    readonly type?: string;
    readonly query?: (fixture: Fixture) => string;
  },
): Way {
  return onEach(({ key }, caller, fixture) =>
    caller.http(`${method} /v1/kv/${escaped(key)}${query?.(fixture) ?? ""}`, options)
  );
}

function inBody(
  fields: object,
  more?: (fixture: Fixture) => object,
): Record<"batch" | "transaction", Way> {
  const operation = (key: string, fixture: Fixture) => ({ key, ...fields, ...more?.(fixture) });
  return {
    batch: onEach(({ key }, caller, fixture) => caller.batch(operation(key, fixture))),
    transaction: onEach(({ key }, caller, fixture) =>
      caller.http("POST /v1/txn", { body: { mutations: [operation(key, fixture)] } })
    ),
  };
}

function command(name: string, args: readonly string[]): Way {
  return onEach(({ key }, caller) => caller.cli([name, key, ...args]));
}

function transactionCommand(fields: object): Way {
  return onEach(({ key }, caller) =>
    caller.cli(["txn", "-"], JSON.stringify({ mutations: [{ key, ...fields }] }))
  );
}

function client(call: (db: Client, key: string, fixture: Fixture) => Promise<unknown>): Way {
  return onEach(({ key }, caller, fixture) => caller.client((db) => call(db, key, fixture)));
}

function kvConnect(type: number, value: Uint8Array, { ttlMs }: { ttlMs?: number } = {}): Way {
  const way = onEach(({ key }, caller, { prefix }) => {
    const expireAtMs = ttlMs === undefined ? 0 : Date.now() + ttlMs;
    const mutation = message([1, key.slice(prefix.length)], [2, value], [3, type], [4, expireAtMs]);
    const body = message([2, mutation]);
    return caller.http(`POST /${prefix}v2/atomic_write`, { body, type: "application/x-protobuf" });
  });
  return Object.assign(way, { isKvConnect: true } as const);
}

function arithmetic(
  fields: {
    readonly op: "add" | "min" | "max";
    readonly value: number;
    readonly field?: string;
    readonly ttl?: typeof newTtl;
    readonly window?: typeof newTtl;
  },
  cli: Way = transactionCommand(fields),
): WriteEvent {
  const { op, value, ...options } = fields;
  const isField = "field" in fields;
  return {
    title: `\`add\`, \`min\`, \`max\`${isField ? " of a `field`" : ""}`,
    form: isField ? "document" : "number",
    ways: {
      request: noRoute,
      ...inBody(fields),
      kvConnect: notInDenoKv,
      client: client((db, key) => db[op](key, value, options)),
      cli,
    },
  };
}

function kvArithmetic(type: number, operand: bigint): WriteEvent {
  const value = message([1, u64Bytes(operand)], [2, ValueEncoding.u64]);
  const title = "Deno KV's `sum`, `min`, `max`";
  return { title, form: "u64", ways: denoKvOnly(kvConnect(type, value)) };
}

function denoKvOnly(way: Way): WriteEvent["ways"] {
  const none = onlyInDenoKv;
  return { request: none, batch: none, transaction: none, kvConnect: way, client: none, cli: none };
}
