/**
 * Asks the cluster whether it can do without the data of one member.
 *
 * A member with a damaged log must not vote with the rest of it, and comes back as a new member. Before it
 * puts its data aside it asks the leader of each group: does a quorum without this member answer, and has it
 * stored everything that is committed? Without a leader or such a quorum, the damaged data may be the last
 * copy.
 *
 * Invariant: the asking node takes part in no group until it has the answer. So no new entry can depend on
 * it.
 *
 * @module
 */
import {
  ConsensusError,
  type NodeId,
  PeerCallError,
  type PeerChannel,
} from "../../consensus/mod.ts";
import type { Clock } from "../../storage/env/mod.ts";
import { ShardError } from "../shard/model/errors.ts";
import { jsonKind, packBody, unpackBody } from "../shard/rpc/group_calls.ts";
import { memberOfId } from "../cluster/state/meta_state.ts";
import {
  type AdminGroup,
  type ClusterParts,
  knownGroupsOf,
  shardGroupsOf,
  shardsOf,
} from "../cluster/parts.ts";
import { idsOf, recordsOf } from "../cluster/state/shards_state.ts";

/** The member that wants to give up its data. */
export interface SpareRequest {
  readonly clusterId: string;
  readonly nodeId: NodeId;
}

/** Asks the leader of a group whether it can do without a member. It answers with the groups of all shards. */
const spareKind = jsonKind<NodeId, readonly number[] | null>("spare");
const answerMsMax = 4_000;
const askMsMax = 5_000;
const pauseMs = 150;

/**
 * Asks members until one says that the cluster does not need the data.
 *
 * @returns The reason if it needs the data, else `undefined`. @throws {ConsensusError} `stopped`.
 */
export async function askToBeSpared(
  config: { channel: PeerChannel; clock: Clock; closing?: AbortSignal },
  request: SpareRequest,
  options: { readonly addresses: readonly string[]; readonly deadlineMs: number },
): Promise<string | undefined> {
  const { channel, clock, closing } = config;
  const { addresses, deadlineMs } = options;
  let why = "no other member is known";
  while (addresses.length > 0) {
    for (const address of addresses) {
      try {
        const askDeadlineMs = clock.monotonicMs() + askMsMax;
        await channel.ask(address, "spare", packBody(request), { deadlineMs: askDeadlineMs });
        return undefined;
      } catch (error) {
        if (!(error instanceof ConsensusError) && !(error instanceof PeerCallError)) throw error;
        why = error.message;
      }
    }
    if (closing?.aborted === true) {
      throw new ConsensusError("stopped", "Cannot continue: the node is stopping");
    }
    if (clock.monotonicMs() >= deadlineMs) return why;
    await clock.sleep(pauseMs);
  }
  return why;
}

/** Answers on any member by asking the leaders of all groups. @throws {PeerCallError} if the data is needed. */
export async function answerSpare(parts: ClusterParts, body: Uint8Array): Promise<Uint8Array> {
  const { identity, machine, calls, clock } = parts;
  const { clusterId, nodeId } = unpackBody<SpareRequest>(body);
  if (clusterId !== identity.clusterId) {
    throw new PeerCallError("refused", `${identity.nodeName} is in another cluster`);
  }
  if (memberOfId(machine.state, nodeId) === undefined) {
    throw new PeerCallError("refused", `Node ${nodeId} is no longer a member`);
  }
  if (shardGroupsOf(parts).length === 0) {
    throw new PeerCallError("refused", `${identity.nodeName} does not know the shard leader`);
  }
  const deadlineMs = clock.monotonicMs() + answerMsMax;
  // All at once: each may wait for a follower.
  const groups = knownGroupsOf(parts);
  const [named] = await Promise.all(
    groups.map(async (group) => {
      try {
        const call = { kind: spareKind, group, question: nodeId };
        return await calls.atLeader(call, { deadlineMs, effect: "read" });
      } catch (error) {
        if (!(error instanceof ShardError)) throw error;
        throw new PeerCallError("refused", `Group ${group.groupId}: ${error.message}`);
      }
    }),
  );
  if (named?.some((groupId) => !idsOf(groups).includes(groupId))) {
    throw new PeerCallError("refused", `${identity.nodeName} does not know the newest shards yet`);
  }
  return packBody({});
}

/** Answers other nodes for a group, while this node leads it. */
export function serveSpare(parts: ClusterParts, group: AdminGroup): void {
  parts.calls.handle(spareKind, group, async (nodeId, options) => {
    await confirmSpared(parts, { group, nodeId }, options);
    return idsOf(recordsOf(shardsOf(parts)));
  });
}

/**
 * Resolves once a quorum without the member has all entries that are committed now.
 *
 * @throws {PeerCallError} `refused` after the deadline. @throws {ConsensusError}
 */
export async function confirmSpared(
  { identity, clock }: Pick<ClusterParts, "identity" | "clock">,
  { group, nodeId }: { readonly group: AdminGroup; readonly nodeId: NodeId },
  options: { readonly deadlineMs: number },
): Promise<void> {
  await group.confirmRead(options);
  const index = group.statistics().commitIndex;
  while (!hasWithout(group, { nodeId, index, leaderId: identity.nodeId })) {
    if (!group.isLeader || clock.monotonicMs() >= options.deadlineMs) {
      const why = `without node ${nodeId} no majority is known to have all committed entries`;
      throw new PeerCallError("refused", `Group ${group.groupId}: ${why}`);
    }
    await clock.sleep(pauseMs);
  }
}

/** Returns true if a quorum without the member has stored everything up to an entry. */
export function hasWithout(
  group: Pick<AdminGroup, "membership" | "followers">,
  { nodeId, index, leaderId }: { nodeId: NodeId; index: number; leaderId: NodeId },
): boolean {
  const { voters, votersOutgoing } = group.membership;
  const holders = new Set([leaderId]);
  for (const follower of group.followers()) {
    if (follower.matchIndex >= index) holders.add(follower.nodeId);
  }
  holders.delete(nodeId);
  return [voters, votersOutgoing].every((half) =>
    half.length === 0 || half.filter((voter) => holders.has(voter)).length * 2 > half.length
  );
}
