import { deepEqual, equal, match, rejects, throws } from "node:assert/strict";
import { JsonCodec } from "../../../client/core/numbers.ts";
import { memory } from "../../../client/memory.ts";
import { type AnkyloError, type Client, connect } from "../../../client/mod.ts";

const id = 1234567890123456789n;
const refused = { code: "invalid", problem: { code: "inexact_number" } };

Deno.test("with the option bigint, large integers survive reads, writes, sums and watches", async () => {
  await using db = connect("http://test", { fetch: memory(), bigint: true });
  const value = { id, others: [-id, 1, 0.5, `\\":${id}`] };
  const from = await db.set("k", value);
  await db.transaction(async (tx) => void tx.set("copy", await tx.get("k")));
  deepEqual(await db.get("copy"), value);
  for await (const change of db.watch({ prefix: "copy" }, { from })) {
    deepEqual("value" in change && change.value, value);
    break;
  }
  equal(await db.add("n", 1n), 1n);
  equal(await db.add("n", id), id + 1n);
  equal(await db.transaction((tx) => tx.add("n").get("n")), id + 2n);
  equal(await db.transaction((tx) => tx.add("f", 0.1).add("f", 0.2).get("f")), 0.3);
  equal(await db.get("f"), 0.3);
});

Deno.test("JsonCodec.parse() makes bigints of large integers only, wherever they stand", () => {
  const codec = new JsonCodec({ bigint: true });
  const cases: Record<string, unknown> = {
    [`{"a": ${id}\n}`]: { a: id },
    [`[ -${id} ,1]`]: [-id, 1],
    "[9007199254740991,9007199254740993]": [2 ** 53 - 1, 2n ** 53n + 1n],
    [`[1${"0".repeat(400)}]`]: [10n ** 400n],
    [`[${id}.0,${id}e0,"[${id}]",${id}]`]: [Number(id), Number(id), `[${id}]`, id],
  };
  for (const [json, value] of Object.entries(cases)) deepEqual(codec.parse(json), value, json);
});

/** Returns clients of one database with each treatment of large integers. */
function clients(): Record<"db" | "exact" | "rounding", Client> {
  const fetch = memory();
  return {
    db: connect("http://test", { fetch }),
    exact: connect("http://test", { fetch, bigint: true }),
    rounding: connect("http://test", { fetch, roundIntegers: true }),
  };
}

const isInexact = (error: AnkyloError) =>
  error.code === "invalid" && error.problem?.code === "inexact_number";

Deno.test("by default, every read of an integer that would be rounded fails, and no other call", async () => {
  const { db, exact, rounding } = clients();
  const at = await exact.atomic().set("k", { ids: [id] }).set("small", 1).commit();
  const { jobId } = await exact.queue("q").addJob({ id });
  const reads: (() => Promise<unknown>)[] = [
    () => db.get("k"),
    () => db.getEntry("k", { at }),
    () => db.list({ prefix: "k" }).toArray(),
    () => db.page({ prefix: "k" }),
    () => db.history("k").toArray(),
    () => db.watch({ key: "k" }, { initial: true })[Symbol.asyncIterator]().next(),
    () => db.mirror({ prefix: "k" }),
    () => db.atomic().read("k").execute(),
    () => db.transaction((tx) => tx.get("k")),
    () => db.transaction((tx) => tx.merge("k", { a: 1 }).list({ prefix: "k" }).toArray()),
    () => db.queue("q").peek(),
    () => db.queue("q").job(jobId),
    () => db.queue("q").take(),
  ];
  for (const read of reads) await rejects(read, isInexact, `${read}`);
  match(`${(await exact.queue("q").job(jobId))?.reason}`, /bigint/);
  deepEqual(await Promise.all([db.get("k").catch(isInexact), db.get("small")]), [true, 1]);
  equal((await db.list({ prefix: "k" }, { keysOnly: true }).toArray()).length, 1);
  await db.merge("k", { seen: true });
  deepEqual(await exact.get("k"), { ids: [id], seen: true });
  deepEqual(await rounding.get("k"), { ids: [Number(id)], seen: true });
  await rejects(db.set("k", { id }), refused);
});

Deno.test("a worker and a mirror report an integer that would be rounded", async () => {
  const { db, exact } = clients();
  await using mirror = await db.mirror({ prefix: "k" });
  await exact.atomic().set("k", id).enqueue("q", { id }, { attempts: 1 }).commit();
  const failure = Promise.withResolvers<unknown>();
  await using _ = db.queue("q").work(() => failure.resolve("ran"), { onError: failure.resolve });
  equal(isInexact(await failure.promise as AnkyloError), true);
  while (mirror.error === undefined) await new Promise((resolve) => setImmediate(resolve));
  deepEqual([isInexact(mirror.error as AnkyloError), mirror.size], [true, 0]);
});

Deno.test("a write whose result would be rounded says that it was applied", async () => {
  const { db, exact, rounding } = clients();
  await exact.atomic().set("n", id).set("k", { id }).commit();
  const writes: (readonly [key: string, write: () => Promise<unknown>])[] = [
    ["n", () => db.add("n")],
    ["n", () => db.add("n", 1, { where: [[".", ">", 0]] })],
    ["n", () => db.atomic().add("n").execute()],
    ["n", () => exact.add("n")],
    ["k", () => db.merge("k", { a: 1 }, { returning: true })],
  ];
  for (const [key, write] of writes) {
    const { code, problem } = await write().catch((error) => error) as AnkyloError;
    const { version } = await exact.getEntry(key) ?? {};
    deepEqual(
      [code, problem?.code, problem?.applied, problem?.version],
      ["unknown", "inexact_number", true, version],
    );
  }
  await db.atomic().add("n").commit();
  equal(await rounding.add("n"), Number(id + 6n));
  equal(await exact.get("n"), id + 6n);
});

Deno.test("a program reads back any double that it has stored", async () => {
  const { db } = clients();
  for (const value of [2 ** 53, 2 ** 60, 2 ** 70 / 3, 1e21, -(2 ** 63), 1e300]) {
    await db.set("k", { value });
    deepEqual(await db.get("k"), { value });
  }
});

Deno.test("with the option roundIntegers, a program can store and add any double", async () => {
  const { rounding: db } = clients();
  for (const value of [2 ** 60, 1e21, -(2 ** 63), 1e300, 0.5]) {
    for (const step of [1, 0.1]) {
      await db.set("n", value);
      equal(await db.add("n", step), value + step);
      await db.set("n", await db.get("n"));
      await db.transaction(async (tx) => tx.set("list", [await tx.add("n").get("n")]));
      await db.set("document", { value });
      await db.set("document", await db.get("document"));
      deepEqual(await db.get("document"), { value });
    }
  }
});

Deno.test("a runtime that would round large integers is refused before any request", () => {
  const descriptor = Object.getOwnPropertyDescriptor(JSON, "rawJSON") ?? {};
  Reflect.deleteProperty(JSON, "rawJSON");
  try {
    throws(() => connect("http://127.0.0.1:1"), { code: "invalid", message: /JSON\.rawJSON/ });
  } finally {
    Object.defineProperty(JSON, "rawJSON", descriptor);
  }
});
