import { deepEqual, throws } from "node:assert/strict";
import { archivedDeclarations } from "../../../sharding/backup/archived_declarations.ts";
import { declaredAt } from "../../../sharding/shard/model/catalog_journal.ts";

Deno.test("archivedDeclarations() refuses a declaration that this version does not know", () => {
  const index = { action: "create_index", prefix: "a/", fields: "n", isUnique: false } as const;
  const known = declaredAt(index, 5);
  deepEqual(archivedDeclarations({ drops: [], declarations: [known] }), [known]);
  deepEqual(archivedDeclarations(undefined), []);
  const others = [
    declaredAt({ ...index, fields: "a,b,c,d,e" }, 6),
    { version: 6, text: `\x09${known.text.slice(1)}` },
    { version: 6, text: `${known.text}\x01` },
  ];
  for (const other of others) {
    throws(() => archivedDeclarations({ drops: [], declarations: [known, other] }), {
      code: "invalid_archive",
    });
  }
});
