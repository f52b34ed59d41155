/**
 * Notices an older copy of a data folder: a disk put back from an image, or a folder from a backup.
 *
 * Such a folder looks sound, and has forgotten votes and entries that the node had acknowledged. But the end
 * of a node's log only rises, as long as its folder lives. So the members remember for each other how far
 * their logs reached, and say so when a connection opens and then once a second. A node that hears of more
 * than its log has ends its process, and comes back as a new member (`node/damaged_data.ts`).
 *
 * A message may be late or come twice: it is true all the same. The first message on a connection comes
 * before any vote.
 *
 * The members table keeps the end as of each node's last start. So a restart of all nodes does not forget
 * everything.
 *
 * @module
 */
import {
  ConsensusError,
  type NodeId,
  PeerCallError,
  type PeerChannel,
} from "../../consensus/mod.ts";
import type { Clock } from "../../storage/env/mod.ts";
import { packBody, unpackBody } from "../shard/rpc/group_calls.ts";

/** Dependencies of {@linkcode LogEnds}. */
export interface LogEndsConfig {
  readonly channel: Pick<PeerChannel, "handle" | "onPeer" | "call" | "setPeers">;
  readonly clock: Clock;
  readonly log: { readonly end: number };
  /** Called if the process must end. */
  onFatal(error: unknown): void;
}

// On the wire: never rename.
const kind = "log_end";
const callMsMax = 5_000;

/** The ends of the members' logs, as far as this node knows them. */
export class LogEnds {
  /** The end of this node's log when it started. */
  readonly atStart: number;
  readonly #config: LogEndsConfig;
  readonly #known = new Map<NodeId, number>();
  readonly #connected = new Set<NodeId>();

  /** To be made before any group: its observer of connections has to be the first. */
  constructor(config: LogEndsConfig) {
    this.#config = config;
    this.atStart = config.log.end;
    config.channel.handle(kind, (_source, body) => {
      this.#heard(unpackBody(body));
      return Promise.resolve(packBody(config.log.end));
    });
    config.channel.onPeer({
      up: (nodeId) => {
        this.#connected.add(nodeId);
        this.#exchange(nodeId);
      },
      down: (nodeId) => this.#connected.delete(nodeId),
    });
  }

  /** Returns how far the log of a member has reached; 0 if nothing is known. */
  of(nodeId: NodeId): number {
    return this.#known.get(nodeId) ?? 0;
  }

  remember(nodeId: NodeId, end: number): void {
    if (end > this.of(nodeId)) this.#known.set(nodeId, end);
  }

  /** Asks all connected members for the ends of their logs. */
  refresh(): void {
    for (const nodeId of this.#connected) this.#exchange(nodeId);
  }

  /** Tells a member how far its log reached, and remembers its answer. */
  #exchange(nodeId: NodeId): void {
    const { channel, clock, onFatal } = this.#config;
    const options = { deadlineMs: clock.monotonicMs() + callMsMax };
    channel.call(nodeId, kind, packBody(this.of(nodeId)), options)
      .then((body) => this.remember(nodeId, unpackBody(body)))
      .catch((error) => {
        const isAnswer = error instanceof ConsensusError || error instanceof PeerCallError;
        if (!isAnswer) onFatal(error);
      });
  }

  #heard(remembered: number): void {
    const { log, channel, onFatal } = this.#config;
    if (remembered <= log.end) return;
    // Nothing more is said in the name of this member.
    channel.setPeers([]);
    onFatal(olderCopy("lost_entries"));
  }
}

/** Returns the error of a node whose folder is an older copy. */
export function olderCopy(code: "lost_entries" | "corruption"): ConsensusError {
  const found = "Cannot use this data directory: it is an older copy. The other members know of " +
    "entries that its log does not have";
  const isRunning = code === "lost_entries";
  const next = isRunning ? ". The node will resynchronize at the next start" : "";
  return new ConsensusError(code, found + next);
}
