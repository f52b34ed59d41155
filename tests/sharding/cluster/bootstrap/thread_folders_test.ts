import { deepEqual, equal, rejects, throws } from "node:assert/strict";
import { groupDirectory, metaGroupId } from "../../../../sharding/cluster/directory/data_folder.ts";
import {
  loneIdentity,
  type NodeIdentity,
  writeIdentity,
  writeRemoval,
  writeText,
} from "../../../../sharding/cluster/directory/identity.ts";
import { MetaMachine } from "../../../../sharding/cluster/directory/meta_machine.ts";
import { emptyMetaState } from "../../../../sharding/cluster/state/meta_state.ts";
import { plainLayout } from "../../../../sharding/cluster/state/shard_layout.ts";
import {
  checkThreadCount,
  tidyThread,
} from "../../../../sharding/cluster/bootstrap/thread_folders.ts";
import { silentLogger } from "../../../../storage/env/mod.ts";
import { Scheduler } from "../../../sim/time/scheduler.ts";
import { SimClock } from "../../../sim/time/sim_clock.ts";
import { MemoryDisk } from "../../../support/storage/memory_disk.ts";

const directory = "/data/threads/2";
const noShards = { shards: { epoch: 0, serving: [], coming: [] } };

/** Returns the folder of the machine `a` with a second thread. */
async function folderWith(fields: Partial<NodeIdentity> = {}) {
  const disk = new MemoryDisk();
  const first = loneIdentity("a", { clusterId: "one", nonce: "", layout: plainLayout });
  const identity = { ...first, nodeName: "a.2", nodeId: 7, ...fields };
  disk.createDirectory(directory);
  await writeIdentity(disk, "/data", first);
  await writeIdentity(disk, directory, identity);
  const remove = () => writeRemoval({ disk, directory }, identity, "removed");
  const names = () => disk.list("/data/threads").map(({ name }) => name);
  return { disk, dataDirectory: "/data", logger: silentLogger, remove, names };
}

Deno.test("checkThreadCount() refuses to leave a member out, until it is removed", async () => {
  const folder = await folderWith();
  checkThreadCount(folder, "a", 2);
  throws(() => checkThreadCount(folder, "a", 1), /a\.2 is a member.*--data-threads 2/);
  throws(() => checkThreadCount(folder, "b", 2), /belongs to a\.2/);
  await folder.remove();
  checkThreadCount(folder, "a", 1);
});

Deno.test("checkThreadCount() takes data without an identity for that of a member", async () => {
  const folder = await folderWith();
  folder.disk.createDirectory(`${directory}/log`);
  folder.disk.remove(`${directory}/NODE`);
  throws(() => checkThreadCount(folder, "a", 1), /a\.2 is a member/);
});

Deno.test("tidyThread() deletes only the folder of a removed member without shards", async () => {
  for (const [fields, left] of [[noShards, []], [{}, ["2.removed-7"]]] as const) {
    const folder = await folderWith(fields);
    await writeText(folder.disk, { directory, name: "CLOCK", text: "{}" });
    equal(await tidyThread(folder, 2), false);
    deepEqual(folder.names(), ["2"]);
    await folder.remove();
    equal(await tidyThread(folder, 2), true);
    deepEqual(folder.names(), left);
  }
});

Deno.test("tidyThread() leaves shards in their place until the thread has heard of its removal", async () => {
  for (const [fields, left] of [[noShards, []], [{}, ["2"]]] as const) {
    const folder = await folderWith(fields);
    const { disk } = folder;
    const directory = groupDirectory("/data", metaGroupId);
    disk.createDirectory(directory);
    const state = { ...emptyMetaState, clusterId: "one", removedIds: [7] };
    await MetaMachine.begin({ disk, directory, clock: new SimClock(new Scheduler()) }, state);
    await tidyThread(folder, 2);
    deepEqual(folder.names(), left);
  }
});

Deno.test("tidyThread() refuses a folder of another cluster", async () => {
  await rejects(tidyThread(await folderWith({ clusterId: "two" }), 2), /another cluster/);
});
