/**
 * Chooses voters by zone, as pure functions, for the groups that every data node belongs to.
 *
 * Every data node and witness votes, unless one zone has half of the votes or more, and the group would survive the
 * loss of any zone if that one had fewer. That zone then keeps one vote less than all other zones together, which is
 * the largest such set. Its other data nodes are **reserves**: Raft learners that take over a vote when needed.
 *
 * Invariant: the choice is a fixed point. Once the chosen nodes vote, the same facts choose them again.
 *
 * @module
 */
import type { NodeId } from "../../consensus/mod.ts";

/** A data node or a witness. */
export interface VoterCandidate {
  readonly nodeId: NodeId;
  /** Empty for none. Such a node is a zone of its own. */
  readonly zone: string;
  readonly isWitness: boolean;
  readonly isVoter: boolean;
  /** False for a voter that has long been unreachable, and for any other node that could not vote right now. */
  readonly isAvailable: boolean;
}

/** The facts for a choice. */
export interface VoterInput {
  /** Within a zone, earlier ones are preferred. */
  readonly candidates: readonly VoterCandidate[];
  /** Zone tolerance is not bought with fewer voters than this. */
  readonly voterCountMin: number;
}

/** Returns the nodes that are to vote, in rising order, or `undefined` if all are. */
export function chooseVoters({ candidates, voterCountMin }: VoterInput): NodeId[] | undefined {
  const intended = zoneTolerant(candidates, voterCountMin);
  if (intended === undefined || intended.length === candidates.length) return undefined;
  const available = candidates.filter(({ isAvailable }) => isAvailable);
  // An unavailable voter keeps its vote if nobody can take it: it may return.
  const kept = candidates.filter(({ isVoter, isAvailable }) => isVoter && !isAvailable)
    .slice(0, Math.max(0, intended.length - available.length));
  const chosen = zoneTolerant(available, voterCountMin) ?? [...available, ...kept];
  return chosen.map(({ nodeId }) => nodeId).sort((left, right) => left - right);
}

/** Returns the largest set that includes all witnesses and survives the loss of any zone, if there is one. */
function zoneTolerant(
  candidates: readonly VoterCandidate[],
  countMin: number,
): readonly VoterCandidate[] | undefined {
  const [largest = []] = zonesOf(candidates).sort((left, right) => right.length - left.length);
  const otherCount = candidates.length - largest.length;
  const surplusCount = largest.length - otherCount + 1;
  const reserves = surplusCount > 0
    ? largest.filter(({ isWitness }) => !isWitness).slice(-surplusCount)
    : [];
  const voters = candidates.filter((candidate) => !reserves.includes(candidate));
  const dataCountOf = (some: readonly VoterCandidate[]) =>
    some.filter(({ isWitness }) => !isWitness).length;
  const isTolerant = zonesOf(voters).every((zone) =>
    zone.length * 2 < voters.length && dataCountOf(zone) < dataCountOf(voters)
  );
  return isTolerant && voters.length >= countMin ? voters : undefined;
}

function zonesOf(candidates: readonly VoterCandidate[]): VoterCandidate[][] {
  return [...Map.groupBy(candidates, ({ zone, nodeId }) => zone || nodeId).values()];
}
