import { equal, ok } from "node:assert/strict";
import { Replica } from "../../../../sharding/shard/replica/replica.ts";
import { treeKeyOf } from "../../../../sharding/shard/model/key_codec.ts";
import { VersionClock } from "../../../../storage/mod.ts";
import { treeOptions } from "../../../../storage/model/options.ts";
import { memoryDisk, openEngine } from "../../../support/storage/engine_fixture.ts";
import { SetClock } from "../../../support/sharding/driven_replica.ts";
import { buildEntry, createIndex, putJson } from "../../../support/sharding/entry_building.ts";

type Command = Parameters<typeof buildEntry>[1][number]["command"];

const keys = Array.from({ length: 100 }, (_, at) => `k${100 + at}`);
/** Each document fills a block, and this many are four times the size of a memtable. */
const readCountMax = 32;

async function loadedReplica() {
  const clock = new SetClock();
  const options = treeOptions({ memtableSizeBytesMax: 65_536, level1SizeBytesMax: 262_144 });
  const engine = await openEngine({ disk: memoryDisk(), clock, options });
  const replica = new Replica({ engine, versions: new VersionClock(clock), retentionMs: 60_000 });
  replica.lead(true);
  const apply = async (command: Command) => {
    const payload = buildEntry({ base: 0 }, [{ command }]);
    clock.micros += 1_000;
    replica.sealHeader(payload, 0, 1);
    replica.apply({ index: replica.appliedIndex + 1, term: 1, payload });
    while (engine.statistics().frozenMemtableBytes > 0) await clock.yield();
  };
  await apply(createIndex("k", "v"));
  for (const key of keys) await apply(putJson(key, { v: 0, text: "x".repeat(8_192) }));
  await engine.flush();
  await engine.vacuum();
  return {
    ...{ engine, replica, apply },
    replayCount: () => replica.appliedIndex - engine.durableIndex,
    [Symbol.asyncDispose]: () => engine.close(),
  };
}

const failingPut = (key: string) =>
  ({ ...putJson(key, 1), condition: { kind: "absent" } }) as Command;

const cases: Record<string, (key: string) => Command> = {
  "indexed overwrites": (key) => putJson(key, { v: 1 }),
  "deletes": (key) => ({ kind: "delete", key }),
  "range deletes": (key) => ({
    kind: "delete_range",
    range: { start: key, end: `${key}0` },
    keyCountMax: 10,
  }),
};

for (const [name, commandOf] of Object.entries(cases)) {
  Deno.test(`a restart repeats a bounded number of reads of ${name}`, async () => {
    await using loaded = await loadedReplica();
    const counts = [];
    for (const key of keys) {
      await loaded.apply(commandOf(key));
      counts.push(loaded.replayCount());
    }
    ok(Math.max(...counts) <= readCountMax, `${counts}`);
    ok(Math.max(...counts.slice(-readCountMax)) >= readCountMax / 2, `${counts}`);
  });
}

Deno.test("neither repeated reads of a block nor the reads of requests cause a flush", async () => {
  await using loaded = await loadedReplica();
  for (const [at, key] of keys.entries()) {
    ok(loaded.engine.get(treeKeyOf(key), loaded.replica.lastVersion));
    await loaded.apply(failingPut(keys[at % 20]));
    await loaded.apply(putJson("other", at));
  }
  equal(loaded.replayCount(), 2 * keys.length);
});
