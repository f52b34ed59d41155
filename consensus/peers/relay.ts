/**
 * Connects two members through other members while their direct link is down.
 *
 * Raft needs only a majority, but a shard leader must also reach the oracle, a coordinator its participants, and any
 * node the leader of a key. A _tunnel_ restores the full mesh below all of them, so no leadership has to move.
 *
 * 1. The node with the lower ID sends `open` to a few neighbors. Each passes it to the target, or into its own
 *    tunnel to the target, so routes grow to several relays where necessary.
 * 2. The target responds along that route with a new session ID. It reports the connection only when the first packet
 *    of the session arrives, so a delayed `open` disturbs nothing.
 * 3. Packets carry their route. The tunnel ends when it is silent, a relay loses the next link, or the other process
 *    does not know the session. A relay that loses only its bulk connection reports that, and open calls fail.
 * 4. A new direct connection takes over once it has answered the session's pings for a while. That proves that it
 *    carries large frames in both directions and leads to the same process, so open calls continue.
 *
 * Invariants:
 *
 *  1. A frame is delivered only to the process that was connected when it was sent.
 *  2. `peerDown` and `peerUp` separate any two processes of a node.
 *  3. A relay neither repeats nor answers frames. Deduplication, leases and read indexes work end to end, and see
 *     only a longer delay.
 *
 * @module
 */
import {
  ByteReader,
  ByteWriter,
  type Clock,
  type Logger,
  MalformedBytesError,
  type Timer,
} from "../../storage/env/mod.ts";
import type { NodeId } from "../raft/types.ts";
import { protocolVersionMax, protocolVersionMin } from "./protocol.ts";
import {
  decodePacket,
  encodePacket,
  isPacket,
  packetTypes,
  type RelayPacket,
  routeLengthMax,
} from "./relay_wire.ts";
import { RelayedSessions } from "./relayed_sessions.ts";
import type {
  Lane,
  PeerAddress,
  Transport,
  TransportHandler,
  TransportIdentity,
} from "./transport.ts";

/** Durations are counted in ticks, so that a pause of this process does not count as silence. */
const tickMs = 250;
/** As long as a direct connection may be silent. */
const silentTickCountMax = 10;
/** Longer than that, so a link that completes handshakes and then loses frames never takes over. */
const probationTickCount = 16;
/** Pads pings on the direct link beyond a jumbo frame, so a link with a wrong MTU never takes over. */
const padding = new Uint8Array(10_000);
/** After so many attempts the target is probably down, and only one tick in `slowTickCount` makes another. */
const eagerTickCount = 20;
const slowTickCount = 4;
const neighborsPerAttempt = 3;
/** Time for which a new peer gets no tunnel, because its direct connection is probably being made. */
const graceMs = 1_000;

/** Dependencies of a {@linkcode RelayTransport}. */
export interface RelayConfig {
  readonly direct: Transport;
  readonly clock: Clock;
  readonly logger: Logger;
  /** IDs of attempts and sessions count up from here. It differs between processes. */
  readonly firstId: number;
  onMalformed(source: NodeId, error: MalformedBytesError): void;
}

interface Session {
  readonly id: number;
  readonly version: number;
}

interface Tunnel extends Session {
  /** From this node to the peer. */
  readonly route: readonly NodeId[];
  silentTickCount: number;
  /** Responses to pings on the current direct connection; undefined until a packet of the session arrives on it. */
  directPongCount: number | undefined;
}

interface Peer {
  readonly nodeId: NodeId;
  /** End of the grace period. */
  relayFromMs: number;
  tunnel?: Tunnel;
  /** The session that the direct connection took over. Its last packets may still arrive. */
  formerId?: number;
  /** On the node with the lower ID, while it looks for a route. */
  attempt?: { readonly id: number; tickCount: number };
  /** On the other node, until the first packet of the session arrives. */
  offer?: Session & { readonly attemptId: number };
}

/** A transport that adds tunnels to the direct connections of another. */
export class RelayTransport implements Transport {
  /** Versions that were agreed after the handshake. The channel deletes an entry when its peer connects again. */
  readonly renegotiated: Map<NodeId, number> = new Map();
  readonly #config: RelayConfig;
  readonly #direct: Transport;
  readonly #peers = new Map<NodeId, Peer>();
  /** Nodes with a direct connection. */
  readonly #neighbors = new Set<NodeId>();
  readonly #relayed: RelayedSessions;
  #handler: TransportHandler | undefined;
  #nodeId: NodeId = 0;
  #lastId: number;
  #timer: Timer | undefined;
  #isClosed = false;

  constructor(config: RelayConfig) {
    this.#config = config;
    this.#direct = config.direct;
    this.#relayed = new RelayedSessions(config.clock);
    this.#lastId = config.firstId;
  }

