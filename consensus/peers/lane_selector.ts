/**
 * Chooses the connection for appends and ordinary calls.
 *
 * At low volume everything shares the control lane, which costs the fewest system calls. Above a byte rate,
 * payloads move to the bulk lane, so that heartbeats, votes, acknowledgements and small calls, such as those
 * to the timestamp oracle, do not queue behind them.
 *
 * The appends of a group stay on one lane. If a small append overtook a large one, the follower would reject
 * it and the leader would resend its whole window. The bulk lane can be seconds behind, so a group leaves it only after
 * the follower has acknowledged its large appends.
 *
 * @module
 */
import type { Clock } from "../../storage/env/mod.ts";
import type { AppendRequest } from "../raft/message.ts";
import type { NodeId } from "../raft/types.ts";
import { bulkItemSizeBytes } from "./frames.ts";
import type { Lane } from "./transport.ts";

const smallSizeBytesMax = 1_024;
/** Payload bytes that the control lane carries in one interval. */
const intervalSizeBytesMax = 262_144;
const intervalMs = 50;
/** Minimum time for which a group's appends stay on the bulk lane. */
const stickyMs = 1_000;

interface PeerTraffic {
  intervalEndMs: number;
  sizeBytes: number;
  /** The groups on the bulk lane. `pendingIndex` ends the last large append, and is 0 once that is acknowledged. */
  readonly bulkGroups: Map<number, { readonly untilMs: number; pendingIndex: number }>;
}

export class LaneSelector {
  readonly #clock: Clock;
  readonly #peers = new Map<NodeId, PeerTraffic>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Returns the lane of a payload, and counts it. */
  forPayload(target: NodeId, sizeBytes: number): Lane {
    if (sizeBytes <= smallSizeBytesMax) return "control";
    if (sizeBytes >= bulkItemSizeBytes) return "bulk";
    const traffic = this.#trafficOf(target);
    const nowMs = this.#clock.monotonicMs();
    if (nowMs >= traffic.intervalEndMs) {
      traffic.intervalEndMs = nowMs + intervalMs;
      traffic.sizeBytes = 0;
    }
    traffic.sizeBytes += sizeBytes;
    return traffic.sizeBytes > intervalSizeBytesMax ? "bulk" : "control";
  }

  /** Returns the lane of an append, and counts it. */
  forAppend(
    groupId: number,
    append: Pick<AppendRequest, "to" | "previousIndex" | "entries">,
  ): Lane {
    const { to, previousIndex, entries } = append;
    const { bulkGroups } = this.#trafficOf(to);
    const sizeBytes = entries.reduce((sum, { payload }) => sum + payload.length, 0);
    if (this.forPayload(to, sizeBytes) === "bulk") {
      const untilMs = this.#clock.monotonicMs() + stickyMs;
      bulkGroups.set(groupId, { untilMs, pendingIndex: previousIndex + entries.length });
      return "bulk";
    }
    const bulk = bulkGroups.get(groupId);
    if (bulk === undefined) return "control";
    if (bulk.pendingIndex > 0 || this.#clock.monotonicMs() < bulk.untilMs) return "bulk";
    bulkGroups.delete(groupId);
    return "control";
  }

  /** Records that a follower has a group's entries up to an index. */
  acknowledged(source: NodeId, groupId: number, matchIndex: number): void {
    const bulk = this.#peers.get(source)?.bulkGroups.get(groupId);
    if (bulk !== undefined && matchIndex >= bulk.pendingIndex) bulk.pendingIndex = 0;
  }

  /** Drops the state of a disconnected node. */
  forget(target: NodeId): void {
    this.#peers.delete(target);
  }

  #trafficOf(target: NodeId): PeerTraffic {
    let traffic = this.#peers.get(target);
    if (traffic === undefined) {
      traffic = { intervalEndMs: -Infinity, sizeBytes: 0, bulkGroups: new Map() };
      this.#peers.set(target, traffic);
    }
    return traffic;
  }
}
