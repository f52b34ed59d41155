import { equal, throws } from "node:assert/strict";
import { isRestoring } from "../../../sharding/backup/restore_directory.ts";
import { MemoryDisk } from "../../support/storage/memory_disk.ts";

function targetWith(name: string, text = "mine"): MemoryDisk {
  const [disk, path] = [new MemoryDisk(), `/target/${name}`];
  disk.createDirectory(path.slice(0, path.lastIndexOf("/")));
  const file = disk.open(path, "create");
  file.writeSync(new TextEncoder().encode(text), 0);
  file.close();
  return disk;
}

Deno.test("isRestoring() refuses whatever a restore would overwrite, and trusts only its own mark", () => {
  const id = "1".padStart(16, "0");
  const ofNodes = ["NODE", "DAMAGED", "threads/1/NODE", `log/${id}.log`, `groups/${id}/STATE`];
  for (const name of [...ofNodes, "RESTORE", "RESTORE/a"]) {
    throws(() => isRestoring(targetWith(name), "/target"), { code: "invalid_archive" }, name);
  }
  equal(isRestoring(targetWith("log/app.log"), "/target"), false);
  equal(isRestoring(targetWith("RESTORE", "20261223T071405.000000 of a/\n"), "/target"), true);
});
