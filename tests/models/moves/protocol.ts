/**
 * A model of replica moves (`sharding/cluster/state/placement_state.ts`,
 * `sharding/placement/admission.ts`), explored exhaustively. It includes joint consensus (`log.ts`)
 * and nodes that wipe a replica and receive it again under the same ID. `scenarios.ts` has the
 * scenarios and mutants.
 *
 * Views and messages have no state. A node may act on any meta state from the revision in its
 * `NODE` on. Any part of a leader's log may reach a follower, or its next replica, at any later
 * time. Responses take effect immediately, since nobody has to act on them. Only the steps of the
 * current leader, and those that use the newest view, are guaranteed to happen.
 *
 * Properties:
 * - A term has at most one leader, and every later leader has all committed entries.
 * - No node wipes its replica while in a membership that is or may yet be committed.
 * - No heartbeat reports a commit beyond a replica's log, except in the term of its floor.
 * - Two threads of a machine never vote in the same half of a membership.
 * - Every run ends with exactly the desired nodes as voters, each with the complete log.
 *
 * Omitted: more than four nodes (the round before `placed` is one step, exact for three voters);
 * Pre-Vote, leases, transfers, snapshots, witnesses and reads; unsynced writes; the delay between
 * recording and performing a wipe; adding one node while moving another; several shards; node
 * removal. A late acknowledgement from an earlier replica acts like `progress_kept`: the follower
 * stalls, but nothing is lost.
 *
 * Two rules follow from the model:
 * - A leader keeps sending to a removed follower, whose old log may extend beyond the floor. The
 *   next replica must ignore those commit indexes throughout the floor's term, or it exits with
 *   `lost_entries`.
 * - A leader with a stale view may remove desired voters even after `placed`, so leaders must add
 *   them back when no move is in progress too.
 *
 * @module
 */
import type { Model, Step } from "../shards/explore.ts";
import {
  has,
  idsOf,
  isQuorum,
  letters,
  Log,
  type Membership,
  membersOf,
  type Nodes,
  nodesOf,
  textOf,
  votersOf,
} from "./log.ts";
import type { Mistake, Scenario } from "./scenarios.ts";

interface Floor {
  readonly term: number;
  readonly index: number;
}

/** A state of the meta group. Its place among all is its revision. */
interface Meta {
  readonly phase: "no placement" | "moving" | "placed";
  readonly nodes: Nodes;
  readonly holders: Nodes;
  readonly floor: Floor;
}

interface Replica {
  readonly term: number;
  readonly hasVoted: boolean;
  readonly isCandidate: boolean;
  readonly log: Log;
  readonly floor: Floor;
}

/** All that the leader of a term has done. It stays, as its messages may still be on their way. */
interface Reign {
  readonly term: number;
  readonly leader: number;
  readonly log: Log;
  readonly startIndex: number;
  /** 0 until an entry of the own term is committed. */
  readonly commitIndex: number;
  /** All that were members in this term: a leader goes on sending to those it has removed. */
  readonly followers: Nodes;
  /** Progress of each node; undefined once the leader has stepped down. */
  readonly matches?: readonly number[];
}

/** A learner that a leader is about to add. */
interface Addition {
  readonly term: number;
  readonly id: number;
  readonly revision: number;
  readonly isConfirmed: boolean;
}

/** Votes in an election that is not won. They may reach a later replica of the candidate. */
interface Ballot {
  readonly term: number;
  readonly candidate: number;
  readonly votes: Nodes;
}

interface State {
  readonly metas: readonly Meta[];
  /** Each `placed` that is on its way. */
  readonly proposals: readonly { readonly revision: number; readonly floor: Floor }[];
  /** The revision in the file `NODE` of each node. */
  readonly noted: readonly number[];
  readonly replicas: readonly (Replica | undefined)[];
  readonly additions: readonly (Addition | undefined)[];
  /** In the order of their terms. */
  readonly reigns: readonly Reign[];
  readonly ballots: readonly Ballot[];
  readonly wishCount: number;
  readonly electionCount: number;
  readonly writeCount: number;
  readonly undoCount: number;
}

interface Setting extends Scenario {
  readonly mistake?: Mistake;
  readonly empty: Log;
}

type Move = readonly [label: string, change: Partial<State>, isSure?: boolean, violation?: string];

const noFloor: Floor = { term: 0, index: 0 };

