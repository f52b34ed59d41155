import { deepEqual } from "node:assert/strict";
import {
  type ArchiveContext,
  isAnyDiskFull,
  newestAppliedVersion,
} from "../../../../server/backup/archiving/archive_context.ts";

/** Returns a node with one shard, which has heard of the others if the shards are placed. */
function workOf(own: { lastVersion: number; code?: string }, others?: object) {
  const shard = { replica: own, engine: { failure: own } };
  return { shards: () => [shard], placed: others && { others } } as unknown as ArchiveContext;
}

Deno.test("newestAppliedVersion() and isAnyDiskFull() mind the shards here, and those on other nodes", () => {
  const works = [
    workOf({ lastVersion: 5 }),
    workOf({ lastVersion: 5, code: "disk_full" }, { newestVersion: 4, isFull: false }),
    workOf({ lastVersion: 5 }, { newestVersion: 6, isFull: true }),
  ];
  deepEqual(works.map(newestAppliedVersion), [5, 5, 6]);
  deepEqual(works.map(isAnyDiskFull), [false, true, true]);
});
