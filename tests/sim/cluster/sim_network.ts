/**
 * A network in virtual time: connections that come and go as those of TCP do, and frames that are late,
 * lost, doubled and overtaken.
 *
 * Two nodes are connected once both run, belong to one cluster and know each other. A process that dies is
 * noticed at once, as its machine resets its connections; a way that is cut is noticed only when nothing
 * was heard for `silenceMs`. Frames are delivered to the process they were sent to, not to the one that
 * comes after it.
 *
 * @module
 */
import { protocolVersionMin } from "../../../consensus/peers/protocol.ts";
import { ConsensusError, type NodeId } from "../../../consensus/mod.ts";
import type {
  Lane,
  PeerAddress,
  Transport,
  TransportHandler,
  TransportIdentity,
} from "../../../consensus/peers/transport.ts";
import type { Random } from "../../../storage/env/mod.ts";
import type { Scheduler } from "../time/scheduler.ts";

/** Current state of the network. */
export interface Weather {
  /** Of so many frames one is lost; 0 for none. */
  lossShare: number;
  /** Of so many frames one comes twice; 0 for none. */
  doubleShare: number;
  /** Shortest delay of a frame, and the largest addition to it. */
  delayMs: number;
  spreadMs: number;
}

/** The process of a transport. */
export interface SimProcess {
  /** The newest version of the peers' protocol that it speaks. */
  readonly protocolVersion: number;
  /** Is told when the cluster version exceeds that. @returns Whether the process can use it. */
  canRaiseProtocol?(): boolean;
  /** Holds back while it is paused. */
  whenRunning(run: () => void): void;
}

/** Cuts a frame into frames, each of which leaves so much later. */
export type Tap = (
  frame: Uint8Array,
  way: { readonly source: NodeId; readonly target: NodeId },
) => readonly { readonly frame: Uint8Array; readonly lateMs: number }[];

const fairWeather: Weather = { lossShare: 0, doubleShare: 0, delayMs: 0.1, spreadMs: 0.4 };
const silenceMs = 2_500;
const lookMs = 100;
const resetMs = 1;

/** A simulated network between nodes. */
export class SimNetwork {
  readonly scheduler: Scheduler;
  readonly #random: Random;
  readonly #running = new Map<string, SimTransport>();
  /** Ways that are cut, `a>b` by addresses. */
  readonly cuts = new Set<string>();
  /** Further delay of all frames to an address. */
  readonly lateMs = new Map<string, number>();
  readonly weather: Weather = { ...fairWeather };
  readonly #cutSinceMs = new Map<string, number>();
  /** Sees all frames, if set. */
  tap: Tap | undefined;
  /** Set if a node remembers the protocol version of a lost peer, as the TCP transport does. */
  remembersProtocols = false;
  sentCount = 0;
  lostCount = 0;

  constructor(scheduler: Scheduler, random: Random) {
    this.scheduler = scheduler;
    this.#random = random;
    this.#look();
  }

  /** Makes the transport of a process that starts. */
  transport(address: string, process: SimProcess): SimTransport {
    return new SimTransport(this, address, process);
  }

  /** All is well again. */
  heal(): void {
    this.cuts.clear();
    this.lateMs.clear();
    Object.assign(this.weather, fairWeather);
  }

  /** A process serves its address from now on. */
  opened(transport: SimTransport): void {
    this.#running.set(transport.address, transport);
  }

