import { equal, ok, rejects, strictEqual } from "node:assert/strict";
import type { DiskErrorCode } from "../../../storage/env/disk.ts";
import { DiskError } from "../../../storage/env/mod.ts";
import {
  asStorageError,
  StorageError,
  syncFile,
  syncNames,
  syncNewFile,
} from "../../../storage/model/errors.ts";
import { FaultPlan } from "../../sim/disk/disk_faults.ts";
import { DiskImage } from "../../sim/disk/disk_image.ts";
import { SimDisk } from "../../sim/disk/sim_disk.ts";

const cases: readonly { code: DiskErrorCode; want: string }[] = [
  { code: "disk_full", want: "disk_full" },
  { code: "io", want: "io" },
  { code: "not_found", want: "io" },
  { code: "already_exists", want: "io" },
  { code: "locked", want: "io" },
];
for (const { code, want } of cases) {
  Deno.test(`asStorageError() of a disk's ${code} is ${want} with the same message`, () => {
    const cause = new DiskError(code, "Cannot write x: planned");
    const error = asStorageError(cause);
    ok(error instanceof StorageError);
    equal(error.code, want);
    equal(error.message, cause.message);
    strictEqual(error.cause, cause);
  });
}

Deno.test("asStorageError() leaves every other error as it is", () => {
  const errors = [new StorageError("corruption", "x"), new RangeError("x"), undefined];
  for (const error of errors) strictEqual(asStorageError(error), error);
});

Deno.test("syncFile() and syncNames() report the disk's failure as sync_failed", async () => {
  const faults = new FaultPlan();
  const disk = new SimDisk(new DiskImage(), { faults });
  disk.createDirectory("d");
  const file = disk.open("d/f", "create");
  await syncFile(file);
  await syncNames(disk, "d");
  faults.add({ kinds: ["sync", "sync_directory"], times: 2, code: "disk_full" });
  await rejects(syncFile(file), { code: "sync_failed" });
  await rejects(syncNames(disk, "d"), { code: "sync_failed" });
  file.close();
});

Deno.test("syncNewFile() reports a full disk as such, and any other failure as sync_failed", async () => {
  const faults = new FaultPlan();
  const disk = new SimDisk(new DiskImage(), { faults });
  const file = disk.open("f", "create");
  faults.add({ kinds: ["sync"], code: "disk_full" });
  await rejects(syncNewFile(file), { name: "StorageError", code: "disk_full" });
  faults.add({ kinds: ["sync"] });
  await rejects(syncNewFile(file), { code: "sync_failed" });
  await syncNewFile(file);
  file.close();
});
