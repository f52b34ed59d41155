import { deepEqual, equal, match, rejects } from "node:assert/strict";
import { runInNewContext } from "node:vm";
import { z } from "zod";
import { memory } from "../../../client/memory.ts";
import { type AnkyloError, connect, keys, type Warning } from "../../../client/mod.ts";
import { isSameValue } from "../../../client/schemas/schemas.ts";
import { withClient } from "../real_client.ts";
import { recorded } from "../stand_ins.ts";
import { patient } from "../stand_ins.ts";

const user = keys(
  "user/",
  z.object({
    email: z.string().toLowerCase(),
    role: z.string().default("reader"),
    address: z.object({ zip: z.string().trim() }).optional(),
    tags: z.array(z.string().toLowerCase()).optional(),
  }),
);
const given = { email: "Ada@X.org", password: "secret" };
const ada = { email: "ada@x.org", role: "reader" };

function open(fetch = memory()) {
  const warnings: Warning[] = [];
  const db = connect("http://test", { ...patient, fetch, onWarning: (one) => warnings.push(one) });
  return Object.assign(db, { codes: () => warnings.map(({ code }) => code) });
}

Deno.test("every write of a whole value stores the schema's output", async () => {
  await using db = open();
  await db.set(user("1"), given);
  await db.set(user("2"), given, { ifVersion: null });
  await db.set(user("2"), given, { where: [["role", "=", "reader"]] });
  await db.atomic().set(user("3"), given).enqueue(user("jobs"), given).commit();
  await db.transaction(async (tx) => {
    deepEqual(await tx.set(user("4"), given).enqueue(user("jobs"), given).get("user/4"), ada);
  });
  await db.queue(user("jobs")).add(given);
  for (const id of "1234") deepEqual(await db.get(`user/${id}`), ada);
  deepEqual((await db.queue("user/jobs").peek()).map(({ value }) => value), [ada, ada, ada]);
  deepEqual(db.codes(), []);
});

Deno.test("indexes and queries see what typed reads return", () =>
  withClient(async (db) => {
    await db.createIndex({ prefix: "user/", fields: ["email"], unique: true });
    await db.set(user("1"), given);
    await rejects(db.set(user("2"), { email: "ADA@x.org" }), { code: "not_unique" });
    await db.set(user("2"), { email: "kay@x.org" });
    await rejects(db.merge(user("2"), { email: "ADA@x.org" }), { code: "not_unique" });
    await rejects(db.atomic().merge(user("2"), given).commit(), { code: "not_unique" });
    equal(await db.count(user, { where: [["role", "=", "reader"]] }), 2);
  }));

Deno.test("a generated default is stored, so every read returns the same one", async () => {
  await using db = open();
  const order = keys("order/", z.object({ id: z.string().default(() => crypto.randomUUID()) }));
  await db.set(order("1"), {});
  deepEqual(await db.get(order("1")), await db.get("order/1"));
});

Deno.test("an output that cannot be read back keeps the input, with one warning", async () => {
  const cases = [
    [z.number().transform((euros) => euros * 100), 2, 200],
    [z.string().transform((text) => text.length), "abc", 3],
    [z.coerce.date(), "2026-01-01", new Date("2026-01-01")],
  ] as const;
  for (const [schema, input, output] of cases) {
    await using db = open();
    const key = keys("k/", schema);
    for (const id of "12") await db.set(key(id), input);
    deepEqual([await db.get("k/1"), await db.get(key("1"))], [input, output]);
    deepEqual(db.codes(), ["schema_output_not_stored"]);
  }
});

Deno.test("a value is stored as it was at the call, even with an asynchronous schema", async () => {
  await using db = open();
  const validate = (value: unknown) => Promise.resolve({ value });
  const key = keys("k/", { "~standard": { version: 1, vendor: "test", validate } });
  const value = { n: 1 };
  const written = db.set(key("1"), value);
  value.n = 2;
  await written;
  deepEqual(await db.get("k/1"), { n: 1 });
});

Deno.test("merges and patches store the output for their own fields, in call order", async () => {
  await using db = open();
  await Promise.all([
    db.set(user("1"), given),
    db.merge(user("1"), { ...given, email: "Kay@X.org", address: { zip: " 1010 " }, tags: [] }),
    db.patch(user("1"), [{ op: "add", path: "/tags/-", value: "NEW" }]),
  ]);
  const kay = { email: "kay@x.org", role: "reader", address: { zip: "1010" }, tags: ["new"] };
  deepEqual(await db.get("user/1"), kay);
  await db.atomic().set(user("2"), given).merge(user("2"), { role: "admin", tags: ["A"] })
    .merge(user("2"), { role: null }).commit();
  deepEqual(await db.get("user/2"), { ...ada, tags: ["a"] });
  await db.transaction((tx) => void tx.merge(user("2"), { tags: ["B"] }));
  deepEqual(await db.get("user/2"), { ...ada, tags: ["b"] });
  deepEqual(db.codes(), []);

  await db.merge("user/2", { other: 1 });
  await db.merge(user("2"), { email: "B@X.org", tags: null });
  deepEqual(await db.get("user/2"), { ...ada, email: "b@x.org", other: 1 });
  deepEqual(db.codes(), ["schema_output_not_stored"]);
  await rejects(db.merge(user("none"), given), { code: "conflict" });
});