  get protocolVersionMax(): number {
    return this.#direct.protocolVersionMax ?? protocolVersionMax;
  }

  start(handler: TransportHandler): Promise<void> {
    this.#handler = handler;
    return this.#direct.start({
      frame: (source, frame, lane) => this.#receive(source, frame, lane),
      peerUp: (source) => this.#directUp(source),
      peerDown: (source) => this.#directDown(source),
      bulkLost: (source) => this.#bulkLost(source),
      asked: (request) => handler.asked(request),
    });
  }

  identify(identity: TransportIdentity): void {
    this.#direct.identify(identity);
    for (const peer of this.#peers.values()) this.#reset(peer);
    this.#nodeId = identity.nodeId;
  }

  protocolOf(target: NodeId): number {
    return this.renegotiated.get(target) ?? this.#peers.get(target)?.tunnel?.version ??
      this.#direct.protocolOf(target);
  }

  raiseProtocol(version: number): void {
    this.#direct.raiseProtocol?.(version);
  }

  whyDisconnected(target: NodeId): string | undefined {
    return this.#direct.whyDisconnected?.(target);
  }

  /** Returns the relays to a node; none if it has no tunnel, or the direct link has begun to respond again. */
  relaysTo(target: NodeId): readonly NodeId[] {
    const tunnel = this.#peers.get(target)?.tunnel;
    return tunnel === undefined || (tunnel.directPongCount ?? 0) > 0
      ? []
      : tunnel.route.slice(1, -1);
  }

  setPeers(peers: readonly PeerAddress[], removedIds?: readonly NodeId[]): void {
    this.#direct.setPeers(peers, removedIds);
    const wanted = new Set(peers.map(({ nodeId }) => nodeId));
    for (const peer of this.#peers.values()) {
      if (wanted.has(peer.nodeId)) continue;
      this.#peers.delete(peer.nodeId);
      this.#reset(peer);
    }
    const relayFromMs = this.#config.clock.monotonicMs() + graceMs;
    for (const nodeId of wanted) {
      if (!this.#peers.has(nodeId)) this.#peers.set(nodeId, { nodeId, relayFromMs });
    }
    this.#schedule();
  }

  send(target: NodeId, frame: Uint8Array, lane: Lane, isTransferred?: boolean): boolean {
    const tunnel = this.#peers.get(target)?.tunnel;
    if (tunnel === undefined) return this.#direct.send(target, frame, lane, isTransferred);
    const { id, route } = tunnel;
    return this.#pass({ type: packetTypes.data, id, route, payload: frame }, lane);
  }

  ask(address: string, request: Uint8Array, options: { deadlineMs: number }): Promise<Uint8Array> {
    return this.#direct.ask(address, request, options);
  }

  close(): Promise<void> {
    this.#isClosed = true;
    this.#timer?.cancel();
    for (const peer of this.#peers.values()) this.#reset(peer);
    return this.#direct.close();
  }

  #directUp(nodeId: NodeId): void {
    this.#neighbors.add(nodeId);
    const peer = this.#peers.get(nodeId);
    if (peer !== undefined) peer.attempt = peer.offer = undefined;
    if (peer?.tunnel === undefined) this.#handler?.peerUp(nodeId);
    this.#schedule();
  }

  #directDown(nodeId: NodeId): void {
    this.#neighbors.delete(nodeId);
    this.#reportLoss(nodeId, packetTypes.close);
    const peer = this.#peers.get(nodeId);
    if (peer !== undefined) peer.formerId = undefined;
    if (peer?.tunnel === undefined) this.#handler?.peerDown(nodeId);
    else peer.tunnel.directPongCount = undefined;
    for (const other of this.#peers.values()) {
      if (other.tunnel?.route[1] === nodeId) this.#endTunnel(other);
    }
    if (peer !== undefined) {
      peer.relayFromMs = -Infinity;
      this.#seekRoute(peer);
    }
    this.#schedule();
  }

  #bulkLost(nodeId: NodeId): void {
    if (this.#peers.get(nodeId)?.tunnel === undefined) this.#handler?.bulkLost?.(nodeId);
    for (const peer of this.#peers.values()) {
      if (peer.tunnel?.route[1] === nodeId) this.#handler?.bulkLost?.(peer.nodeId);
    }
    this.#reportLoss(nodeId, packetTypes.bulkLost);
  }

  /** Tells the senders whose packets this node passed to a neighbor. The link may be back before they send more. */
  #reportLoss(nodeId: NodeId, type: number): void {
    for (const { id, route } of this.#relayed.through(nodeId)) {
      this.#pass({ type, id, route: route.toReversed() });
    }
  }

  #receive(source: NodeId, frame: Uint8Array, lane: Lane): void {
    if (isPacket(frame)) {
      try {
        return this.#route(source, decodePacket(frame), lane);
      } catch (error) {
        if (!(error instanceof MalformedBytesError)) throw error;
        return this.#config.onMalformed(source, error);
      }
    }
    const peer = this.#peers.get(source);
    if (peer?.tunnel !== undefined && this.#neighbors.has(source)) {
      // The peer uses the direct connection. Unless it has named the session there, it may be a new process.
      if (peer.tunnel.directPongCount === undefined) this.#endTunnel(peer);
      else this.#takeOver(peer);
    }
    this.#handler?.frame(source, frame, lane);
  }

  /** Takes a packet for this node, or passes it on. @throws {MalformedBytesError} */
  #route(source: NodeId, packet: Required<RelayPacket>, lane: Lane): void {
    const { type, id, route } = packet;
    const place = route.indexOf(this.#nodeId);
    if (place < 1 || route[place - 1] !== source) {
      throw new MalformedBytesError(`Received a packet for the route ${route.join(", ")}`);
    }
    if (this.#isClosed) return;
    if (place === route.length - 1) return this.#take(packet, lane);
    if (type === packetTypes.open) {
      const target = route[route.length - 1];
      return this.#passOpen(packet, this.#peers.get(target)?.tunnel?.route[1] ?? target);
    }
    if (type === packetTypes.ping) this.#relayed.pinged(packet, route[place + 1]);
    if (this.#neighbors.has(route[place + 1])) this.#pass(packet, lane);
    else if (type !== packetTypes.close) {
      this.#pass({ type: packetTypes.close, id, route: route.toReversed() });
    }
  }

  /** Sends an `open` to its next node, and adds that to the route. */
  #passOpen(packet: RelayPacket, nextId: NodeId): void {
    const { route } = packet;
    if (nextId === route.at(-1)) this.#pass(packet);
    else if (!route.includes(nextId) && route.length < routeLengthMax) {
      this.#pass({ ...packet, route: route.toSpliced(-1, 0, nextId) });
    }
  }

  /** Sends a packet to the node after this one on its route. Returns whether the transport took it. */
  #pass(packet: RelayPacket, lane: Lane = "control"): boolean {
    const nextId = packet.route[packet.route.indexOf(this.#nodeId) + 1];
    return this.#neighbors.has(nextId) &&
      this.#direct.send(nextId, encodePacket(packet), lane, true);
  }

  #take({ type, id, route, payload }: Required<RelayPacket>, lane: Lane): void {
    const peer = this.#peers.get(route[0]);
    if (peer === undefined) return;
    const back = route.toReversed();
    if (type === packetTypes.open) return this.#offer(peer, { type, id, route: back, payload });
    if (type === packetTypes.accept) {
      if (peer.attempt?.id !== id) return;
      const reader = new ByteReader(payload);
      const version = Math.min(reader.u8(), this.protocolVersionMax);
      if (version < protocolVersionMin) return;
      return this.#beginTunnel(peer, { id: reader.u64(), version }, back);
    }
    if (type === packetTypes.close) {
      if (peer.offer?.id === id) peer.offer = undefined;
      if (peer.tunnel?.id === id) return this.#endTunnel(peer);
    }
    if (type === packetTypes.close || type === packetTypes.bulkLost) {
      // After a takeover, calls that began in the tunnel may still be open.
      if (id === (peer.tunnel?.id ?? peer.formerId)) this.#handler?.bulkLost?.(peer.nodeId);
      return;
    }
    const isDirect = route.length === 2;
    if (peer.offer?.id === id && !isDirect) this.#beginTunnel(peer, peer.offer, back);
    const { tunnel } = peer;
    if (id !== (tunnel?.id ?? peer.formerId)) {
      return void this.#pass({ type: packetTypes.close, id, route: back });
    }
    if (tunnel !== undefined && !isDirect) tunnel.silentTickCount = 0;
    if (tunnel !== undefined && isDirect && this.#neighbors.has(peer.nodeId)) {
      tunnel.directPongCount = (tunnel.directPongCount ?? 0) + (type === packetTypes.pong ? 1 : 0);
    }
    if (type === packetTypes.ping) this.#pass({ type: packetTypes.pong, id, route: back, payload });
    else if (type === packetTypes.data) this.#handler?.frame(peer.nodeId, payload, lane);
  }

  /** Responds to an `open`, whose route is reversed already. */
  #offer(peer: Peer, { id, route, payload }: Required<RelayPacket>): void {
    if (this.#config.clock.monotonicMs() < peer.relayFromMs) return;
    const version = Math.min(new ByteReader(payload).u8(), this.protocolVersionMax);
    // A tunnel has no handshake, and a member of the previous release relays for older ones too.
    if (version < protocolVersionMin) return;
    if (peer.offer?.attemptId !== id) peer.offer = { id: ++this.#lastId, version, attemptId: id };
    const out = new ByteWriter(16);
    out.u8(version);
    out.u64(peer.offer.id);
    this.#pass({ type: packetTypes.accept, id, route, payload: out.view() });
  }

  #beginTunnel(peer: Peer, { id, version }: Session, route: readonly NodeId[]): void {
    const { nodeId } = peer;
    // This node may not have noticed yet that the previous connection is gone.
    if (peer.tunnel !== undefined || this.#neighbors.has(nodeId)) this.#handler?.peerDown(nodeId);
    peer.attempt = peer.offer = peer.formerId = undefined;
    peer.tunnel = { id, version, route, silentTickCount: 0, directPongCount: undefined };
    this.#config.logger.log("warn", "peer_relayed", { nodeId, relays: route.slice(1, -1).join() });
    this.#pass({ type: packetTypes.ping, id, route });
    this.#handler?.peerUp(nodeId);
    this.#schedule();
  }

  /** Ends a tunnel as a lost connection. The direct one replaces it, if there is one. */
  #endTunnel(peer: Peer): void {
    const { nodeId, tunnel } = peer;
    if (tunnel === undefined) return;
    peer.tunnel = undefined;
    for (const route of [tunnel.route, [this.#nodeId, nodeId]]) {
      this.#pass({ type: packetTypes.close, id: tunnel.id, route });
    }
    this.#config.logger.log("info", "peer_relay_ended", { nodeId, reason: "lost" });
    this.#handler?.peerDown(nodeId);
    if (this.#neighbors.has(nodeId) && !this.#isClosed) this.#handler?.peerUp(nodeId);
  }

  /** Continues the connection of a tunnel on the direct link. */
  #takeOver(peer: Peer): void {
    peer.formerId = peer.tunnel?.id;
    peer.tunnel = undefined;
    this.#config.logger.log("info", "peer_relay_ended", { nodeId: peer.nodeId, reason: "direct" });
  }

  #reset(peer: Peer): void {
    peer.attempt = peer.offer = peer.formerId = undefined;
    this.#endTunnel(peer);
  }

  #needsRoute({ nodeId, tunnel }: Peer): boolean {
    return nodeId > this.#nodeId && tunnel === undefined && !this.#neighbors.has(nodeId);
  }

  #seekRoute(peer: Peer): void {
    if (this.#isClosed || !this.#needsRoute(peer)) return;
    if (this.#config.clock.monotonicMs() < peer.relayFromMs) return;
    const attempt = peer.attempt ??= { id: ++this.#lastId, tickCount: 0 };
    if (attempt.tickCount++ >= eagerTickCount && attempt.tickCount % slowTickCount !== 0) return;
    const packet = {
      type: packetTypes.open,
      id: attempt.id,
      route: [this.#nodeId, peer.nodeId],
      payload: Uint8Array.of(this.protocolVersionMax),
    };
    const relays = [...this.#neighbors].filter((nodeId) => this.#neighbors.has(nodeId));
    const { tickCount } = attempt;
    const round = tickCount > eagerTickCount ? tickCount / slowTickCount : tickCount;
    for (let count = 0; count < Math.min(relays.length, neighborsPerAttempt); count++) {
      this.#passOpen(packet, relays[(round * neighborsPerAttempt + count) % relays.length]);
    }
  }

  /** Keeps the timer running while a link is down. A complete mesh needs none. */
  #schedule(): void {
    if (this.#timer !== undefined || this.#isClosed || this.#neighbors.size === 0) return;
    const hasWork = this.#peers.values()
      .some((peer) => peer.tunnel !== undefined || this.#needsRoute(peer));
    if (!hasWork) return;
    this.#timer = this.#config.clock.setTimer(tickMs, () => {
      this.#timer = undefined;
      for (const peer of this.#peers.values()) {
        if (peer.tunnel !== undefined) this.#reviewTunnel(peer, peer.tunnel);
        this.#seekRoute(peer);
      }
      this.#schedule();
    });
  }

  #reviewTunnel(peer: Peer, tunnel: Tunnel): void {
    if ((tunnel.directPongCount ?? 0) >= probationTickCount) return this.#takeOver(peer);
    if (++tunnel.silentTickCount > silentTickCountMax) return this.#endTunnel(peer);
    const ping = { type: packetTypes.ping, id: tunnel.id };
    this.#pass({ ...ping, route: tunnel.route });
    this.#pass({ ...ping, route: [this.#nodeId, peer.nodeId], payload: padding });
  }
}
