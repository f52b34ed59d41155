import { deepEqual, equal } from "node:assert/strict";
import { memory } from "../../client/memory.ts";
import { type Client, connect, type Watching } from "../../client/mod.ts";
import { watchPositionOf, withCursors } from "../../client/watch_cursor.ts";
import { withClient } from "./real_client.ts";
import { patient } from "./stand_ins.ts";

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

Deno.test("a cursor resumes within a commit whose events come in another order", () => {
  const id = "00000000000000030000";
  const commit = (keys: string) => ({
    id,
    events: [...keys].map((key) => ({ type: "set", key, data: JSON.stringify({ key }) })),
  });
  const [, second, , last] = withCursors(commit("abcd"), { isInitial: false });
  equal(last.cursor, id);
  const rest = (keys: string) =>
    withCursors(commit(keys), { isInitial: false, after: watchPositionOf(second.cursor) })
      .map(({ key }) => key).join("");
  deepEqual([rest("abcd"), rest("abdc"), rest("cbad"), rest("c")], ["cd", "cd", "cd", "c"]);
  // Initial entries are not sorted, so this is the cursor that release 0.3.0 returned.
  const released = withCursors(commit("dbca"), { isInitial: true })[1].cursor.replace(".i", ".c");
  const resumed = withCursors(commit("dbca"), {
    isInitial: false,
    after: watchPositionOf(released),
  });
  deepEqual(resumed.map(({ key }) => key), ["c", "a"]);
});
