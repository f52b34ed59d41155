/**
 * A model of pipelined version requests (`sharding/cluster/oracle.ts`, `consensus/group/header_queue.ts`).
 *
 * One shard leader, on node 1, has several batches waiting for versions. Requests and responses are reordered or
 * lost. Node 0 is the oracle in term 1 and holds no lease. Node 2 may be elected in term 2 without its knowledge. A
 * reader draws a version from the newest oracle and asks the shard to close it.
 *
 * Properties of each entry's version:
 * - It exceeds that of the previous entry.
 * - It exceeds every version that was in use when its last command arrived.
 * - It exceeds the closed version.
 *
 * The model assumes Raft, and that a new oracle starts above every version of its predecessor. `../shards/` covers
 * changes of the shard's leader.
 *
 * @module
 */
import type { Model, Step } from "../shards/explore.ts";

export interface Scenario {
  /** Voters of the meta group, among the nodes 0 to 4. */
  readonly voters: readonly number[];
  readonly batchCount: number;
}

export type Mistake =
  | "order_unchecked"
  | "reader_waits_for_first"
  | "batch_grows"
  | "term_ignored"
  | "any_endorser";

interface Batch {
  readonly id: number;
  /** Largest version in use when its last command arrived. */
  floor: number;
  /** The term of node 1 when it sent the request. */
  term: number;
  phase: "sent" | "confirming" | "answered" | "lost";
  version: number;
}

interface State {
  /** Current term of each node. */
  terms: number[];
  isElected: boolean;
  /** Last version of the oracle of each term. */
  last: Record<number, number>;
  /** Largest version that an entry or the reader has used. */
  used: number;
  sealed: number;
  closed: number;
  batchCount: number;
  queue: Batch[];
  reader?: { readonly version: number; readonly waitsFor: number };
}

const shardNode = 1;

export function protocol({ voters, batchCount }: Scenario, mistake?: Mistake): Model<State> {
  const isQuorum = (nodes: readonly number[]) =>
    2 * voters.filter((node) => nodes.includes(node)).length > voters.length;
  const others = [0, 1, 3, 4];
  const electorates = Array.from(
    { length: 2 ** others.length },
    (_, bits) => [2, ...others.filter((_, at) => bits >> at & 1)],
  ).filter((nodes) => isQuorum(nodes) && nodes.every((node) => voters.includes(node)));

  function steps(state: State): Step<State>[] {
    const found: Step<State>[] = [];
    const step = (label: string, change: (next: State) => string | void, isChance = false) => {
      const next = structuredClone(state);
      found.push({ label, violation: change(next) ?? undefined, state: next, isChance });
    };
    const { terms, queue, reader } = state;

    for (const nodes of state.isElected ? [] : electorates) {
      step(`nodes ${nodes} elect node 2`, (next) => {
        next.isElected = true;
        for (const node of nodes) next.terms[node] = 2;
      }, true);
    }
    if (state.batchCount < batchCount) {
      step("a batch requests versions", (next) => {
        const request = { term: terms[shardNode], phase: "sent", version: 0 } as const;
        next.queue.push({ id: ++next.batchCount, floor: next.used, ...request });
      });
    }
    if (mistake === "batch_grows" && queue.some(({ floor }) => floor < state.used)) {
      step("a command joins a batch", (next) => next.queue.forEach((one) => one.floor = next.used));
    }

    queue.forEach(({ id, phase, term }, at) => {
      if (phase === "sent" || phase === "confirming") {
        step(`request ${id} fails`, (next) => void (next.queue[at].phase = "lost"));
      }
      if (phase === "sent" && terms[0] === 1) {
        const isEndorsed = (term === 1 || mistake === "term_ignored") &&
          (isQuorum([0, shardNode]) || mistake === "any_endorser");
        step(`node 0 takes a version for ${id}`, (next) => {
          next.queue[at].version = ++next.last[1];
          next.queue[at].phase = isEndorsed ? "answered" : "confirming";
        });
      }
      if (phase === "confirming" && isQuorum(voters.filter((node) => terms[node] === 1))) {
        step(`a quorum confirms ${id}`, (next) => void (next.queue[at].phase = "answered"));
      }
      if (phase === "sent" && state.isElected) {
        step(`node 2 answers ${id}`, (next) => {
          next.queue[at].version = ++next.last[2];
          next.queue[at].phase = "answered";
        });
      }
    });

    const [first] = queue;
    if (first?.phase === "lost") step(`${first.id} is refused`, (next) => void next.queue.shift());
    if (first?.phase === "answered") {
      if (first.version > state.sealed || mistake === "order_unchecked") {
        step(`${first.id} is sealed at ${first.version}`, (next) => seal(next));
      } else {
        step("all batches request again", (next) => {
          const request = { term: terms[shardNode], phase: "sent", version: 0 };
          for (const batch of next.queue) Object.assign(batch, request);
        });
      }
    }

    if (reader === undefined) {
      step("a reader draws a version", (next) => {
        const version = next.used = ++next.last[state.isElected ? 2 : 1];
        const awaited = queue.at(mistake === "reader_waits_for_first" ? 0 : -1);
        next.reader = { version, waitsFor: awaited?.id ?? 0 };
      });
    } else if (state.closed === 0 && queue.every(({ id }) => id > reader.waitsFor)) {
      step("the shard closes it", (next) => void (next.closed = reader.version));
    }
    return found;
  }

  return {
    initial: {
      terms: [1, 1, 1, 1, 1],
      isElected: false,
      last: { 1: 0, 2: 100 },
      used: 0,
      sealed: 0,
      closed: 0,
      batchCount: 0,
      queue: [],
    },
    nameOf: (state) => JSON.stringify(state),
    steps,
    isFinished: (state) =>
      state.batchCount === batchCount && state.queue.length === 0 && state.closed > 0,
    judge: () => undefined,
  };
}

/** Appends the first batch to the log. Returns the property that this violates, if any. */
function seal(state: State): string | undefined {
  const [{ version, floor }] = state.queue.splice(0, 1);
  if (version <= state.sealed) return "versions decrease";
  if (version <= floor) return "a version is stale";
  if (version <= state.closed) return "a closed version reopens";
  state.sealed = version;
  state.used = Math.max(state.used, version);
  return undefined;
}
