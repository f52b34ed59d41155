import { deepEqual, equal, rejects } from "node:assert/strict";
import { memory } from "../../../client/memory.ts";
import { type Client, connect, type Transaction } from "../../../client/mod.ts";
import { withClient } from "../real_client.ts";
import { patient, recorded } from "../stand_ins.ts";

const range = { prefix: "k/" };
const keyOf = (at: number) => `k/${`${at}`.padStart(3, "0")}`;

async function filled(fetch = memory()): Promise<Client> {
  const db = connect("http://test", { ...patient, fetch });
  const atomic = db.atomic();
  for (let at = 0; at < 250; at++) atomic.set(keyOf(at), at);
  await atomic.commit();
  return db;
}

/** Returns whether a concurrent write of a key makes a transaction run again. */
async function isRerun(read: (tx: Transaction) => Promise<unknown>, key: string): Promise<boolean> {
  await using db = await filled();
  let runCount = 0;
  await db.transaction(async (tx) => {
    await read(tx);
    if (++runCount === 1) await db.set(key, "other");
    tx.set("result", 1);
  });
  return runCount > 1;
}

// Guarantee: CON-9
Deno.test("tx.list() conflicts with writes in the part that it has read, and with no others", async () => {
  const list = (options: object) => (tx: Transaction) => tx.list(range, options).toArray();
  const first = (tx: Transaction) => tx.list(range)[Symbol.asyncIterator]().next();
  const cases: [(tx: Transaction) => Promise<unknown>, inside: string[], outside: string[]][] = [
    [list({}), ["k/", "k/150a", "k/z"], ["l"]],
    [(tx) => tx.count(range), ["k/", "k/z"], ["l"]],
    [list({ limit: 2 }), ["k/", "k/000a", "k/001"], ["k/001\0", "k/z"]],
    [list({ limit: 2, reverse: true }), ["k/z", "k/248"], ["k/247z"]],
    [list({ limit: 120 }), ["k/118a"], ["k/120"]],
    [list({ limit: 300 }), ["k/z"], []],
    [list({ after: "k/200" }), ["k/200a"], ["k/200"]],
    [(tx) => tx.delete("k/000").list(range, { limit: 1 }).toArray(), ["k/001"], ["k/002"]],
    [first, ["k/"], ["k/100"]],
  ];
  for (const [at, [read, inside, outside]] of cases.entries()) {
    for (const key of [...inside, ...outside]) {
      equal(await isRerun(read, key), inside.includes(key), `case ${at}, ${key}`);
    }
  }
});

Deno.test("tx.list() merges the writes before it into every page", async () => {
  await using db = await filled();
  for (const reverse of [false, true]) {
    const inside = await db.transaction(async (tx) => {
      for (const at of [0, 99, 100, 150, 249]) {
        tx.set(`${keyOf(at)}${reverse}`, "new").add(keyOf(at), 1);
      }
      const entries = tx.delete(keyOf(reverse ? 151 : 101)).list(range, { reverse });
      tx.set("k/later", 1);
      const seen = await entries.toArray();
      tx.delete("k/later");
      return seen;
    });
    const after = await db.list(range, { reverse }).toArray();
    deepEqual(
      inside.map(({ key, value }) => [key, value]),
      after.map(({ key, value }) => [key, value]),
    );
  }
  await rejects(
    db.transaction((tx) => tx.set("k/a", 1).list(range, { select: ["a"] }).toArray()),
    /select in a range that the transaction has written/,
  );
});

Deno.test("a callback never sees a range and a key from different moments", async () => {
  const reads = [(tx: Transaction) => tx.get("total"), (tx: Transaction) => tx.count(range)];
  for (const [first, second] of [reads, reads.toReversed()]) {
    await using db = await filled();
    await db.set("total", 250);
    const seen: unknown[] = [];
    let isChanged = false;
    await db.transaction(async (tx) => {
      const before = await first(tx);
      if (!isChanged) await db.atomic().set("k/new", 1).add("total").commit();
      isChanged = true;
      seen.push([before, await second(tx)]);
    });
    deepEqual(seen, [[251, 251]]);
  }
});

