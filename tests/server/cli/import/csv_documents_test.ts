import { deepEqual, equal, match } from "node:assert/strict";
import { Buffer } from "node:buffer";
import {
  guardFormulas,
  guardJson,
  textCellJson,
} from "../../../../server/cli/import/column_cells.ts";
import * as fc from "../../../support/fast_check.ts";
import { preview } from "./preview.ts";

const run = (input: string, flags: string) => preview([Buffer.from(input)], flags);

Deno.test("removing the guards of an exported cell restores any text", () => {
  const piece = fc.constantFrom(..."'\"=-;\t\n a", "[]", '["', '"]', "{}");
  fc.assert(fc.property(fc.array(piece, { maxLength: 8 }), (pieces) => {
    const text = pieces.join("");
    equal(JSON.parse(textCellJson(guardFormulas(guardJson(text)))), text);
  }));
});

Deno.test("import restores a dashboard download, and an export that a spreadsheet saved", async () => {
  const restored = ['a {"phone":"+43","address":{"zip":1010},"tags":[1],"note":null}'];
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
