/**
 * The queries of a list screen, through the client on a node and in memory, and through the CLI.
 *
 * @module
 */
import { deepEqual, equal, rejects } from "node:assert/strict";
import { memory } from "../../../client/memory.ts";
import { type Client, connect } from "../../../client/mod.ts";
import { withNode } from "../../server/cli/harness.ts";

const posts = { prefix: "post/" };
const rows = [
  { title: "Straße", at: 3, state: "open" },
  { title: "apple", at: 2, state: "done" },
  { title: "ΟΔΟΣ or (x)", at: 2, state: "done" },
  { title: "Banana" },
];

function idsOf(entries: readonly { readonly key: string }[]): string {
  return entries.map(({ key }) => key.slice(posts.prefix.length)).join("");
}

async function fill(db: Client): Promise<void> {
  for (const [at, row] of rows.entries()) await db.set(`post/${at}`, row);
}

async function onBoth(test: (db: Client) => Promise<void>): Promise<void> {
  const run = async (url: string, options: { fetch?: typeof fetch } = {}): Promise<void> => {
    await using db = connect(url, options);
    await fill(db);
    await test(db);
  };
  await run("http://test", { fetch: memory() });
  await withNode((_, server) => run(server.url));
}

Deno.test("a sorted list continues after a position whose entry is gone", () =>
  onBoth(async (db) => {
    const order = ["-at"];
    const first = await db.page(posts, { order, limit: 2 });
    deepEqual([idsOf(first.entries), first.after], ["01", '[2,"post/1"]']);
    equal(idsOf((await db.page(posts, { order, cursor: first.cursor })).entries), "23");
    await db.delete("post/1");
    for (const after of [first.after, [2, "post/1"]]) {
      equal(idsOf(await db.list(posts, { order, after }).toArray()), "23");
    }
    const last = await db.page(posts, { order, after: first.after });
    deepEqual([last.cursor, last.after], [null, '[null,"post/3"]']);
    const own = await db.transaction(async (tx) => {
      tx.set("post/4", { at: 9 });
      tx.set("post/5", { at: 1 });
      return await tx.list(posts, { order, after: first.after }).toArray();
    });
    equal(idsOf(own), "253");
    for (
      const options of [{ order, after: "post/1" }, { order, after: [NaN, ""] }, { after: [""] }]
    ) {
      await rejects(db.page(posts, options), { code: "invalid" });
    }
  }));

Deno.test("ankylo list prints the position after which it continues", () =>
  withNode(async (run, server) => {
    await using db = connect(server.url);
    await fill(db);
    const list = ["list", "post/", "--order=-title"];
    const [, after] = /--after '(.*)'/.exec((await run([...list, "--limit", "1"])).stderr) ?? [];
    const { stdout } = await run([...list, "--after", after, "-o", "json"]);
    equal(idsOf(JSON.parse(stdout).entries), "103");
  }));