/** Returns the machine of a scenario, with a mistake if one is named. */
export function protocol(scenario: Scenario, mistake?: Mistake): Model<State> {
  const setting = { ...scenario, mistake, empty: new Log() };
  return {
    initial: initialOf(setting),
    nameOf,
    steps(state) {
      const steps: Step<State>[] = [];
      for (const moves of [metaMoves, nodeMoves, leaderMoves, appendMoves, electionMoves]) {
        for (const [label, change, isSure, found] of moves(state, setting)) {
          const next = { ...state, ...change };
          if (mistake !== "add_in_any_term") next.additions = additionsOf(next);
          const violation = violationOf(next, setting) ?? found;
          steps.push({ label, state: next, isChance: !isSure, violation });
        }
      }
      return steps;
    },
    isFinished(state) {
      const { phase, nodes } = state.metas[state.metas.length - 1];
      const reign = presentReign(state);
      return phase !== "moving" && reign !== undefined && isSettled(reign) &&
        isJust(reign.log.membership, nodes) &&
        state.replicas.every((replica, id) =>
          replica?.log === (has(nodes, id) ? reign.log : undefined)
        );
    },
    judge: () => undefined,
  };
}

/** Node a leads in term 1, and all founders have its first entry. */
function initialOf({ founders, wishes, empty }: Setting): State {
  const nodes = nodesOf(founders);
  const ids = idsOf(nodesOf(founders + wishes.join("")));
  const log = empty.with(1, { voters: nodes, outgoing: 0, learners: 0 });
  const replica = { term: 1, hasVoted: true, isCandidate: false, log, floor: noFloor };
  const matches = ids.map((id) => id > 0 && has(nodes, id) ? 1 : 0);
  return {
    metas: [{ phase: "no placement", nodes, holders: nodes, floor: noFloor }],
    proposals: [],
    noted: ids.map(() => 0),
    replicas: ids.map((id) => has(nodes, id) ? replica : undefined),
    additions: ids.map(() => undefined),
    reigns: [{ term: 1, leader: 0, log, startIndex: 1, commitIndex: 1, followers: nodes, matches }],
    ballots: [],
    wishCount: 0,
    electionCount: 0,
    writeCount: 0,
    undoCount: 0,
  };
}

/** A node joins, `place` and `placed`. */
function* metaMoves(state: State, { wishes, mistake }: Setting): Generator<Move> {
  const { metas, proposals, wishCount } = state;
  const meta = metas[metas.length - 1];
  // A proposal of an older revision changes nothing, so it is forgotten.
  const left = mistake === "placed_any_revision" ? proposals : [];
  const wish = wishes.at(wishCount);
  if (wish !== undefined) {
    const holders = meta.holders | nodesOf(wish);
    const isJoin = wish.startsWith("+");
    const floor = mistake === "place_drops_floor" ? noFloor : meta.floor;
    const next: Meta = isJoin
      ? { ...meta, nodes: holders, holders }
      : { phase: "moving", nodes: nodesOf(wish), holders, floor };
    const change = { metas: [...metas, next], proposals: left, wishCount: wishCount + 1 };
    yield [`revision ${metas.length}: ${isJoin ? "join" : "place"} ${wish}`, change];
  }
  for (const proposal of proposals) {
    const { revision, floor } = proposal;
    yield [`revision ${metas.length}: placed(${revision}), floor ${floor.term}:${floor.index}`, {
      metas: [...metas, { ...meta, phase: "placed", holders: meta.nodes, floor }],
      proposals: left.filter((other) => other !== proposal),
    }, true];
  }
}

/** A node opens or wipes its replica. It confirms nothing between note and wipe, so they are one step. */
function* nodeMoves(state: State, { mistake, empty }: Setting): Generator<Move> {
  const { metas, noted, replicas } = state;
  for (const [id, replica] of replicas.entries()) {
    for (let view = mistake === "old_view" ? 0 : noted[id]; view < metas.length; view++) {
      const { holders, floor } = metas[view];
      if (has(holders, id) === (replica !== undefined)) continue;
      const opened = { term: 0, hasVoted: false, isCandidate: false, log: empty, floor };
      const change = {
        ...withReplica(state, id, replica === undefined ? opened : undefined),
        noted: noted.with(id, view),
      };
      const label = `${letters[id]} ${replica === undefined ? "opens" : "wipes"} by view ${view}`;
      const isWrong = replica !== undefined && isNeeded(state, id);
      yield [label, change, view === metas.length - 1, isWrong ? "a member wipes" : undefined];
    }
  }
}

