/**
 * The Transport seam: frames between nodes. Frames may be lost, delayed, doubled or reordered, but
 * never damaged.
 *
 * The adapters are `transport_tcp_deno.ts` and, in the simulator, a network with faults.
 * `channel.ts` defines the content of frames.
 *
 * @module
 */
import type { NodeId } from "../raft/types.ts";

/**
 * One of the two connections of a pair of nodes. Bulk is for large frames, so that they delay no
 * small ones.
 */
export type Lane = "control" | "bulk";

/** Address of a node. */
export interface PeerAddress {
  readonly nodeId: NodeId;
  /** `host:port` of its peer port. */
  readonly address: string;
}

/** Receives events of a transport. No method may throw. */
export interface TransportHandler {
  /** @param frame Valid during the call only. */
  frame(source: NodeId, frame: Uint8Array, lane: Lane): void;
  /** A connection with the node is open. */
  peerUp(source: NodeId): void;
  /** The control connection with the node is closed. */
  peerDown(source: NodeId): void;
  /** The bulk connection alone is closed, or made anew: the node lives, and frames on it may be lost. */
  bulkLost?(source: NodeId): void;
  /** Answers an `ask` of a node that may not be a member. Never rejects. */
  asked(request: Uint8Array): Promise<Uint8Array>;
}

/** Identity of a node, exchanged when a connection is made. */
export interface TransportIdentity {
  /** 0 for a node that is no member yet. It can only ask. */
  readonly nodeId: NodeId;
  /** 32 hex digits; "" for a node that is no member yet. Nodes of other clusters are refused. */
  readonly clusterId: string;
}

/** Connections to other nodes. */
export interface Transport {
  /** Set if this node keeps to an older version of the protocol than its program knows. */
  readonly protocolVersionMax?: number;
  /** Lowers the size of the buffers that are kept for each peer, on a node with little memory. */
  readonly keptSizeBytesMax?: number;
  /** Begins to take connections and frames. Called once. */
  start(handler: TransportHandler): Promise<void>;
  /** Sets the identity of this node, once it is known. Earlier connections are closed. */
  identify(identity: TransportIdentity): void;
  /** Returns the protocol version agreed on with a node; the oldest before they have met. */
  protocolOf(target: NodeId): number;
  /** Raises `protocolVersionMax` for new connections. */
  raiseProtocol?(version: number): void;
  /** Returns why there is no connection with a node, if that is known. */
  whyDisconnected?(target: NodeId): string | undefined;
  /**
   * Sets the peers to connect with. Connections with others are closed.
   *
   * @param removedIds Former members. They are refused with that reason.
   */
  setPeers(peers: readonly PeerAddress[], removedIds?: readonly NodeId[]): void;
  /**
   * Sends a frame. Never throws: without a connection, or with a full queue, the frame is dropped.
   *
   * @param frame Copied or sent before this returns, unless it is transferred.
   * @param isTransferred Set if the caller never changes the frame again.
   * @returns Whether the frame was taken. It may still be lost.
   */
  send(target: NodeId, frame: Uint8Array, lane: Lane, isTransferred?: boolean): boolean;
  /**
   * Asks the node that serves peers at an address: for founding and joining, before ids are known.
   *
   * @throws {ConsensusError} `unreachable` and `refused`, if the question was not received;
   * `outcome_unknown`.
   */
  ask(address: string, request: Uint8Array, options: { deadlineMs: number }): Promise<Uint8Array>;
  /** Closes all connections. */
  close(): Promise<void>;
}
