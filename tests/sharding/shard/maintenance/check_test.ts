import { deepEqual, equal, rejects } from "node:assert/strict";
import type { Command } from "../../../../server/node/mod.ts";
import { checkIndexes } from "../../../../sharding/shard/maintenance/check.ts";
import { emptyLifecycle } from "../../../../sharding/shard/commands/lifecycle.ts";
import { severalFlag } from "../../../../sharding/shard/indexes/entries.ts";
import { type DeclaredIndex, EntryKind, indexPrefix } from "../../../../storage/mod.ts";
import { DrivenReplica, SetClock } from "../../../support/sharding/driven_replica.ts";
import { jsonEntry } from "../query/lanes.ts";

const declaration = { action: "create_index", prefix: "c/", fields: "n", isUnique: false } as const;

function put(key: string, n: unknown, ttlMicros?: number): Command {
  return { kind: "put", key, value: { ...jsonEntry(key, { n }), ttlMicros } };
}

/** A whole index over a number, an array, a value that expires, and an odd one. */
class Shard extends DrivenReplica {
  constructor() {
    super(new SetClock());
    this.run({ kind: "declare", declaration });
    this.change({ wholeVersion: this.replica.lastVersion, position: "" });
    this.run(put("c/a", 1), put("c/b", [1, 2]), put("c/c", 3, 1e9), put("c/d", "x".repeat(300)));
    this.run(put("other", 1));
  }

  change(change: Partial<DeclaredIndex>): void {
    const { applied } = this.engine;
    const { catalog } = this.replica;
    const indexes = [{ ...catalog.indexes[0], ...change }];
    const horizons = { ...applied.horizons, catalog: { ...catalog, indexes } };
    this.engine.applied = { ...applied, horizons };
  }

  entryOf(key: string): string {
    return [...this.engine.written.keys()].findLast((one) => one.match(`^i[^]*\0${key}$`)) ?? "";
  }

  /** Replaces all versions of a tree key. */
  plant(treeKey: string, bytes: Uint8Array): void {
    this.engine.written.set(treeKey, [{ version: 1, kind: EntryKind.value, bytes }]);
  }

  /** Pauses after every step. */
  check(onPause = () => {}) {
    let nowMs = 0;
    const clock = { monotonicMs: () => nowMs += 5, yield: () => Promise.resolve(onPause()) };
    return checkIndexes([this.replica], clock);
  }

  async faults(onPause?: () => void): Promise<string[]> {
    return (await this.check(onPause)).faults.map(({ kind, key }) => `${kind} ${key}`);
  }
}

Deno.test("checkIndexes() counts keys and entries, and finds nothing in a sound index", async () => {
  const shard = new Shard();
  deepEqual(await shard.check(), {
    shardCount: 1,
    keyCount: 4,
    entryCount: 5,
    faultCount: 0,
    faults: [],
  });
  deepEqual(shard.replica.holders, []);
});

const lose = (key: string) => (shard: Shard) => shard.engine.written.delete(shard.entryOf(key));
const lasting = Uint8Array.of(0);
const cases: Record<string, [(shard: Shard) => unknown, ...string[]]> = {
  "a lost entry": [lose("c/a"), "missing c/a"],
  "a lost entry of an array": [lose("c/b"), "missing c/b"],
  "an entry without its key": [(shard) => shard.engine.written.delete("kc/a"), "surplus c/a"],
  "the entry of another value": [
    (shard) => shard.plant(shard.entryOf("c/c").replace(/c$/, "a"), lasting),
    "surplus c/a",
  ],
  "the entry of a key outside the prefix": [
    (shard) => shard.plant(shard.entryOf("c/a").replace(/c\/a$/, "other"), lasting),
    "surplus other",
  ],
  "an entry of no index": [(shard) => shard.plant(`${indexPrefix(7)}5\0z`, lasting), "surplus z"],
  "an entry that never expires": [
    (shard) => shard.plant(shard.entryOf("c/c"), lasting),
    "expiry c/c",
  ],
  "an entry that expires at another time": [
    (shard) => shard.engine.written.get(shard.entryOf("c/c"))?.[0].bytes.set([1], 3),
    "expiry c/c",
  ],
  "a flag too many": [
    (shard) => shard.plant(shard.entryOf("c/a"), Uint8Array.of(severalFlag)),
    "flag c/a",
  ],
  "a lost flag": [(shard) => shard.plant(shard.entryOf("c/b"), lasting), "flag c/b"],
  "an array that the catalog lacks": [(shard) => shard.change({ arrayFields: 0 }), "arrays c/b"],
};
for (const [name, [spoil, ...want]] of Object.entries(cases)) {
  Deno.test(`checkIndexes() finds ${name}`, async () => {
    const shard = new Shard();
    spoil(shard);
    deepEqual(await shard.faults(), want);
  });
}

Deno.test("checkIndexes() wants of a build all entries before its position, and no wrong one", async () => {
  const shard = new Shard();
  shard.change({ wholeVersion: 0, position: "kc/b" });
  lose("c/a")(shard);
  lose("c/b")(shard);
  shard.plant(shard.entryOf("c/c"), lasting);
  shard.engine.written.delete("kc/d");
  deepEqual(await shard.faults(), ["missing c/a", "expiry c/c", "surplus c/d"]);
});

Deno.test("checkIndexes() counts all faults, and names the first hundred", async () => {
  const shard = new Shard();
  for (let n = 0; n < 120; n++) shard.plant(`${indexPrefix(7)}5\0${n}`, lasting);
  const { faultCount, faults } = await shard.check();
  deepEqual([faultCount, faults.length], [120, 100]);
});

Deno.test("checkIndexes() takes no write meanwhile for a fault, nor a late one", async () => {
  const shard = new Shard();
  let n = 10;
  deepEqual(await shard.faults(() => shard.run(put("c/d", n++), put(`c/e${n}`, n))), []);
  // The cursor over the keys pauses 4 times. That over the entries has been opened after the fifth.
  for (const pauseCount of [1, 5]) {
    const shard = new Shard();
    let count = 0;
    const removeLate = () => {
      if (++count !== pauseCount) return;
      shard.engine.written.delete("kc/c");
      lose("c/c")(shard);
    };
    deepEqual(await shard.faults(removeLate), []);
  }
});

Deno.test("checkIndexes() holds its version, and fails once an operator ends the hold", async () => {
  const shard = new Shard();
  const end = () => equal(shard.replica.endHold(shard.replica.holders[0].id), true);
  await rejects(shard.check(end), { code: "version_vacuumed" });
});

Deno.test("checkIndexes() skips a replica that is still applying a split", async () => {
  const shard = new Shard();
  Object.defineProperty(shard.replica, "catalog", {
    value: { ...shard.replica.catalog, indexes: [] },
  });
  equal((await shard.check()).faultCount, 5);
  Object.defineProperty(shard.replica, "lifecycle", { value: emptyLifecycle });
  const { shardCount, faultCount } = await shard.check();
  deepEqual([shardCount, faultCount], [0, 0]);
});
