/**
 * What the keeper remembers between rounds. The decision receives it as durations and counts, and needs no clock.
 *
 * @module
 */
import type { NodeId } from "../../../consensus/mod.ts";
import type { AdminGroup } from "../../../sharding/cluster/parts.ts";
import type { Action } from "./keeper_actions.ts";
import type { GroupFacts, HistoryFacts, KeeperParts } from "./keeper_facts.ts";
import { isReachable } from "./voter_choice.ts";

/** The period over which transfers to preferred leaders are counted. */
const transferPeriodMs = 2_000;

/** The keeper's observations and earlier actions. All times are monotonic. */
export class KeeperHistory {
  readonly #parts: KeeperParts;
  readonly #lostSinceMs = new Map<NodeId, number>();
  /** The meta group's term, and when this node first knew its leader. */
  #metaLeader = { term: -1, knownAtMs: 0 };
  #followWaitStartMs: number | undefined;
  #transferPeriod = { startMs: -Infinity, count: 0 };
  readonly #lastSeenAsNewMs = new WeakMap<AdminGroup, number>();
  readonly #triedStorageTransfer = new WeakSet<AdminGroup>();

  constructor(parts: KeeperParts) {
    this.#parts = parts;
  }

  /** The time of the last connection to each unreachable member. */
  get lostSinceMs(): ReadonlyMap<NodeId, number> {
    return this.#lostSinceMs;
  }

  /** Records the connections and the meta group's leader. Call it at the start of each round. */
  observeCluster(): void {
    const { machine, metaGroup: { leaderId, term }, clock } = this.#parts;
    const nowMs = clock.monotonicMs();
    for (const { nodeId } of machine.state.members) {
      if (isReachable(this.#parts, nodeId)) this.#lostSinceMs.delete(nodeId);
      else this.#lostSinceMs.getOrInsert(nodeId, nowMs);
    }
    if (leaderId !== undefined && term !== this.#metaLeader.term) {
      this.#metaLeader = { term, knownAtMs: nowMs };
    }
  }

  /** Returns the history that concerns a group. */
  factsOf(group: AdminGroup): HistoryFacts {
    const { metaGroup, clock } = this.#parts;
    const nowMs = clock.monotonicMs();
    const { term, knownAtMs } = this.#metaLeader;
    return {
      metaLeaderKnownMs: term === metaGroup.term ? nowMs - knownAtMs : 0,
      followWaitMs: nowMs - (this.#followWaitStartMs ?? nowMs),
      sinceCutoverMs: nowMs - (this.#lastSeenAsNewMs.get(group) ?? -Infinity),
      preferredTransferCount: this.#transferCountAt(nowMs),
      hasTriedStorageTransfer: this.#triedStorageTransfer.has(group),
    };
  }

  /** Records an action before it is executed, so that an attempt counts even if it fails. */
  recordAction(group: AdminGroup, { kind }: GroupFacts, action: Action): void {
    const nowMs = this.#parts.clock.monotonicMs();
    if (kind === "new_shard") this.#lastSeenAsNewMs.set(group, nowMs);
    if (action.kind === "wait_to_follow") this.#followWaitStartMs ??= nowMs;
    else if (kind === "meta") this.#followWaitStartMs = undefined;
    if (action.kind !== "transfer") return;
    if (action.cause === "storage_lost") this.#triedStorageTransfer.add(group);
    if (action.cause === "preferred_leader") {
      if (this.#transferCountAt(nowMs) === 0) this.#transferPeriod = { startMs: nowMs, count: 0 };
      this.#transferPeriod.count++;
    }
  }

  #transferCountAt(nowMs: number): number {
    const { startMs, count } = this.#transferPeriod;
    return nowMs - startMs < transferPeriodMs ? count : 0;
  }
}