Deno.test("a failed where is final only if the reads before it still hold", async () => {
  const inner = memory();
  // A shard that refuses first reports only its own checks.
  const fetch: typeof inner = async (url, init) => {
    const response = await inner(url, init);
    if (response.status !== 409) return response;
    const problem = await response.json();
    return Response.json(
      { ...problem, failedChecks: problem.failedChecks.slice(0, 1) },
      { status: 409 },
    );
  };
  await using db = connect("http://test", { ...patient, fetch });
  await db.atomic().set("choice", "a").set("a", { stock: 0 }).set("b", { stock: 1 }).commit();
  const bought = await db.transaction(async (tx) => {
    const choice = String(await tx.get("choice"));
    if (choice === "a") await db.set("choice", "b");
    tx.check(choice, { where: [["stock", ">", 0]] }).add(choice, -1, { field: "stock" });
    return choice;
  });
  equal(bought, "b");
});

Deno.test("a server without range checks fails the transaction, which never commits unchecked", async () => {
  const inner = memory();
  const refusal = { code: "invalid_request", detail: "Cannot read checks[0].prefix" };
  const { asked, fetch } = recorded((url, init) =>
    `${init?.body}`.includes("unchangedSince")
      ? Promise.resolve(Response.json(refusal, { status: 400 }))
      : inner(url, init)
  );
  await using db = connect("http://test", { ...patient, fetch });
  await rejects(db.transaction(async (tx) => void tx.set("n", await tx.count(range))), {
    code: "invalid",
  });
  equal(asked.length, 2);
  equal(await db.get("n"), undefined);
});

Deno.test("a transaction reads the last of many additions to one key", async () => {
  await using db = connect("http://test", { ...patient, fetch: memory() });
  const sum = await db.transaction((tx) => {
    for (let count = 0; count < 5_000; count++) tx.add("n");
    return tx.get("n");
  });
  equal(sum, 5_000);
});

Deno.test("a transaction may read one range often, and a range whose bounds are reversed", () =>
  withClient(async (db) => {
    await db.transaction(async (tx) => {
      for (let count = 0; count < 101; count++) await tx.count(range);
      deepEqual(await tx.list({ end: "b" }, { after: "c" }).toArray(), []);
      tx.set("done", true);
    });
    equal(await db.get("done"), true);
  }));

Deno.test("a callback that modifies the values it has read changes no later read", () =>
  withClient(async (db) => {
    const open = { where: ["state=open"] };
    await db.atomic().set("k/a", { state: "open" }).set("k/b", { state: "open" }).commit();
    await db.transaction(async (tx) => {
      const task = Object.assign(await tx.get<object>("k/a") ?? {}, { state: "done" });
      deepEqual(await tx.get("k/a"), { state: "open" });
      equal(await tx.set("k/a", task).count(range, open), 1);
      for await (const { value } of tx.list<{ state: string }>(range)) value.state = "open";
      equal(await tx.count(range, open), 1);
    });
    equal(await db.count(range, open), 1);
  }));

Deno.test("tx.count() includes more writes than a commit can check", () =>
  withClient(async (db) => {
    await db.atomic().set("k/0", { n: 1 }).set("k/old", { n: 1 }).commit();
    const counts = await db.transaction(async (tx) => {
      for (let at = 0; at < 1_002; at++) tx.set(`k/${at}`, { n: at % 2 });
      return [await tx.count(range), await tx.count(range, { where: ["n=1"] })];
    });
    deepEqual(counts, [1_003, 502]);
  }));

Deno.test("an entry that the client computes has the lease that the server keeps", () =>
  withClient(async (db) => {
    await using lease = await db.lease("5m");
    const writes: ((tx: Transaction) => unknown)[] = [
      (tx) => tx.set("k", { n: 1 }, { lease }),
      (tx) => tx.merge("k", { m: 1 }),
      (tx) => tx.add("k", 1, { field: "n" }),
      (tx) => tx.set("k", {}, { keepTtl: true }),
      (tx) => tx.set("k", {}),
    ];
    for (const [at, write] of writes.entries()) {
      const inside = await db.transaction((tx) => (write(tx), tx.getEntry("k")));
      const returned = await db.merge("k", {}, { returning: true });
      const want = at < 4 ? lease.id : undefined;
      deepEqual(
        [inside?.lease, returned.lease, (await db.getEntry("k"))?.lease],
        [want, want, want],
      );
    }
  }));
