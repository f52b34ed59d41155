/**
 * Truncation of the log of one group.
 *
 * Entries that the machine has made durable need not be replayed. A leader still keeps those that a
 * follower lacks, for as long as it hears of the follower: a raft snapshot costs more. In a group with a
 * witness no entry goes that a data voter may still need, as the witness could bring it nothing but the log.
 *
 * A former leader keeps its log for a follower that was fetching a snapshot. If it leads again, that follower can
 * continue after a snapshot from any member.
 *
 * Invariants:
 *
 *  1. No entry goes that the machine has not made durable.
 *  2. In a group with a witness, no entry goes that a data voter has not made durable in its machine.
 *
 * @module
 */
import { buggify } from "../../storage/env/mod.ts";
import type { NodeId } from "../raft/types.ts";
import type { GroupState } from "./state.ts";

/** Time that a follower which lags has at least to show that it gains. */
const gainMs = 1_000;
/** The same for a follower that makes progress: flow control needs time to take effect. */
const throttledGainMs = 4_000;

export class GroupTruncation {
  readonly #group: GroupState<unknown>;
  readonly #snapshots: { readonly heldIndex: number };
  #truncatedIndex = 0;
  /** Lag of followers at the time when the log had outgrown its bound. */
  readonly #behind = new Map<NodeId, Readonly<Record<"atMs" | "count" | "matchIndex", number>>>();
  /** When this member, as the leader, last heard each follower that needed a snapshot. */
  readonly #fetchingAtMs = new Map<NodeId, number>();

  /** @param snapshots Followers that fetch a raft snapshot continue after its `heldIndex`. */
  constructor(group: GroupState<unknown>, snapshots: { readonly heldIndex: number }) {
    this.#group = group;
    this.#snapshots = snapshots;
  }

  /** Truncates what no member needs. */
  review(): void {
    for (const { nodeId, state, heardAtMs } of this.#group.node.followers()) {
      if (state === "snapshot") this.#fetchingAtMs.set(nodeId, heardAtMs);
      else if (state === "replicate") this.#fetchingAtMs.delete(nodeId);
    }
    if (this.#group.machine.durableIndex <= this.#truncatedIndex) return;
    this.#truncateTo(Math.min(this.#safeIndex(), this.#followedIndex()));
  }

  /**
   * Drops entries that only slow followers need, because the log is too large. A follower that catches up
   * keeps its entries: after a raft snapshot it would be just as far behind while writes go on.
   */
  relieve(): void {
    this.#truncateTo(Math.min(this.#safeIndex(), this.#gainingIndex()));
  }

  #gainingIndex(): number {
    const { node, clock, machine } = this.#group;
    const nowMs = clock.monotonicMs();
    let index = Infinity;
    for (const { nodeId, state, matchIndex } of node.followers()) {
      const count = machine.durableIndex - matchIndex;
      const before = this.#behind.get(nodeId);
      // A lost append makes a follower probe for one round trip, which must not cost it a snapshot.
      const isFollowing = state === "replicate" || (state === "probe" && before !== undefined);
      if (!isFollowing || count <= 0) {
        this.#behind.delete(nodeId);
        continue;
      }
      const isJudged = before === undefined ||
        nowMs - before.atMs >= (matchIndex > before.matchIndex ? throttledGainMs : gainMs);
      if (isJudged && before !== undefined && count >= before.count) continue;
      if (isJudged) this.#behind.set(nodeId, { atMs: nowMs, count, matchIndex });
      index = Math.min(index, matchIndex);
    }
    return index;
  }

  #truncateTo(index: number): void {
    if (index <= this.#truncatedIndex) return;
    this.#truncatedIndex = index;
    this.#group.log.truncate(this.#group.groupId, index);
  }

  #safeIndex(): number {
    const { machine, node } = this.#group;
    const { durableIndex } = machine;
    const index = Math.min(durableIndex, this.#snapshots.heldIndex);
    return node.membership.witnesses.length === 0 ? index : Math.min(index, node.safeIndex);
  }

  /** Returns the last entry that all followers have which were heard lately. */
  #followedIndex(): number {
    const { node, clock, options } = this.#group;
    const nowMs = clock.monotonicMs();
    for (const [nodeId, atMs] of this.#fetchingAtMs) {
      if (nowMs - atMs > options.followerKeptMs) this.#fetchingAtMs.delete(nodeId);
    }
    if (node.role !== "leader") return this.#fetchingAtMs.size > 0 ? 0 : Infinity;
    if (buggify("log_let_go")) return Infinity;
    let index = Infinity;
    for (const { heardAtMs, matchIndex } of node.followers()) {
      if (nowMs - heardAtMs <= options.followerKeptMs) index = Math.min(index, matchIndex);
    }
    return index;
  }
}
