/**
 * One seed of an operator who changes the membership during a failure that the cluster may not have noticed yet.
 *
 * Each round fails as many nodes as every group tolerates, and runs random commands without forcing them. Whether they
 * succeed or are refused, the remaining nodes must commit in the meta group and in every shard while the failure lasts.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import type { AdminCommand, MemberRole } from "../../../server/node/mod.ts";
import { type Random, SeededRandom } from "../../../storage/env/mod.ts";
import {
  drawConfiguration,
  drawOne,
  drawSize,
  drawSome,
  drawSubset,
} from "../configuration/configuration.ts";
import { type FaultTable, note } from "../node/nemesis.ts";
import { mendCluster } from "./cluster_nemesis.ts";
import { cut } from "./faults/fault.ts";
import { expectProgress } from "./lasting_faults.ts";
import { judgeLeaks } from "../checkers/leak_judge.ts";
import { PlainCluster } from "./plain_cluster.ts";
import { isResharded } from "./resharding_operator.ts";
import { clusterLimits } from "./run_kind.ts";
import type { SimMember } from "./sim_member.ts";
import type { TellLine } from "./trace.ts";
import { drawZones } from "./zone_loss.ts";
import { shardProgress } from "../../support/server/node_inspection.ts";

const failures: Readonly<Record<string, (member: SimMember, cluster: PlainCluster) => void>> = {
  "cut off": (member, cluster) => cut(cluster, [member]),
  "paused": (member) => member.pause(),
  "killed": (member) => member.kill(),
};

const commands: readonly ((name: string) => AdminCommand)[] = [
  ...Array(5).fill((name: string): AdminCommand => ({ kind: "remove", name, isForced: false })),
  (name) => ({ kind: "promote", name }),
  (name) => ({ kind: "drain", name, isEmptying: true }),
  (to) => ({ kind: "transfer", to }),
  (to) => ({ kind: "failover", to }),
];

const roundCountMax = 4;
const progressMsMax = 30_000;

/** Runs one seed, and returns the outcomes of its commands. Rejects if the cluster loses its quorum. */
export async function simulateMembership(seed: number, tell?: TellLine): Promise<FaultTable> {
  const random = new SeededRandom(seed).fork("membership");
  using cluster = openCluster(seed, random);
  const { scheduler, members } = cluster;
  await cluster.settle();
  const outcomes: FaultTable = new Map();
  for (let round = 0; round < roundCountMax; round++) {
    const failed = await drawTolerated(cluster, random);
    if (failed.length === 0) break;
    const failure = drawOne(random, Object.keys(failures));
    const steps = [`failure (${failed.map(({ name }) => name)} ${failure})`];
    for (const member of failed) failures[failure](member, cluster);
    await scheduler.run(drawOne(random, [0, 0, 0, 30, 300, 2_600]));
    const healthy = (): SimMember[] => members.filter((member) => !failed.includes(member));
    for (let count = drawSize(random, 1, 3); count > 0; count--) {
      const subject = drawOne(random, random.below(4) === 0 ? members : healthy());
      const command = drawOne(random, commands)(subject.name);
      const outcome = await run(drawOne(random, healthy()), command);
      note(outcomes, `${command.kind}: ${outcome}`);
      steps.push(`${command.kind} ${subject.name}: ${outcome}`);
    }
    const fault = steps.join(", ");
    tell?.(fault);
    await scheduler.run(1_000);
    const leader = await expectMetaCommit(healthy(), fault);
    const names = leader.node?.cluster.members().map(({ name }) => name) ?? [];
    for (const member of members.filter(({ name }) => !names.includes(name))) {
      members.splice(members.indexOf(member), 1)[0].kill();
    }
    await expectProgress({ scheduler, members: healthy() }, { fault, withinMs: progressMsMax });
    mendCluster(cluster);
    await scheduler.run(3_000);
  }
  await scheduler.until(judgeLeaks(members, scheduler));
  return outcomes;
}

function openCluster(seed: number, random: Random): PlainCluster {
  const configuration = drawConfiguration(random, {
    ...clusterLimits,
    nodeCount: { min: 3 },
    shardCount: { max: 3 },
  });
  const { nodeCount, shardCount } = configuration;
  const features = drawSubset(random.fork("features"), ["learner", "placed", "spread"]);
  const roles = Array<MemberRole>(nodeCount).fill("data");
  const zoneOf = drawZones(random, nodeCount);
  return new PlainCluster(seed, {
    roles,
    joining: features.includes("learner") ? ["learner"] : [],
    zones: Array.from({ length: nodeCount + 1 }, (_, index) => zoneOf(index)),
    shardCount,
    replicaCount: features.includes("placed") ? 3 : undefined,
    leaderLayout: features.includes("spread") ? "spread" : undefined,
    common: configuration,
    isHeadless: true,
  });
}

/** Draws a largest set of members without which each group has a majority; none while the voters change. */
async function drawTolerated(
  { scheduler, members }: PlainCluster,
  random: Random,
): Promise<SimMember[]> {
  const leader = members.find(({ node }) => node?.cluster.isMetaLeader);
  if (leader?.node === undefined) return [];
  const view = await scheduler.until(leader.node.cluster.view(leader.deadline(500)));
  const isStable = !view.isChanging && view.members.length === members.length;
  if (!isStable || !await scheduler.until(isResharded(members))) return [];
  const idOf = ({ identity }: SimMember): number => identity.nodeId;
  const isVoter = (member: SimMember): boolean =>
    view.members.some(({ name, state, isReserve }) =>
      name === member.name && state === "voter" && !isReserve
    );
  const shards = members.flatMap(({ node }) => shardProgress(node) ?? []);
  const groups = [members.filter(isVoter).map(idOf), ...shards.map(({ voters }) => voters)];
  const failed: SimMember[] = [];
  for (const member of drawSome(random, members, members.length)) {
    const ids = [...failed, member].map(idOf);
    const isMinority = (voters: readonly number[]): boolean =>
      2 * voters.filter((id) => ids.includes(id)).length < voters.length;
    if (groups.every(isMinority)) failed.push(member);
  }
  return failed;
}

/** Returns "done", the code of a refusal, or "failed". */
async function run(member: SimMember, command: AdminCommand): Promise<string> {
  const running = member.node?.cluster.run(command, member.deadline(5_000)).catch(() => undefined);
  const outcome = running && await member.world.scheduler.until(running, progressMsMax);
  return outcome === undefined ? "failed" : outcome.isDone ? "done" : outcome.code;
}

/** Commits in the meta group, which the writes of a single shard do not need. Returns its leader. */
async function expectMetaCommit(members: readonly SimMember[], fault: string): Promise<SimMember> {
  const { scheduler } = members[0].world;
  const command: AdminCommand = { kind: "set", settings: { autoReplaceAfterMs: 0 } };
  for (const endMs = scheduler.nowMs + progressMsMax;; await scheduler.run(200)) {
    const leader = members.find(({ node }) => node?.cluster.isMetaLeader);
    if (leader !== undefined && await run(leader, command) === "done") return leader;
    ok(scheduler.nowMs < endMs, `The meta group has no quorum after a ${fault}`);
  }
}