Deno.test("a patch stays as it is if the schema moves its values", async () => {
  await using db = open();
  const sorted = keys("k/", z.array(z.string()).transform((all) => all.toSorted()));
  await db.set(sorted("1"), ["b"]);
  await db.patch(sorted("1"), [{ op: "add", path: "/-", value: "a" }]);
  deepEqual([await db.get("k/1"), db.codes()], [["b", "a"], ["schema_output_not_stored"]]);
});

class Hidden {
  readonly #content: unknown;

  constructor(content: unknown) {
    this.#content = content;
  }

  get content(): unknown {
    return this.#content;
  }
}

/** Outputs whose enumerable fields do not show their content. */
const containers: Record<string, (all: string[]) => unknown> = {
  set: (all) => new Set(all),
  map: (all) => new Map(all.entries()),
  url: (all) => new URL(`a:${all}`),
  pattern: (all) => new RegExp(all.join("|")),
  duration: (all) => Temporal.Duration.from({ days: all.length }),
  "private field": (all) => new Hidden(all),
  "symbol field": (all) => ({ [Symbol.for("content")]: all }),
  "set of another realm": runInNewContext("(all) => new Set(all)"),
};

for (const [name, contain] of Object.entries(containers)) {
  Deno.test(`no write is lost in a field that the schema turns into a ${name}`, async () => {
    await using db = open();
    const record = z.record(z.string(), z.number()).transform((all) => contain(Object.keys(all)));
    const post = keys("post/", z.object({ tags: z.array(z.string()).transform(contain) }))("1");
    const poll = keys("poll/", z.object({ votes: record }))("1");
    await db.set(post, { tags: ["a"] });
    await db.patch(post, [{ op: "add", path: "/tags/-", value: "b" }]);
    await db.atomic().patch(post, [{ op: "replace", path: "/tags/0", value: "c" }]).commit();
    deepEqual(await db.get("post/1"), { tags: ["c", "b"] });
    await db.merge(poll, { votes: { a: 1 } }, { upsert: true });
    await db.merge(poll, { votes: { b: 2 } });
    await db.transaction((tx) => void tx.merge(poll, { votes: { a: null, c: 3 } }));
    deepEqual(await db.get("poll/1"), { votes: { b: 2, c: 3 } });
    deepEqual(new Set(db.codes()), new Set(["schema_output_not_stored"]));
  });
}

Deno.test("beside a set, a merge stores its input as set() does; beside a date, the output", async () => {
  await using db = open();
  const email = z.string().toLowerCase();
  const tags = z.array(z.string()).transform((all) => new Set(all));
  const tagged = keys("tagged/", z.object({ email, tags }))("1");
  const dated = keys("dated/", z.object({ email, at: z.coerce.date() }))("1");
  await db.set(tagged, { email: "A", tags: [] });
  deepEqual(await db.get("tagged/1"), { email: "A", tags: [] });
  await db.set(dated, { email: "A", at: 0 });
  await db.merge(tagged, { email: "B" });
  await db.merge(dated, { email: "B" });
  deepEqual(await db.get("tagged/1"), { email: "B", tags: [] });
  deepEqual(await db.get("dated/1"), { email: "b", at: 0 });
});

Deno.test("arithmetic warns if the schema makes an instance of a class", async () => {
  class Item {
    stock = 0;
  }
  await using db = open();
  const schema = z.object({ stock: z.number() }).transform((one) => Object.assign(new Item(), one));
  equal(await db.add(keys("item/", schema)("1"), 1, { field: "stock" }), 1);
  deepEqual(db.codes(), ["schema_output_not_stored"]);
});

Deno.test("data, dates and bytes compare by content in any realm, other objects by identity", () => {
  const source = (n: number) => `[{ n: ${n} }, [${n}], new Date(${n}), Uint8Array.of(${n})]`;
  const own = [{ n: 1, absent: undefined }, [1], new Date(1), Uint8Array.of(1)];
  const [same, other] = [1, 2].map((n): unknown[] => runInNewContext(source(n)));
  for (const [at, value] of own.entries()) {
    deepEqual([isSameValue(value, same[at]), isSameValue(same[at], value)], [true, true]);
    deepEqual([isSameValue(value, other[at]), isSameValue(other[at], value)], [false, false]);
  }
  const hidden = new Hidden(1);
  deepEqual([hidden, new Hidden(2), {}].map((one) => isSameValue(one, hidden)), [
    true,
    false,
    false,
  ]);
  equal(isSameValue([], {}), false);
});

