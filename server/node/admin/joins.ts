/**
 * Adds nodes to a running cluster. Any member checks a request, and the leader of the meta group decides it.
 *
 * @module
 */
import { type Feature, PeerCallError, versionSupports } from "../../../consensus/mod.ts";
import { jsonKind, packBody, unpackBody } from "../../../sharding/shard/rpc/group_calls.ts";
import {
  knownOlderMember,
  recordedProtocol,
  whyUnconfirmed,
} from "../../../sharding/cluster/features.ts";
import {
  checkIntroduction,
  type JoinQuestion,
  type MembershipGrant,
} from "../../../sharding/cluster/bootstrap/introduction.ts";
import { idsCalled, isThread, machineCount } from "../../../sharding/cluster/state/machines.ts";
import {
  isPlaceOf,
  memberOfId,
  memberOfName,
  type MetaCommand,
  wasRestored,
} from "../../../sharding/cluster/state/meta_state.ts";
import {
  type ClusterParts,
  proposeMeta,
  shardInNeedOf,
  shardsOf,
} from "../../../sharding/cluster/parts.ts";
import { goneFrom } from "../../../sharding/cluster/peer_book.ts";
import { layoutFrom } from "../../../sharding/cluster/state/shard_layout.ts";
import { olderShardCountMax, shardIdOf } from "../../../sharding/cluster/state/shards_state.ts";
import { checkMembersTable } from "./bootstrap.ts";

type Requirement = [feature: Feature, isInUse: (parts: ClusterParts) => unknown, reason: string];

const joinKind = jsonKind<JoinQuestion, MembershipGrant>("join");
/** An older leader would take a further thread for a node. */
const threadKind = jsonKind<JoinQuestion, MembershipGrant>("join_thread");

const joinMsMax = 15_000;

/**
 * Features that a joining node needs once the cluster uses them, each with the reason for a refusal. Without one,
 * the node would become a voter, and then serve nothing or stop at an entry that it does not know.
 */
const requirements: readonly Requirement[] = [
  [
    "resumableResharding",
    ({ machine }) => machine.state.shards,
    "and shards were split, merged or moved",
  ],
  ["catalog", (parts) => parts.hasCatalog?.(), "and indexes or partitions were declared"],
  ["links", (parts) => parts.hasLinks?.(), "which does not support links"],
  ["access", ({ machine }) => machine.state.access, "which does not support permissions"],
  [
    "reconciliation",
    (parts) => parts.mayHaveDeclaredRules?.(),
    "which cannot read the changes of retention rules in this cluster",
  ],
  [
    "reconciliation",
    ({ machine }) => machine.state.reconciliation,
    "and the cluster has had a forced recovery",
  ],
  [
    "configurationImport",
    ({ machine }) => machine.state.standby?.imported,
    "which cannot import the configuration of an archive",
  ],
  [
    "exactJson",
    (parts) => parts.usesExactJson?.(),
    "which does not support the exact numbers in this cluster's counters or indexes",
  ],
  [
    "leases",
    ({ machine }) => machine.state.features?.includes("leases"),
    "which does not support leases",
  ],
  [
    "patches",
    ({ machine }) => machine.state.features?.includes("patches"),
    "which does not support patches, conditions or range checks",
  ],
  ["patches", mayHaveRestoredPatches, "which may not read the link records that were restored"],
  [
    "switchover",
    ({ machine }) => machine.state.features?.includes("switchover"),
    "and the cluster has taken part in a switchover",
  ],
  ["manyShards", hasManyShards, `which supports ${olderShardCountMax} shards`],
  [
    "dataThreads",
    ({ machine }) => machine.state.members.some(isThread),
    "which does not support data threads",
  ],
  [
    "compoundUnique",
    (parts) => parts.hasCompoundUnique?.(),
    "which cannot enforce the unique indexes with several fields in this cluster",
  ],
  [
    "rounds",
    (parts) => parts.mayHaveRounds?.(),
    "which cannot apply the cross-shard transactions of this cluster",
  ],
];

/** Answers requests to join. @param removal Says why this node is no longer a member, if so. */
export function serveJoins(parts: ClusterParts, removal: () => string | undefined): void {
  const { channel, calls, metaGroup } = parts;
  channel.onAsk("join", (body) => forwardJoin(parts, unpackBody(body), removal()));
  for (const kind of [joinKind, threadKind]) {
    calls.handle(kind, metaGroup, (who, { deadlineMs }) => addMember(parts, who, deadlineMs));
  }
}

