import { deepEqual, equal, ok } from "node:assert/strict";
import {
  type DivergedSources,
  readDiverged,
} from "../../../../server/backup/fencing/diverged_writes.ts";
import { ShardError } from "../../../../sharding/shard/model/errors.ts";
import { treeKeyOf } from "../../../../sharding/shard/model/key_codec.ts";
import { writerWithRole } from "../../../../sharding/shard/model/item_role.ts";
import { encodeHead } from "../../../../sharding/shard/model/value.ts";
import { FolderStore } from "../../../../storage/archive/folder_store.ts";
import { ByteWriter, SystemClock } from "../../../../storage/env/mod.ts";
import {
  EntryKind,
  openScratch,
  segmentName,
  type SegmentWrite,
  writeLogSegment,
} from "../../../../storage/mod.ts";
import { MemoryDisk } from "../../../support/storage/memory_disk.ts";

/** Returns sources whose archive alone has some writes. */
async function archived(writes: SegmentWrite[]): Promise<DivergedSources> {
  const [disk, clock] = [new MemoryDisk(), new SystemClock()];
  const store = new FolderStore(disk, "archive");
  const scratch = openScratch({ disk, directory: "scratch" });
  const segment = { folder: "t/", from: 1, to: 100, job: undefined };
  const metadata = { clusterId: "c", rules: [] };
  await store.put(
    segmentName(segment),
    await writeLogSegment(segment, writes, { scratch, clock, metadata }),
  );
  const hold = (): never => {
    throw new ShardError("version_vacuumed", "Gone");
  };
  return {
    ...{ store, clock, owner: "test", timeline: "t", position: 100, scratch: () => scratch },
    replica: { hold } as unknown as DivergedSources["replica"],
  };
}

Deno.test("a large segment is exported in pages of whole commits", async () => {
  const value = new Uint8Array(200_000);
  const commits = Array.from(
    { length: 60 },
    (_, n) => ({ key: `k${n * 7 % 60}`, version: 2 + Math.floor(n / 3) }),
  );
  const writes = commits.map(({ key, version }) => ({
    key: treeKeyOf(key),
    version,
    kind: EntryKind.value,
    value,
  }));
  const sources = await archived(writes);
  const first = await readDiverged(sources, { after: 1, through: 100 });
  ok(first.next !== undefined);
  const second = await readDiverged(sources, { after: first.next, through: 100 });
  equal(second.next, undefined);
  const read = [...first.writes, ...second.writes];
  deepEqual(read.map(({ version }) => version), commits.map(({ version }) => version));
  deepEqual(new Set(read.map(({ key }) => key)), new Set(commits.map(({ key }) => key)));
});

Deno.test("an export of diverged writes never turns results into jobs", async () => {
  const writes = ["node1/", writerWithRole("node1/", "receipt")].map((writer, at) => {
    const out = new ByteWriter();
    encodeHead(out, { contentType: "text/plain", expiry: undefined, writer });
    const key = treeKeyOf(`q${at}/0000000000000001-0000abcd-00`);
    return { key, version: 2 + at, kind: EntryKind.value, value: out.copy() };
  });
  const page = await readDiverged(await archived(writes), { after: 1, through: 100 });
  deepEqual(page.writes.map((write) => write.op === "put" && write.value.isPlain), [
    undefined,
    true,
  ]);
});