Deno.test("a patch may not break a valid document, but may repair an old one in steps", async () => {
  await using db = open();
  await db.set(user("1"), given);
  await rejects(db.merge(user("1"), { email: null }), /"user\/1".*field email/);
  await rejects(db.atomic().merge(user("1"), { email: null }).commit(), { code: "invalid" });
  await db.atomic().merge(user("1"), { email: null }).merge(user("1"), given).commit();
  deepEqual(await db.get("user/1"), ada);
  await db.set("user/2", { role: 1 });
  await db.merge(user("2"), { role: "reader" });
  await db.merge(user("2"), given);
  deepEqual([await db.get("user/2"), db.codes()], [ada, ["schema_mismatch"]]);
});

Deno.test("a token that may only write can patch only without the schema", async () => {
  const inner = memory();
  await using db = open((url, init) =>
    `${init?.body}`.includes('"op":"get"')
      ? Promise.resolve(Response.json({ code: "forbidden" }, { status: 403 }))
      : inner(url, init)
  );
  await db.set(user("1"), given);
  await rejects(db.merge(user("1"), { role: "admin" }), { code: "denied", message: /as a string/ });
  await db.merge("user/1", { role: "admin" });
});

Deno.test("errors name the key and the field, and onInvalid skips old documents", async () => {
  await using db = open();
  const from = await db.set("user/1", ada);
  await db.set("user/2", { ...ada, address: { zip: 1010 } });
  await db.set("user/3", ada);
  await rejects(db.list(user).toArray(), ({ message, problem }: AnkyloError) => {
    match(message, /"user\/2".*field address\.zip: /);
    deepEqual([problem?.code, problem?.key, problem?.field], ["schema", "user/2", "address.zip"]);
    return true;
  });
  const skipped: unknown[] = [];
  const options = { onInvalid: ({ problem }: AnkyloError) => skipped.push(problem?.key) };
  const lists = [
    await db.list(user, options).toArray(),
    (await db.page(user, options)).entries,
    await db.transaction((tx) => tx.list(user, options).toArray()),
  ];
  for (const list of lists) deepEqual(list.map(({ key }) => key), ["user/1", "user/3"]);
  const mirror = await db.mirror(user);
  await mirror.close();
  deepEqual([[...mirror.keys()], db.codes()], [["1", "3"], ["schema_mismatch"]]);
  await db.set("user/2", ada);
  const changes = [];
  for await (const { key } of db.watch(user, { ...options, from, prev: true })) {
    if (changes.push(key) === 2) break;
  }
  deepEqual([changes, skipped], [["user/3", "user/2"], Array(5).fill("user/2")]);
});

Deno.test("a typed upsert validates the document that it creates", () =>
  withClient(async (db) => {
    await rejects(db.merge(user("1"), { role: "admin" }, { upsert: true }), { code: "invalid" });
    equal(await db.get("user/1"), undefined);
    await db.merge(user("1"), { ...given, role: "reader" }, { upsert: true });
    deepEqual(await db.get("user/1"), ada);
  }));

Deno.test("arithmetic, append and revert are refused if the result would fail the schema", async () => {
  const count = keys("count/", z.number().min(0))("1");
  const item = keys("item/", z.object({ stock: z.number().min(0) }))("1");
  const name = keys("name/", z.string().max(2))("1");
  await using db = open();
  const invalid = await db.set("name/1", "too long");
  await db.set(name, "a");
  await db.add(count, 1);
  await db.add(item, 1, { field: "stock" });
  await db.append(name, "b");
  await rejects(db.add(item, -2, { field: "stock", where: [["stock", ">=", 2]] }), {
    code: "conflict",
  });
  deepEqual(db.codes(), []);
  const writes = [
    () => db.add(count, -2),
    () => db.min(item, -1, { field: "stock" }),
    () => db.append(name, "c"),
    () => db.revert(name, invalid),
    () => db.atomic().add(count, -2).commit(),
    () => db.transaction((tx) => void tx.min(item, -1, { field: "stock" })),
  ];
  const before = await db.list({}).toArray();
  for (const write of writes) await rejects(write, /does not match its schema/);
  deepEqual(await db.list({}).toArray(), before);
  // Earlier calls and later writes of a commit count.
  deepEqual(await Promise.all([db.add(count, 4), db.add(count, -3)]), [5, 2]);
  await db.atomic().add(count, -3).add(count, 2).commit();
  deepEqual(db.codes(), []);
  // Concurrent writes are each valid, and only their sum is not.
  await Promise.all([db.add(count, -1), db.add(count, -1)]);
  deepEqual([await db.get("count/1"), db.codes()], [-1, ["schema_mismatch"]]);
});

Deno.test("typed increments share their reads and their batch", async () => {
  const item = keys("item/", z.object({ stock: z.number() }))("1");
  const { asked, fetch } = recorded();
  await using db = open(fetch);
  const sums = await Promise.all([1, 1, 1].map((n) => db.add(item, n, { field: "stock" })));
  const paths = asked.map(({ url }) => new URL(url).pathname);
  deepEqual([sums, paths], [[1, 2, 3], ["/v1/txn", "/v1/batch", "/v1/txn"]]);
});