async function forwardJoin(
  parts: ClusterParts,
  asked: JoinQuestion,
  removal: string | undefined,
): Promise<Uint8Array> {
  const who = checkIntroduction(asked);
  if (removal !== undefined) {
    throw new PeerCallError("refused", `${removal} itself: join through another one`);
  }
  const { calls, metaGroup: group, clock, machine, whyStaysAlone } = parts;
  const isAlone = machineCount(machine.state.members.filter(({ isExpected }) => !isExpected)) <= 1;
  if (isAlone && whyStaysAlone !== undefined) throw new PeerCallError("refused", whyStaysAlone);
  for (const [feature, isInUse, reason] of requirements) {
    if (versionSupports(asked.protocolVersion ?? 0, feature) || !isInUse(parts)) continue;
    const message = `${who.name} runs an older version, ${reason}: upgrade it first`;
    throw new PeerCallError("refused", message);
  }
  const recorded = recordedProtocol(machine.state);
  if ((asked.protocolVersion ?? 0) < recorded) {
    const reason = `and this cluster requires peer protocol ${recorded}: upgrade it first`;
    throw new PeerCallError("refused", `${who.name} runs an older version, ${reason}`);
  }
  const deadlineMs = clock.monotonicMs() + joinMsMax;
  const question = { ...who, ...asked.hasThreads && { hasThreads: true as const } };
  const call = { kind: isThread(who) ? threadKind : joinKind, group, question };
  // The same nonce gets the same place.
  return packBody(await calls.atLeader(call, { deadlineMs, effect: "idempotent" }));
}

/** An archive keeps the marks of patches in linked keys, but not the record that patches were used. */
function mayHaveRestoredPatches(parts: ClusterParts): boolean {
  const { state } = parts.machine;
  return (wasRestored(state) || state.standby !== undefined) && parts.hasLinks?.() === true &&
    knownOlderMember(parts, "patches") === undefined;
}

/** Counts the shards that a running split will add. */
function hasManyShards(parts: ClusterParts): boolean {
  const { current, job } = shardsOf(parts);
  const addedCount = job === undefined ? 0 : Math.max(0, job.ranges.length - job.sources.length);
  return current.length + addedCount > olderShardCountMax;
}

/** Adds a node. @throws {PeerCallError} `refused` if a living member has its name. */
async function addMember(
  parts: ClusterParts,
  asked: JoinQuestion,
  deadlineMs: number,
): Promise<MembershipGrant> {
  checkMembersTable(parts);
  const { machine, identity, channel } = parts;
  const who = checkIntroduction(asked);
  const isFirstThread = isThread(who) && !machine.state.members.some(isThread);
  const unknown = isFirstThread ? whyUnconfirmed(parts, "dataThreads") : undefined;
  if (unknown !== undefined) {
    throw new PeerCallError("refused", `${unknown}, and all members must support data threads`);
  }
  const known = memberOfName(machine.state, who.name);
  const keepsThreads = asked.hasThreads === true && who.role !== "witness" &&
    who.role !== "router";
  const oldIds = known === undefined
    ? []
    : keepsThreads
    ? [known.nodeId]
    : idsCalled(machine.state.members, who.name);
  const isAlive = oldIds.some((id) => id === identity.nodeId || channel.isConnected(id));
  if (known !== undefined && !known.isExpected && !isPlaceOf(known, who) && isAlive) {
    throw new PeerCallError("refused", `A live member is already named ${who.name}`);
  }
  const replacedId = known === undefined || known.isExpected ? undefined : known.nodeId;
  const needing = known && !isPlaceOf(known, who) &&
    oldIds.map((id) => shardInNeedOf(parts, id)).find(Boolean);
  if (needing) {
    const found = `Shard ${shardIdOf(needing.groupId)} has no majority without ${who.name}`;
    throw new PeerCallError(
      "refused",
      `${found}: start it with its data directory, or choose another name`,
    );
  }
  const goneIds = await goneFrom(parts, who);
  // A promoted member may still be configured as a learner.
  const isPromoted = replacedId !== undefined && known?.role === "data" && who.role === "learner";
  const role = isPromoted ? known.role : who.role;
  const kind = isThread(who) ? "thread" : "join";
  const lostIds = oldIds.length > 1 ? oldIds.filter((id) => id !== replacedId) : undefined;
  const command: MetaCommand = { kind, who: { ...who, role }, goneIds, replacedId, lostIds };
  const outcome = await proposeMeta(parts, command, { deadlineMs });
  if (!outcome.isDone) throw new PeerCallError("refused", outcome.reason);
  const member = memberOfId(machine.state, outcome.nodeId ?? 0);
  if (member === undefined) throw new PeerCallError("refused", `${who.name} was removed`);
  const isFounder = identity.founders.some(({ nonce, nodeId }) =>
    nonce === who.nonce && nodeId === member.nodeId
  );
  return {
    clusterId: identity.clusterId,
    nodeId: member.nodeId,
    role: member.role,
    founders: isFounder ? identity.founders : machine.state.members,
    isFounder,
    ...layoutFrom(identity),
  };
}
