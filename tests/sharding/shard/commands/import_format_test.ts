import { deepEqual, equal } from "node:assert/strict";
import { type Import, importing } from "../../../../sharding/shard/commands/import.ts";
import { ByteReader, ByteWriter } from "../../../../storage/env/mod.ts";
import { emptyCatalog, wholeValueFlag } from "../../../../storage/mod.ts";

Deno.test("An import with an index on whole values has an end that 0.5.0 refuses", () => {
  for (const [flag, end] of [[0, 2], [wholeValueFlag, 7]]) {
    const declarations = [{ version: 1, text: String.fromCharCode(flag) }];
    const catalog = { ...emptyCatalog, declarations };
    const command: Import = {
      kind: "import",
      worker: 1,
      number: 1,
      from: 0,
      to: 2,
      end: "step",
      catalog,
      writes: [],
    };
    const out = new ByteWriter(64);
    importing.encode(out, command, { valueSizeBytesMax: 0 });
    equal(out.view()[32] & 7, end);
    deepEqual(importing.decode(new ByteReader(out.view()), false), command);
  }
});