  /** A process is gone: others notice at once. */
  closed(transport: SimTransport): void {
    if (this.#running.get(transport.address) !== transport) return;
    this.#running.delete(transport.address);
    for (const other of this.#running.values()) {
      this.scheduler.after(resetMs, () => other.lost(transport));
    }
  }

  /** Ends a connection at one end only. The other end notices once it has been silent for long, or is dialled again. */
  reset(end: string, peer: string): void {
    const other = this.at(peer);
    if (other !== undefined) this.at(end)?.lost(other);
  }

  /** Returns whoever serves an address. */
  at(address: string): SimTransport | undefined {
    return this.#running.get(address);
  }

  /** Returns true if frames get from one node to the other. */
  passes(source: string, target: string): boolean {
    return this.cuts.size === 0 || !this.cuts.has(`${source}>${target}`);
  }

  /** Gives something on its way, once, twice or never. */
  carry(source: string, target: string, arrive: () => void): void {
    const { lossShare, doubleShare } = this.weather;
    this.sentCount++;
    if (lossShare > 0 && this.#random.below(lossShare) === 0) {
      this.lostCount++;
      return;
    }
    const count = doubleShare > 0 && this.#random.below(doubleShare) === 0 ? 2 : 1;
    for (let copy = 0; copy < count; copy++) {
      this.scheduler.after(this.#delayMs() + (this.lateMs.get(target) ?? 0), () => {
        if (this.passes(source, target)) arrive();
      });
    }
  }

  #delayMs(): number {
    const { delayMs, spreadMs } = this.weather;
    return delayMs + spreadMs * this.#random.fraction();
  }

  /** Connects who can be, and parts who have not heard of each other for too long. */
  #look(): void {
    const all = [...this.#running.values()];
    for (const left of all) {
      for (const right of all) {
        if (left.address >= right.address) continue;
        const pair = `${left.address}|${right.address}`;
        const isOpen = this.passes(left.address, right.address) &&
          this.passes(right.address, left.address);
        if (isOpen) {
          this.#cutSinceMs.delete(pair);
          left.meet(right);
        } else {
          const sinceMs = this.#cutSinceMs.get(pair) ?? this.scheduler.nowMs;
          this.#cutSinceMs.set(pair, sinceMs);
          if (this.scheduler.nowMs - sinceMs < silenceMs) continue;
          left.lost(right);
          right.lost(left);
        }
      }
    }
    this.scheduler.after(lookMs, () => this.#look());
  }
}

/** One process's end of the network. */
export class SimTransport implements Transport {
  readonly address: string;
  protocolVersion: number;
  readonly #process: SimProcess;
  readonly #network: SimNetwork;
  readonly #gate: (run: () => void) => void;
  #handler: TransportHandler | undefined;
  identity: TransportIdentity = { nodeId: 0, clusterId: "" };
  #peers = new Map<NodeId, string>();
  readonly #connected = new Map<NodeId, SimTransport>();
  /** The result of the last handshake with each peer. */
  readonly #protocols = new Map<NodeId, number>();
  #isClosed = false;

  constructor(network: SimNetwork, address: string, process: SimProcess) {
    this.#network = network;
    this.address = address;
    this.protocolVersion = process.protocolVersion;
    this.#process = process;
    this.#gate = (run) => process.whenRunning(run);
  }

  get protocolVersionMax(): number {
    return this.protocolVersion;
  }