/** Everything that a leader begins, whether it has been replaced or not. */
function* leaderMoves(state: State, setting: Setting): Generator<Move> {
  const present = presentReign(state);
  for (const reign of state.reigns) {
    if (reign.matches === undefined) continue;
    for (const moves of [raftMoves, additionMoves, changeMoves, placedMoves]) {
      for (const [label, change, isSure] of moves(state, reign, setting)) {
        const name = `${letters[reign.leader]} in term ${reign.term}`;
        yield [`${name} ${label}`, change, isSure && reign === present];
      }
    }
  }
}

function* raftMoves(state: State, reign: Reign, { writeCountMax = 0 }: Setting): Generator<Move> {
  const { membership, membershipIndex } = reign.log;
  if (state.writeCount < writeCountMax && has(votersOf(membership), reign.leader)) {
    yield ["writes", { ...appended(state, reign), writeCount: state.writeCount + 1 }];
  }
  if (membership.outgoing !== 0 && membershipIndex <= reign.commitIndex) {
    yield ["ends the joint", appended(state, reign, { ...membership, outgoing: 0 }), true];
  }
}

/** Rule (a). The leader may give an addition up at any time: by any other step of the rules. */
function* additionMoves(state: State, reign: Reign, { mistake }: Setting): Generator<Move> {
  const { metas, additions, noted, replicas } = state;
  const { term, leader, log: { membership }, matches } = reign;
  const addition = additions[leader];
  const newest = metas.length - 1;
  const oldest = mistake === "no_fresh_read" ? noted[leader] : newest;
  for (let view = Math.max(oldest, (addition?.revision ?? -1) + 1); view <= newest; view++) {
    const { phase, nodes } = metas[view];
    if (phase === "placed" && mistake === "idle_once_placed") continue;
    const isConfirmed = phase === "no placement" || mistake === "no_confirmation";
    for (const id of idsOf(nodes & ~membersOf(membership))) {
      const asked = additions.with(leader, { term, id, revision: view, isConfirmed });
      yield [`wants ${letters[id]} by view ${view}`, { additions: asked }, true];
    }
  }
  if (addition === undefined) return;
  const { id, revision, isConfirmed } = addition;
  if (!isConfirmed) {
    if (replicas[id] === undefined || noted[id] < revision && mistake === "no_note_on_ask") return;
    return yield [`has the word of ${letters[id]}`, {
      additions: additions.with(leader, { ...addition, isConfirmed: true }),
      noted: mistake === "word_not_noted" ? noted : noted.with(id, Math.max(noted[id], revision)),
    }, true];
  }
  if (!isSettled(reign) || has(membersOf(membership), id)) return;
  const reset = mistake === "progress_kept" ? reign : { ...reign, matches: matches?.with(id, 0) };
  yield [`adds ${letters[id]}`, {
    ...appended(state, reset, { ...membership, learners: membership.learners | 1 << id }),
    additions: additions.with(leader, undefined),
  }, true];
}

/** Rule (b). A learner counts as caught up as soon as it has acknowledged anything. */
function* changeMoves(state: State, reign: Reign, setting: Setting): Generator<Move> {
  if (!isSettled(reign)) return;
  const { metas, noted, undoCount } = state;
  const { leader, log: { membership }, matches = [] } = reign;
  const { voters, learners } = membership;
  const { undoCountMax = 0, maySwap } = setting;
  const siblings = setting.mistake === "two_votes" ? 0 : nodesOf(setting.siblings ?? "");
  const wanted = metas[metas.length - 1].nodes;
  for (let view = noted[leader]; view < metas.length; view++) {
    const { nodes } = metas[view];
    const targets: [voters: Nodes, learners: Nodes][] = [];
    for (const id of idsOf(learners & nodes)) {
      if (matches[id] === 0) continue;
      const more = (has(siblings, id) ? voters & ~siblings : voters) | 1 << id;
      const isLast = (nodes & ~more) === 0;
      targets.push([maySwap && isLast ? nodes : more, learners & ~more]);
    }
    if ((learners & ~nodes) !== 0) targets.push([voters, learners & nodes]);
    if (voters !== nodes && (nodes & ~voters) === 0) targets.push([nodes, learners]);
    for (const [to, learners] of targets) {
      const isUndo = (membersOf(membership) & ~(to | learners) & wanted) !== 0;
      if (isUndo && undoCount === undoCountMax) continue;
      yield [`changes to ${textOf(to)}, learners ${textOf(learners) || "none"}, by view ${view}`, {
        ...appended(state, reign, { voters: to, outgoing: to === voters ? 0 : voters, learners }),
        additions: state.additions.with(leader, undefined),
        undoCount: undoCount + Number(isUndo),
      }, view === metas.length - 1];
    }
  }
}

