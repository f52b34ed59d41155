import { deepEqual, equal, match } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { textCellJson } from "../../../../server/cli/import/column_cells.ts";
import { entriesCsv } from "../../../../server/api/dashboard/core/result_columns.js";
import {
  guardFormulas,
  guardJson,
  headerOf,
  headerSegments,
} from "../../../../server/formats/column_cells.js";
import { fieldText } from "../../../../sharding/shard/documents/language.ts";
import * as fc from "../../../support/fast_check.ts";
import { preview } from "./preview.ts";

const run = (input: string, flags: string) => preview([Buffer.from(input)], flags);

Deno.test("removing the guards of an exported cell restores any text", async () => {
  const piece = fc.constantFrom(..."'\"=-;\t\n a", "[]", '["', '"]', "{}");
  await fc.assert(fc.property(fc.array(piece, { maxLength: 8 }), (pieces) => {
    const text = pieces.join("");
    equal(JSON.parse(textCellJson(guardFormulas(guardJson(text)))), text);
  }));
});

Deno.test("import restores a dashboard download, and an export that a spreadsheet saved", async () => {
  const restored = ['a {"phone":"+43","address":{"zip":1010},"tags":[1]}'];
  const dashboard =
    '\ufeff"(key)","phone","address.zip","tags","note"\r\n"a","\'+43",1010,"[1]",\r\n';
  match((await run(dashboard, "")).stderr, /--key 'copy\/\{\(key\)\}'/);
  deepEqual((await run(dashboard, "--key {(key)}")).entries, restored);
  const saved = "key;phone;address.zip;tags;note\na;'+43;1010;[1];\n";
  deepEqual((await run(saved, "--key {key} --from-export")).entries, restored);
  const edited = await run("n,KEY\n1,a\n#DIV/0!,b\n", "--key {key} --from-export");
  deepEqual(edited.entries, ['a {"n":1}', 'b {"n":null}']);
  const { entries, stderr } = await run(saved, "--key {key}");
  deepEqual(entries, [`a {"key":"a","phone":"'+43","address.zip":1010,"tags":"[1]","note":""}`]);
  match(stderr, /--nested[^]*--from-export/);
});

Deno.test("import takes no ordinary table with a column key for an export", async () => {
  deepEqual((await run('"key","n"\r\n"a","1"\r\n', "--key {key}")).entries, [
    'a {"key":"a","n":1}',
  ]);
  deepEqual((await run('key,"x, y"\na,"1"\n', "--key {key}")).entries, ['a {"key":"a","x, y":1}']);
});

Deno.test("import --nested builds objects and arrays, and keeps overlapping columns apart", async () => {
  const { entries, stderr } = await run(
    "a.b,t.1,t.0,No. 1,c,c.d\n1,2,3,4,5,6",
    "--key {a.b} --nested",
  );
  deepEqual(entries, ['1 {"a":{"b":1},"t":[3,2],"No. 1":4,"c":5,"c.d":6}']);
  match(stderr, /"c.d" .* "c" is also a column/);
});

Deno.test("the header of any field names that field", async () => {
  const name = fc.array(fc.constantFrom(...'a0. "\\,', "(key)"), { maxLength: 4 })
    .map((pieces) => pieces.join(""));
  await fc.assert(fc.property(fc.array(name, { minLength: 1, maxLength: 3 }), (names) => {
    deepEqual(headerSegments(headerOf(fieldText(names)).trim()), names);
  }));
});

Deno.test("what the dashboard downloads as CSV imports as the same values", async () => {
  const downloads = [
    [{ "Row ID": 1, "a.b": 2, a: { b: 3, "c d": 4 }, "No. 1": 5 }],
    [{ "@type": "x", "(key)": 1, "(value)": 2, "": 3, m: { 0: 1, 1: 2 } }],
    [{ t: "[1]" }, { t: "'=1" }, { t: "a;'-b" }, { t: [1] }, { t: "" }],
    [{ at: null }, { at: { x: 1, y: null } }, { at: "home" }],
    [{ a: 1 }, { b: { c: null } }, { a: null, b: { d: 2 } }],
    [{ n: 1 }, 5, "text", [1], {}],
  ];
  for (const values of downloads) {
    const csv = entriesCsv(values.map((value, index) => ({ key: `k${index}`, value })));
    const { first } = await run(csv, "--key {(key)}");
    deepEqual(first.map(({ preview }) => JSON.parse(preview)), values);
  }
  const both = await run('"(key)","n","(value)"\n"a",1,2\n', "--key {(key)}");
  match(both.stderr, /both fields and a "\(value\)"/);
});

Deno.test("--key takes quoted names, as queries do", async () => {
  const { first } = await run('{"a":{"b.c":1,"b":{"c":2}}}\n', `--key '{a."b.c"}/{"a".b.c}'`);
  equal(first[0].key, "1/2");
});

Deno.test("import says when an exported field named value replaces the whole document", async () => {
  const { entries, stderr } = await run('key,"value"\r\n"a",1\r\n', "");
  deepEqual(entries, ["a 1"]);
  match(stderr, /"value" becomes the whole value.*--key '\{key\}'/);
});

Deno.test("a preview counts the values that are declared as JSON, but are not", async () => {
  const rows = ["{a:1}", "{}", "["].map((text, at) => `k${at},${btoa(text)},application/json\n`);
  const { stderr } = await run(`key,valueBase64,contentType\n${rows.join("")}`, "");
  match(stderr, /not valid JSON.*: 2$/m);
});

Deno.test("import leaves out the empty cells of an export, unless they are declared as null", async () => {
  const csv =
    'key,"a.b","a.c","t.0","t.1","t.2"\r\n"k",,null,,1,\r\n"l",,,,,\r\n"m","null","",,,\r\n';
  deepEqual((await run(csv, "--key {key}")).entries, [
    'k {"a":{"c":null},"t":[null,1]}',
    "l {}",
    'm {"a":{"b":"null","c":""}}',
  ]);
  const { entries } = await run(csv, "--key {key} --null ''");
  equal(entries[1], 'l {"a":{"b":null,"c":null},"t":[null,null,null]}');
});
