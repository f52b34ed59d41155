import { deepEqual, equal, rejects } from "node:assert/strict";
import { readConfiguration } from "../../../server/backup/restore/archived_configuration.ts";
import { restoredMetaState } from "../../../sharding/cluster/state/meta_state.ts";
import { versionMax } from "../../../storage/mod.ts";
import { MemoryHub } from "../../consensus/memory_transport.ts";
import { ArchivedCluster, target } from "../../server/backup/archive_fixture.ts";
import { done, ended, standbyOf } from "../../server/backup/pair_archive.ts";
import { StandbyRig } from "../../server/backup/standby_rig.ts";
import { isLongRun } from "../../support/share.ts";
import { transaction } from "../../support/sharding/entry_building.ts";
import { foundersOf, SimMember } from "./sim_members.ts";

async function patch({ node, scheduler, soon }: SimMember): Promise<string> {
  const value = { bytes: new TextEncoder().encode("{}"), contentType: "application/json" };
  await scheduler.until(node.database.run({ kind: "put", key: "mug", value }, soon));
  const mutation = { op: "merge", key: "mug", patch: value.bytes } as const;
  return (await scheduler.until(node.database.run(transaction({ mutations: [mutation] }), soon)))
    .outcome;
}

Deno.test("a standby that has lost a member and restarted has all features", async () => {
  const rig = await StandbyRig.open(["a", "b", "c"]);
  await rig.run(1_000);
  rig.members.pop()?.kill();
  for (const at of [0, 1]) await rig.restart(at);
  await rig.pause();
  await rig.promote({ to: "latest" });
  equal(await patch(rig.first), "committed");
});

Deno.test("a standby records no protocol that a member lacks", { ignore: !isLongRun }, async () => {
  const rig = await StandbyRig.open(["a", "b", "c"], { protocolVersion: 14 });
  for (const at of [0, 1]) await rig.restart(at);
  await rig.run(3_000);
  rig.members.pop()?.kill();
  for (const at of [0, 1]) await rig.restart(at);
  await rig.promote();
  await rejects(patch(rig.first), { code: "upgrading" });
});

Deno.test("a restore enables the features of the primary, though a member was never seen", {
  ignore: !isLongRun,
}, async () => {
  await using primary = await ArchivedCluster.open(["p"]);
  await primary.shipping();
  await patch(primary.member("p"));
  await primary.run(3_000);
  const { store } = primary;
  const world = { ...primary.world, hub: new MemoryHub(primary.world.hub.clock, { delayMs: 1 }) };
  const names = ["a", "b", "c"];
  const given = {
    founders: foundersOf(names),
    standby: { openArchive: () => Promise.resolve({ store }) },
  };
  const members = await world.scheduler.until(
    Promise.all(names.map((name) => SimMember.open(world, name, undefined, given))),
  );
  await primary.run(1_500);
  const images = members.map((member) => member.kill());
  const [member] = await world.scheduler.until(
    Promise.all([0, 1].map((at) => SimMember.open(world, names[at], images[at], given))),
  );
  done(
    await world.scheduler.until(
      standbyOf(member).follow({ from: target, until: versionMax }, member.soon),
    ),
  );
  await ended(member);
  equal(await patch(member), "committed");
  // A restored folder starts with them too.
  const folder = `${primary.state("p").past}/`;
  const configuration = await readConfiguration({ store, folder, to: versionMax, nowMicros: 0 });
  deepEqual(restoredMetaState("", { windowEnd: 0, atMicros: 0 }, configuration).features, [
    "patches",
  ]);
});
