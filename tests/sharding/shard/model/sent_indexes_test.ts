import { deepEqual, equal } from "node:assert/strict";
import { receivedCatalog, sentCatalog } from "../../../../sharding/shard/model/sent_indexes.ts";
import { ByteReader, ByteWriter } from "../../../../storage/env/mod.ts";
import { decodeCatalog, emptyCatalog, encodeCatalog } from "../../../../storage/mod.ts";

const exact = { isExact: true };
const withPaths = { isExact: true, hasArrayPaths: true };

/** Definitions, with the fields that release 0.6.0 sends for them and the byte that it stores. */
const cases = [
  [{ fields: "a", isUnique: false }, exact, 0x40],
  [{ fields: "l.a,l.b", isUnique: false }, exact, 0x40],
  [{ fields: '0,"a.1",/2', isUnique: true }, exact, 0x41],
  [{ fields: "t.0", isUnique: false }, withPaths, 0x50],
  [{ fields: "l.a,l.b", isUnique: true }, withPaths, 0x51],
  [{ fields: "t.0", isUnique: false, legacyRules: "names" }, exact, 0x40],
  [{ fields: "l.a,l.b", isUnique: true, legacyRules: "names" }, exact, 0x41],
  [{ fields: "a", isUnique: false, legacyRules: "doubles" }, {}, 0],
  [{ fields: "t.0", isUnique: true, legacyRules: "doubles" }, {}, 1],
] as const;

Deno.test("the rules of an index are sent and stored as the flags of release 0.6.0", () => {
  const rest = { version: 7, prefix: "k", arrayFields: 0, wholeVersion: 8, position: "" };
  for (const [definition, flags, byte] of cases) {
    const { fields, isUnique } = definition;
    const catalog = { ...emptyCatalog, indexes: [{ ...rest, ...definition }] };
    const sent = sentCatalog(catalog);
    deepEqual(sent.indexes, [{ ...rest, fields, isUnique, ...flags }]);
    deepEqual(receivedCatalog(sent), catalog);
    const out = new ByteWriter(64);
    encodeCatalog(catalog, out);
    equal(out.view()[5 + fields.length], byte, fields);
    deepEqual(decodeCatalog(new ByteReader(out.view())), catalog);
  }
});
