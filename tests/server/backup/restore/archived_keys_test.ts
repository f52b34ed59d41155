import { deepEqual, equal, rejects } from "node:assert/strict";
import { archivedKeys, planArchiveRead } from "../../../../server/backup/restore/archived_keys.ts";
import { SystemClock } from "../../../../storage/env/mod.ts";
import { MemoryDisk } from "../../../support/storage/memory_disk.ts";
import { folder, HandArchive, write } from "../hand_archive.ts";

const start = 1_760_000_000_000_000;

Deno.test("archivedKeys() yields the living keys of a prefix at a version, and leaves nothing behind", async () => {
  const archive = new HandArchive();
  const writes = [
    write("a/1", start, "1"),
    write("a/2", start, "1", { expiresAt: start + 5 }),
    write("a/3", start, "1"),
    write("b", start, "1"),
    write("a/1", start + 2, "2"),
    write("a/3", start + 3, undefined),
  ];
  await archive.full(writes, start);
  await archive.log(writes, start, start + 9);
  const disk = new MemoryDisk();
  const reading = {
    store: archive.store,
    folder,
    disk,
    clock: new SystemClock(),
    scratchDirectory: "/pieces",
  };
  const keysAt = async (to: number, prefix?: string) => {
    const found: string[] = [];
    for await (const { key, bytes } of archivedKeys(reading, { to, prefix })) {
      found.push(`${key} ${new TextDecoder().decode(bytes)}`);
    }
    return found;
  };
  deepEqual(await keysAt(start + 2, "a/"), ["a/1 2", "a/2 1", "a/3 1"]);
  deepEqual(await keysAt(start + 3, "a/"), ["a/1 2", "a/2 1"]);
  deepEqual(await keysAt(start + 5), ["a/1 2", "b 1"]);
  equal(disk.exists("/pieces"), false);
  await rejects(keysAt(start + 10), { code: "not_covered" });
  const plan = await planArchiveRead(reading, { to: start + 5, prefix: "a/" });
  deepEqual([plan.steps.length, plan.cluster?.shardCount], [2, 1]);
});
