/**
 * Faults of a dense run. They are short, and aimed at single messages and at the steps of transactions.
 *
 * @module
 */
import type { NodeId } from "../../../../consensus/mod.ts";
import { metaGroupId } from "../../../../sharding/cluster/directory/data_folder.ts";
import { packBody } from "../../../../sharding/shard/rpc/group_calls.ts";
import { ByteWriter } from "../../../../storage/env/mod.ts";
import { drawJob } from "../resharding_operator.ts";
import { setLeaderLayout } from "../leader_layouts.ts";
import type { SimMember } from "../sim_member.ts";
import { machineFaults } from "./machine_faults.ts";
import { type DenseStage, oneOf, pause } from "./stage.ts";
import type { Delay, Passing } from "./traffic.ts";
import { shardProgress } from "../../../support/server/node_inspection.ts";

/** Does some damage, and ends once it is mended. */
export type AimedFault = (stage: DenseStage) => Promise<void>;

/** Longer than a shard waits before it asks what became of a lock. */
const orphanedMs = 450;
const stepWaitMsMax = 200;
const minuteMs = 60_000;

/** All faults by name. */
export const aimedFaults = {
  /** Its heartbeats pass, so its leader keeps the lease. */
  "slow shard": (stage) => {
    const groupId = drawShard(stage);
    return slowDown(stage, (message) => message.groupId === groupId && message.name === "append");
  },
  "slow follower": (stage) => {
    const { nodeId } = oneOf(stage, stage.members).identity;
    return slowDown(stage, ({ target, name }) => target === nodeId && name === "append");
  },
  "slow calls": (stage) => {
    const slow = oneOf(stage, ["versions", "read_index", "prepare"]);
    const slowForm = oneOf(stage, ["call", "answer"]);
    return slowDown(stage, ({ name, form }) => name === slow && form === slowForm);
  },
  /** Those of one transaction arrive far apart. */
  "slow settles": async (stage) => {
    using _slow = stage.traffic.delay((message) => isSettle(message) ? stage.random.below(40) : 0);
    await pause(stage, 100, 200);
  },
  "late steps": async (stage) => {
    const { random, traffic } = stage;
    const isLate = oneOf(stage, [isPrepare, isPrepared, isSettle, isSettle, isSettle]);
    using _late = traffic.delay((message) =>
      isLate(message) && random.below(3) === 0 ? orphanedMs + random.below(300) : 0
    );
    await pause(stage, 100, 200);
  },
  "hand a shard over": async (stage) => {
    await handOver(stage, { groupId: drawShard(stage) });
  },
  "hand a shard over while it waits for versions": async (stage) => {
    using _slow = stage.traffic.delay(({ name }) => name === "versions" ? 20 : 0);
    await pause(stage, 40, 60);
    await handOver(stage, { groupId: drawShard(stage) });
  },
  "hand the oracle over": async (stage) => {
    await handOver(stage, { groupId: metaGroupId });
  },
  /** For good. The cluster follows so small a step, and its versions are ahead of its time for a while. */
  "set all clocks back": async (stage) => {
    for (const member of stage.members) member.jump(-400);
    await pause(stage, 400);
  },
  "hide the next oracle from the last": (stage) => handOverUnheard(stage, metaGroupId),
  "hide the next leader from the last": async (stage) => {
    // Its node asks it what became of the locks in another shard.
    const last = stage.members.find((member) => shardsLedBy(member).length > 1);
    if (last === undefined) return;
    const groupId = oneOf(stage, shardsLedBy(last));
    const { nodeId } = last.identity;
    using _late = stage.traffic.delay((message) =>
      isSettle(message) && message.target === nodeId ? orphanedMs : 0
    );
    await handOverUnheard(stage, groupId);
  },
  "hand a coordinator's shards there and back": async (stage) => {
    const lateMs = orphanedMs + 300;
    const nodeId = (await nextStep(stage, isPrepare))?.source;
    const coordinator = memberOf(stage, nodeId);
    const groupIds = coordinator === undefined ? [] : shardsLedBy(coordinator);
    {
      using _late = stage.traffic.delay((message) =>
        isPrepared(message) && message.target === nodeId ? lateMs : 0
      );
      await pause(stage, 60);
      await Promise.all(groupIds.map((groupId) => handOver(stage, { groupId })));
    }
    await pause(stage, orphanedMs - 50);
    await Promise.all(groupIds.map((groupId) => handOver(stage, { groupId, to: coordinator })));
  },
  "kill at a step": async (stage) => {
    const member = await memberAtStep(stage);
    if (member === undefined || stage.members.some(({ node }) => node === undefined)) return;
    member.kill();
    await pause(stage, 50, 500);
    member.start();
  },
  "cut off at a step": async (stage) => {
    const nodeId = (await memberAtStep(stage))?.identity.nodeId;
    await holdBack(stage, ({ source, target }) => source === nodeId || target === nodeId);
  },
  /** For longer than requests are remembered. VACUUM runs before any shard hears of an outcome. */
  "stop all at a step for long": async (stage) => {
    const { members } = stage;
    await nextStep(stage, isSettle);
    for (const member of members) member.kill();
    stage.notes.isTimeKept = false;
    for (const member of members) member.jump(11 * minuteMs);
    // No request of before is repeated behind the stop: it would count twice, and rightly so.
    await pause(stage, 20);
    for (const member of members) member.start();
    using _late = stage.traffic.delay(({ name, form }) =>
      name.endsWith("outcome") && form === "call" ? 1_000 : 0
    );
    for (let count = 0; count < 4; count++) {
      await pause(stage, 400);
      for (const { node } of members) node?.vacuum().catch(() => {});
    }
  },
  /** Each is on two nodes from then on, and the third asks them. */
  "place the shards": async (stage) => {
    const member = oneOf(stage, stage.members);
    const order = { kind: "rebalance", replicaCount: 2 } as const;
    member.node?.cluster.run(order, member.deadline(500)).catch(() => {});
    await pause(stage, 500);
  },
  "split or merge": async (stage) => {
    const member = oneOf(stage, stage.members);
    const cluster = member.node?.cluster;
    cluster?.run(drawJob(cluster.shardMap, stage.random), member.deadline(500)).catch(() => {});
    await pause(stage, 100);
  },
  ...machineFaults,
} satisfies Record<string, AimedFault>;

