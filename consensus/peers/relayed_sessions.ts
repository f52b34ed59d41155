/**
 * The tunnels that recently passed through this node, so that it can report a lost connection to their ends.
 *
 * Forwarding does not depend on them. There is at most one entry for each sender and receiver.
 *
 * @module
 */
import type { Clock } from "../../storage/env/mod.ts";
import type { NodeId } from "../raft/types.ts";
import type { RelayPacket } from "./relay_wire.ts";

/** One direction of a tunnel. */
export interface RelayedSession extends Pick<RelayPacket, "id" | "route"> {
  /** The neighbor that its packets are passed to. */
  readonly nextId: NodeId;
  readonly pingedAtMs: number;
}

/** A tunnel that has not pinged for so long has ended. */
const keptMs = 3_000;

export class RelayedSessions {
  readonly #clock: Clock;
  readonly #sessions = new Map<string, RelayedSession>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Records a ping that is passed on. Each end sends one before its first frame. */
  pinged({ id, route }: RelayPacket, nextId: NodeId): void {
    const pingedAtMs = this.#clock.monotonicMs();
    this.#sessions.set(`${route[0]} ${route.at(-1)}`, { id, route, nextId, pingedAtMs });
  }

  /** Returns the sessions whose packets are passed to a neighbor. */
  through(nodeId: NodeId): RelayedSession[] {
    const nowMs = this.#clock.monotonicMs();
    for (const [ends, { pingedAtMs }] of this.#sessions) {
      if (nowMs - pingedAtMs > keptMs) this.#sessions.delete(ends);
    }
    return [...this.#sessions.values()].filter(({ nextId }) => nextId === nodeId);
  }
}
