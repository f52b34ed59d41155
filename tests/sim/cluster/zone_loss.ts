/**
 * Zones in a simulated cluster, and the loss of one as a lasting fault.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import type { Random } from "../../../storage/env/mod.ts";
import { note } from "../node/nemesis.ts";
import { mendCluster } from "./cluster_nemesis.ts";
import { type ClusterNemesis, isWhole, sleepExactly } from "./faults/fault.ts";
import { expectProgress, failurePointsAt, killZone, noticedMs } from "./lasting_faults.ts";

const fault = "lasting loss of a zone";
/** Time in which voters follow the zones once all nodes serve. */
const settledMs = 3_000;
const progressMsMax = 30_000;

/** Returns the zone of each member by its index. One run in four has zones, and most later members join zone `a`. */
export function drawZones(random: Random, founderCount: number): (index: number) => string {
  if (random.below(4) !== 0) return () => "";
  const zones = (founderCount === 3 ? ["abcaab", "abcaaa"] : ["abcaab", "abcaba"])[random.below(2)];
  return (index) => zones[index % zones.length];
}

/**
 * Kills the largest zone that the overview calls dispensable, requires progress without it, and restarts it. If three
 * zones have a voting member and every data node has every shard, each zone must be dispensable.
 */
export async function outlastZoneLoss(nemesis: ClusterNemesis): Promise<void> {
  const { scheduler, members } = nemesis;
  await scheduler.run(settledMs);
  if (!await scheduler.until(isWhole(nemesis), progressMsMax)) return;
  const asked = members.find(({ node }) => node?.cluster.isMetaLeader);
  const view = await scheduler.until(
    Promise.resolve(asked?.node?.cluster.view(asked.deadline(500))),
  );
  const needed = asked && await scheduler.until(failurePointsAt(asked), progressMsMax);
  if (view === undefined || needed === undefined) return;
  const voting = view.members.filter(({ role }) => role === "data" || role === "witness");
  const zones = [...Map.groupBy(voting, ({ zone }) => zone)]
    .sort(([, left], [, right]) => right.length - left.length).map(([zone]) => zone);
  const isSettled = voting.every(({ state }) => state !== "joining");
  if (zones.length === 3 && view.replicaCount === undefined && isSettled) {
    ok(needed.length === 0, `The cluster cannot lose ${needed}: ${JSON.stringify(view)}`);
  }
  const zone = zones.find((one) => !needed.includes(`zone ${one}`));
  // The overview does not count the extra voter of a replica that moves.
  if (zone === undefined || asked?.node?.cluster.resharding !== undefined) return;
  note(nemesis.table, fault);
  nemesis.note("nemesis", `${fault}: ${zone}`);
  killZone(nemesis, zone);
  await scheduler.run(noticedMs);
  await expectProgress(nemesis, { fault, withinMs: progressMsMax });
  mendCluster(nemesis);
}

/** Restarts the members without their zones, and waits until all data nodes and witnesses vote. */
export async function removeZones(nemesis: ClusterNemesis): Promise<void> {
  const labelled = nemesis.members.filter(({ zone }) => zone !== "");
  for (const member of labelled) {
    member.zone = "";
    member.kill();
    member.start();
  }
  const isDone = () =>
    labelled.every(({ node }) =>
      node !== undefined &&
      !nemesis.members.some(({ name }) => node.cluster.nonVoters().meta.includes(name))
    );
  while (!isDone()) await sleepExactly(nemesis, 100);
}
