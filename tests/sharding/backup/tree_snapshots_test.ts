import { deepEqual, equal, ok } from "node:assert/strict";
import { pinForBackup, takeSnapshots } from "../../../sharding/backup/tree_snapshots.ts";
import { DrivenArchive } from "../../server/backup/driven_archive.ts";

const snapshotsAt = ({ work: { replica, shards } }: DrivenArchive, version: number) =>
  takeSnapshots({ replica, shards: shards() }, version);

Deno.test("takeSnapshots() has all that was applied in tables, and leaves no hold", async () => {
  await using driven = await DrivenArchive.open();
  driven.write("a");
  const snapshots = await snapshotsAt(driven, driven.close());
  ok(snapshots !== undefined);
  deepEqual(
    snapshots.map(({ index }) => index),
    driven.engines.map(({ applied }) => applied.index),
  );
  ok(snapshots.every(({ tables }) => tables.length > 0));
  for (const snapshot of snapshots) snapshot.release();
  deepEqual(driven.engines.flatMap((engine) => engine.holders()), []);
});

Deno.test("takeSnapshots() and pinForBackup() give nothing of a version that VACUUM has passed", async () => {
  await using driven = await DrivenArchive.open();
  driven.write("a");
  const version = driven.close();
  driven.clock.micros += 10_000_000;
  await driven.churn("b");
  equal(pinForBackup(driven.work.replica, version), undefined);
  equal(await snapshotsAt(driven, version), undefined);
});

Deno.test("takeSnapshots() gives nothing if VACUUM passes the version during the flush", async () => {
  await using driven = await DrivenArchive.open();
  driven.write("a");
  const [engine] = driven.engines;
  const flush = engine.flush.bind(engine);
  engine.flush = () => {
    for (const one of driven.engines) for (const { id } of one.holders()) one.endHold(id);
    driven.clock.micros += 10_000_000;
    driven.write("bb");
    return flush();
  };
  equal(await snapshotsAt(driven, driven.close()), undefined);
});
