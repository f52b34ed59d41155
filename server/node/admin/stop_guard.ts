/**
 * Delays a graceful stop while a quorum depends on this node.
 *
 * A node declares itself `stopping` before its final survey of the others, and counts only those that have not. Of two
 * nodes that decide at once, at least one therefore sees the other's declaration, and withdraws its own if necessary.
 *
 * A node does not wait for a group that has no quorum even with it, or that could never do without it. Nor does it
 * wait once every reachable voter wants to stop, because that is a shutdown of the whole cluster.
 *
 * @module
 */
import { ignoreCallFailure, type Membership, type NodeId } from "../../../consensus/mod.ts";
import { type ClusterParts, knownGroupsOf } from "../../../sharding/cluster/parts.ts";
import { machineOf } from "../../../sharding/cluster/state/machines.ts";
import { memberOfId, memberOfName } from "../../../sharding/cluster/state/meta_state.ts";
import { jsonKind } from "../../../sharding/shard/rpc/group_calls.ts";

/** Sent on the wire. Only the first thread of a node leaves `running`. */
type StopState = "running" | "waiting" | "stopping";

/** Sent on the wire. */
interface Report {
  readonly state: StopState;
  /** False while the thread catches up, cannot store, or is connected but does not respond. */
  readonly isReady: boolean;
  /** Voters to which the node has no direct connection. A relayed one may end with the stop. */
  readonly unlinkedIds: readonly NodeId[];
}

/** The reports of the connected threads of the other nodes. */
type Survey = ReadonlyMap<NodeId, Report>;

interface NodeStatus {
  readonly whyJoining: string | undefined;
  readonly removal: string | undefined;
  readonly cannotStore: boolean;
}

const stateKind = jsonKind<null, Report>("stop_state", { isForMembers: true });
const healthy: Report = { state: "running", isReady: true, unlinkedIds: [] };
const silent: Report = { ...healthy, isReady: false };
const responseMsMax = 1_000;
const retryMs = 250;
const logEveryMs = 10_000;

/** The guard of one node. It also responds to the guards of the others. */
export class StopGuard {
  readonly #parts: ClusterParts;
  readonly #status: NodeStatus;
  #state: StopState = "running";

  constructor(parts: ClusterParts, status: NodeStatus) {
    this.#parts = parts;
    this.#status = status;
  }

  /** Responds to other nodes from now on. */
  serve(): void {
    this.#parts.calls.handle(stateKind, this.#parts.metaGroup, () => {
      const { whyJoining, cannotStore } = this.#status;
      const isReady = whyJoining === undefined && !cannotStore;
      const { channel } = this.#parts;
      const unlinkedIds = this.#otherVoters()
        .filter((nodeId) => !channel.isConnected(nodeId) || channel.relaysTo(nodeId).length > 0);
      return Promise.resolve({ state: this.#state, isReady, unlinkedIds });
    });
  }

  /** Resolves once this node may stop, or after `waitMs`. The other nodes then no longer count on it. */
  async wait(waitMs: number): Promise<void> {
    const { clock, logger, identity } = this.#parts;
    const deadlineMs = clock.monotonicMs() + waitMs;
    for (let nextLogMs = -Infinity; waitMs > 0 && this.#status.removal === undefined;) {
      const missing = (await this.#attempt()).join(", ");
      if (missing === "") break;
      this.#state = "waiting";
      const nowMs = clock.monotonicMs();
      if (nowMs >= deadlineMs) {
        logger.log("error", "stop_loses_quorum", { missing });
        break;
      }
      if (nowMs >= nextLogMs) {
        nextLogMs = nowMs + logEveryMs;
        const reason =
          `Stopping now would lose a quorum: ${missing} must be up and directly connected`;
        logger.log("warn", "stop_waits", { reason, leftMs: Math.round(deadlineMs - nowMs) });
      }
      // Different pauses keep two nodes from blocking each other again.
      await clock.sleep(retryMs + identity.nodeId * 37 % retryMs);
    }
    this.#state = "stopping";
  }

  /** Returns the names of the voters to wait for. The first survey keeps a hopeless attempt from blocking others. */
  async #attempt(): Promise<string[]> {
    this.#state = "waiting";
    const first = await this.#survey();
    const missing = this.#missingVoters(first);
    if (missing.length > 0) return missing;
    this.#state = "stopping";
    return this.#missingVoters(await this.#survey(first));
  }

