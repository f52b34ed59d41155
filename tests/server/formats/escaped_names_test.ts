import { deepEqual, equal, throws } from "node:assert/strict";
import { packableJson } from "../../../server/formats/numbers.ts";
import { documentOf, valuesOf } from "../../../sharding/shard/documents/fields.ts";
import { parseUserJson } from "../../../storage/env/mod.ts";

/** Checks documents with an escaped name, each after V8 has parsed a similar name with a backslash. */
function afterBackslash(
  label: string,
  value: string,
  check: (json: string, name: string) => void,
): void {
  for (const [escaped, name] of [["\\u00e9", "é"], ['\\"', '"'], ["\\n", "\n"]]) {
    // V8 only predicts a name while no other has followed the same first field.
    const start = `{"${label}${name.charCodeAt(0)}":true,"caf`;
    const earlier = JSON.parse(`${start}\\\\":${value}}`);
    check(`${start}${escaped}" :${value}}`, `caf${name}`);
    // This use also keeps the earlier object's shape from being collected.
    equal(Object.keys(earlier)[1], "caf\\");
  }
}

Deno.test("Indexes and queries find a field with an escaped name regardless of earlier documents", () => {
  for (const value of [2, 1234567890123456789n]) {
    afterBackslash(`indexed${value}`, `${value}`, (json, name) => {
      const document = documentOf(new TextEncoder().encode(json), "json");
      deepEqual(valuesOf([name], "", document), [value]);
      deepEqual(valuesOf(["caf\\"], "", document), []);
    });
  }
});

Deno.test("A MessagePack response keeps an escaped field name", () => {
  afterBackslash("packed", "2", (json, name) => {
    equal(Object.keys(packableJson(json) as object)[1], name);
  });
});

Deno.test("parseUserJson() returns the values and errors of JSON.parse", () => {
  const items =
    '[-0,1.0,0.1,1e999,1234567890123456789,true,false,null,"\\\\",{"__proto__":1,"a":1,"a":[]}]';
  deepEqual(parseUserJson(`{"\\n":${items}}`), { "\n": JSON.parse(items) });
  for (const json of ["", '{"\\n":1,}', '{"\\x":1}', '{"\\n":"']) {
    throws(() => JSON.parse(json), (error: Error) => {
      throws(() => parseUserJson(json), error);
      return true;
    });
  }
});

Deno.test("parseUserJson() reads nesting deeper than the stack", () => {
  let item = parseUserJson(`${'{"\\n":'.repeat(30_000)}1${"}".repeat(30_000)}`);
  for (let depth = 0; depth < 30_000; depth++) item = Reflect.get(item as object, "\n");
  equal(item, 1);
});
