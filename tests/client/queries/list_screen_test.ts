/**
 * The queries of a list screen, through the client on a node and in memory, and through the CLI.
 *
 * @module
 */
import { deepEqual, equal, rejects } from "node:assert/strict";
import { memory } from "../../../client/memory.ts";
import { type Client, type Condition, connect } from "../../../client/mod.ts";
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

Deno.test("lists, counts and checks take alternatives, substrings and nocase()", () =>
  onBoth(async (db) => {
    const cases: readonly (readonly [Condition, string])[] = [
      [["title", "*=", "an"], "3"],
      [["nocase(title)", "=", "STRAẞE"], "0"],
      [["nocase(title)", "^=", "οδος"], "2"],
      [["nocase(title)", ":", ["APPLE", "banana"]], "13"],
      [{ or: [["title", "*=", " or (x"], ["!state"]] }, "23"],
      [{ or: [["/2", "=", "0"], { and: [["at", "=", 2], ["nocase(title)", "*=", "PP"]] }] }, "01"],
      [{ or: [["title", "=", '" or at="'], ["title", "=", "x) or (at"]] }, ""],
    ];
    for (const [condition, ids] of cases) {
      const where = [condition];
      equal(idsOf(await db.list(posts, { where }).toArray()), ids, JSON.stringify(where));
      equal(await db.count(posts, { where }), ids.length);
      for (const id of "0123") {
        equal(await holds(db, `post/${id}`, where), ids.includes(id), `${id} ${ids}`);
      }
    }
    equal(idsOf(await db.list(posts, { order: ["nocase(title)"] }).toArray()), "1302");
    for (const condition of [{ or: [] }, {}, { or: ["a"], and: ["b"] }, { not: ["a"] }]) {
      await rejects(db.count(posts, { where: [condition as Condition] }), { code: "invalid" });
    }
  }));

Deno.test("a check with alternatives keeps the rules for counters, text and arrays", () =>
  onBoth(async (db) => {
    await db.set("n", 5);
    await db.set("text", "Hello");
    await db.set("shirt", { sizes: [{ name: "S", stock: 0 }, { name: "M", stock: 5 }] });
    const cases = [
      ["n", "(value<0 or .=5)", true],
      ["n", "(value=5 or other=1)", false],
      ["text", "nocase(.)*=ELL", true],
      ["text", "(state!=paid or a=1)", false],
      ["shirt", "(sizes.name=XL or sizes.stock>=1)", true],
    ] as const;
    for (const [key, text, isMet] of cases) equal(await holds(db, key, [text]), isMet, text);
    for (const where of [
      ["(a=1 or sizes.name=S and sizes.stock>=1)"],
      ["nocase(sizes.name)=s", "(a=1 or sizes.stock>=1)"],
    ]) {
      await rejects(holds(db, "shirt", where), /different array element/);
    }
  }));

async function holds(db: Client, key: string, where: readonly Condition[]): Promise<boolean> {
  return await db.atomic().check(key, { where }).set("checked", 1).commit().then(
    () => true,
    (error) => error.code === "conflict" ? false : Promise.reject(error),
  );
}
