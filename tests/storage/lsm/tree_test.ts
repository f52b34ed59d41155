import { deepEqual, equal } from "node:assert/strict";
import { appliedNothing } from "../../../storage/mvcc/applied_state.ts";
import { openTree } from "../../../storage/lsm/tree.ts";
import {
  applyEntry,
  configOf,
  memoryDisk,
  openEngine,
} from "../../support/storage/engine_fixture.ts";

Deno.test("openTree() makes an empty tree, and opens one as of its last flush", async () => {
  const config = configOf({ disk: memoryDisk() });
  const empty = await openTree(config);
  deepEqual(empty.memtables.applied, appliedNothing);
  equal(Object.values(empty.counters).every((count) => count === 0), true);
  await empty.files.finish();
  const engine = await openEngine(config);
  applyEntry(engine, [{ key: "ka", value: "x" }]);
  await engine.flush();
  applyEntry(engine, [{ key: "kb", value: "x" }]);
  await engine.close();
  const { files, memtables } = await openTree(config);
  deepEqual([files.applied.index, memtables.applied.index], [1, 1]);
  equal(memtables.active.entryCount, 0);
  await files.finish();
});