/** Rule (c). With up to three voters one answer makes the quorum, so the round is one step. */
function* placedMoves(state: State, reign: Reign, { mistake }: Setting): Generator<Move> {
  const { metas, proposals, replicas, additions } = state;
  const { term, leader, log } = reign;
  const isEarly = mistake === "placed_before_commit" && reign.commitIndex === 0;
  const index = isEarly ? log.sharedIndex(committedLog(state)) : reign.commitIndex;
  if (index < log.membershipIndex && mistake !== "placed_in_change") return;
  const { membership } = log.upTo(index);
  const answers = nodesWith(replicas, (replica) => hears(replica, term, mistake));
  if (!isQuorum(membership, answers) && mistake !== "placed_no_quorum") return;
  // By an older view it would propose in vain.
  const view = metas.length - 1;
  if (metas[view].phase !== "moving" || !isJust(membership, metas[view].nodes)) return;
  const isSent = proposals.some(({ revision, floor }) =>
    revision === view && floor.term === term && floor.index === index
  );
  if (isSent) return;
  yield [`proposes placed(${view})`, {
    proposals: [...proposals, { revision: view, floor: { term, index } }],
    additions: mistake === "not_in_sequence" ? additions : additions.with(leader, undefined),
  }, true];
}

/** A follower takes entries. A leader sends nothing below its progress, but such appends may be late. */
function* appendMoves(state: State, { mistake }: Setting): Generator<Move> {
  const present = presentReign(state);
  for (const reign of state.reigns) {
    const { term, log, leader, followers, matches } = reign;
    for (const id of idsOf(followers & ~(1 << leader))) {
      const replica = state.replicas[id];
      if (replica === undefined || !hears(replica, term, mistake)) continue;
      const shared = log.sharedIndex(replica.log);
      const match = matches?.[id] ?? Infinity;
      const isSure = reign === present && has(membersOf(log.membership), id) && match <= shared;
      const first = shared === log.index && match < shared ? shared : shared + 1;
      for (let index = first; index <= log.index; index++) {
        const change = withReplica(state, id, {
          term,
          hasVoted: replica.hasVoted && replica.term === term,
          isCandidate: false,
          log: index > shared ? log.upTo(index) : replica.log,
          floor: replica.floor,
        });
        const acknowledged = { ...reign, matches: matches?.with(id, Math.max(match, index)) };
        const reigns = withReign(change.reigns, acknowledged);
        yield [
          `${letters[id]} takes up to ${index} in term ${term}`,
          { ...change, reigns },
          isSure,
        ];
      }
    }
  }
}

/** A node stands with the first vote that it gets: until then nobody knows of it. */
function* electionMoves(state: State, setting: Setting): Generator<Move> {
  const { replicas, reigns, ballots, electionCount } = state;
  const { electionCountMax = 0, mistake } = setting;
  const newTerm = Math.max(reigns[reigns.length - 1].term, ...ballots.map(({ term }) => term)) + 1;
  const isLed = presentReign(state) !== undefined;
  for (const [candidate, replica] of replicas.entries()) {
    if (replica === undefined) continue;
    const { log, floor } = replica;
    const name = letters[candidate];
    const others = votersOf(log.membership) & ~(1 << candidate);
    const willing = (term: number) =>
      others & nodesWith(replicas, (voter) => grants(voter, { term, log }, mistake));
    for (const id of replica.isCandidate ? idsOf(willing(replica.term)) : []) {
      const ballot = { term: replica.term, candidate, votes: 1 << id };
      yield [`${letters[id]} votes for ${name}`, voted(state, ballot)];
    }
    if (log.isBehind(floor) && mistake !== "stands_behind_floor") continue;
    // A removed voter may not know that its removal is committed.
    const isVoter = has(votersOf(log.membership), candidate);
    const { membership: before } = log.upTo(Math.max(log.membershipIndex - 1, 0));
    if (!isVoter && !has(votersOf(before), candidate)) continue;
    const own = 1 << candidate;
    const isOwed = !isLed && isQuorum(log.membership, own | willing(newTerm)) &&
      (isVoter || !committedLog(state).has(log.upTo(log.membershipIndex)));
    if (isOwed) {
      const ballot = { term: newTerm, candidate, votes: own | willing(newTerm) };
      yield [`${name} is elected in term ${newTerm}`, voted(state, ballot), true];
    }
    if (electionCount === electionCountMax) continue;
    for (let term = replica.term + 1; term <= newTerm; term++) {
      for (const id of isQuorum(log.membership, own) ? [candidate] : idsOf(willing(term))) {
        yield [`${name} stands in term ${term}, with the vote of ${letters[id]}`, {
          ...voted(state, { term, candidate, votes: own | 1 << id }),
          electionCount: electionCount + 1,
        }];
      }
    }
  }
}

