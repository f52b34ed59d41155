/**
 * A transport without sockets, between nodes of one process. Frames arrive in order after a fixed delay,
 * unless the link is cut.
 *
 * @module
 */
import { protocolVersionMax, protocolVersionMin } from "../../consensus/peers/protocol.ts";
import { type Clock, type Logger, SeededRandom, silentLogger } from "../../storage/env/mod.ts";
import { ConsensusError } from "../../consensus/errors.ts";
import { PeerChannel } from "../../consensus/peers/channel.ts";
import type { NodeId } from "../../consensus/raft/types.ts";
import type {
  Lane,
  PeerAddress,
  Transport,
  TransportHandler,
  TransportIdentity,
} from "../../consensus/peers/transport.ts";

/** Returns a channel over a transport. */
export function channelOver(
  transport: Transport,
  clock: Clock,
  logger: Logger = silentLogger,
): PeerChannel {
  return new PeerChannel({ transport, clock, random: new SeededRandom(1), logger });
}

/** A network in memory. */
export class MemoryHub {
  readonly clock: Clock;
  readonly delayMs: number;
  readonly nodes = new Map<string, MemoryTransport>();
  /** Links that are cut, as `a>b` by addresses. Their frames are lost. */
  readonly cuts = new Set<string>();

  /** @param options.delayMs Delay of a frame; 0 for the next turn. */
  constructor(clock: Clock, options: { readonly delayMs?: number } = {}) {
    this.clock = clock;
    this.delayMs = options.delayMs ?? 0;
  }

  /** Returns a transport for a node. */
  transport(address: string, protocolVersion = protocolVersionMax): MemoryTransport {
    return new MemoryTransport(this, address, protocolVersion);
  }

  /** Cuts the link between two nodes, in one direction or both. They are not told. */
  cut(from: string, to: string, options: { readonly isOneWay?: boolean } = {}): void {
    this.cuts.add(`${from}>${to}`);
    if (options.isOneWay !== true) this.cuts.add(`${to}>${from}`);
  }

  /** Cuts all links of a node. */
  isolate(address: string): void {
    for (const other of this.nodes.keys()) if (other !== address) this.cut(address, other);
  }

  /** Restores all links. */
  heal(): void {
    this.cuts.clear();
  }

  /** Calls a function after the delay of a frame. */
  later(run: () => void): void {
    if (this.delayMs === 0) this.clock.defer(run);
    else this.clock.setTimer(this.delayMs, run);
  }
}

/** The transport of one node. */
export class MemoryTransport implements Transport {
  readonly address: string;
  /** Holds frames back while the node is paused. */
  whenRunning: (run: () => void) => void = (run) => run();
  readonly #hub: MemoryHub;
  protocolVersionMax: number;
  #handler: TransportHandler | undefined;
  #identity: TransportIdentity = { nodeId: 0, clusterId: "" };
  #peers = new Map<NodeId, string>();
  readonly #connected = new Set<NodeId>();

  constructor(hub: MemoryHub, address: string, protocolVersion: number) {
    this.#hub = hub;
    this.address = address;
    this.protocolVersionMax = protocolVersion;
  }

  start(handler: TransportHandler): Promise<void> {
    this.#handler = handler;
    this.#hub.nodes.set(this.address, this);
    return Promise.resolve();
  }

  identify(identity: TransportIdentity): void {
    this.#disconnectAll();
    this.#identity = identity;
    this.#hub.later(() => this.#connectAll());
  }

  protocolOf(target: NodeId): number {
    const peer = this.#peerOf(target);
    return Math.min(
      this.protocolVersionMax,
      peer === undefined ? protocolVersionMin : peer.protocolVersionMax,
    );
  }

  raiseProtocol(version: number): void {
    this.protocolVersionMax = version;
  }

