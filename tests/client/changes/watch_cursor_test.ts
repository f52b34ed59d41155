import { deepEqual, equal, match, ok } from "node:assert/strict";
import { memory } from "../../../client/memory.ts";
import { type Client, connect, type Watching } from "../../../client/mod.ts";
import { watchPositionOf, withCursors } from "../../../client/changes/watch_cursor.ts";
import { SeededRandom } from "../../../storage/env/mod.ts";
import { withClient } from "../real_client.ts";
import { patient } from "../stand_ins.ts";

const names = [..."fbdcae"].map((name) => `w/${name}`);

async function writeAll(db: Client): Promise<string> {
  return await names.reduce((atomic, key) => atomic.set(key, 1), db.atomic()).commit();
}

/** Opens a new watch for each change, from the cursor of the one before, until it sees `w/z`. */
async function oneByOne(
  db: Client,
  first: Watching,
  meanwhile = async () => {},
): Promise<string[]> {
  const seen: string[] = [];
  for (let options = first; seen.at(-1) !== "set w/z" && seen.length < 30;) {
    for await (const { type, key, cursor } of db.watch({ prefix: "w/" }, options)) {
      if (seen.push(`${type} ${key}`) === 1) await meanwhile();
      options = { from: cursor };
      break;
    }
  }
  return seen;
}

async function checkResumption(db: Client): Promise<void> {
  const from = await db.set("start", 1);
  await writeAll(db);
  await db.set("w/z", 1);
  const sets = names.toSorted().map((key) => `set ${key}`);
  deepEqual((await oneByOne(db, { from })).toSorted(), [...sets, "set w/z"]);

  await db.delete("w/z");
  const seen = await oneByOne(db, { initial: true }, async () => {
    await db.delete("w/a");
    await db.set("w/z", 1);
  });
  deepEqual(seen, [...sets, "delete w/a", "set w/z"]);
}

Deno.test("a cursor resumes within a commit across shards, and within the initial entries", () =>
  withClient(checkResumption));

Deno.test("a cursor resumes in the same way in memory", async () => {
  await using db = connect("http://test", { ...patient, fetch: memory() });
  await checkResumption(db);
});

const id = "00000000000000030000";

/** Returns what a client delivers of a commit that the server sends in some order. */
function delivered(keys: Iterable<string>, from?: string): { key: string; cursor: string }[] {
  const events = [...keys].map((key) => ({ type: "set", key, data: JSON.stringify({ key }) }));
  return withCursors({ id, events }, { isInitial: false, after: watchPositionOf(from) });
}

function rest(keys: string, from?: string): string {
  return delivered(keys, from).map(({ key }) => key).join("");
}

Deno.test("the changes of a commit keep the server's order", () => {
  equal(rest("dbca"), "dbca");
  equal(delivered("dbca")[3].cursor, id);
});

Deno.test("a cursor resumes within a commit whose events come in another order each time", () => {
  const random = new SeededRandom(1);
  for (const length of [2, 3, 4, 4, 4, 5, 5, 32, 33, 512, 513]) {
    const keys = Array.from({ length }, (_, at) => `k${at}`);
    const seen: string[] = [];
    for (let from: string | undefined; from !== id && seen.length <= length;) {
      const shuffled: string[] = [];
      for (const key of keys) shuffled.splice(random.below(shuffled.length + 1), 0, key);
      const count = 1 + random.below(Math.ceil(length / 4));
      for (const { key, cursor } of delivered(shuffled, from).slice(0, count)) {
        ok(cursor.length < 200);
        // Release 0.3.0 can parse it.
        if (length <= 32) match(cursor, /^\w{20}(\.c\d+\.\w{16})?$/);
        seen.push(key);
        from = cursor;
      }
    }
    deepEqual(seen.sort(), keys.sort());
  }
});

Deno.test("a cursor skips nothing in a commit that has other events", () => {
  equal(rest("dbce", delivered("dbca")[1].cursor), "dbce");
  equal(rest("c", delivered("abcd")[1].cursor), "c");
});

Deno.test("a cursor of release 0.3.0 resumes in the same order, and skips nothing in another", () => {
  const released = "00000000000000030000.c2.ad42d253ea07a068";
  equal(rest("dbca", released), "ca");
  equal(rest("abcd", released), "abcd");
  equal(rest("abcd", delivered("dbca", released)[0].cursor), "a");
});
