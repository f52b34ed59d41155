import { deepEqual, equal, notEqual } from "node:assert/strict";
import { openScratch } from "../../../storage/archive/scratch.ts";
import { tableFileName } from "../../../storage/sstable/table_footer.ts";
import { MemoryDisk } from "../../support/storage/memory_disk.ts";

Deno.test("openScratch() empties its folder and hands out each number once", () => {
  const disk = new MemoryDisk();
  openScratch({ disk, directory: "a/scratch" });
  disk.open("a/scratch/000001.sst", "create").close();
  const scratch = openScratch({ disk, directory: "a/scratch" });
  deepEqual(disk.list("a/scratch"), []);
  equal(scratch.reserve(3) + 3, scratch.reserve(1));
});

Deno.test("openScratch() keeps the tables of backups for a restore that goes on", () => {
  const disk = new MemoryDisk();
  const open = () => openScratch({ disk, directory: "scratch", isResumable: true });
  const first = open();
  const number = first.numberOf("a.sst");
  equal(open().numberOf("a.sst"), number);
  notEqual(first.numberOf("a.sst"), number, "two tables never share a number");
  for (const one of [number, first.reserve(1)]) {
    disk.open(`scratch/${tableFileName(one)}`, "create").close();
  }
  open();
  deepEqual(disk.list("scratch").map(({ name }) => name), [tableFileName(number)]);
});
