import { equal, ok } from "node:assert/strict";
import { DiskError } from "../../../storage/env/mod.ts";
import { treeOptions } from "../../../storage/model/options.ts";
import {
  applyEntry,
  memoryDisk,
  openEngine,
  tinyOptions,
} from "../../support/storage/engine_fixture.ts";

const options = treeOptions({
  ...tinyOptions,
  memtableSizeBytesMax: 1_048_576,
  level0FileCountCompact: 8,
  isAutovacuumOn: false,
});
const keys = Array.from({ length: 50 }, (_, number) => `k${number}`);

/** Each selects the reads that fail, by the order in which the tables were opened. */
const faults: Record<string, (table: number, readCount: number) => boolean> = {
  "no table": () => false,
  "the table with the tombstones": (table) => table === 1,
  "a part of the table with the values": (table, readCount) => table === 0 && readCount > 5,
};

for (const [name, isFailing] of Object.entries(faults)) {
  Deno.test(`A survey finds all dead bytes after transient read errors in ${name}`, async () => {
    const disk = memoryDisk();
    const open = disk.open.bind(disk);
    let [tableCount, isFaulty] = [0, false];
    disk.open = (path, mode) => {
      const file = open(path, mode);
      if (!path.endsWith(".sst") || mode !== "read") return file;
      const table = tableCount++;
      const read = file.readSync.bind(file);
      let readCount = 0;
      file.readSync = (target, position) => {
        if (isFaulty && isFailing(table, ++readCount)) throw new DiskError("io", path);
        return read(target, position);
      };
      return file;
    };
    const engine = await openEngine({ disk, options });
    engine.readPolicy.mode = "sync";
    applyEntry(engine, keys.map((key) => ({ key, value: "x".repeat(1_000) })));
    await engine.flush();
    applyEntry(engine, keys.map((key) => ({ key, value: undefined })), 2);
    await engine.flush();
    equal(tableCount, 2);
    isFaulty = true;
    await engine.surveyDead();
    isFaulty = false;
    await engine.surveyDead();
    const { reclaimableBytes } = engine.statistics();
    ok(reclaimableBytes >= 50_000, `${reclaimableBytes} bytes are reclaimable`);
    await engine.close();
  });
}
