import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { readIdentity } from "../../../../sharding/cluster/directory/identity.ts";
import { watchConfiguredPeers } from "../../../../sharding/cluster/bootstrap/peer_checks.ts";
import { silentLogger } from "../../../../storage/env/mod.ts";
import { channelOver } from "../../../consensus/memory_transport.ts";
import type { DiskImage } from "../../../sim/disk/disk_image.ts";
import { dataDirectory } from "../../../sim/node/single_node.ts";
import { foundersOf, SimMember, type SimWorld, simWorld } from "../sim_members.ts";

const names = ["a", "b", "c"];
const founders = foundersOf(names);
const refusal = {
  code: "refused",
  message: /member of another cluster: a at a\. Restore on one node/,
};

function open(...args: Parameters<typeof SimMember.open>): Promise<SimMember> {
  return args[0].scheduler.until(SimMember.open(...args));
}

/** Returns the disk of a cluster of one node, as a restore leaves it. */
async function loneFolder(world: SimWorld, name: string): Promise<DiskImage> {
  const member = await open(world, name);
  await member.put("k", name);
  return member.kill();
}

Deno.test("checkSameCluster() refuses a second restored folder, and lets empty ones join", async () => {
  const world = simWorld();
  const second = await loneFolder(world, "b");
  const a = await open(world, "a", await loneFolder(world, "a"), { founders });
  await rejects(open(world, "b", second, { founders }), refusal);
  await rejects(open(world, "b", second, { join: "a" }), refusal);
  const separate = await open(world, "b", second);
  equal(await separate.text("k"), "b");
  separate.kill();
  const b = await open(world, "b", undefined, { founders });
  equal(await b.text("k"), "a");
  // A stranger at a listed address does not keep a real member from restarting.
  const stranger = await open(world, "c");
  const again = await open(world, "a", a.kill(), { founders });
  equal(await again.text("k"), "a");
  for (const member of [again, b, stranger]) member.kill();
});

Deno.test("checkSameCluster() starts at most one of several restored folders that start at once", async () => {
  const world = simWorld();
  const images: DiskImage[] = [];
  for (const name of names) images.push(await loneFolder(world, name));
  const results = await world.scheduler.until(Promise.allSettled(
    names.map((name, at) => SimMember.open(world, name, images[at], { founders })),
  ));
  ok(
    results.filter((one) => one.status === "rejected" && one.reason.code === "refused").length >= 2,
  );
});

Deno.test("watchConfiguredPeers() reports another cluster that becomes reachable later", async () => {
  const world = simWorld();
  const { disk, clock } = await open(world, "a");
  const identity = readIdentity(disk, dataDirectory);
  ok(identity);
  const channel = channelOver(world.hub.transport("probe"), clock);
  await channel.start();
  const events: string[] = [];
  const logger = { ...silentLogger, log: (_: string, event: string) => void events.push(event) };
  const config = { disk, clock, logger, dataDirectory, channel, addresses: ["b"] };
  const stop = watchConfiguredPeers(config, { identity, members: () => [] });
  await world.scheduler.run(15_000);
  deepEqual(events, ["peers_not_members"]);
  await open(world, "b");
  await world.scheduler.run(10_000);
  deepEqual(events, ["peers_not_members", "peer_in_another_cluster"]);
  await world.scheduler.until(stop());
});
