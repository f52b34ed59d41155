import { deepEqual, equal } from "node:assert/strict";
import { localData } from "../../../sharding/backup/replayed_data.ts";
import { claimWrites, StandbyIndexes } from "../../../sharding/backup/standby_indexes.ts";
import type { ImportedWrite } from "../../../sharding/shard/commands/import.ts";
import { withRestartedBuilds } from "../../../sharding/shard/indexes/replayed_catalog.ts";
import { catalogOf, declaredAt } from "../../../sharding/shard/model/catalog_journal.ts";
import { encodeValue } from "../../../sharding/shard/model/value.ts";
import { ByteWriter } from "../../../storage/env/mod.ts";
import { type Catalog, EntryKind } from "../../../storage/mod.ts";
import { TestArchive } from "../../storage/archive/archive_fixture.ts";
import { AppliedStore } from "../../support/sharding/applied_store.ts";

const name = { prefix: "", fields: "mail" };
const created = declaredAt({ action: "create_index", ...name, isUnique: true }, 1);
const completed = declaredAt({ action: "end_build", ...name, indexVersion: 1 }, 2);

function put(key: string, mail: number, version: number): ImportedWrite {
  const out = new ByteWriter();
  const bytes = new TextEncoder().encode(JSON.stringify({ mail }));
  encodeValue(out, { bytes, contentType: "application/json" }, "");
  return { key, version, kind: EntryKind.value, value: out.copy() };
}

/** One shard with a unique index that the primary has completed. */
class Shard {
  catalog: Catalog = catalogOf([created, completed]);
  readonly store = new AppliedStore().store;
  readonly following = { position: 9 };
  readonly clock = new TestArchive().clock;
  readonly indexes: StandbyIndexes = new StandbyIndexes({
    data: localData(this.store, { clock: this.clock, replicaOf: () => this }),
    clock: this.clock,
    signal: new AbortController().signal,
    catalogs: () => [this.catalog],
    add: (write) => Promise.resolve(this.write(write)),
    flush: (catalog = this.catalog) => Promise.resolve(void (this.catalog = catalog)),
  });

  write({ key, entry = `k${key}`, version, kind, value }: ImportedWrite): void {
    this.store.writeLate(entry, version, kind, value, 0, value.length);
  }
}

Deno.test("a standby's backfill fails a unique index that has duplicates", async () => {
  const shard = new Shard();
  for (const write of [put("a", 1, 3), put("b", 1, 4)]) shard.write(write);
  await shard.indexes.backfill(shard.indexes.unbuilt[0], 9);
  deepEqual(shard.catalog.indexes[0].clash, ["b", "a"]);
  deepEqual(shard.indexes.unbuilt, []);
});

Deno.test("a standby's sweep removes only the claims that their owner has given up", async () => {
  const shard = new Shard();
  const writes = [put("a", 1, 3), put("a", 2, 4)];
  const claims = writes.flatMap((write) => claimWrites(shard.catalog.indexes, write));
  for (const write of [...writes, ...claims]) shard.write(write);
  await shard.indexes.sweep(9);
  deepEqual(claims.map(({ entry = "" }) => shard.store.get(entry, 9)?.version), [undefined, 4]);
});

Deno.test("a former primary restarts a unique build until its successor has completed it", () => {
  for (const [journal, position] of [[[created], "k"], [[created, completed], "km"]] as const) {
    const catalog = catalogOf(journal);
    const begun = { ...catalog, indexes: [{ ...catalog.indexes[0], position: "km" }] };
    equal(withRestartedBuilds(begun).indexes[0].position, position);
  }
});
