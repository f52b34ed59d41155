/**
 * Chooses the connection for appends and ordinary calls.
 *
 * At low volume everything shares the control lane, which costs the fewest system calls. Above a byte rate,
 * payloads move to the bulk lane, so that heartbeats, votes, acknowledgements and small calls, such as those
 * to the timestamp oracle, do not queue behind them.
 *
 * The appends of a group stay on one lane. If a small append overtook a large one, the follower would reject
 * it and the leader would resend its whole window.
 *
 * @module
 */
import type { Clock } from "../../storage/env/mod.ts";
import type { NodeId } from "../raft/types.ts";
import { bulkItemSizeBytes } from "./frames.ts";
import type { Lane } from "./transport.ts";

const smallSizeBytesMax = 1_024;
/** Payload bytes that the control lane carries in one interval. */
const intervalSizeBytesMax = 262_144;
const intervalMs = 50;
/** Time for which a group's appends stay on the bulk lane. */
const stickyMs = 1_000;

interface PeerTraffic {
  intervalEndMs: number;
  sizeBytes: number;
  /** By group. */
  readonly bulkUntilMs: Map<number, number>;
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

  /** Returns the lane of an append, and counts it. A hot path, hence three arguments. */
  forAppend(target: NodeId, groupId: number, sizeBytes: number): Lane {
    const { bulkUntilMs } = this.#trafficOf(target);
    if (this.forPayload(target, sizeBytes) === "bulk") {
      bulkUntilMs.set(groupId, this.#clock.monotonicMs() + stickyMs);
      return "bulk";
    }
    const untilMs = bulkUntilMs.get(groupId);
    if (untilMs === undefined) return "control";
    if (this.#clock.monotonicMs() < untilMs) return "bulk";
    bulkUntilMs.delete(groupId);
    return "control";
  }

  /** Drops the state of a disconnected node. */
  forget(target: NodeId): void {
    this.#peers.delete(target);
  }

  #trafficOf(target: NodeId): PeerTraffic {
    let traffic = this.#peers.get(target);
    if (traffic === undefined) {
      traffic = { intervalEndMs: -Infinity, sizeBytes: 0, bulkUntilMs: new Map() };
      this.#peers.set(target, traffic);
    }
    return traffic;
  }
}
