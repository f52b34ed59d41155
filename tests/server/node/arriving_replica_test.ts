import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { checkDataFolder } from "../../../server/node/check.ts";
import { checkFolderIndexes } from "../../../server/node/lifecycle.ts";
import { previewRecovery } from "../../../server/node/recovery_preview.ts";
import { groupDirectory } from "../../../sharding/cluster/directory/data_folder.ts";
import { heldShards, readIdentity } from "../../../sharding/cluster/directory/identity.ts";
import { idsOf } from "../../../sharding/cluster/state/shards_state.ts";
import { SystemClock } from "../../../storage/env/mod.ts";
import { PlainCluster } from "../../sim/cluster/plain_cluster.ts";
import type { SimMember } from "../../sim/cluster/sim_member.ts";
import { SimDisk } from "../../sim/disk/sim_disk.ts";
import { dataDirectory } from "../../sim/node/single_node.ts";
import { temporaryOn } from "./folder_files.ts";

type AdminCommand = Parameters<NonNullable<SimMember["node"]>["cluster"]["run"]>[0];

function folderOf(member: SimMember) {
  const disk = new SimDisk(member.image);
  return { disk, clock: new SystemClock(), dataDirectory, ...temporaryOn(disk) };
}

/** Kills a member that has listed a new replica in `NODE`, when it is about to create its directory. */
async function killAtArrival(cluster: PlainCluster, member: SimMember, command: AdminCommand) {
  const { disk } = member;
  ok(disk !== undefined);
  const killed = Promise.withResolvers<string>();
  disk.createDirectory = (path) => {
    member.kill();
    killed.resolve(path);
    disk.list(path);
  };
  const [other] = cluster.members;
  other.node?.cluster.run(command, other.deadline(5_000)).catch(killed.reject);
  return await cluster.scheduler.until(killed.promise, 30_000);
}

async function placedCluster(): Promise<PlainCluster> {
  const roles = ["data", "data", "data"] as const;
  const cluster = new PlainCluster(1, { roles, shardCount: 3, replicaCount: 2 });
  await cluster.settle();
  await cluster.scheduler.run(15_000);
  return cluster;
}

function servingIds(disk: SimDisk | undefined): number[] {
  const identity = disk && readIdentity(disk, dataDirectory);
  ok(identity !== undefined);
  return [...idsOf(heldShards(identity).serving)];
}

for (const hasDirectory of [false, true]) {
  const what = hasDirectory ? "an empty directory" : "no directory";
  Deno.test(`offline checks pass over a placed replica that has not arrived, with ${what}`, async () => {
    using cluster = await placedCluster();
    const member = cluster.members[2];
    const before = servingIds(member.disk);
    equal(before.length, 2);
    const missingId = [2, 3, 4].find((groupId) => !before.includes(groupId)) ?? 0;
    const move = { kind: "move", shard: missingId - 1, from: "n2", to: "n3" } as const;
    const path = await killAtArrival(cluster, member, move);
    const folder = folderOf(member);
    equal(path, groupDirectory(dataDirectory, missingId));
    ok(servingIds(folder.disk).includes(missingId) && !folder.disk.exists(path));
    if (hasDirectory) folder.disk.createDirectory(path);
    equal((await checkFolderIndexes(folder)).shardCount, 2);
    deepEqual((await checkDataFolder(folder)).problems, []);
    deepEqual(idsOf((await previewRecovery(folder)).shards).toSorted(), before.toSorted());
  });
}

Deno.test("an offline check passes over the target of a split that has not arrived", async () => {
  using cluster = new PlainCluster(1, { roles: ["data", "data", "data"], shardCount: 2 });
  await cluster.settle();
  const member = cluster.members[2];
  await killAtArrival(cluster, member, { kind: "split", shard: 1 });
  deepEqual((await checkDataFolder(folderOf(member))).problems, []);
});

Deno.test("offline checks report a placed replica that was lost", async () => {
  using cluster = await placedCluster();
  const member = cluster.members[2];
  member.kill();
  const [groupId] = servingIds(folderOf(member).disk);
  member.lose(groupDirectory(dataDirectory, groupId));
  const folder = folderOf(member);
  await rejects(checkFolderIndexes(folder), {
    code: "corruption",
    message: /CURRENT is missing/,
  });
  deepEqual((await checkDataFolder(folder)).problems.map(({ file }) => file), [
    `${groupId.toString(16).padStart(16, "0")}/CURRENT`,
  ]);
});
