/**
 * Start, counts and state texts of a random run.
 *
 * @module
 */
import type { NodeId } from "../../../consensus/raft/types.ts";
import type { Member } from "./random_member.ts";

/** Kinds of members at the start. */
export interface ClusterShape {
  readonly voters: readonly NodeId[];
  readonly learners: readonly NodeId[];
  readonly witnesses: readonly NodeId[];
  readonly nodeCount: number;
}

/** Counts of events, to find a run that tested nothing. */
export interface RunCounts {
  elections: number;
  committed: number;
  reads: number;
  leaseReads: number;
  lostReads: number;
  changes: number;
  transfers: number;
  crashes: number;
  refusals: number;
  installs: number;
  quiets: number;
}

/** Returns counts of zero. */
export function noCounts(): RunCounts {
  return {
    elections: 0,
    committed: 0,
    reads: 0,
    leaseReads: 0,
    lostReads: 0,
    changes: 0,
    transfers: 0,
    crashes: 0,
    refusals: 0,
    installs: 0,
    quiets: 0,
  };
}

/** Returns the state of all members, a line for each. */
export function describe(members: readonly Member[]): string {
  return members.map(({ id, node, appliedIndex, log, offer }) => {
    const { voters, votersOutgoing, learners } = node.membership;
    const progress = node.followers().map((one) => `${one.nodeId}:${one.state}:${one.matchIndex}`);
    return `\n  ${id} ${node.role} term ${node.term} leader ${node.leaderId} ` +
      `log ${log.base.index}..${node.lastIndex} commit ${node.commitIndex} ` +
      `applied ${appliedIndex} quiet ${node.isQuiet} [${voters}]/[${votersOutgoing}] ` +
      `learners [${learners}] offer ${offer?.index} ${progress} (${node.why})`;
  }).join("");
}
