/**
 * Finds the members that respond to a leader now.
 *
 * Connections and replication progress look healthy for seconds after a power failure or a partition. A probe counts
 * only responses to heartbeats that were sent after it began.
 *
 * @module
 */
import { ConsensusError } from "../errors.ts";
import type { NodeId } from "../raft/types.ts";
import type { GroupState } from "./state.ts";

/** When a probe ends. */
export interface ProbeOptions {
  readonly deadlineMs: number;
  /** Tells whether the caller needs no further responses. */
  isEnough(responders: readonly NodeId[]): boolean;
}

interface Probe extends ProbeOptions {
  readonly term: number;
  readonly round: number;
  resolve(responders: readonly NodeId[]): void;
  reject(error: unknown): void;
}

/** Members have this long to respond, or an election timeout if that is longer. */
const responseMsMin = 2_000;

/** The running probes of one group. */
export class MemberProbes {
  readonly #group: GroupState<unknown>;
  readonly #probes = new Set<Probe>();
  #stop: ConsensusError | undefined;

  constructor(group: GroupState<unknown>) {
    this.#group = group;
  }

  /** See `RaftGroup.probeMembers`. */
  run({ deadlineMs, isEnough }: ProbeOptions): Promise<readonly NodeId[]> {
    if (this.#stop !== undefined) return Promise.reject(this.#stop);
    const { node, clock, options } = this.#group;
    const nowMs = clock.monotonicMs();
    const round = node.startRound(nowMs);
    if (round === undefined) return Promise.reject(notLeader());
    const endMs = Math.min(deadlineMs, nowMs + Math.max(responseMsMin, options.electionTimeoutMs));
    const { promise, resolve, reject } = Promise.withResolvers<readonly NodeId[]>();
    this.#probes.add({ term: node.term, round, deadlineMs: endMs, isEnough, resolve, reject });
    if (this.review(nowMs)) this.#group.watchDeadlines();
    this.#group.run();
    return promise;
  }

  /** Ends the probes that are decided. Returns whether others remain. */
  review(nowMs: number): boolean {
    if (this.#probes.size === 0) return false;
    const { node } = this.#group;
    for (const probe of this.#probes) {
      const responders = node.respondersSince(probe.round);
      if (node.role !== "leader" || node.term !== probe.term) probe.reject(notLeader());
      else if (nowMs > probe.deadlineMs || probe.isEnough(responders)) probe.resolve(responders);
      else continue;
      this.#probes.delete(probe);
    }
    return this.#probes.size > 0;
  }

  /** Rejects all probes, including later ones. */
  stop(error: ConsensusError): void {
    this.#stop = error;
    for (const probe of this.#probes) probe.reject(error);
    this.#probes.clear();
  }
}

function notLeader(): ConsensusError {
  return new ConsensusError("not_leader", "Cannot probe the group: this member is not the leader");
}
