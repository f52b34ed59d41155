import { equal, match } from "node:assert/strict";
import { compareLog } from "../../../../server/backup/archiving/log_comparison.ts";
import { readLog } from "../../../../sharding/backup/log_reader.ts";
import { ShardError } from "../../../../sharding/shard/model/errors.ts";
import { type Segment, segmentName } from "../../../../storage/archive/segment.ts";
import { writeLogSegment } from "../../../../storage/archive/log_segment.ts";
import { openScratch } from "../../../../storage/archive/scratch.ts";
import type { CatalogChanges } from "../../../../storage/mod.ts";
import { MemoryDisk } from "../../../support/storage/memory_disk.ts";
import { DrivenReplica, SetClock } from "../../../support/sharding/driven_replica.ts";
import { putText } from "../../../support/sharding/entry_building.ts";
import { target, TestStore } from "../archive_fixture.ts";

const folder = "p/";

Deno.test("compareLog() tells whether the cluster has what the log has, and just that", async () => {
  const leader = new DrivenReplica(new SetClock(), undefined, { retentionMs: 600_000 });
  const { replica, clock } = leader;
  const ends = [0];
  for (let count = 0; count < 3; count++) {
    clock.micros += 10;
    leader.run(putText("a", String(count)), putText("b", "x"));
    ends.push(replica.lastVersion);
  }
  const store = new TestStore();
  const scratch = openScratch({ disk: new MemoryDisk(), directory: "/scratch" });
  const awaitClosed = (version: number) =>
    version <= replica.closedVersion
      ? Promise.resolve()
      : Promise.reject(new ShardError("version_to_come", "It is earlier now"));
  const { signal } = new AbortController();
  const work = { target, store, scratch, clock, signal, replica, awaitClosed };
  const segments: Segment[] = [];
  for (const place of [1, 2]) {
    const [from, to] = [ends[place], ends[place + 1]];
    const part = await readLog({ replica, clock, owner: "" }, { after: from, through: to });
    const segment = { folder, from, to, job: undefined };
    const metadata = { clusterId: "c", rules: [] };
    const bytes = await writeLogSegment(segment, part?.writes ?? [], { scratch, clock, metadata });
    await store.put(segmentName(segment), bytes);
    segments.push(segment);
  }
  const from = ends[1];
  equal(await compareLog(work, { segments, from }), ends[3]);
  equal(await compareLog(work, { segments: [], from }), from);
  match(
    String(await compareLog(work, { segments: segments.slice(1), from })),
    /^is missing a log segment/,
  );
  const late = { folder, from, to: replica.closedVersion + 1_000_000, job: undefined };
  match(
    String(await compareLog(work, { segments: [late], from })),
    /ahead of this cluster's clock$/,
  );
  // The same writes under a name that spans another one.
  const short = { folder, from, to: ends[3], job: undefined };
  match(String(await compareLog(work, { segments: [short], from })), /^cannot be compared/);
  const metadata = { clusterId: "c", rules: [] };
  await store.put(
    segmentName(short),
    await writeLogSegment(short, [], { scratch, clock, metadata }),
  );
  match(String(await compareLog(work, { segments: [short], from })), /^diverges from/);
});

Deno.test("compareLog() compares drops and declarations too", async () => {
  const leader = new DrivenReplica(new SetClock(), undefined, { retentionMs: 600_000 });
  const { replica, clock } = leader;
  leader.run(putText("a", "1"));
  const from = replica.lastVersion;
  leader.run(
    { kind: "declare", declaration: { action: "drop", prefix: "a" } },
    {
      kind: "declare",
      declaration: { action: "create_index", prefix: "a", fields: "n", isUnique: false },
    },
  );
  const segment = { folder, from, to: replica.lastVersion, job: undefined };
  const part = await readLog({ replica, clock, owner: "" }, { after: from, through: segment.to });
  const { drops = [], declarations = [] } = part?.changes ?? {};
  const store = new TestStore();
  const scratch = openScratch({ disk: new MemoryDisk(), directory: "/scratch" });
  const { signal } = new AbortController();
  const work = {
    target,
    store,
    scratch,
    clock,
    signal,
    replica,
    awaitClosed: () => Promise.resolve(),
  };
  const compared = async (changes: CatalogChanges) => {
    const metadata = { clusterId: "c", rules: [], changes };
    await store.put(
      segmentName(segment),
      await writeLogSegment(segment, [], { scratch, clock, metadata }),
    );
    return await compareLog(work, { segments: [segment], from });
  };
  equal(await compared({ drops, declarations }), segment.to);
  match(String(await compared({ drops, declarations: [] })), /^diverges from/);
  match(String(await compared({ drops: [], declarations })), /^diverges from/);
});
