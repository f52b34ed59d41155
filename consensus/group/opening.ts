/**
 * Opens the core of a group: compares its log with its machine, and makes the first membership durable.
 *
 * @module
 */
import { ConsensusError } from "../errors.ts";
import type { NodeLog } from "../log/node_log.ts";
import { initialMembership as orderedMembership } from "../raft/membership.ts";
import { RaftNode } from "../raft/raft_node.ts";
import type { StoredLog } from "../raft/ready.ts";
import type { EntryId, Membership, NodeId } from "../raft/types.ts";
import type { RaftGroupOptions } from "./options.ts";
import { raftGroupOptions } from "./options.ts";
import type { GroupHostConfig } from "./state.ts";
import type { StateMachine } from "./state_machine.ts";
import { WitnessMachine } from "./witness_machine.ts";

/** Bound of the cache if there are no followers: entries that live long only burden the garbage collector. */
const aloneCacheSizeBytes = 262_144;

/** A group to be opened. */
export interface GroupConfig<Result> {
  readonly groupId: number;
  /** A `WitnessMachine` makes this member a witness. */
  readonly machine: StateMachine<Result>;
  /** The founders, the same on every member; undefined on a member that joins later. */
  readonly initialMembership?: Membership;
  /** Set if this node may have been a member before, with another log: an entry that was committed without it. */
  readonly floor?: EntryId;
}

/** The core of a group, and the options that hold for it. */
export interface OpenedCore {
  readonly node: RaftNode;
  readonly options: RaftGroupOptions;
}

/**
 * Opens a core over what its log and its machine hold.
 *
 * @throws {ConsensusError} `corruption` if log and machine do not belong together; `disk_full`,
 * `outcome_unknown`.
 */
export async function openCore<Result>(
  host: GroupHostConfig,
  config: GroupConfig<Result>,
): Promise<OpenedCore> {
  const { nodeId, log, clock, random } = host;
  const { groupId, machine, initialMembership } = config;
  const given = raftGroupOptions(host.options);
  // An entry has to fit what the log takes at once.
  const roomBytes = log.payloadSizeBytesMax - machine.headerSizeBytes - 4;
  const options = {
    ...given,
    proposalSizeBytesMax: Math.min(given.proposalSizeBytesMax, roomBytes),
    entrySizeBytesMax: Math.min(given.entrySizeBytesMax, roomBytes),
  };
  const isWitness = machine instanceof WitnessMachine;
  const applied = { index: machine.appliedIndex, term: machine.appliedTerm };
  // A witness has no data that could lag behind its log.
  if (isWitness) log.adoptBase(groupId, { index: Infinity, term: 0 });
  // Before anything is written: a base record at the machine's index would hide a log that lost its end.
  else matchLog(log, groupId, applied);
  if (log.storedLog(groupId).memberships.length === 0 && initialMembership !== undefined) {
    const membership = orderedMembership(initialMembership);
    await log.append([{ kind: "base", groupId, ...applied, membership }]);
    log.adoptBase(groupId, applied);
  }
  const stored = log.storedLog(groupId);
  if (isWitness) machine.stand(stored.base);
  checkTogether(log, groupId, machine.appliedIndex);
  const node = new RaftNode({
    id: nodeId,
    isWitness,
    log: stored,
    appliedIndex: machine.appliedIndex,
    floor: config.floor,
    cacheBudget: host.cacheBudget,
    syncMs: () => log.syncLatency.expectedMs,
    random: random.fork(`group ${groupId}`),
    nowMs: clock.monotonicMs(),
    options: isAlone(stored, nodeId)
      ? { ...options, cacheSizeBytes: Math.min(options.cacheSizeBytes, aloneCacheSizeBytes) }
      : options,
  });
  return { node, options };
}

function isAlone(stored: StoredLog, nodeId: NodeId): boolean {
  const membership = stored.memberships.at(-1)?.membership;
  if (membership === undefined) return false;
  const { voters, votersOutgoing, learners } = membership;
  return voters[0] === nodeId && voters.length + votersOutgoing.length + learners.length === 1;
}

/**
 * Returns a group's log with the base that its machine has reached.
 *
 * @param applied The last entry that the machine has made durable.
 * @throws {ConsensusError} `corruption` if log and machine do not belong together.
 */
export function matchLog(log: NodeLog, groupId: number, applied: EntryId): StoredLog {
  log.adoptBase(groupId, applied);
  checkTogether(log, groupId, applied.index);
  return log.storedLog(groupId);
}

/** Checks that the log holds all entries that the machine lacks, and has lost none. */
function checkTogether(log: NodeLog, groupId: number, appliedIndex: number): void {
  const { base, lastIndex, hardState } = log.storedLog(groupId);
  const fail = (found: string) =>
    new ConsensusError(
      "corruption",
      `Cannot open group ${groupId}: its applied index is ${appliedIndex}, ${found}`,
    );
  if (hardState === undefined && appliedIndex > 0) {
    throw fail("and the log has no hard state of it");
  }
  if (base.index > appliedIndex) throw fail(`and its log begins at ${base.index + 1}`);
  if (lastIndex < appliedIndex) throw fail(`and its log ends at ${lastIndex}`);
  if (hardState !== undefined && Math.max(lastIndex, appliedIndex) < hardState.commit) {
    throw fail(`its log ends at ${lastIndex}, and ${hardState.commit} was committed`);
  }
}
