/**
 * Notices an older copy of a data folder: a disk put back from an image, or a folder from a backup.
 *
 * Such a folder looks sound, and has forgotten votes and entries that the node had acknowledged. But the end
 * of a node's log only rises, as long as its folder lives. So the members remember for each other how far
 * their logs reached. They compare the ends when a connection opens, and then once a second if one has changed.
 * A node that hears of more than its log has ends its process, and comes back as a new member
 * (`node/damaged_data.ts`).
 *
 * ```
 * log_end   [the remembered end of the receiver's log, the sender's end]
 * response  the receiver's end
 * ```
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
  isCallFailure,
  type NodeId,
  type PeerChannel,
} from "../../../consensus/mod.ts";
import type { Clock } from "../../../storage/env/mod.ts";
import { packBody, unpackBody } from "../../shard/rpc/group_calls.ts";

/** Dependencies of {@linkcode LogEnds}. */
export interface LogEndsConfig {
  readonly channel: Pick<
    PeerChannel,
    "handle" | "onPeer" | "call" | "setPeers" | "heardAtMs"
  >;
  readonly clock: Clock;
  readonly log: { readonly end: number };
  /** Called if the process must end. */
  onFatal(error: unknown): void;
}

/** The ends that a peer has acknowledged on its current connection. */
interface Acknowledged {
  ownEnd: number;
  peerEnd: number;
}

// On the wire: never rename.
const kind = "log_end";
const callMsMax = 5_000;
/** Some members, such as a router and a learner, exchange nothing else that shows them to be alive. */
const silentMs = 500;

/** The ends of the members' logs, as far as this node knows them. */
export class LogEnds {
  /** The end of this node's log when it started. */
  readonly atStart: number;
  readonly #config: LogEndsConfig;
  readonly #known = new Map<NodeId, number>();
  readonly #connected = new Map<NodeId, Acknowledged>();

  /** To be made before any group: its observer of connections has to be the first. */
  constructor(config: LogEndsConfig) {
    this.#config = config;
    this.atStart = config.log.end;
    config.channel.handle(kind, (source, body) => {
      const [remembered, sourceEnd] = unpackBody<readonly [number, number]>(body);
      this.remember(source, sourceEnd);
      this.#heard(remembered);
      return Promise.resolve(packBody(config.log.end));
    });
    config.channel.onPeer({
      up: (nodeId) => {
        const acknowledged = { ownEnd: -1, peerEnd: -1 };
        this.#connected.set(nodeId, acknowledged);
        this.#exchange(nodeId, acknowledged);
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

  /** Compares the ends with each connected member that has not acknowledged them, or is silent. */
  refresh(): void {
    const { channel, clock, log: { end } } = this.#config;
    const nowMs = clock.monotonicMs();
    for (const [nodeId, acknowledged] of this.#connected) {
      const isCurrent = acknowledged.ownEnd === end && acknowledged.peerEnd >= this.of(nodeId);
      const isSilent = nowMs - channel.heardAtMs(nodeId) > silentMs;
      if (!isCurrent || isSilent) this.#exchange(nodeId, acknowledged);
    }
  }

  /** Tells a member how far its log reached, and remembers its answer. */
  #exchange(nodeId: NodeId, acknowledged: Acknowledged): void {
    const { channel, clock, log: { end: ownEnd }, onFatal } = this.#config;
    const options = { deadlineMs: clock.monotonicMs() + callMsMax };
    const ends = [this.of(nodeId), ownEnd];
    channel.call(nodeId, kind, packBody(ends), options)
      .then((body) => {
        const peerEnd = unpackBody<number>(body);
        this.remember(nodeId, peerEnd);
        acknowledged.ownEnd = ownEnd;
        acknowledged.peerEnd = peerEnd;
      })
      .catch((error) => {
        if (!isCallFailure(error)) onFatal(error);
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
