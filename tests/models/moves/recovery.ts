/**
 * A model of forced recovery from a lost quorum (`sharding/placement/shard_recovery.ts`). It
 * selects the survivor with the real code. Recovery may start at any time, needed or not, and the
 * lost nodes keep running and reach everyone.
 *
 * The new leader must have every entry that a survivor knows to be committed, and all committed
 * entries if the survivors are a majority. Every run ends with one log on all survivors.
 *
 * Witnesses, wiped replicas, crashes, a second recovery and deciding whether one is needed are left
 * to `tests/sharding/placement/shard_recovery_test.ts`.
 *
 * @module
 */
import { heirsOf, type Survivor } from "../../../sharding/cluster/state/survivors.ts";
import type { Model, Step } from "../shards/explore.ts";
import {
  has,
  idsOf,
  isQuorum,
  letters,
  Log,
  membersOf,
  type Nodes,
  nodesOf,
  textOf,
  votersOf,
} from "./log.ts";

/** A group whose leader is a, and the nodes that are given up. */
export interface Loss {
  readonly voters: string;
  readonly learners?: string;
  readonly lost: string;
  /** The voters to which a leader may change. */
  readonly next?: string;
  readonly electionCountMax: number;
  readonly writeCountMax: number;
  /** Set if the survivors are a majority. */
  readonly losesNothing?: boolean;
}

export type Slip = "no_fence" | "no_leap" | "last_term_alone" | "any_survivor";

interface Replica {
  readonly term: number;
  readonly log: Log;
  readonly commitIndex: number;
  readonly isLeader: boolean;
  readonly floorTerm: number;
  /** Its answer to the meta leader. */
  readonly told?: Pick<Replica, "log" | "commitIndex">;
}

interface State {
  readonly replicas: readonly Replica[];
  /** That of the recovery; 0 before the order. */
  readonly term: number;
  readonly heir?: number;
  readonly electionCount: number;
  readonly writeCount: number;
}

type Move = readonly [label: string, state: State, isSure?: boolean];

const leap = 10;

/** Returns the machine of a loss, with a mistake if one is named. */
export function recovery(loss: Loss, slip?: Slip): Model<State> {
  const first = {
    voters: nodesOf(loss.voters),
    outgoing: 0,
    learners: nodesOf(loss.learners ?? ""),
  };
  const log = new Log().with(1, first);
  const left = membersOf(first) & ~nodesOf(loss.lost);
  const replicas = idsOf(membersOf(first)).map((id) => (
    { term: 1, log, commitIndex: 1, isLeader: id === 0, floorTerm: 0 }
  ));
  return {
    initial: { replicas, term: 0, electionCount: 0, writeCount: 0 },
    nameOf: ({ replicas, term, heir, electionCount, writeCount }) =>
      `${term} ${heir} ${electionCount} ${writeCount} ` +
      replicas.map((one) =>
        `${one.term} ${one.log.id} ${one.commitIndex} ${+one.isLeader} ${one.floorTerm} ` +
        `${one.told?.log.id} ${one.told?.commitIndex}`
      ),
    steps: (state) =>
      [...raftMoves(state, loss), ...recoveryMoves(state, left, slip)].map((
        [label, next, isSure],
      ): Step<State> => (
        { label, state: next, isChance: !isSure, violation: violationOf(next, left, loss) }
      )),
    isFinished: ({ replicas, heir }) =>
      heir !== undefined && replicas[heir].isLeader &&
      idsOf(left).every((id) => replicas[id].log === replicas[heir].log),
    judge: () => undefined,
  };
}

