import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { memory } from "../../../client/memory.ts";
import { type Client, connect, type Transaction } from "../../../client/mod.ts";
import { withClient } from "../real_client.ts";
import { patient, recorded } from "../stand_ins.ts";

/** Reads more keys than are validated with every read. */
async function readMany(tx: Transaction): Promise<void> {
  for (let at = 0; at < 18; at++) await tx.get(`other/${at}`);
}

/** A server that responds to every range check with an error. */
function refusingRanges(problem: { status: number; code: string }): typeof fetch {
  const inner = memory();
  return (url, init) =>
    `${init?.body}`.includes("unchangedSince")
      ? Promise.resolve(Response.json(problem, problem))
      : inner(url, init);
}

Deno.test("a transaction sends a bounded number of checks for each read", async () => {
  const reads: Record<string, (tx: Transaction, at: number) => Promise<unknown>> = {
    present: (tx, at) => tx.get(`k/${at}`),
    absent: (tx, at) => tx.get(`none/${at}`),
    pairs: (tx, at) => Promise.all([tx.get(`k/${at}`), tx.get(`none/${at}`)]),
    ranges: (tx, at) => tx.count({ prefix: `k/${at}/` }),
  };
  for (const [name, read] of Object.entries(reads)) {
    const { asked, fetch } = recorded();
    await using db = connect("http://test", { ...patient, fetch });
    await Promise.all(Array.from({ length: 80 }, (_, at) => db.set(`k/${at}`, at)));
    await db.transaction(async (tx) => {
      for (let at = 0; at < 80; at++) await read(tx, at);
      tx.set("result", 1);
    });
    const counts = asked.map(({ body }) => JSON.parse(body || "{}").checks?.length ?? 0);
    ok(counts.reduce((sum, count) => sum + count) < 500, `${name}: ${counts}`);
  }
});

/** Changes `a` together with something that the callback reads later, in each possible way. */
async function checkIsolation(db: Client, { withRanges = true } = {}): Promise<void> {
  const get = (tx: Transaction) => tx.get("b/1");
  const count = (tx: Transaction) => tx.count({ prefix: "b/" });
  const cases = [
    { before: 1, after: 2, read: get, seen: 2 },
    { before: undefined, after: 2, read: get, seen: 2 },
    { before: 1, after: undefined, read: get, seen: undefined },
    ...withRanges ? [{ before: 1, after: undefined, read: count, seen: 0 }] : [],
  ];
  for (const { before, after, read, seen } of cases) {
    const write = (a: string, b: unknown) =>
      (b === undefined ? db.atomic().delete("b/1") : db.atomic().set("b/1", b)).set("a", a)
        .commit();
    await write("old", before);
    const states: unknown[] = [];
    await db.transaction(async (tx) => {
      const a = await tx.get("a");
      await readMany(tx);
      if (a === "old") await write("new", after);
      states.push([a, await read(tx)]);
    });
    deepEqual(states, [["new", seen]]);
  }
}

// Guarantee: CON-1
Deno.test("a callback with many reads never sees keys from different moments", async () => {
  await withClient(checkIsolation);
  await using db = connect("http://test", { ...patient, fetch: memory() });
  await checkIsolation(db);
});

Deno.test("isolation holds without range checks, and once the first read has left retention", async () => {
  const problems = [
    { status: 400, code: "invalid_request" },
    { status: 503, code: "upgrading" },
    { status: 409, code: "check_failed" },
  ];
  for (const problem of problems) {
    await using db = connect("http://test", { ...patient, fetch: refusingRanges(problem) });
    await checkIsolation(db, { withRanges: false });
  }
});

Deno.test("a late read sees a newer value without a rerun, and the commit checks every read", async () => {
  await using db = connect("http://test", { ...patient, fetch: memory() });
  const seen: unknown[] = [];
  await db.transaction(async (tx) => {
    await readMany(tx);
    await db.add("hot");
    seen.push(await tx.get("hot"), await tx.get("late"));
    if (seen.length === 2) await db.set("late", "changed");
    tx.set("result", 1);
  });
  deepEqual(seen, [1, undefined, 2, "changed"]);
});

Deno.test("an attempt with too many reads to validate runs again instead of going on", async () => {
  await using db = connect("http://test", { ...patient, fetch: memory() });
  let runCount = 0;
  const stop = new Error("The second run has begun");
  await rejects(
    db.transaction(async (tx) => {
      if (++runCount === 2) throw stop;
      for (const part of "ab") {
        await Promise.all(Array.from({ length: 600 }, (_, at) => tx.get(`${part}/${at}`)));
      }
      await db.set("late", 1);
      await tx.get("late");
    }),
    stop,
  );
  equal(runCount, 2);
});
