import { equal, match } from "node:assert/strict";
import { compareLog } from "../../../../server/backup/archiving/log_comparison.ts";
import { readLog } from "../../../../server/backup/archiving/log_reader.ts";
import { ShardError } from "../../../../sharding/shard/model/errors.ts";
import { type Piece, pieceName } from "../../../../storage/archive/piece.ts";
import { writeLogPiece } from "../../../../storage/archive/piece_table.ts";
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
  const reach = (version: number) =>
    version <= replica.closedVersion
      ? Promise.resolve()
      : Promise.reject(new ShardError("version_to_come", "It is earlier now"));
  const { signal } = new AbortController();
  const work = { target, store, scratch, clock, signal, replica, reach };
  const pieces: Piece[] = [];
  for (const place of [1, 2]) {
    const [from, to] = [ends[place], ends[place + 1]];
    const part = await readLog({ replica, clock, owner: "" }, { after: from, through: to });
    const piece = { folder, from, to, job: undefined };
    const note = { clusterId: "c", rules: [] };
    const bytes = await writeLogPiece(piece, part?.writes ?? [], { scratch, clock, note });
    await store.put(pieceName(piece), bytes);
    pieces.push(piece);
  }
  const from = ends[1];
  equal(await compareLog(work, { pieces, from }), ends[3]);
  equal(await compareLog(work, { pieces: [], from }), from);
  match(
    String(await compareLog(work, { pieces: pieces.slice(1), from })),
    /^is missing a log segment/,
  );
  const late = { folder, from, to: replica.closedVersion + 1_000_000, job: undefined };
  match(String(await compareLog(work, { pieces: [late], from })), /ahead of this cluster's clock$/);
  // The same writes under a name that spans another one.
  const short = { folder, from, to: ends[3], job: undefined };
  match(String(await compareLog(work, { pieces: [short], from })), /^cannot be compared/);
  const note = { clusterId: "c", rules: [] };
  await store.put(pieceName(short), await writeLogPiece(short, [], { scratch, clock, note }));
  match(String(await compareLog(work, { pieces: [short], from })), /^diverges from/);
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
  const piece = { folder, from, to: replica.lastVersion, job: undefined };
  const part = await readLog({ replica, clock, owner: "" }, { after: from, through: piece.to });
  const { drops = [], declarations = [] } = part?.changes ?? {};
  const store = new TestStore();
  const scratch = openScratch({ disk: new MemoryDisk(), directory: "/scratch" });
  const { signal } = new AbortController();
  const work = { target, store, scratch, clock, signal, replica, reach: () => Promise.resolve() };
  const compared = async (changes: CatalogChanges) => {
    const note = { clusterId: "c", rules: [], changes };
    await store.put(pieceName(piece), await writeLogPiece(piece, [], { scratch, clock, note }));
    return await compareLog(work, { pieces: [piece], from });
  };
  equal(await compared({ drops, declarations }), piece.to);
  match(String(await compared({ drops, declarations: [] })), /^diverges from/);
  match(String(await compared({ drops: [], declarations })), /^diverges from/);
});
