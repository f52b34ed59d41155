/**
 * Brings placed shards back that have lost their majority for good, while the meta group has its own.
 *
 * ```
 * give up    the order: the meta group removes the lost nodes, and notes a term for each shard that they stop
 * fence      each member stores that, and takes the term as the floor of its replica: the logs stand still
 * choose     the meta leader compares them (`survivors.ts`), and the meta group notes the best one
 * take over  that replica appends a membership of its own, and is elected. The rest is a move (`keeper.ts`)
 * reconcile  the shard gets the definitions that it has missed (`reconciliation_state.ts`)
 * ```
 *
 * All steps after the order follow from the state of the meta group. So they go on after any crash. If another node
 * is lost meanwhile they wait, and another order begins anew with a later term. `tests/models/moves/` has a model.
 *
 * Invariants:
 *
 *  1. The term of a recovery lies above all that the old group reaches, whatever the lost nodes still do.
 *  2. A replica is chosen only after all members have stored the fence, and once for each term.
 *  3. A shard that is recovered though it had a majority loses nothing.
 *
 * @module
 */
import { isCallFailure, type NodeId, PeerCallError } from "../../consensus/mod.ts";
import { StorageError } from "../../storage/mod.ts";
import { jsonKind } from "../shard/rpc/group_calls.ts";
import type { AdminCommand, AdminOutcome, RecoveryView } from "../cluster/state/member.ts";
import { memberOfId, memberOfName, type MetaState } from "../cluster/state/meta_state.ts";
import type { Oracle } from "../cluster/oracle.ts";
import { type ClusterParts, groupsOf, proposeMeta, shardsOf } from "../cluster/parts.ts";
import { floorOf, keeps } from "../cluster/state/placement_state.ts";
import { roleOf } from "../cluster/state/cluster_role.ts";
import type { StaleShard } from "../cluster/state/reconciliation_state.ts";
import {
  type Refusal,
  shardIdOf,
  type ShardRecord,
  stepOf,
} from "../cluster/state/shards_state.ts";
import { canGoOn, heirsOf, membershipOf, type Survivor } from "../cluster/state/survivors.ts";
import type { Deadline } from "../../storage/env/mod.ts";

/** What the forced recovery of shards uses. */
export type RecoveryParts = ClusterParts & {
  readonly oracle: Pick<Oracle, "draw">;
  readonly replicas: { progressOf(groupId: number): Survivor["data"] };
};

/** The answer of one member. */
interface Report {
  readonly replicas: readonly Survivor[];
  /** The members, present or removed, that it is connected with. */
  readonly connectedIds: readonly NodeId[];
}

/** Asks a member for its replicas. With a step of the list of shards, they are fenced as that list says. */
const replicasKind = jsonKind<{ readonly step?: number }, Report>("survivors", {
  isForMembers: true,
});
const askMsMax = 2_000;
/** Distance of a recovery's term from those of the survivors. Lost nodes may have held elections of their own. */
const termLeap = 100_000;

/** Answers the leader of the meta group. */
export function serveRecovery(parts: RecoveryParts): void {
  parts.calls.handle(replicasKind, parts.metaGroup, ({ step }) => reportOf(parts, step));
}