/** Has the nodes lead the shards in turn. The keepers would take seconds, and no step would cross the network. */
export async function spreadLeaders(stage: DenseStage): Promise<void> {
  const { members } = stage;
  await setLeaderLayout(stage, { layout: "spread", withinMs: 5_000 });
  const groupIds = members.flatMap(shardsLedBy).sort();
  await Promise.all(
    groupIds.map((groupId, at) => handOver(stage, { groupId, to: members[at % members.length] })),
  );
}

const isPrepare = ({ name, form }: Passing) => name === "prepare" && form === "call";
const isPrepared = ({ name, form }: Passing) => name === "prepare" && form === "answer";
const isSettle = ({ name, form }: Passing) => name === "settle" && form === "call";

function memberOf({ members }: DenseStage, nodeId: NodeId | undefined): SimMember | undefined {
  return members.find(({ identity }) => identity.nodeId === nodeId);
}

function shardsLedBy({ node }: SimMember): number[] {
  return shardProgress(node)?.filter(({ isLeader }) => isLeader).map(({ groupId }) => groupId) ??
    [];
}

/** Draws the group of a shard that has a leader. */
function drawShard(stage: DenseStage): number {
  const groupIds = stage.members.flatMap(shardsLedBy);
  return groupIds.length === 0 ? 0 : oneOf(stage, groupIds);
}

function leaderOf({ members }: DenseStage, groupId: number): SimMember | undefined {
  return members.find((member) =>
    groupId === metaGroupId
      ? member.node?.cluster.isMetaLeader
      : shardsLedBy(member).includes(groupId)
  );
}

/** Makes some messages late for a while, each by less than a lease. */
async function slowDown(stage: DenseStage, isSlow: (message: Passing) => boolean): Promise<void> {
  const lateMs = oneOf(stage, [5, 15, 40]);
  using _slow = stage.traffic.delay((message) => isSlow(message) ? lateMs : 0);
  await pause(stage, 50, 150);
}

/** Lets some messages wait, for as long as an election may take. Then all arrive. */
async function holdBack(stage: DenseStage, isHeld: (message: Passing) => boolean): Promise<void> {
  const { scheduler, traffic, random } = stage;
  const durationMs = orphanedMs + random.below(400);
  const endMs = scheduler.nowMs + durationMs;
  using _held = traffic.delay((message) => isHeld(message) ? endMs - scheduler.nowMs : 0);
  await pause(stage, durationMs);
}

/** Resolves with the next message of a kind as it leaves; undefined if none does. */
async function nextStep(
  stage: DenseStage,
  isStep: (message: Passing) => boolean,
): Promise<Passing | undefined> {
  const { promise, resolve } = Promise.withResolvers<Passing | undefined>();
  const look: Delay = (message) => {
    if (isStep(message)) resolve(message);
    return 0;
  };
  using _looking = stage.traffic.delay(look);
  stage.scheduler.after(stepWaitMsMax, () => resolve(undefined));
  return await promise;
}

/** Resolves with one of the two nodes of a step of a transaction, at that step or just behind it. */
async function memberAtStep(stage: DenseStage): Promise<SimMember | undefined> {
  const step = await nextStep(stage, oneOf(stage, [isPrepare, isPrepared, isSettle]));
  await pause(stage, 0, 2);
  return memberOf(stage, oneOf(stage, [step?.source, step?.target]));
}

/** Has the leader of one group hand over, by the call with which an operator moves those of all. */
async function handOver(
  stage: DenseStage,
  { groupId, to }: { readonly groupId: number; readonly to?: SimMember },
): Promise<void> {
  const leader = leaderOf(stage, groupId);
  const next = to ?? oneOf(stage, stage.members.filter((member) => member !== leader));
  if (leader === undefined || leader === next) return;
  stage.note(leader.name, "is to hand over", { groupId, to: next.name });
  const body = new ByteWriter(16);
  body.varint(groupId);
  body.bytes(packBody(next.identity.nodeId));
  const call = next.node?.peers.call(
    leader.identity.nodeId,
    "transfer",
    body.view(),
    next.deadline(500),
  );
  await Promise.race([call?.catch(() => {}), pause(stage, 50)]);
}

/** Has a leader hand over, and hear nothing of its group from then on for a while. */
async function handOverUnheard(stage: DenseStage, groupId: number): Promise<void> {
  const told = nextStep(stage, (one) => one.name === "timeoutNow" && one.groupId === groupId);
  const holding = told.then((step) =>
    step && holdBack(
      stage,
      (one) => one.form === "raft" && one.groupId === groupId && one.target === step.source,
    )
  );
  await Promise.all([handOver(stage, { groupId }), holding]);
}
