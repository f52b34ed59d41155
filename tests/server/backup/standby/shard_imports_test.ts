import { deepEqual } from "node:assert/strict";
import type { ReplayContext } from "../../../../server/backup/standby/replay_context.ts";
import { ShardImports } from "../../../../server/backup/standby/shard_imports.ts";
import { SystemClock } from "../../../../storage/env/mod.ts";
import { EntryKind } from "../../../../storage/mod.ts";

Deno.test("The progress of a replay keeps rising beyond the compressed size of its segments", async () => {
  const progress = { doneBytes: 8, totalBytes: 10 };
  const imports = new ShardImports({
    clock: new SystemClock(),
    shards: [{}],
    map: { shardOf: () => 0 },
    status: { progress },
    importSizeBytes: Infinity,
  } as unknown as ReplayContext);
  await imports.add({
    key: "key",
    version: 1,
    kind: EntryKind.tombstone,
    value: new Uint8Array(1),
  });
  deepEqual(progress, { doneBytes: 12, totalBytes: 12 });
});