/** Gives members up for good, or tells what that would do. @throws {ConsensusError} */
export async function giveUp(
  parts: RecoveryParts,
  { names, isDry }: Extract<AdminCommand, { kind: "give_up" }>,
  options: Deadline,
): Promise<AdminOutcome> {
  const { state } = parts.machine;
  const refused = (code: string, reason: string) => ({ isDone: false, code, reason } as const);
  if (state.shards?.replicaCount === undefined) {
    return refused("not_placed", "All data nodes hold all shards: `remove` the lost ones");
  }
  // An order may be repeated, and may follow a `remove`.
  const wasRemoved = (name: string) =>
    [...state.leaving.map((member) => member.name), ...removedNames(state)].includes(name);
  const unknown = names.find((name) => !memberOfName(state, name) && !wasRemoved(name));
  if (unknown !== undefined) return refused("unknown_member", `${unknown} is not a member`);
  const named = state.members.filter(({ name, machine = name }) =>
    names.includes(name) || names.includes(machine)
  );
  const lost = [...named, ...state.leaving];
  const nodeIds = lost.map(({ nodeId }) => nodeId);
  const reports = await survey(parts, { but: nodeIds }, options);
  if ("code" in reports) return refused(reports.code, reports.reason);
  const alive = lost.find(({ nodeId }) =>
    reports.some(({ connectedIds }) => connectedIds.includes(nodeId))
  );
  if (alive !== undefined) {
    const found = state.leaving.includes(alive) ? "was removed, and is still" : "is";
    return refused("alive", `${alive.name} ${found} connected: stop it first`);
  }
  const stopped = state.shards.current.filter((record) =>
    !canGoOn(survivorsOf(record, reports, state), floorOf(record.placement))
  );
  const recoveries: RecoveryView[] = [];
  // An earlier recovery may have run on a release without reconciliation.
  const stale: StaleShard[] = state.shards.current
    .filter(({ placement }) => placement?.recovery && state.reconciliation === undefined)
    .map(({ groupId }) => ({ groupId, lastVersion: 0 }));
  for (const record of stopped) {
    const heirs = heirsOf(survivorsOf(record, reports, state), record.placement?.floor);
    if (typeof heirs === "string") return refused(heirs, whyNoHeirs(record, heirs));
    const { nodeId, data } = heirs.copy;
    const [shard, from] = [shardIdOf(record.groupId), nameOf(state, nodeId)];
    recoveries.push({ shard, from, lastVersion: data?.lastVersion ?? 0 });
    stale.push({ groupId: record.groupId, lastVersion: data?.lastVersion ?? 0 });
  }
  // A standby replays again what it has lost, including the definitions.
  const { replays } = roleOf(state);
  const reconciles = !replays && stale.length > 0 && state.shards.current.length > 1;
  const done = (): AdminOutcome => {
    // The last reconciliation says nothing about a further loss.
    const isCurrent = lost.length + stopped.length === 0 || (reconciles && isDry !== true);
    const { reconciliation } = parts.machine.state;
    return { isDone: true, recoveries, ...isCurrent && reconciliation && { reconciliation } };
  };
  if (isDry === true || (lost.length + stopped.length === 0 && !reconciles)) return done();
  const terms = [
    ...reports.flatMap(({ replicas }) => replicas.map(({ term }) => term)),
    ...stopped.map(({ placement }) => placement?.recovery?.term ?? 0),
  ];
  const hasVersion = !replays && stopped.length > 0;
  const above = Math.max(0, ...stale.map(({ lastVersion }) => lastVersion));
  const version = hasVersion ? await parts.oracle.draw(1, { ...options, above }) : undefined;
  const outcome = await proposeMeta(parts, {
    kind: "give_up",
    nodeIds,
    after: stepOf(state.shards),
    groupIds: stopped.map(({ groupId }) => groupId),
    term: Math.max(0, ...terms) + termLeap,
    ...reconciles && { stale },
    version,
  }, options);
  return outcome.isDone ? done() : outcome;
}

/** Takes the steps of all recoveries that are due on this node. @throws {ConsensusError} */
export async function keepRecoveries(parts: RecoveryParts, options: Deadline): Promise<void> {
  const { machine: { state }, identity, metaGroup } = parts;
  if (state.clusterId !== identity.clusterId) return;
  const open: ShardRecord[] = [];
  for (const record of state.shards?.current ?? []) {
    const { term = 0, heir } = record.placement?.recovery ?? {};
    if (term > 0 && heir === undefined) open.push(record);
    if (heir?.nodeId !== identity.nodeId) continue;
    groupOf(parts, record)?.takeOver(term, heir.membership);
  }
  if (open.length === 0 || !metaGroup.isLeader) return;
  const wait = (reason: string) => parts.logger.log("info", "recovery_waits", { reason });
  const reports = await survey(parts, { step: stepOf(state.shards) }, options);
  if ("code" in reports) return wait(reports.reason);
  for (const record of open) {
    const { groupId, placement } = record;
    const heirs = heirsOf(survivorsOf(record, reports, state), placement?.floor);
    if (typeof heirs === "string") {
      wait(whyNoHeirs(record, heirs));
      continue;
    }
    const { nodeId, data } = heirs.copy;
    const time = new Date((data?.lastVersion ?? 0) / 1_000).toISOString();
    await proposeMeta(parts, {
      kind: "inherit",
      groupId,
      term: placement?.recovery?.term ?? 0,
      heir: { nodeId: heirs.log.nodeId, membership: membershipOf(heirs) },
      reason: `shard ${shardIdOf(groupId)} is recovered from the replica on ` +
        `${nameOf(state, nodeId)}; its writes after ${time} may be lost`,
    }, options);
  }
}

