import { deepEqual, equal, match, throws } from "node:assert/strict";
import { memory } from "../../../client/memory.ts";
import { connect, type Warning } from "../../../client/mod.ts";
import { harness } from "../../support/server/harness.ts";

/** Collects what `console.warn` is given. */
function captured(): Disposable & { readonly lines: string[] } {
  const { console } = globalThis;
  const [{ warn }, lines] = [console, [] as string[]];
  Object.assign(console, { warn: (line: string) => lines.push(line) });
  return { lines, [Symbol.dispose]: () => void Object.assign(console, { warn }) };
}

Deno.test("every method warns once of an unknown option", async () => {
  using output = captured();
  const odd = { fetch: memory(), oddity: 1 };
  await using db = connect("http://test", odd);
  const [options, range] = [{ oddity: 1 } as never, { prefix: "r/" }];
  const index = { prefix: "r/", fields: ["a"] };
  const first = (items: AsyncIterable<unknown>) => items[Symbol.asyncIterator]().next();
  const stopped = { oddity: 1, signal: AbortSignal.abort() } as never;
  const calls: Record<string, () => unknown> = {
    ...Object.fromEntries(
      (["get", "getEntry", "delete", "history", "children"] as const)
        .map((name) => [name, () => Reflect.apply(db[name], db, ["k", options])]),
    ),
    ...Object.fromEntries(
      ([
        "set",
        "add",
        "min",
        "max",
        "append",
        "touch",
        "merge",
        "patch",
        "revert",
        "decide",
      ] as const)
        .map((name) => [name, () => Reflect.apply(db[name], db, ["k", 1, options])]),
    ),
    ...Object.fromEntries(
      (["list", "page", "count", "totals", "explain", "deleteAll"] as const)
        .map((name) => [name, () => Reflect.apply(db[name], db, [range, options])]),
    ),
    group: () => db.group(range, "a", options),
    indexes: () => db.indexes(options),
    createIndex: () => db.createIndex(index, options),
    dropIndex: () => db.dropIndex(index, options),
    watch: () => first(db.watch(range, stopped)),
    mirror: () => db.mirror(range, stopped),
    conflicts: () => first(db.conflicts({}, options)),
    lease: () => db.lease("1m", stopped),
    lock: () => db.lock("l", () => {}, options),
    transaction: () => db.transaction(() => {}, options),
    commit: () => db.atomic().commit(options),
    execute: () => db.atomic().execute(options),
    "atomic().add": () => db.atomic().add("k", 1, options),
    "tx.set": () => db.transaction((tx) => void tx.set("k", 1, options)),
    "tx.get": () => db.transaction((tx) => Reflect.apply(tx.get, tx, ["k", options])),
    "tx.list": () => db.transaction((tx) => tx.list(range, options).toArray()),
    "tx.count": () => db.transaction((tx) => tx.count(range, options)),
  };
  for (const call of [...Object.values(calls), ...Object.values(calls)]) {
    // Some of the calls are invalid or unsupported in memory.
    await Promise.resolve(call()).catch(() => {});
  }
  deepEqual(
    // A number as a merge patch or a TTL also gets the database's own warning.
    output.lines.filter((line) => !/merge_replaces_document|without_unit/.test(line)).map((line) =>
      /^ankylo: (\S+)\(\) ignores the unknown option oddity;/.exec(line)?.[1]
    ),
    ["connect", ...Object.keys(calls)],
  );
});

Deno.test("a warning names the likely option, and known or undefined options cause none", async () => {
  using output = captured();
  await using db = connect("http://test", { fetch: memory(), timeout: "1m" });
  await db.set("k", 1, { ttl: "1m", timeout: "1m", other: undefined } as never);
  await db.get("k", { maxStaleness: "any" });
  await db.lock("l", () => {});
  equal(output.lines.length, 0);
  await db.set("k", 1, { expireIn: 60_000, keep_ttl: true } as never);
  await db.set("k", 1, 60 as never);
  match(output.lines[0], /expireIn \(did you mean ttl\?\), keep_ttl \(did you mean keepTtl\?\)/);
  match(output.lines[1], /set\(\) ignores a number/);
  equal((await db.getEntry("k"))?.expiresAt, null);
  await db.lock("l", () => {}, { wait: 0 as never });
  match(output.lines[2], /lock\(\) uses the default for wait: 0/);
  throws(() => db.atomic().delete("k").set("k", 1, { where: ["a"] } as never), { code: "invalid" });
});

Deno.test("the client passes every warning of the server to onWarning", async () => {
  const { app } = harness();
  const warnings: Warning[] = [];
  await using db = connect("http://127.0.0.1", {
    fetch: async (url, init) => await app.fetch(new Request(url, init)),
    onWarning: (warning) => warnings.push(warning),
  });
  await db.count({}, { where: [["s", "=", "'CA'"]] });
  equal(warnings.length, 0);
  for (const condition of ["s='CA'", "s<>CA"]) await db.count({}, { where: [condition] });
  deepEqual(warnings.map(({ code }) => code), ["sql_condition", "sql_condition"]);
});

Deno.test("an option inside a range gets one warning", async () => {
  using output = captured();
  await using db = connect("http://test", { fetch: memory() });
  const range = (more: object) => ({ prefix: "r/", ...more });
  await db.list(range({ start: "r/a", limit: undefined })).toArray();
  for (let count = 0; count < 2; count++) await db.list(range({ limit: 1 })).toArray();
  await db.transaction((tx) => tx.list(range({ reverse: true })).toArray());
  await db.deleteAll(range({ index: ["a"] }));
  await using _ = await db.mirror(range({ from: "5m" }));
  deepEqual(
    output.lines.map((line) => /^ankylo: (\w+) is not part of a range/.exec(line)?.[1]),
    ["limit", "reverse", "index", "from"],
  );
});

Deno.test("the delete of a builder works as a callback, without a warning", async () => {
  using output = captured();
  await using db = connect("http://test", { fetch: memory() });
  const keys = ["a", "b", "c", "d"];
  await Promise.all(keys.map((key) => db.set(key, 1)));
  await db.transaction((tx) => keys.slice(0, 2).forEach(tx.delete));
  const atomic = db.atomic();
  keys.slice(2).forEach(atomic.delete);
  await atomic.commit();
  deepEqual([await db.count({}), output.lines], [0, []]);
});

Deno.test("every kind of call reports its warnings, and the console shows each text once", async () => {
  using output = captured();
  const inner = memory();
  let message = "";
  await using db = connect("http://test", {
    async fetch(url, init) {
      const response = await inner(url, init);
      if (!`${url}`.includes("shards")) response.headers.set("ankylo-warning", `odd: ${message}`);
      return response;
    },
  });
  const calls: Record<string, () => Promise<unknown>> = {
    batch: () => Promise.all([db.set("a", 1), db.set("b", 1)]),
    commit: () => db.atomic().set("a", 2).commit(),
    failure: () => db.atomic().check("a", null).commit().catch(() => {}),
    transaction: () => db.transaction(async (tx) => void tx.set("b", await tx.get("a"))),
    list: () => db.list({}).toArray(),
    enqueue: () => db.queue("jobs").add(1),
    async watch() {
      for await (const _ of db.watch({}, { initial: true })) break;
    },
  };
  for (message in calls) await calls[message]();
  deepEqual(output.lines, Object.keys(calls).map((name) => `ankylo: odd: ${name}`));
  for (message of "abcdefghijklmnopqrstuvwxyz") await db.get("a");
  equal(output.lines.length, 20);
  match(output.lines[19], /further warnings with this code are not printed/);
});
