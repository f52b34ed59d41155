import { deepEqual, equal, throws } from "node:assert/strict";
import { decodeHorizons, encodeHorizons } from "../../../storage/mvcc/applied_state.ts";
import {
  type Catalog,
  decodeCatalog,
  decodePartitionUnit,
  emptyCatalog,
  encodeCatalog,
} from "../../../storage/model/catalog.ts";
import {
  ByteReader,
  ByteWriter,
  MalformedBytesError,
  UnknownFormatError,
} from "../../../storage/env/mod.ts";
import { noHorizons } from "../../../storage/mvcc/retention.ts";
import { indexOver } from "../../support/storage/drop_fixture.ts";
import { timeRule } from "../mvcc/rule_fixture.ts";

const catalog: Catalog = {
  indexes: [
    { ...indexOver("ka", 3), arrayFields: 5, legacyRules: "doubles" },
    {
      ...indexOver("k", 4),
      isUnique: true,
      wholeVersion: 0,
      position: "k\xff",
      legacyRules: "doubles",
    },
  ],
  partitionings: [{ prefix: "ke", unit: "day", keepMicros: 300 }],
  drops: [{ prefix: "ke1", version: 7 }, { prefix: "ke1", version: 9 }],
  declarations: [{ version: 3, text: "d" }],
};

function bytesOf(one: Catalog): Uint8Array {
  const out = new ByteWriter();
  encodeCatalog(one, out);
  return out.copy();
}

Deno.test("encodeCatalog() writes the bytes that FORMAT.md describes", () => {
  const indexes = "02 03 026b61 0161 00 05 03  04 016b 0161 01 00 00 026bff";
  const rest = "01 026b65 01 ac02  02 036b6531 07 036b6531 09  01 03 0164";
  equal(bytesOf(catalog).toHex(), (indexes + rest).replaceAll(" ", ""));
});

Deno.test("A catalog comes back from the bytes of its horizons, and so does the lack of one", () => {
  const ruled = { ...noHorizons, rules: [timeRule("ka", 5)] };
  for (const horizons of [ruled, { ...ruled, catalog }, { ...noHorizons, catalog: emptyCatalog }]) {
    const out = new ByteWriter();
    encodeHorizons(horizons, out);
    const reader = new ByteReader(out.copy());
    deepEqual(decodeHorizons(reader), horizons);
    reader.expectEnd();
  }
});

Deno.test("decodeCatalog() refuses bytes that end early, and a unit of a later version", () => {
  const bytes = bytesOf(catalog);
  for (let length = 0; length < bytes.length; length++) {
    throws(() => decodeCatalog(new ByteReader(bytes.subarray(0, length))), MalformedBytesError);
  }
  throws(() => decodePartitionUnit(new ByteReader(Uint8Array.of(5))), UnknownFormatError);
});

Deno.test("encodeHorizons() gives a catalog with links a form that older programs refuse", () => {
  for (const [text, form] of [["\x05", 3], ["\x06", 4]] as const) {
    const horizons = {
      ...noHorizons,
      catalog: { ...catalog, declarations: [{ version: 3, text }] },
    };
    const out = new ByteWriter();
    encodeHorizons(horizons, out);
    deepEqual([...out.view().subarray(4, 8)], [1, 0, form, 0]);
    deepEqual(decodeHorizons(new ByteReader(out.copy())), horizons);
  }
});