  setPeers(peers: readonly PeerAddress[]): void {
    this.#peers = new Map(
      peers.filter(({ nodeId }) => nodeId !== this.#identity.nodeId)
        .map(({ nodeId, address }) => [nodeId, address]),
    );
    for (const nodeId of [...this.#connected]) {
      if (!this.#peers.has(nodeId)) this.#disconnect(nodeId);
    }
    this.#hub.later(() => this.#connectAll());
  }

  send(target: NodeId, frame: Uint8Array, lane: Lane): boolean {
    const peer = this.#peerOf(target);
    if (peer === undefined || !this.#connected.has(target)) return false;
    const copy = frame.slice();
    const source = this.#identity.nodeId;
    this.#hub.later(() => {
      if (this.#hub.cuts.has(`${this.address}>${peer.address}`)) return;
      peer.whenRunning(() => peer.#deliver(source, copy, lane));
    });
    return true;
  }

  /** Tells that only the bulk connection with a node was lost. */
  loseBulk(target: NodeId): void {
    this.#handler?.bulkLost?.(target);
  }

  /** Rejects with `outcome_unknown` if the link of the answer is cut. Waits for a handler without a limit. */
  ask(address: string, request: Uint8Array): Promise<Uint8Array> {
    const peer = this.#hub.nodes.get(address);
    const copy = request.slice();
    const { cuts } = this.#hub;
    return new Promise((resolve, reject) => {
      const settle = (run: () => void) => {
        if (!cuts.has(`${address}>${this.address}`)) return run();
        reject(new ConsensusError("outcome_unknown", `Cannot tell what ${address} did`));
      };
      this.#hub.later(() => {
        const isCut = cuts.has(`${this.address}>${address}`);
        const handler = isCut || peer === undefined ? undefined : peer.#handler;
        if (handler === undefined) {
          return reject(new ConsensusError("unreachable", `Cannot ask ${address}: nobody answers`));
        }
        handler.asked(copy).then(
          (answer) => this.#hub.later(() => settle(() => resolve(answer))),
          reject,
        );
      });
    });
  }

  close(): Promise<void> {
    this.#disconnectAll();
    this.#hub.nodes.delete(this.address);
    this.#handler = undefined;
    return Promise.resolve();
  }

  #deliver(source: NodeId, frame: Uint8Array, lane: Lane): void {
    if (this.#connected.has(source)) this.#handler?.frame(source, frame, lane);
  }

  #peerOf(target: NodeId): MemoryTransport | undefined {
    const address = this.#peers.get(target);
    const peer = address === undefined ? undefined : this.#hub.nodes.get(address);
    return peer !== undefined && peer.#identity.nodeId === target ? peer : undefined;
  }

  /** Connects to the nodes of the same cluster that know this one and are known here. */
  #connectAll(): void {
    if (this.#identity.nodeId === 0 || this.#handler === undefined) return;
    for (const nodeId of this.#peers.keys()) {
      const peer = this.#peerOf(nodeId);
      if (peer === undefined || this.#connected.has(nodeId)) continue;
      const isSame = peer.#identity.clusterId === this.#identity.clusterId;
      if (!isSame || peer.#peerOf(this.#identity.nodeId) !== this) continue;
      this.#connected.add(nodeId);
      peer.#connected.add(this.#identity.nodeId);
      this.#handler?.peerUp(nodeId);
      peer.#handler?.peerUp(this.#identity.nodeId);
    }
  }

  #disconnectAll(): void {
    for (const nodeId of [...this.#connected]) this.#disconnect(nodeId);
  }

  #disconnect(nodeId: NodeId): void {
    const address = this.#peers.get(nodeId);
    this.#connected.delete(nodeId);
    this.#handler?.peerDown(nodeId);
    const peer = [...this.#hub.nodes.values()].find((other) =>
      other.#identity.nodeId === nodeId || other.address === address
    );
    if (peer !== undefined && peer.#connected.delete(this.#identity.nodeId)) {
      peer.#handler?.peerDown(this.#identity.nodeId);
    }
  }
}