function violationOf(
  { reigns, replicas }: State,
  { mistake, siblings = "" }: Setting,
): string | undefined {
  for (const [place, { term, log, commitIndex, matches }] of reigns.entries()) {
    if (idsOf(log.membership.voters & nodesOf(siblings)).length > 1) {
      return "a machine has two votes";
    }
    const committed = log.upTo(commitIndex);
    for (const later of reigns.slice(place + 1)) {
      if (later.term === term) return "two lead in one term";
      if (!later.log.has(committed)) return "a leader lacks a committed entry";
    }
    // `handleHeartbeat()` ends the process if it is told of a commit beyond its log.
    for (const [id, replica] of matches === undefined ? [] : replicas.entries()) {
      if (replica === undefined || term < Math.max(replica.term, replica.floor.term)) continue;
      if (Math.min(commitIndex, matches?.[id] ?? 0) <= replica.log.index) continue;
      const isExcused = mistake === "excused_behind_floor"
        ? replica.log.isBehind(replica.floor)
        : term === replica.floor.term && mistake !== "heartbeat_believed";
      if (!isExcused) return "a node ends with lost_entries";
    }
  }
  return undefined;
}

/** Tells whether a node is in the committed membership, or in one that may yet be committed. */
function isNeeded(state: State, id: number): boolean {
  const committed = committedLog(state);
  return state.reigns.some(({ log }) => {
    for (let index = committed.index; log.has(committed) && index <= log.index; index++) {
      if (has(membersOf(log.upTo(index).membership), id)) return true;
    }
    return false;
  });
}

function hears(replica: Replica, term: number, mistake?: Mistake): boolean {
  return term >= replica.term && (term >= replica.floor.term || mistake === "no_floor_on_terms");
}

function grants(voter: Replica, { term, log }: Pick<Replica, "term" | "log">, mistake?: Mistake) {
  if (!hears(voter, term, mistake) || voter.term === term && voter.hasVoted) return false;
  return !log.isBehind(voter.log) &&
    (!log.isBehind(voter.floor) || mistake === "no_floor_on_votes");
}

/** Casts votes. With a quorum the candidate leads. */
function voted(before: State, { term, candidate, votes }: Ballot): State {
  let state = before;
  for (const id of idsOf(votes)) {
    const voter = state.replicas[id];
    const cast = voter && { ...voter, term, hasVoted: true, isCandidate: id === candidate };
    state = { ...state, ...withReplica(state, id, cast) };
  }
  const earlier = state.ballots.find((one) => one.term === term && one.candidate === candidate);
  const ballots = state.ballots.filter((one) => one !== earlier);
  const all = votes | (earlier?.votes ?? 0);
  const replica = state.replicas[candidate];
  if (replica === undefined || !isQuorum(replica.log.membership, all)) {
    return { ...state, ballots: [...ballots, { term, candidate, votes: all }] };
  }
  const { log } = replica;
  const reign = {
    term,
    leader: candidate,
    log,
    startIndex: log.index + 1,
    commitIndex: 0,
    followers: 0,
    matches: state.replicas.map(() => 0),
  };
  const reigns = [...state.reigns, reign].sort((left, right) => left.term - right.term);
  return { ...state, ballots, ...appended({ ...state, reigns }, reign) };
}

