import { deepEqual } from "node:assert/strict";
import { indexFigures, joinedIndexFigures } from "../../../server/node/index_figures.ts";
import { StorageError } from "../../../storage/mod.ts";
import { DrivenReplica, SetClock } from "../../support/sharding/driven_replica.ts";
import { putText } from "../../support/sharding/entry_building.ts";

Deno.test("indexFigures() tells the last use, and leaves out other indexes and damage", async () => {
  const driven = new DrivenReplica(new SetClock());
  for (const fields of ["a", "b"]) {
    const declaration = { action: "create_index", prefix: "", fields, isUnique: false } as const;
    driven.run({ kind: "declare", declaration });
  }
  driven.run(putText("k", "v"));
  const { clock, replica, engine } = driven;
  const [{ version }] = replica.catalog.indexes;
  const figures = async () =>
    (await indexFigures([{ groupId: 2, replica }], { versions: [version], clock }))
      .map(({ entryCount, usedAt }) => [entryCount, usedAt]);
  deepEqual(await figures(), [[1, 0]]);
  clock.micros += 1_000;
  replica.recordIndexUse(version);
  deepEqual(await figures(), [[1, clock.micros]]);
  engine.sizeOf = () => {
    throw new StorageError("corruption", "Cannot read");
  };
  deepEqual(await figures(), []);
});

Deno.test("joinedIndexFigures() counts each shard once, and takes the last use of any replica", () => {
  const of = (groupId: number, count: number, usedAt: number, indexVersion = 7) => ({
    ...{ groupId, indexVersion, usedAt, entryCount: count },
    ...{ sizeBytes: 10 * count, doneBytes: count, totalBytes: 50 },
  });
  deepEqual(
    joinedIndexFigures([of(2, 5, 0), of(2, 4, 30), of(3, 1, 20), of(3, 9, 99, 8)], 7),
    { entryCount: 6, sizeBytes: 60, doneBytes: 6, totalBytes: 100, usedAt: 30 },
  );
});
