import { deepEqual, equal } from "node:assert/strict";
import { buildTrees } from "../../../storage/archive/tree_builder.ts";
import type { Engine } from "../../../storage/engine.ts";
import { emptyCatalog } from "../../../storage/mod.ts";
import { treeOptions } from "../../../storage/model/options.ts";
import { cluster, folder, TestArchive } from "../archive/archive_fixture.ts";
import {
  applyEntry,
  directory,
  drain,
  memoryDisk,
  openEngine,
  type TestWrite,
  tinyOptions,
} from "../../support/storage/engine_fixture.ts";

const options = treeOptions({
  ...tinyOptions,
  table: { ...tinyOptions.table, expiryFlag: 1 },
  isAutovacuumOn: false,
});

const indexKeyOf = (name: string, due: number) =>
  `e${"\0".repeat(7)}${String.fromCharCode(due)}${name}`;

/** Returns the writes of a value that expires at a version below 256. */
function expiring(name: string, due: number): TestWrite[] {
  const value = `\x01${String.fromCharCode(due)}${"\0".repeat(7)}value`;
  return [{ key: `k${name}`, value }, { key: indexKeyOf(name, due), value: "" }];
}

/** Vacuums at a horizon, and returns the expiry index as `name due@version`. */
async function vacuumed(engine: Engine, horizon: number): Promise<string[]> {
  applyEntry(engine, [], horizon, { expiryVersion: horizon });
  await engine.flush();
  await engine.vacuum();
  return [...engine.entries({ after: 0, through: engine.applied.lastVersion })]
    .flatMap((entry) => entry?.key[0] === "e" ? [entry] : [])
    .map(({ key, version }) => `${key.slice(9)} ${key.charCodeAt(8)}@${version}`);
}

Deno.test("VACUUM keeps exactly one expiry entry for each value that will expire", async () => {
  const engine = await openEngine({ disk: memoryDisk(), options });
  const names = ["kept", "touched", "repeated", "deleted", "persisted"];
  applyEntry(engine, names.flatMap((name) => expiring(name, 200)));
  await engine.flush();
  applyEntry(engine, [
    ...expiring("touched", 210),
    ...expiring("repeated", 200),
    { key: "kdeleted", value: undefined },
    { key: "kpersisted", value: "\0no expiry here" },
  ]);
  deepEqual(await vacuumed(engine, 2), ["kept 200@1", "repeated 200@2", "touched 210@2"]);
  await engine.close();
});

Deno.test("VACUUM keeps the expiry entry of a value that was replaced only after it had expired", async () => {
  const engine = await openEngine({ disk: memoryDisk(), options });
  applyEntry(engine, expiring("a", 3));
  for (let count = 0; count < 3; count++) applyEntry(engine, []);
  applyEntry(engine, [{ key: "ka", value: undefined }]);
  deepEqual(await vacuumed(engine, 2), ["a 3@1"]);
  await engine.close();
});

Deno.test("VACUUM keeps an expiry entry above the horizon, whose value may still be copied", async () => {
  const engine = await openEngine({ disk: memoryDisk(), options });
  applyEntry(engine, [{ key: indexKeyOf("a", 200), value: "" }]);
  deepEqual(await vacuumed(engine, 0), ["a 200@1"]);
  deepEqual(await vacuumed(engine, 1), []);
  await engine.close();
});

Deno.test("VACUUM keeps the expiry entry of a value that was replaced above the horizon", async () => {
  const engine = await openEngine({ disk: memoryDisk(), options });
  applyEntry(engine, ["deleted", "dropped", "repeated"].flatMap((name) => expiring(name, 200)));
  applyEntry(engine, [{ key: "kdeleted", value: undefined }, ...expiring("repeated", 200)], 0, {
    catalog: { ...emptyCatalog, drops: [{ prefix: "kdropped", version: 2 }] },
  });
  const all = ["deleted 200@1", "dropped 200@1", "repeated 200@1", "repeated 200@2"];
  deepEqual(await vacuumed(engine, 1), all);
  equal((await engine.vacuumReport()).totals.deadCount, 0);
  await engine.surveyDead();
  equal(engine.statistics().reclaimableBytes, 0);
  deepEqual(await vacuumed(engine, 2), ["repeated 200@2"]);
  await engine.close();
});

Deno.test("VACUUM drops the old expiry entries of a key whose last touch is above the horizon", async () => {
  const engine = await openEngine({ disk: memoryDisk(), options });
  for (const due of [201, 202, 203]) applyEntry(engine, expiring("a", due));
  deepEqual(await vacuumed(engine, 2), ["a 202@2", "a 203@3"]);
  await engine.close();
});

Deno.test("A restore has the expiry entry of a value that was deleted during its full backup", async () => {
  const engine = await openEngine({ disk: memoryDisk(), options });
  const to = applyEntry(engine, expiring("a", 200));
  applyEntry(engine, [{ key: "ka", value: undefined }]);
  await vacuumed(engine, to);
  const writes = [...engine.entries({ after: 0, through: Infinity })].flatMap((one) => one ?? []);
  await engine.close();
  const archive = new TestArchive();
  await archive.backup({ from: 0, to }, [{ level: 1, writes }]);
  const { store, scratch, clock, disk } = archive;
  await buildTrees({
    ...{ store, scratch, clock, folder, to, cluster, options, directories: [directory] },
    treeOf: () => 0,
    indexKeyOf: (due, key) => indexKeyOf(key.slice(1), due),
    appliedOf: () => ({ ...engine.applied, lastVersion: to }),
  });
  const restored = await openEngine({ disk, options });
  const keys = drain(restored.cursor({ start: "", end: undefined, version: to }));
  deepEqual(keys.map((text) => text.split("=")[0]), [indexKeyOf("a", 200), "ka"]);
  await restored.close();
});
