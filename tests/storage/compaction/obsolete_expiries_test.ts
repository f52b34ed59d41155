import { deepEqual } from "node:assert/strict";
import type { Engine } from "../../../storage/engine.ts";
import { treeOptions } from "../../../storage/options.ts";
import {
  applyEntry,
  memoryDisk,
  openEngine,
  type TestWrite,
  tinyOptions,
} from "../engine_fixture.ts";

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
