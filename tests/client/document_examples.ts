/**
 * Examples of patches, conditions, past versions and pages. They run wherever those of `examples.ts` do.
 *
 * @module
 */
import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { type Client, keys } from "../../client/mod.ts";

interface Product {
  name: string;
  stock: number;
  tags?: string[];
  price?: { net: number };
}

const product = keys<Product>("product/");
const mug = product("mug");
const conflict = { code: "conflict" };
const keysOf = (entries: readonly { key: string }[]) => entries.map(({ key }) => key);

/** The examples, by what they show. Each begins with an empty database. */
export const documentExamples: Readonly<Record<string, (db: Client) => Promise<void>>> = {
  async "patches keep other fields and the TTL"(db) {
    const first = await db.set(mug, { name: "Mug", stock: 3, tags: ["a"] }, { ttl: "1h" });
    const { expiresAt } = await db.getEntry(mug) ?? {};
    await db.merge(mug, { price: { net: 4 }, tags: null });
    await db.patch(mug, [
      { op: "add", path: "/tags", value: [] },
      { op: "copy", from: "/name", path: "/tags/-" },
    ]);
    equal(await db.add(mug, 0.1, { field: "price.net" }), 4.1);
    deepEqual(
      [await db.min(mug, 2, { field: "stock" }), await db.max(mug, 1, { field: "stock" })],
      [2, 2],
    );
    const entry = await db.merge(mug, { name: "Cup" }, { returning: true });
    deepEqual(entry.value, { name: "Cup", stock: 2, price: { net: 4.1 }, tags: ["Mug"] });
    deepEqual(entry, await db.getEntry(mug));
    await rejects(db.merge(mug, { stock: 0 }, { ifVersion: first }), conflict);
    await rejects(db.patch(mug, [{ op: "test", path: "/stock", value: 9 }]), conflict);
    await rejects(db.patch(mug, [{ op: "remove", path: "stock" }]), { code: "invalid" });
    await rejects(db.merge(mug.key, { at: new Date() }), { code: "invalid" });
    await rejects(db.merge(product("none"), { stock: 1 }), conflict);
    await rejects(db.merge(product("none"), { stock: 1 }, { returning: true }), conflict);
    await db.set(mug, { name: "Jug", stock: 1 }, { keepTtl: true });
    ok(expiresAt);
    deepEqual((await db.getEntry(mug))?.expiresAt, expiresAt);
  },

  async "a condition on the value needs no retry"(db) {
    await db.set(mug, { name: "Mug", stock: 3 });
    const inStock = { where: [["stock", ">=", 1]] } as const;
    const sales = await Promise.allSettled(
      [1, 2, 3, 4].map(() => db.add(mug, -1, { field: "stock", ...inStock })),
    );
    const outcomes = sales.map((sale) =>
      sale.status === "fulfilled" ? sale.value : sale.reason.code
    );
    deepEqual(outcomes.sort(), [0, 1, 2, "conflict"]);
    await rejects(db.atomic().check(mug, inStock).set("order", 1).commit(), conflict);
    await rejects(db.delete(mug, inStock), conflict);
    let runCount = 0;
    await rejects(
      db.transaction(async (tx) => {
        runCount++;
        tx.check(mug, inStock).set("order", await tx.get("order") ?? 1);
      }),
      conflict,
    );
    deepEqual([runCount, await db.get("order")], [1, undefined]);
    equal(await db.delete(mug, { where: ["stock=0"] }), true);
  },

  async "upserts write a key whether or not it exists"(db) {
    const older = (at: number) => ({ where: [`at<${at}`], orAbsent: true });
    await Promise.allSettled([2, 3, 1].map((at) => db.set("sensor", { at }, older(at))));
    await rejects(db.atomic().check("sensor", older(3)).delete("sensor").commit(), conflict);
    deepEqual(
      [await db.delete("sensor", older(4)), await db.delete("sensor", older(4))],
      [true, false],
    );
    equal(await db.touch("sensor", "1h", older(4)), false);
    await rejects(db.set("sensor", {}, { orAbsent: true }), { code: "invalid" });
    const upsert = { upsert: true };
    const entry = await db.merge(mug, { name: "Mug", tags: null }, { ...upsert, returning: true });
    deepEqual([entry.value, entry], [{ name: "Mug" }, await db.getEntry(mug)]);
    await db.merge(mug, { stock: 1 }, upsert);
    await db.transaction(async (tx) => {
      tx.check("page", older(1)).merge("page", { views: 0 }, upsert);
      tx.set("copy", await tx.get("page"));
    });
    deepEqual([await db.get(mug), await db.get("copy")], [{ name: "Mug", stock: 1 }, { views: 0 }]);
    await db.set("list", [1]);
    await rejects(db.merge("list", { n: 1 }, upsert), conflict);
    await rejects(db.merge("page", [], upsert), { code: "invalid" });
  },

  async "a condition tests a plain number, and fails for any other value without fields"(db) {
    await db.set("stock", 1);
    equal(await db.add("stock", -1, { where: [["value", ">=", 1]] }), 0);
    await rejects(db.add("stock", -1, { where: ["value!=0"] }), conflict);
    for (const value of ['{"state":"shipped"}', [{ state: "shipped" }], 5]) {
      await db.set("order", value);
      await rejects(db.delete("order", { where: ["state!=shipped"], orAbsent: true }), conflict);
    }
  },

  async "a commit can touch, start a window, and return what it read and computed"(db) {
    await db.set("session", "a");
    const { results, reads, version } = await db.atomic().touch("session", "1h").touch("none", "1h")
      .add("rate", 2, { window: "1m" }).append("session", "b").read("session").read("none")
      .execute({ label: "visit" });
    deepEqual([results, reads[0]?.value, reads[1]], [[true, false, 2], "a", undefined]);
    const [last] = await db.history<string>("session", { limit: 1 }).toArray();
    ok(last.type === "set" && last.expiresAt);
    deepEqual([last.value, last.label, last.version], ["ab", "visit", version]);
    ok((await db.getEntry("rate"))?.expiresAt);
  },

  async "a transaction sees its own patches, and the expiry of a key"(db) {
    await db.set(mug, { name: "Mug", stock: 3 }, { ttl: "1h" });
    const stored = await db.getEntry(mug);
    const seen = await db.transaction(async (tx) => {
      deepEqual(await tx.getEntry(mug), stored);
      tx.merge(mug, { name: "Cup" }).add(mug, -1, { field: "stock" });
      return await tx.patch(mug, [{ op: "add", path: "/tags", value: ["a"] }]).getEntry(mug);
    });
    deepEqual(seen, { ...await db.getEntry(mug), version: null });
    deepEqual(
      [seen?.value, seen?.expiresAt],
      [{ name: "Cup", stock: 2, tags: ["a"] }, stored?.expiresAt],
    );
    for (const isRead of [false, true]) {
      let runCount = 0;
      const failing = db.transaction(async (tx) => {
        runCount++;
        tx.patch(mug, [{ op: "remove", path: "/none" }]);
        if (isRead) await tx.get(mug);
      });
      await rejects(failing, conflict);
      equal(runCount, 1);
    }
  },

  async "only one of several bookings finds the range empty"(db) {
    const bookings = { prefix: "booking/" };
    const { version } = await db.page(bookings);
    const wins = await Promise.all([1, 2, 3].map((id) =>
      db.transaction(async (tx) => {
        const count = id === 1
          ? (await tx.list(bookings).toArray()).length
          : await tx.count(bookings);
        if (count === 0) tx.set(`booking/${id}`, id);
        return count === 0;
      }, { timeout: "2m" })
    ));
    deepEqual([wins.filter(Boolean).length, await db.count(bookings)], [1, 1]);
    await rejects(db.atomic().check(bookings, { unchangedSince: version }).commit(), conflict);
    await db.atomic().check(product, { unchangedSince: version }).commit();
  },

  async "earlier versions can be read and restored"(db) {
    const key = `past/../${Math.random()}?`;
    const first = await db.set(key, 1);
    const second = await db.set(key, 2);
    await db.delete(key);
    equal(await db.get<number>(key, { at: first }), 1);
    equal((await db.getEntry(key, { at: second }))?.version, second);
    deepEqual(keysOf(await db.list({ prefix: "past/" }, { at: first }).toArray()), [key]);
    deepEqual(
      [await db.count({ prefix: key }, { at: first }), await db.count({ prefix: key })],
      [1, 0],
    );
    await rejects(db.revert(key, first, { ifVersion: second }), conflict);
    await db.revert(key, first, { ifVersion: null });
    const history = await db.history(key).toArray();
    deepEqual(history.map((one) => one.type === "set" ? one.value : one.type), [1, "delete", 2, 1]);
    deepEqual(await db.history("never written").toArray(), []);
  },

  async "a list continues from a cursor, and has folders"(db) {
    await Promise.all(["a/1", "a/2", "b", "c/1/x"].map((name) => db.set(`tree/${name}`, name)));
    const range = { prefix: "tree/" };
    const first = await db.page<string>(range, { limit: 3 });
    await db.set("tree/d", "d");
    const last = await db.page(range, { limit: 3, cursor: first.cursor });
    deepEqual([first.entries.length, keysOf(last.entries)], [3, ["tree/c/1/x"]]);
    deepEqual([last.cursor, last.version], [null, first.version]);
    deepEqual((await db.list(range, { keysOnly: true, limit: 1 }).toArray())[0].value, undefined);
    const children = await db.children("tree/").toArray();
    deepEqual(children.map(({ name }) => name), ["tree/a/", "tree/b", "tree/c/", "tree/d"]);
    deepEqual(children.map(({ isFolder }) => isFolder), [true, false, true, false]);
  },

  async "a watch of one key starts with its value"(db) {
    await Promise.all([db.set("mode", "a"), db.set("mode2", "x")]);
    const seen: unknown[] = [];
    let writing: Promise<unknown> | undefined;
    const onReady = () => {
      seen.push("ready");
      writing = db.set("mode2", "y").then(() => db.set("mode", "b"));
    };
    for await (
      const change of db.watch<string>({ key: "mode" }, { initial: true, prev: true, onReady })
    ) {
      ok(change.type === "set");
      seen.push([change.prev?.value, change.value]);
      if (change.value === "b") break;
    }
    await writing;
    deepEqual(seen, [[undefined, "a"], "ready", ["a", "b"]]);
  },
};