/** Appends an entry to a leader's log. */
function appended(state: State, reign: Reign, membership?: Membership): Partial<State> {
  const log = reign.log.with(reign.term, membership);
  const replica = state.replicas[reign.leader];
  const followers = reign.followers | membersOf(log.membership);
  return {
    replicas: state.replicas.with(reign.leader, replica && { ...replica, log, isCandidate: false }),
    reigns: withReign(state.reigns, { ...reign, log, followers }),
  };
}

/** Commits what a quorum has. A leader steps down once its own removal is committed. */
function withReign(reigns: readonly Reign[], reign: Reign): readonly Reign[] {
  const { term, leader, log, startIndex, matches } = reign;
  if (matches === undefined) return reigns;
  let { commitIndex } = reign;
  for (let index = Math.max(commitIndex + 1, startIndex); index <= log.index; index++) {
    const holders = 1 << leader | nodesWith(matches, (match) => match >= index);
    if (isQuorum(log.membership, holders)) commitIndex = index;
  }
  const isOut = commitIndex >= log.membershipIndex && !has(votersOf(log.membership), leader);
  const next = { ...reign, commitIndex, matches: isOut ? undefined : matches };
  return reigns.map((other) => other.term === term && other.leader === leader ? next : other);
}

/** Replaces the replica of a node, which leads no more. */
function withReplica({ replicas, reigns }: State, id: number, replica?: Replica) {
  return {
    replicas: replicas.with(id, replica),
    reigns: reigns.map((reign) => reign.leader === id ? { ...reign, matches: undefined } : reign),
  };
}

/** Returns the additions of those that still lead in the term in which they began them. */
function additionsOf({ additions, reigns }: State): State["additions"] {
  return additions.map((addition) =>
    reigns.some(({ term, matches }) => term === addition?.term && matches) ? addition : undefined
  );
}

/** Returns the newest reign, if its leader leads and no member has a later term. */
function presentReign({ reigns, replicas }: State): Reign | undefined {
  const reign = reigns[reigns.length - 1];
  const ahead = nodesWith(replicas, ({ term }) => term > reign.term);
  return reign.matches && (ahead & membersOf(reign.log.membership)) === 0 ? reign : undefined;
}

function committedLog({ reigns }: State): Log {
  return reigns.map(({ log, commitIndex }) => log.upTo(commitIndex))
    .reduce((longest, log) => log.index > longest.index ? log : longest);
}

/** Tells whether a leader may change the membership. */
function isSettled({ log, commitIndex }: Reign): boolean {
  return log.membership.outgoing === 0 && log.membershipIndex <= commitIndex;
}

function isJust({ voters, outgoing, learners }: Membership, nodes: Nodes): boolean {
  return voters === nodes && outgoing === 0 && learners === 0;
}

function nodesWith<Item>(items: readonly (Item | undefined)[], test: (item: Item) => boolean) {
  let nodes: Nodes = 0;
  for (let id = 0; id < items.length; id++) {
    const item = items[id];
    if (item !== undefined && test(item)) nodes |= 1 << id;
  }
  return nodes;
}

/** Names a state by a character for each number: JSON takes several times as long. */
function nameOf(state: State): string {
  const { metas, proposals, reigns, ballots, noted, additions } = state;
  const codes = [state.wishCount, state.electionCount, state.writeCount, state.undoCount];
  codes.push(metas.length, proposals.length, reigns.length, ballots.length, ...noted);
  for (const { phase, nodes, holders, floor } of metas) {
    codes.push(phase.length, nodes, holders, floor.term, floor.index);
  }
  for (const { revision, floor } of proposals) codes.push(revision, floor.term, floor.index);
  for (const { term, candidate, votes } of ballots) codes.push(term, candidate, votes);
  for (const { leader, log, commitIndex, matches } of reigns) {
    codes.push(leader, log.id >> 8, log.id & 255, commitIndex, ...matches ?? [255]);
  }
  for (const one of additions) {
    codes.push(...one ? [one.id, one.revision, Number(one.isConfirmed)] : [255]);
  }
  for (const one of state.replicas) {
    if (one === undefined) codes.push(255);
    else {
      codes.push(one.term, Number(one.hasVoted), Number(one.isCandidate));
      codes.push(one.log.id >> 8, one.log.id & 255, one.floor.term, one.floor.index);
    }
  }
  return String.fromCharCode(...codes);
}