/** Asks all members for their replicas. One that does not know the question would stop at a recovery. */
async function survey(
  parts: RecoveryParts,
  { but = [], step }: { readonly but?: readonly NodeId[]; readonly step?: number },
  options: Deadline,
): Promise<readonly Report[] | Refusal> {
  const { machine: { state }, identity, calls, metaGroup: group, clock } = parts;
  if (but.includes(identity.nodeId)) {
    return { code: "alive", reason: `${identity.nodeName} is running and is the cluster leader` };
  }
  const deadlineMs = Math.min(options.deadlineMs, clock.monotonicMs() + askMsMax);
  const call = { kind: replicasKind, group, question: { step } };
  const asked = state.members.filter(({ nodeId, isExpected }) =>
    !isExpected && !but.includes(nodeId)
  );
  const answers = await Promise.all(asked.map(async ({ nodeId, name }) => {
    try {
      return nodeId === identity.nodeId
        ? await reportOf(parts, step)
        : await calls.atNode(nodeId, call, { deadlineMs });
    } catch (error) {
      if (!isCallFailure(error)) throw error;
      if (error.code === "refused") return `${name} is not ready: ${error.message}`;
      return `${name} is unreachable: start it, or include it in \`give-up\``;
    }
  }));
  const reason = answers.filter((answer) => typeof answer === "string").join("; ");
  if (reason !== "") return { code: "member_missing", reason };
  return answers.filter((answer) => typeof answer !== "string");
}

/** Returns the replicas of this node. @throws {PeerCallError} `refused` while they may still change. */
async function reportOf(parts: RecoveryParts, step: number | undefined): Promise<Report> {
  const { machine, identity: { nodeId }, channel } = parts;
  if (step !== undefined) await fence(parts, step);
  const { members, leaving } = machine.state;
  return {
    replicas: groupsOf(parts).slice(1).map((group) => {
      const { groupId } = group;
      return { ...group.stand(), nodeId, groupId, data: parts.replicas.progressOf(groupId) };
    }),
    connectedIds: [...members, ...leaving].map((member) => member.nodeId)
      .filter((other) => channel.isConnected(other)),
  };
}

/** Stops the replicas of shards that are being recovered, for good: a start reads the floors in the meta state. */
async function fence(parts: ClusterParts, step: number): Promise<void> {
  const { machine, identity } = parts;
  const notYet = (why: string) => new PeerCallError("refused", why);
  const { state } = machine;
  if (stepOf(state.shards) < step) throw notYet("it has not learned of the recovery yet");
  await machine.flush().catch((error) => {
    const isPassing = error instanceof StorageError && error.code !== "sync_failed";
    throw isPassing ? notYet(error.message) : error;
  });
  const own = memberOfId(state, identity.nodeId) ?? identity;
  for (const record of own.role === "router" ? [] : shardsOf(parts).current) {
    const { recovery } = record.placement ?? {};
    if (recovery === undefined || recovery.heir !== undefined || !keeps(record, own)) continue;
    const group = groupOf(parts, record);
    group?.fence(recovery.term);
    if (group?.stand().isStored === true) continue;
    throw notYet(`it is still opening or writing shard ${shardIdOf(record.groupId)}`);
  }
}

function groupOf(parts: ClusterParts, { groupId }: ShardRecord) {
  return groupsOf(parts).find((group) => group.groupId === groupId);
}

/** Returns the replicas of a shard, but for those that their nodes are about to remove. */
function survivorsOf(
  record: ShardRecord,
  reports: readonly Report[],
  state: MetaState,
): Survivor[] {
  return reports.flatMap(({ replicas }) => replicas).filter(({ groupId, nodeId }) => {
    const member = memberOfId(state, nodeId);
    return groupId === record.groupId && member !== undefined && keeps(record, member);
  });
}

function whyNoHeirs({ groupId }: ShardRecord, code: "no_copy" | "witness_ahead"): string {
  const shard = shardIdOf(groupId);
  return code === "no_copy"
    ? `No complete replica of shard ${shard} is left: bring one of its nodes back, or restore from an archive`
    : `A witness is too far ahead of all replicas of shard ${shard}: stop it, and include it in \`give-up\``;
}

function removedNames({ events }: MetaState): string[] {
  return events.filter(({ kind }) => kind === "remove").map(({ node }) => node);
}

function nameOf(state: MetaState, nodeId: NodeId): string {
  return memberOfId(state, nodeId)?.name ?? `node ${nodeId}`;
}
