import { equal } from "node:assert/strict";
import { EntryKind } from "../../storage/model/cursor.ts";
import { treeOptions } from "../../storage/model/options.ts";
import { readAll } from "../consensus/log_fixture.ts";
import { exampleBehind } from "../support/storage/format_example.ts";
import { exampleRing } from "../support/storage/key_fixture.ts";
import { diskWith, writeTable } from "./sstable/table_fixture.ts";

const document = Deno.readTextFileSync(new URL("../../storage/FORMAT.md", import.meta.url));

Deno.test("FORMAT.md shows an sstable byte by byte as SstableWriter writes it", async () => {
  const disk = diskWith("d");
  const meta = await writeTable(disk, [
    { key: "kapple", version: 2, kind: EntryKind.value, value: "red" },
    { key: "kapple", version: 1, kind: EntryKind.value, value: "green" },
    { key: "kpear", version: 3, kind: EntryKind.tombstone, value: "" },
  ], { directory: "d", number: 7, options: treeOptions().table });
  const file = disk.open("d/000007.sst", "read");
  const bytes = new Uint8Array(meta.sizeBytes);
  file.readSync(bytes, 0);
  file.close();
  equal(exampleBehind(document, "<!-- sstable example"), bytes.toHex());
});

Deno.test("FORMAT.md shows an encrypted sstable byte by byte", async () => {
  const disk = diskWith("d");
  disk.keys = exampleRing();
  const entry = { key: "kapple", version: 2, kind: EntryKind.value, value: "red" };
  await writeTable(disk, [entry], { directory: "d", number: 7, options: treeOptions().table });
  const bytes = readAll(disk, "d/000007.sst");
  equal(exampleBehind(document, "<!-- encrypted sstable example"), bytes.toHex());
});
