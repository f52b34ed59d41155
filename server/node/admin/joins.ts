/**
 * Adds nodes to a running cluster. Any member checks a request, and the leader of the meta group decides it.
 *
 * @module
 */
import { PeerCallError } from "../../../consensus/mod.ts";
import { jsonKind, packBody, unpackBody } from "../../../sharding/shard/rpc/group_calls.ts";
import { clusterVersion } from "../../../sharding/cluster/cluster_version.ts";
import {
  checkIntroduction,
  type JoinFacts,
  type JoinQuestion,
  type KeyChallenge,
  type MembershipGrant,
  whyTooOld,
} from "../../../sharding/cluster/bootstrap/introduction.ts";
import { idsCalled, isThread } from "../../../sharding/cluster/state/machines.ts";
import {
  type NodeSettings,
  type OwnSettingsSource,
  reportedSettings,
} from "../../../sharding/cluster/state/member_settings.ts";
import { fingerprintKeyOf } from "../../../sharding/cluster/settings_reporter.ts";
import { isPlaceOf, memberOfId, memberOfName } from "../../../sharding/cluster/state/meta_state.ts";
import { type ClusterParts, proposeMeta, shardInNeedOf } from "../../../sharding/cluster/parts.ts";
import { goneFrom } from "../../../sharding/cluster/peer_book.ts";
import { layoutFrom } from "../../../sharding/cluster/state/shard_layout.ts";
import { shardIdOf } from "../../../sharding/cluster/state/shards_state.ts";
import { checkMembersTable } from "./bootstrap.ts";

/** What the admission of a new member uses. */
export type JoinParts = ClusterParts & {
  readonly ownSettings?: OwnSettingsSource;
  /** Returns the reason if this node admits no new member or data thread. */
  readonly whyJoinRefused?: (facts: JoinFacts) => string | undefined;
};

const joinKind = jsonKind<JoinQuestion, MembershipGrant>("join");
const threadKind = jsonKind<JoinQuestion, MembershipGrant>("join_thread");

const joinMsMax = 15_000;

/** Answers requests to join. @param removal Says why this node is no longer a member, if so. */
export function serveJoins(parts: JoinParts, removal: () => string | undefined): void {
  const { channel, calls, metaGroup } = parts;
  channel.onAsk("join", (body) => forwardJoin(parts, unpackBody(body), removal()));
  for (const kind of [joinKind, threadKind]) {
    calls.handle(kind, metaGroup, (who, { deadlineMs }) => addMember(parts, who, deadlineMs));
  }
}

async function forwardJoin(
  parts: JoinParts,
  asked: JoinQuestion,
  removal: string | undefined,
): Promise<Uint8Array> {
  const who = checkIntroduction(asked);
  if (removal !== undefined) {
    throw new PeerCallError("refused", `${removal} itself: join through another one`);
  }
  const { calls, metaGroup: group, clock, machine: { state }, identity } = parts;
  const { settings } = asked;
  const fingerprintKey = fingerprintKeyOf(state, identity);
  if (settings !== undefined && asked.fingerprintKey !== fingerprintKey) {
    return packBody({ fingerprintKey } satisfies KeyChallenge);
  }
  const refusal = parts.whyJoinRefused?.({
    isThread: isThread(who),
    hasApiTokens: state.access?.isClosed === true,
    newcomer: settings && { name: who.name, role: who.role, settings },
    members: memberSettings(parts, fingerprintKey).filter(({ name }) => name !== who.name),
    state,
  });
  if (refusal !== undefined) throw new PeerCallError("refused", refusal);
  const { protocolVersion, hasThreads } = asked;
  const question = { ...who, protocolVersion, hasThreads };
  const deadlineMs = clock.monotonicMs() + joinMsMax;
  const call = { kind: isThread(who) ? threadKind : joinKind, group, question };
  // The same nonce gets the same place.
  return packBody(await calls.atLeader(call, { deadlineMs, effect: "idempotent" }));
}

/** This node's current values replace its report, which it does not have before version 20. */
function memberSettings(parts: JoinParts, fingerprintKey: string): readonly NodeSettings[] {
  const { machine: { state }, identity: { nodeName: name, role }, who, ownSettings } = parts;
  const reports = reportedSettings(state);
  const settings = isThread(who) ? undefined : ownSettings?.(fingerprintKey);
  if (settings === undefined) return reports;
  return [{ name, role, settings }, ...reports.filter((one) => one.name !== name)];
}

/** Adds a node. @throws {PeerCallError} `refused` if a living member has its name. */
async function addMember(
  parts: JoinParts,
  asked: JoinQuestion,
  deadlineMs: number,
): Promise<MembershipGrant> {
  checkMembersTable(parts);
  const { machine, identity, channel } = parts;
  const who = checkIntroduction(asked);
  const tooOld = whyTooOld({ ...who, protocolMax: asked.protocolVersion }, clusterVersion(parts));
  if (tooOld !== undefined) throw new PeerCallError("refused", tooOld);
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
  const arrival = { who: { ...who, role }, goneIds, protocol: asked.protocolVersion };
  const outcome = await proposeMeta(
    parts,
    { kind, ...arrival, replacedId, lostIds },
    { deadlineMs },
  );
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
    finalizedProtocol: clusterVersion(parts),
    ...layoutFrom(identity),
  };
}