  /** @param previous Its silent threads are not asked again, because that could take long. */
  async #survey(previous?: Survey): Promise<Survey> {
    const connected = this.#otherVoters().filter((id) => this.#parts.channel.isConnected(id));
    const reports = await Promise.all(
      connected.map((id) => previous?.get(id) === silent ? silent : this.#reportOf(id)),
    );
    return new Map(connected.map((id, index) => [id, reports[index]]));
  }

  /** Returns the threads of other nodes that vote in any group, and the first threads of those nodes. */
  #otherVoters(): NodeId[] {
    const voters = knownGroupsOf(this.#parts).flatMap(({ membership }) => votersOf(membership));
    const own = this.#firstThreadOf(this.#parts.identity.nodeId);
    return [...new Set(voters.flatMap((voter) => [voter, this.#firstThreadOf(voter)]))]
      .filter((nodeId) => this.#firstThreadOf(nodeId) !== own);
  }

  async #reportOf(nodeId: NodeId): Promise<Report> {
    const { calls, clock, metaGroup: group } = this.#parts;
    const call = { kind: stateKind, group, question: null, isUrgent: true };
    return await calls.atNode(nodeId, call, { deadlineMs: clock.monotonicMs() + responseMsMax })
      .catch(ignoreCallFailure) ?? silent;
  }

  #missingVoters(survey: Survey): string[] {
    const stateOf = (voter: NodeId): StopState =>
      survey.get(this.#firstThreadOf(voter))?.state ?? "stopping";
    if (survey.keys().every((voter) => stateOf(voter) !== "running")) return [];
    const { identity, channel, machine } = this.#parts;
    const isOwn = (voter: NodeId): boolean => this.#firstThreadOf(voter) === identity.nodeId;
    const stays = (voter: NodeId): boolean => {
      const first = survey.get(this.#firstThreadOf(voter));
      return channel.isConnected(voter) && survey.get(voter)?.isReady === true &&
        first !== silent && stateOf(voter) !== "stopping";
    };
    const reaches = (from: NodeId, to: NodeId): boolean =>
      stays(from) && stays(to) &&
      !survey.get(from)?.unlinkedIds.includes(to);
    const missing = knownGroupsOf(this.#parts).flatMap(({ membership }) => {
      const voters = votersOf(membership);
      const isNeeded = voters.some(isOwn) &&
        !voters.some((from) => hasQuorum(membership, (to) => reaches(from, to))) &&
        hasQuorum(membership, (voter) => isOwn(voter) || channel.isConnected(voter)) &&
        hasQuorum(membership, (voter) => !isOwn(voter));
      if (!isNeeded) return [];
      const others = voters.filter((voter) => !isOwn(voter));
      return others.every(stays) ? others : others.filter((voter) => !stays(voter));
    });
    return [...new Set(missing)].map((id) => memberOfId(machine.state, id)?.name ?? `node ${id}`);
  }

  /** The threads of a process stop together, and the first one decides for them. */
  #firstThreadOf(nodeId: NodeId): NodeId {
    const { state } = this.#parts.machine;
    const member = memberOfId(state, nodeId);
    return (member && memberOfName(state, machineOf(member))?.nodeId) ?? nodeId;
  }
}

function votersOf({ voters, votersOutgoing }: Membership): NodeId[] {
  return [...voters, ...votersOutgoing];
}

function hasQuorum(membership: Membership, isUp: (voter: NodeId) => boolean): boolean {
  return [membership.voters, membership.votersOutgoing].every((voters) => {
    const up = voters.filter(isUp);
    return voters.length === 0 ||
      (2 * up.length > voters.length && up.some((voter) => !membership.witnesses.includes(voter)));
  });
}
