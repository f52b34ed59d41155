import { deepEqual, equal, rejects, throws } from "node:assert/strict";
import * as fs from "node:fs";
import { shrinkRemoved } from "../../../storage/env/shrink_deno.ts";
import { DenoDisk, DiskError } from "../../../storage/env/mod.ts";
import { diskSuite } from "../../suites/disk_suite.ts";
import { expectedInvariant } from "../../support/invariants.ts";

diskSuite("DenoDisk", () => {
  const root = Deno.makeTempDirSync();
  return { disk: new DenoDisk(), root, done: () => Deno.removeSync(root, { recursive: true }) };
});

Deno.test("DenoDisk counts open files, and refuses to close a file during a call", async () => {
  const root = Deno.makeTempDirSync();
  const disk = new DenoDisk();
  const file = disk.open(`${root}/a`, "create");
  const lock = disk.lock(`${root}/LOCK`);
  equal(disk.openFileCount, 2);
  const syncing = file.sync();
  throws(() => file.close(), expectedInvariant());
  await syncing;
  file.close();
  lock.release();
  equal(disk.openFileCount, 0);
  await rejects(disk.syncDirectory(`${root}/none`));
  Deno.removeSync(root, { recursive: true });
});

Deno.test("DenoDisk.removeAsync() removes a file, and reports a missing one", async () => {
  const disk = new DenoDisk();
  const path = Deno.makeTempFileSync();
  await disk.removeAsync(path);
  await rejects(disk.removeAsync(path), { code: "not_found" });
});

Deno.test("DenoDisk.write() writes more bytes than one call of the host", async () => {
  const root = Deno.makeTempDirSync();
  const disk = new DenoDisk();
  const file = disk.open(`${root}/a`, "create");
  const content = new Uint8Array(5_000_000).map((_, index) => index * 7);
  await file.write(content, 3);
  const found = new Uint8Array(content.length);
  equal(file.readSync(found, 3), content.length);
  equal(found.every((value, index) => value === content[index]), true);
  file.close();
  Deno.removeSync(root, { recursive: true });
});

Deno.test({
  name: "DenoDisk reports what the process may not do as denied",
  permissions: { read: [], write: [] },
  fn: async () => {
    const isDenied = (error: unknown) => error instanceof DiskError && error.code === "denied";
    await rejects(new DenoDisk().syncDirectory("/"), isDenied);
    throws(() => new DenoDisk().open("/etc/hostname", "read"), isDenied);
    throws(() => new DenoDisk().list("/"), isDenied);
  },
});

// Guarantee: DUR-8
Deno.test({
  name: "DenoDisk makes files and folders that only their user can read",
  ignore: Deno.build.os === "windows",
  fn: async () => {
    const directory = Deno.makeTempDirSync();
    const umask = Deno.umask(0);
    try {
      const disk = new DenoDisk();
      disk.createDirectory(`${directory}/a/b`);
      disk.open(`${directory}/a/file`, "create").close();
      disk.lock(`${directory}/a/LOCK`).release();
      const modeOf = (path: string) => (Deno.statSync(`${directory}/${path}`).mode ?? 0) & 0o777;
      deepEqual(["a", "a/b", "a/file", "a/LOCK"].map(modeOf), [0o700, 0o700, 0o600, 0o600]);
    } finally {
      Deno.umask(umask);
      await Deno.remove(directory, { recursive: true });
    }
  },
});

Deno.test("DenoDisk.write() never writes into another file that has taken the name", async () => {
  const root = Deno.makeTempDirSync();
  const file = new DenoDisk().open(`${root}/a`, "create");
  Deno.renameSync(`${root}/a`, `${root}/b`);
  Deno.writeTextFileSync(`${root}/a`, "other");
  await file.write(new Uint8Array(300_000), 0);
  file.close();
  deepEqual([Deno.statSync(`${root}/a`).size, Deno.statSync(`${root}/b`).size], [5, 300_000]);
  Deno.removeSync(root, { recursive: true });
});

Deno.test("DenoDisk truncates a removed file, unless a link or a reader needs it", async () => {
  const sizeBytes = 3_000_000;
  for (const user of ["none", "link", "reader"]) {
    for (const isOpen of user === "reader" ? [false] : [false, true]) {
      const root = Deno.makeTempDirSync();
      const path = `${root}/a`;
      const disk = new DenoDisk();
      Deno.writeFileSync(path, new Uint8Array(sizeBytes));
      using observer = Deno.openSync(path);
      if (user === "link") disk.link(path, `${root}/b`);
      const reader = user === "reader" ? disk.open(path, "read") : undefined;
      if (isOpen) {
        const file = disk.open(path, "modify");
        disk.remove(path);
        await file.closeRemoved?.();
      } else await disk.removeAsync(path, { isGradual: true });
      reader?.close();
      equal(observer.statSync().size, user === "none" ? 0 : sizeBytes, `${user} ${isOpen}`);
      deepEqual([disk.exists(path), disk.openFileCount], [false, 0]);
      Deno.removeSync(root, { recursive: true });
    }
  }
});

Deno.test("shrinkRemoved() spares a file that reported no link while it had a name", async () => {
  const path = Deno.makeTempFileSync();
  const descriptor = fs.openSync(path, "r+");
  fs.ftruncateSync(descriptor, 3_000_000);
  Deno.removeSync(path);
  await shrinkRemoved(descriptor, 0);
  equal(fs.fstatSync(descriptor).size, 3_000_000);
  await shrinkRemoved(descriptor, 1);
  equal(fs.fstatSync(descriptor).size, 0);
  fs.closeSync(descriptor);
});
