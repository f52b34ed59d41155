import { deepEqual, equal, rejects } from "node:assert/strict";
import { probeRestore } from "../../../storage/archive/restore_probe.ts";
import { verifyArchive } from "../../../storage/archive/verify.ts";
import { TestArchive, write } from "./archive_fixture.ts";

Deno.test("probeRestore() passes a new archive, and fails for an unreadable manifest, table or log", async () => {
  const archive = new TestArchive();
  const { store, disk, scratch } = archive;
  await probeRestore(archive);
  await archive.backup({ from: 0, to: 5, job: "a1" }, [{
    level: 1,
    writes: [write("ka", 2, "2")],
  }]);
  await archive.log(5, 8, [write("ka", 7)]);
  const objects = await store.list("");
  equal(objects.length, 3);
  await verifyArchive(archive);
  for (const { name } of objects) {
    const bytes = await store.get(name) ?? new Uint8Array();
    await store.put(name, bytes.subarray(2));
    await rejects(probeRestore(archive), { code: "object_damaged" }, name);
    await store.put(name, bytes);
  }
  await probeRestore(archive);
  deepEqual(disk.list(scratch.directory), []);
});