  raiseProtocol(version: number): void {
    if (this.#process.canRaiseProtocol?.() ?? true) this.protocolVersion = version;
  }

  start(handler: TransportHandler): Promise<void> {
    this.#handler = handler;
    this.#network.opened(this);
    return Promise.resolve();
  }

  identify(identity: TransportIdentity): void {
    this.identity = identity;
  }

  protocolOf(target: NodeId): number {
    const isKnown = this.#connected.has(target) || this.#network.remembersProtocols;
    return (isKnown ? this.#protocols.get(target) : undefined) ?? protocolVersionMin;
  }

  setPeers(peers: readonly PeerAddress[]): void {
    this.#peers = new Map(peers.map(({ nodeId, address }) => [nodeId, address]));
    for (const [nodeId, other] of [...this.#connected]) {
      if (!this.knows(other)) this.#part(nodeId, other);
    }
  }

  send(target: NodeId, frame: Uint8Array, lane: Lane): boolean {
    const peer = this.#connected.get(target);
    if (peer === undefined || this.#isClosed) return false;
    const copy = frame.slice();
    const source = this.identity.nodeId;
    const network = this.#network;
    const carry = (frame: Uint8Array) => {
      // What is held back ends with its connection.
      if (this.#isClosed || this.#connected.get(target) !== peer) return;
      network.carry(this.address, peer.address, () => peer.#arrive(source, frame, lane));
    };
    if (network.tap === undefined) carry(copy);
    for (const { frame, lateMs } of network.tap?.(copy, { source, target }) ?? []) {
      if (lateMs === 0) carry(frame);
      else network.scheduler.after(lateMs, () => carry(frame));
    }
    return true;
  }

  ask(
    address: string,
    request: Uint8Array,
    options: { readonly deadlineMs: number },
  ): Promise<Uint8Array> {
    const copy = request.slice();
    const { promise, resolve, reject } = Promise.withResolvers<Uint8Array>();
    const peer = this.#network.at(address);
    const unreachable = () =>
      reject(new ConsensusError("unreachable", `Cannot ask ${address}: nobody is there`));
    if (peer === undefined) {
      this.#network.scheduler.after(resetMs, () => this.#gate(unreachable));
      return promise;
    }
    // The asker's clock has its own beginning, and its own rate: some seconds are enough.
    this.#network.scheduler.after(
      Math.min(silenceMs, options.deadlineMs),
      () =>
        this.#gate(() =>
          reject(new ConsensusError("outcome_unknown", `Cannot tell: ${address} did not answer`))
        ),
    );
    this.#network.carry(
      this.address,
      address,
      () =>
        peer.#asked(
          copy,
          (answer) =>
            this.#network.carry(address, this.address, () => this.#gate(() => resolve(answer))),
        ),
    );
    return promise;
  }

  close(): Promise<void> {
    this.kill();
    return Promise.resolve();
  }

  /** The process is gone. */
  kill(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#network.closed(this);
  }

  /** Returns true if this node has the other one as a peer at its address. */
  knows(other: SimTransport): boolean {
    return this.#peers.get(other.identity.nodeId) === other.address;
  }

  /** Connects two that know each other. */
  meet(other: SimTransport): void {
    const { nodeId, clusterId } = this.identity;
    const isPossible = nodeId > 0 && other.identity.nodeId > 0 &&
      clusterId === other.identity.clusterId && this.knows(other) && other.knows(this);
    const isOpen = this.#connected.get(other.identity.nodeId) === other &&
      other.#connected.get(nodeId) === this;
    if (!isPossible || isOpen) return;
    this.#join(other);
    other.#join(this);
  }

  /** The connection with another process is gone. */
  lost(other: SimTransport): void {
    for (const [nodeId, peer] of [...this.#connected]) if (peer === other) this.#forget(nodeId);
  }

  #join(other: SimTransport): void {
    const { nodeId } = other.identity;
    if (this.#connected.has(nodeId)) this.#forget(nodeId);
    this.#connected.set(nodeId, other);
    this.#protocols.set(nodeId, Math.min(this.protocolVersion, other.protocolVersion));
    this.#gate(() => this.#handler?.peerUp(nodeId));
  }

  #part(nodeId: NodeId, other: SimTransport): void {
    this.#forget(nodeId);
    this.#network.scheduler.after(resetMs, () => other.lost(this));
  }

  #forget(nodeId: NodeId): void {
    if (!this.#connected.delete(nodeId) || this.#isClosed) return;
    this.#gate(() => this.#handler?.peerDown(nodeId));
  }

  #arrive(source: NodeId, frame: Uint8Array, lane: Lane): void {
    if (this.#isClosed) return;
    this.#gate(() => {
      if (!this.#isClosed) this.#handler?.frame(source, frame, lane);
    });
  }

  #asked(request: Uint8Array, answer: (answer: Uint8Array) => void): void {
    if (this.#isClosed) return;
    this.#gate(() => {
      if (this.#isClosed || this.#handler === undefined) return;
      void this.#handler.asked(request).then(answer);
    });
  }
}
