import { deepEqual, equal, ok } from "node:assert/strict";
import { ReplayedChanges } from "../../../sharding/backup/replayed_changes.ts";
import { ChangeKind, decodeChangeRecord } from "../../../sharding/shard/model/change_record.ts";
import { ShardMap } from "../../../sharding/shard/model/shard_map.ts";
import { EntryKind } from "../../../storage/mod.ts";
import { TestArchive } from "../../storage/archive/archive_fixture.ts";

Deno.test("ReplayedChanges sorts on disk, and divides large commits into records of one shard", async () => {
  const { scratch, clock, disk } = new TestArchive();
  const map = new ShardMap(2, { kind: "whole" });
  const [keys, names] = [new Set<string>(), new Set<string>()];
  {
    using replayed = new ReplayedChanges({ scratch, clock, map });
    const value = new Uint8Array(0);
    for (let at = 0; at < 70_000; at++) {
      await replayed.add({ key: `${at}`, version: 1 + at % 2, kind: EntryKind.tombstone, value });
    }
    ok(disk.list(scratch.directory).length > 0);
    for await (const record of replayed.records()) {
      const shard = map.shardOf(record.key);
      ok(names.size < names.add(`${shard} ${record.entry}`).size);
      const [{ version, changes }] = decodeChangeRecord(record.value);
      for (const { key, kind } of changes) {
        ok(
          kind === ChangeKind.delete && map.shardOf(key) === shard &&
            version === 1 + Number(key) % 2,
        );
        keys.add(key);
      }
    }
  }
  equal(keys.size, 70_000);
  ok(names.size > 4);
  deepEqual(disk.list(scratch.directory), []);
});
