/**
 * The only survivor of three nodes, with one current shard and one stale shard.
 *
 * @module
 */
import { deepEqual } from "node:assert/strict";
import type { Command } from "../../../server/node/mod.ts";
import { silentLogger } from "../../../storage/env/mod.ts";
import { SimClock } from "../../sim/time/sim_clock.ts";
import { SimDisk } from "../../sim/disk/sim_disk.ts";
import type { ArchivedCluster } from "../backup/archive_fixture.ts";
import { dataDirectory } from "../../sim/node/single_node.ts";
import { shardProgress } from "../../support/server/node_inspection.ts";

/** Has `a` miss some commands in one of two shards, and kills all nodes. Returns the folder of `a`. */
export async function staleSurvivor(
  cluster: ArchivedCluster,
  { place, missed }: { readonly place: number; readonly missed: readonly Command[] },
) {
  const { scheduler, hub } = cluster.world;
  await cluster.member().run({ kind: "set", settings: { leaderLayout: "spread" } });
  for (const name of "ba") await cluster.member().run({ kind: "drain", name });
  const leads = (name: string) =>
    shardProgress(cluster.member(name).node).some(({ isLeader }) => isLeader);
  await cluster.until(() => cluster.member("c").node.cluster.isDataLeader);
  await cluster.member().run({ kind: "undrain", name: "b" });
  await cluster.until(() => leads("b") && leads("c"));
  await cluster.run(200);
  const { node, soon } = cluster.member("b");
  const leaders = (await scheduler.until(node.cluster.shards(soon))).map(({ leader = "" }) =>
    leader
  );
  deepEqual(leaders.toSorted(), ["b", "c"]);
  hub.cut("a", leaders[place]);
  for (const command of missed) {
    deepEqual((await scheduler.until(node.database.run(command, soon))).outcome, "committed");
  }
  await cluster.run(200);
  const [image] = [..."abc"].map((name) => cluster.kill(name));
  const clock = new SimClock(scheduler);
  return { image, disk: new SimDisk(image, { clock }), clock, logger: silentLogger, dataDirectory };
}
