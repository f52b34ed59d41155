import { deepEqual } from "node:assert/strict";
import {
  configurationName,
  listConfigurations,
} from "../../../storage/archive/configuration_objects.ts";
import { SystemClock } from "../../../storage/env/mod.ts";
import {
  createLongTermBackup,
  expireTimelines,
  getMetadata,
  listPendingLogs,
  listRevocations,
  putMetadata,
  putRevocation,
  verifyArchive,
  versionName,
} from "../../../storage/mod.ts";
import { folder, TestArchive, write } from "./archive_fixture.ts";

Deno.test("configuration snapshots are verified, kept and expired with their backups; revocations stay", async () => {
  const archive = new TestArchive();
  const { store, scratch } = archive;
  const timeline = folder.slice(0, -1);
  for (const to of [10, 30]) {
    await archive.backup({ from: 0, to }, [{ level: 1, writes: [write("ka", 2, "x")] }]);
  }
  for (const version of [5, 20, 40]) {
    await putMetadata(store, configurationName(folder, version), { version });
  }
  for (const end of [15, 35]) {
    const span = `${versionName(end)}-${versionName(10)}`;
    await store.put(`${folder}pending/${span}-0000000a/${span}.sst`, new Uint8Array(1));
  }
  await store.put(configurationName(folder, 50), new Uint8Array(1));
  await putRevocation(store, "0123456789abcdef");
  const request = { store, scratch, clock: new SystemClock(), timeline };
  const { problems } = await verifyArchive(request);
  deepEqual(problems.map(({ name }) => name), [configurationName(folder, 50)]);
  const kept = await createLongTermBackup({
    ...request,
    name: "old",

    version: 10,
  });
  await expireTimelines({ ...request, keepMs: 0, keepFullCount: 1 });
  deepEqual((await listConfigurations(store, folder)).map(({ version }) => version), [20, 40, 50]);
  deepEqual((await listPendingLogs(store, timeline)).map(({ end }) => end), [35]);
  deepEqual(await getMetadata(store, configurationName(kept.folder, 5)), { version: 5 });
  deepEqual([...await listRevocations(store)], ["0123456789abcdef"]);
});