/** Only the steps of the heir are sure to come. */
function* raftMoves(state: State, loss: Loss): Generator<Move> {
  const { replicas, electionCount, writeCount } = state;
  for (const [id, own] of replicas.entries()) {
    const { term, log, commitIndex } = own;
    const { membership } = log;
    const name = letters[id];
    const isOld = id !== state.heir || log.term < state.term;
    // A leader that was replaced may hear of it, and stand again.
    const isFree = !own.isLeader || term <= electionCount;
    const mayStand = has(votersOf(membership), id) && log.term >= own.floorTerm;
    if (isOld && isFree && mayStand && electionCount < loss.electionCountMax) {
      for (let votes = 0; votes < 1 << replicas.length; votes++) {
        const grants = (voter: number) =>
          has(votersOf(membership), voter) && !log.isBehind(replicas[voter].log) &&
          log.term >= replicas[voter].floorTerm && replicas[voter].term < electionCount + 2;
        if (!has(votes, id) || !isQuorum(membership, votes) || !idsOf(votes).every(grants)) {
          continue;
        }
        const next = electionCount + 2;
        const voted = replicas.map((one, voter) =>
          has(votes, voter) ? { ...one, term: next, isLeader: voter === id } : one
        );
        yield [
          `${textOf(votes)} elect ${name} in term ${next}`,
          changed({ ...state, replicas: voted, electionCount: next - 1 }, id, {
            log: log.with(next),
          }),
        ];
      }
    }
    if (!own.isLeader) continue;
    if (isOld && writeCount < loss.writeCountMax) {
      const counted = { ...state, writeCount: writeCount + 1 };
      yield [`${name} writes`, changed(counted, id, { log: log.with(term) })];
    }
    const voters = nodesOf(loss.next ?? loss.voters);
    const isSettled = log.membershipIndex <= commitIndex && log.upTo(commitIndex).term === term;
    if (isOld && isSettled && (membership.voters !== voters || membership.outgoing !== 0)) {
      const outgoing = membership.outgoing === 0 ? membership.voters : 0;
      const next = log.with(term, { voters, outgoing, learners: 0 });
      yield [`${name} changes the voters`, changed(state, id, { log: next })];
    }
    const hears = (other: Replica) => term >= other.term && term >= other.floorTerm;
    const holders = idsOf(membersOf(membership))
      .filter((other) => replicas[other].term === term && replicas[other].log.has(log));
    const nodes = holders.reduce((all, other) => all | 1 << other, 0);
    if (commitIndex < log.index && isQuorum(membership, nodes)) {
      yield [`${name} commits`, changed(state, id, { commitIndex: log.index })];
    }
    for (const other of idsOf(membersOf(membership) & ~(1 << id))) {
      const follower = replicas[other];
      const shared = log.sharedIndex(follower.log);
      const index = Math.min(shared + 1, log.index);
      const known = Math.max(follower.commitIndex, Math.min(commitIndex, index));
      if (!hears(follower) || (index === shared && known === follower.commitIndex)) continue;
      const taken = index === shared ? follower.log : log.upTo(index);
      yield [
        `${letters[other]} takes entry ${index} of ${name}`,
        changed(state, other, { term, log: taken, commitIndex: known, isLeader: false }),
        !isOld,
      ];
    }
  }
}

function* recoveryMoves(state: State, left: Nodes, slip?: Slip): Generator<Move> {
  const { replicas, term, heir } = state;
  if (term === 0) {
    const last = Math.max(...idsOf(left).map((id) => replicas[id].term));
    return yield ["give up", { ...state, term: slip === "no_leap" ? last + 1 : leap }, true];
  }
  const silent = idsOf(left).filter((id) => replicas[id].told === undefined);
  for (const id of silent) {
    const { log, commitIndex } = replicas[id];
    const fenced = slip === "no_fence" ? {} : { floorTerm: term, isLeader: false };
    const told = { log, commitIndex };
    yield [`${letters[id]} is fenced`, changed(state, id, { ...fenced, told }), true];
  }
  if (silent.length > 0) return;
  if (heir === undefined) {
    const survivors = idsOf(left).map((id) => survivorOf(id, replicas[id], slip));
    const heirs = heirsOf(slip === "any_survivor" ? survivors.slice(-1) : survivors, undefined);
    if (typeof heirs === "string") return;
    const { nodeId } = heirs.log;
    return yield [`${letters[nodeId]} is chosen`, { ...state, heir: nodeId }, true];
  }
  const { log, isLeader } = replicas[heir];
  const alone = { voters: 1 << heir, outgoing: 0, learners: 0 };
  if (log.term < term) {
    const entry = { term, floorTerm: term, isLeader: false, log: log.with(term, alone) };
    yield ["it takes over", changed(state, heir, entry), true];
  } else if (!isLeader && log.membership.voters === alone.voters) {
    const next = log.with(term + 1, { ...alone, learners: left & ~alone.voters });
    const elected = { term: term + 1, isLeader: true, log: next, commitIndex: next.index };
    yield ["it is elected, and adds the others", changed(state, heir, elected), true];
  }
}

function violationOf({ replicas, heir, term }: State, left: Nodes, loss: Loss): string | undefined {
  const leader = heir === undefined ? undefined : replicas[heir];
  if (leader?.isLeader !== true || leader.term <= term) return undefined;
  for (const [id, { log, commitIndex }] of replicas.entries()) {
    if (leader.log.has(log.upTo(commitIndex))) continue;
    if (has(left, id)) return "a survivor has applied what the shard lacks";
    if (loss.losesNothing) return "a majority loses a committed entry";
  }
  return undefined;
}

function survivorOf(nodeId: number, replica: Replica, slip?: Slip): Survivor {
  const { log, commitIndex: known } = replica.told ?? replica;
  const commitIndex = slip === "last_term_alone" ? 1 : known;
  const entries = Array.from({ length: log.index + 1 }, (_, index) => log.upTo(index));
  return {
    nodeId,
    groupId: 2,
    term: replica.term,
    baseIndex: 0,
    committed: entries[commitIndex],
    tail: entries.filter(({ term, index }) =>
      index > commitIndex && entries[index + 1]?.term !== term
    ),
    membership: { voters: [], votersOutgoing: [], learners: [], witnesses: [] },
    isStored: true,
    data: { isWhole: true, lastVersion: 0 },
  };
}

function changed(state: State, id: number, change: Partial<Replica>): State {
  return { ...state, replicas: state.replicas.with(id, { ...state.replicas[id], ...change }) };
}
