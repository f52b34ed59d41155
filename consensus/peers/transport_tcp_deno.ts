/**
 * Transport over TCP, or TLS with certificates on both sides.
 *
 * The node with the lower id dials, once for each lane. Both nodes send over these two connections.
 * A new connection replaces the old one, which may be dead: its node has restarted, or the network
 * was cut. A node closes a connection that is silent for `silenceMsMax`, and the dialer dials
 * again. TCP alone would take half a minute to notice.
 *
 * Invariants:
 *
 *  1. No frame is delivered before both sides have proven that they know the secret and belong to
 *     one cluster.
 *  2. At most `queueSizeBytesMax` wait for one node and lane. Frames that would exceed that are dropped.
 *  3. A connection that carries malformed frames is closed, and counted.
 *
 * @module
 */
import { type Logger, MalformedBytesError, ServingClock } from "../../storage/env/mod.ts";
import { ConsensusError } from "../errors.ts";
import type { NodeId } from "../raft/types.ts";
import { AskServer } from "./asks_deno.ts";
import { frameSizeBytesMax, PeerConnection } from "./connection_deno.ts";
import { PeerDialer } from "./dialer_deno.ts";
import {
  ConnectionEndedError,
  type Greeted,
  PeerGreeter,
  type PeerSecret,
} from "./greeter_deno.ts";
import { HandshakeRefusedError } from "./handshake.ts";
import type { PeerResolver } from "./resolver_deno.ts";
import { listenStreams, type PeerListener, type PeerTls, splitAddress } from "./stream_deno.ts";
import type {
  Lane,
  PeerAddress,
  Transport,
  TransportHandler,
  TransportIdentity,
} from "./transport.ts";
import { protocolVersionMax, protocolVersionMin } from "./protocol.ts";

const handshakeMsMaxDefault = 5_000;
/** Timeouts of successive dials. Short ones notice soon that a network is back; long ones suffice for a slow one. */
const dialTimeoutsMs: readonly number[] = [1_000, 1_000, 2_000, 1_000, 5_000];
/** Dials may fail for this long without a warning, because a member may be restarting. */
const dialFailureMsMax = 3_000;
const backoffMsMin = 20;
const backoffMsMax = 500;
const keepAliveMs = 500;
/** Frames in that time which make a sign of life unnecessary. */
const busyFrameCount = 4;
const silenceMsMax = 2_500;
const strangerCountMax = 64;
const queueSizeBytesMaxDefault = 32 * 1_048_576;
const drainMsMax = 250;
/** Bulk bytes that are delivered before the control lane and the timers get a turn. */
const bulkSliceSizeBytes = 4 * 1_048_576;
const stableMs = 1_000;
const nothing = new Uint8Array(0);
const lanes: readonly Lane[] = ["control", "bulk"];

interface Peer {
  readonly nodeId: NodeId;
  address: string;
  version: number;
  readonly connections: Map<Lane, PeerConnection>;
  isRemoved: boolean;
  /** Why the last dial failed or the last connection was given up. Cleared by a new control connection. */
  failure?: string;
  failureLoggedAtMs?: number;
  /** Why its certificate was not valid when it was last inspected. */
  invalidCertificate?: string;
}

/** The connections of one node to all others. */
export class TcpTransport implements Transport {
  readonly #options: TcpTransportOptions;
  #handler: TransportHandler | undefined;
  #listener: PeerListener | undefined;
  #identity: TransportIdentity = { nodeId: 0, clusterId: "" };
  readonly #peers = new Map<NodeId, Peer>();
  #removedIds: ReadonlySet<NodeId> = new Set();
  readonly #refusals: RefusalNotes;
  readonly #greeter: PeerGreeter;
  /** Accepted connections without a finished handshake, oldest first. */
  readonly #strangers = new Set<PeerConnection>();
  readonly #dialer: PeerDialer;
  readonly #asks = new AskServer();
  /** Running work, for `close`. */
  readonly #works = new Set<Promise<void>>();
  #lookedAtMs = 0;
  #keepAlive: ReturnType<typeof setInterval> | undefined;
  readonly #naps = new Set<() => void>();
  #isClosed = false;
  #counts = {
    acceptedCount: 0,
    dialedCount: 0,
    refusedCount: 0,
    malformedCount: 0,
    droppedFrameCount: 0,
  };

  constructor(options: TcpTransportOptions) {
    this.#options = options;
    this.#refusals = new RefusalNotes(options.logger);
    this.#greeter = new PeerGreeter({
      secret: options.secret,
      previous: options.previousSecret,
      versionMax: options.protocolVersionMax ?? protocolVersionMax,
    });
    this.#dialer = new PeerDialer({
      greeter: this.#greeter,
      tls: options.tls,
      isTlsOptional: options.isTlsOptional,
      resolver: options.resolver,
      queueSizeBytesMax: this.#queueSizeBytesMax,
      onRefused: (error, address) => this.#refusals.note(error, address, performance.now()),
    });
  }

  get keptSizeBytesMax(): number | undefined {
    return this.#options.keptSizeBytesMax;
  }

  get protocolVersionMax(): number {
    return this.#greeter.versionMax;
  }

  raiseProtocol(version: number): void {
    this.#greeter.versionMax = version;
  }

  /** Its address, with the chosen port. @throws {TypeError} before `start`. */
  get address(): string {
    if (this.#listener === undefined) throw new TypeError("Cannot get the address: not started");
    return this.#listener.address;
  }

  async start(handler: TransportHandler): Promise<void> {
    this.#handler = handler;
    const { listen, tls, isTlsOptional } = this.#options;
    this.#listener = await listenStreams(listen, {
      tls,
      isTlsOptional,
      onTlsRefused: (error) => {
        this.#counts.refusedCount++;
        const explained = new HandshakeRefusedError(this.#dialer.withOwnExpiry(error.message), {
          isPassing: error.isPassing,
        });
        this.#refusals.note(explained, undefined, performance.now());
      },
      onStream: (stream, from) => {
        const connection = new PeerConnection(stream, {
          queueSizeBytesMax: this.#queueSizeBytesMax,
        });
        if (this.#isClosed) return connection.close();
        // The oldest is closed: an honest node finishes its handshake long before.
        const [oldest] = this.#strangers;
        if (this.#strangers.size >= strangerCountMax) this.#forget(oldest);
        this.#background(this.#welcome(connection, from));
      },
    });
    this.#lookedAtMs = performance.now();
    this.#keepAlive = setInterval(() => this.#lookAfter(), keepAliveMs);
  }

  /** Uses other certificates for new connections. Those that are open go on. */
  renewTls(tls: PeerTls): void {
    this.#listener?.renew(tls);
    this.#dialer.tls = tls;
  }

  identify(identity: TransportIdentity): void {
    for (const peer of this.#peers.values()) this.#drop(peer);
    this.#identity = identity;
    this.#peers.delete(identity.nodeId);
    for (const peer of this.#peers.values()) this.#wake(peer);
  }

  protocolOf(target: NodeId): number {
    return this.#peers.get(target)?.version ?? protocolVersionMin;
  }

  whyDisconnected(target: NodeId): string | undefined {
    const peer = this.#peers.get(target);
    if (peer === undefined || peer.connections.has("control")) return undefined;
    if (this.#identity.nodeId < target) {
      return peer.failure ?? "the dial, including its DNS lookup, has not finished";
    }
    if (peer.invalidCertificate !== undefined) return `its certificate ${peer.invalidCertificate}`;
    const found = this.#dialer.withOwnExpiry(
      "it dials this node and has not connected; if it is running, its log says why",
    );
    return peer.failure === undefined ? found : `${peer.failure}; ${found}`;
  }

  /** Returns why the certificate of a disconnected node is not valid now, if that is known. */
  whyCertificateInvalid(target: NodeId): string | undefined {
    const peer = this.#peers.get(target);
    return peer?.connections.has("control") ? undefined : peer?.invalidCertificate;
  }

  setPeers(peers: readonly PeerAddress[], removedIds: readonly NodeId[] = []): void {
    this.#removedIds = new Set(removedIds);
    const wanted = new Map(peers.map(({ nodeId, address }) => [nodeId, address]));
    wanted.delete(this.#identity.nodeId);
    for (const [nodeId, peer] of this.#peers) {
      if (wanted.get(nodeId) === peer.address) continue;
      peer.isRemoved = true;
      this.#peers.delete(nodeId);
      this.#drop(peer);
    }
    for (const [nodeId, address] of wanted) {
      if (this.#peers.has(nodeId)) continue;
      const peer: Peer = {
        nodeId,
        address,
        version: protocolVersionMin,
        connections: new Map(),
        isRemoved: false,
      };
      this.#peers.set(nodeId, peer);
      this.#wake(peer);
    }
  }

  send(target: NodeId, frame: Uint8Array, lane: Lane, isTransferred?: boolean): boolean {
    const peer = this.#peers.get(target);
    const connection = peer?.connections.get(lane) ?? peer?.connections.get("control");
    if (connection?.send(frame, isTransferred) === true) return true;
    this.#counts.droppedFrameCount++;
    return false;
  }

  async ask(
    address: string,
    request: Uint8Array,
    options: { deadlineMs: number },
  ): Promise<Uint8Array> {
    return await this.#dialer.ask(address, request, {
      identity: this.#identity,
      timeoutMs: Math.max(1, options.deadlineMs - new ServingClock().monotonicMs()),
    });
  }

  /** Returns figures for metrics and status. */
  statistics(): TcpTransportStatistics {
    let openCount = 0;
    let queuedBytes = 0;
    for (const { connections } of this.#peers.values()) {
      for (const connection of connections.values()) {
        openCount++;
        queuedBytes += connection.queuedBytes;
      }
    }
    return { ...this.#counts, openCount, queuedBytes };
  }

  /** Closes all connections, once queued frames are written or a short time has passed. */
  async close(): Promise<void> {
    if (this.#isClosed) return;
    this.#isClosed = true;
    clearInterval(this.#keepAlive);
    const unbound = this.#listener?.close();
    const open = [...this.#peers.values()].flatMap(({ connections }) => [...connections.values()]);
    const drained = Promise.all(open.map((connection) => connection.drained()));
    await Promise.race([drained, this.#nap(drainMsMax)]);
    for (const wake of [...this.#naps]) wake();
    for (const peer of this.#peers.values()) {
      peer.isRemoved = true;
      this.#drop(peer);
    }
    this.#peers.clear();
    this.#asks.close();
    this.#dialer.close();
    for (const stranger of this.#strangers) stranger.close();
    // An ask may never be answered.
    await Promise.race([Promise.all(this.#works), this.#nap(drainMsMax)]);
    for (const wake of [...this.#naps]) wake();
    await unbound;
  }

  #forget(stranger: PeerConnection): void {
    this.#strangers.delete(stranger);
    this.#counts.refusedCount++;
    stranger.close();
  }

  get #queueSizeBytesMax(): number {
    return this.#options.queueSizeBytesMax ?? queueSizeBytesMaxDefault;
  }

  /** Dials both lanes of a node, if this node has the lower id. */
  #wake(peer: Peer): void {
    const { nodeId } = this.#identity;
    if (nodeId === 0 || nodeId >= peer.nodeId || this.#isClosed) return;
    for (const lane of lanes) this.#background(this.#keepDialed(peer, lane, this.#identity));
  }

  async #keepDialed(peer: Peer, lane: Lane, identity: TransportIdentity): Promise<void> {
    let backoffMs = backoffMsMin;
    const isWanted = () => !peer.isRemoved && !this.#isClosed && this.#identity === identity;
    let failureCount = 0;
    let failingSinceMs = 0;
    while (isWanted()) {
      const startMs = performance.now();
      try {
        const timeoutMs = dialTimeoutsMs[failureCount % dialTimeoutsMs.length];
        await this.#dialOnce(peer, { lane, timeoutMs, isWanted });
        failureCount = 0;
      } catch (error) {
        if (failureCount++ === 0) failingSinceMs = startMs;
        if (!(error instanceof ConsensusError)) this.#report(error);
        else if (isWanted()) this.#noteFailure(peer, error, failingSinceMs);
      }
      if (!isWanted()) return;
      if (performance.now() - startMs > stableMs) backoffMs = backoffMsMin;
      await this.#nap(backoffMs * (0.5 + Math.random()));
      backoffMs = Math.min(2 * backoffMs, backoffMsMax);
    }
  }

  /** Remembers why a dial failed, and logs it at most once a minute for each peer. */
  #noteFailure(peer: Peer, { code, message: reason }: ConsensusError, sinceMs: number): void {
    peer.failure = reason;
    const nowMs = performance.now();
    const { nodeId, address, failureLoggedAtMs = -Infinity } = peer;
    // Refusals have their own log line.
    if (code === "refused" || nowMs - sinceMs < dialFailureMsMax) return;
    if (nowMs - failureLoggedAtMs < repeatMs) return;
    peer.failureLoggedAtMs = nowMs;
    this.#options.logger.log("warn", "peer_dial_failed", { nodeId, address, reason });
  }

  async #dialOnce(
    peer: Peer,
    { lane, timeoutMs, isWanted }: { lane: Lane; timeoutMs: number; isWanted(): boolean },
  ): Promise<void> {
    const { connection, challenge, tlsFailure } = await this.#dialer.dial(peer.address, {
      purpose: lane,
      wantedId: peer.nodeId,
      identity: this.#identity,
      timeoutMs,
    });
    if (!isWanted()) return connection.close();
    this.#counts.dialedCount++;
    if (tlsFailure !== undefined && lane === "control") {
      const { nodeId, address } = peer;
      this.#options.logger.log("warn", "peer_plaintext", { nodeId, address, reason: tlsFailure });
    }
    peer.version = challenge.version;
    await this.#serve(peer, lane, connection);
  }

  /** Runs work in the background. Its failure is logged. */
  #background(work: Promise<void>): void {
    const watched: Promise<void> = work.catch((error) => this.#report(error))
      .finally(() => this.#works.delete(watched));
    this.#works.add(watched);
  }

  #report(error: unknown): void {
    this.#options.logger.log("error", "peer_connection_failed", { reason: String(error) });
  }

  /** Performs the handshake of an accepted connection, and serves it. */
  async #welcome(connection: PeerConnection, from: string): Promise<void> {
    this.#strangers.add(connection);
    const patienceMs = this.#options.handshakeMsMax ?? handshakeMsMaxDefault;
    const timer = setTimeout(() => connection.close(), patienceMs);
    let greeted: Greeted | undefined;
    try {
      greeted = await this.#greeter.welcome(connection, this.#identity, {
        standingOf: (nodeId) =>
          this.#peers.has(nodeId) ? "member" : this.#removedIds.has(nodeId) ? "removed" : "unknown",
      });
    } catch (error) {
      this.#countStranger(error, from);
      // The other side reads the reason first.
      await connection.drained();
    } finally {
      clearTimeout(timer);
      this.#strangers.delete(connection);
    }
    const handler = this.#handler;
    if (greeted === undefined || this.#isClosed || handler === undefined) {
      return connection.close();
    }
    const { hello, version } = greeted;
    this.#counts.acceptedCount++;
    if (hello.purpose === "ask") return await this.#asks.serve(connection, handler);
    const peer = this.#peers.get(hello.nodeId);
    if (peer === undefined) return connection.close();
    connection.frameSizeBytesMax = frameSizeBytesMax;
    peer.version = version;
    await this.#serve(peer, hello.purpose, connection);
  }

  #countStranger(error: unknown, from: string): void {
    if (error instanceof HandshakeRefusedError) {
      this.#counts.refusedCount++;
      this.#refusals.note(error, from, performance.now());
    } else if (error instanceof MalformedBytesError || error instanceof RangeError) {
      this.#counts.malformedCount++;
      // One text for all: strangers must not fill the log.
      const refusal = new HandshakeRefusedError("it does not use the peer protocol");
      this.#refusals.note(refusal, from, performance.now());
    } else if (!(error instanceof ConnectionEndedError)) {
      throw error;
    }
  }

  /** Delivers frames until the connection ends. */
  async #serve(peer: Peer, lane: Lane, connection: PeerConnection): Promise<void> {
    connection.keptSizeBytesMax = this.keptSizeBytesMax ?? connection.keptSizeBytesMax;
    const before = peer.connections.get(lane);
    peer.connections.set(lane, connection);
    before?.close();
    if (lane === "control") {
      peer.failure = peer.invalidCertificate = undefined;
      // Frames on the old connection are lost, and calls that wait for them must fail.
      if (before !== undefined) this.#handler?.peerDown(peer.nodeId);
      this.#handler?.peerUp(peer.nodeId);
    } else if (before !== undefined) {
      this.#handler?.bulkLost?.(peer.nodeId);
    }
    try {
      for (let sliceBytes = 0;;) {
        const frame = await connection.next();
        if (frame === undefined || connection.isClosed) break;
        if (frame.length > 0) this.#handler?.frame(peer.nodeId, frame, lane);
        if (lane === "bulk") sliceBytes += frame.length;
        if (sliceBytes < bulkSliceSizeBytes) continue;
        sliceBytes = 0;
        await new ServingClock().yield();
      }
    } catch (error) {
      if (!(error instanceof RangeError)) throw error;
      this.#counts.malformedCount++;
      this.#options.logger.log("warn", "peer_malformed", {
        nodeId: peer.nodeId,
        reason: error.message,
      });
    } finally {
      connection.close();
      if (peer.connections.get(lane) === connection) {
        peer.connections.delete(lane);
        if (lane === "control") this.#handler?.peerDown(peer.nodeId);
        else this.#handler?.bulkLost?.(peer.nodeId);
      }
    }
  }

  /** Sends signs of life, and closes silent connections. */
  #lookAfter(): void {
    const nowMs = performance.now();
    // After a pause of this process, frames of the others still wait to be read.
    const wasPaused = nowMs - this.#lookedAtMs > 3 * keepAliveMs;
    this.#lookedAtMs = nowMs;
    const silenceMs = Math.round(silenceMsMax * (this.#options.slowdown ?? 1));
    for (const peer of this.#peers.values()) {
      if (this.#dialer.tls !== undefined && !peer.connections.has("control")) {
        this.#background(this.#inspect(peer));
      }
      // Each lane for itself: a router on the way may lose only one connection.
      for (const [lane, connection] of [...peer.connections]) {
        if (wasPaused) connection.heardAtMs = nowMs;
        const isSilent = nowMs - connection.heardAtMs > silenceMs;
        if (isSilent) peer.failure = `its connection was silent for ${silenceMs} ms`;
        if (isSilent && lane === "control") this.#drop(peer);
        else if (isSilent) connection.close();
        else if (connection.queuedBytes === 0 && connection.sentCount < busyFrameCount) {
          connection.send(nothing);
        }
        connection.sentCount = 0;
      }
    }
  }

  async #inspect(peer: Peer): Promise<void> {
    const why = await this.#dialer.whyCertificateInvalid(peer.address, dialTimeoutsMs[0]);
    if (!peer.connections.has("control")) peer.invalidCertificate = why;
  }

  #drop(peer: Peer): void {
    const hadControl = peer.connections.has("control");
    for (const connection of peer.connections.values()) connection.close();
    peer.connections.clear();
    if (hadControl) this.#handler?.peerDown(peer.nodeId);
  }

  #nap(durationMs: number): Promise<void> {
    return new Promise((resolve) => {
      const timer = setTimeout(() => wake(), durationMs);
      const wake = () => {
        clearTimeout(timer);
        this.#naps.delete(wake);
        resolve();
      };
      this.#naps.add(wake);
    });
  }
}

/** Options of a {@linkcode TcpTransport}. */
export interface TcpTransportOptions {
  /** Address to listen on, `host:port`. */
  readonly listen: string;
  /** The cluster secret; may be empty on loopback. */
  readonly secret: string;
  /** Also accepted, and tried if a node refuses `secret`. */
  readonly previousSecret?: PeerSecret;
  readonly tls?: PeerTls;
  /** Accepts plaintext as well as TLS, and dials in plaintext if TLS fails. */
  readonly isTlsOptional?: boolean;
  readonly logger: Logger;
  /** That of the thread unless given. */
  readonly resolver?: PeerResolver;
  /** Newest version of the protocol to speak. An older one allows a return to an older release. */
  readonly protocolVersionMax?: number;
  /** Longest handshake; 5 s unless given. */
  readonly handshakeMsMax?: number;
  /** Queue of one node and lane; 32 MiB unless given. */
  readonly queueSizeBytesMax?: number;
  /** Multiplies the time for which a connection may be silent, on a node with less than a core. */
  readonly slowdown?: number;
  /** See {@linkcode Transport.keptSizeBytesMax}. */
  readonly keptSizeBytesMax?: number;
}

/** Figures for metrics and status. All but `openCount` and `queuedBytes` only rise. */
export interface TcpTransportStatistics {
  readonly openCount: number;
  readonly acceptedCount: number;
  readonly dialedCount: number;
  /** Connections whose handshake was refused. */
  readonly refusedCount: number;
  /** Connections closed for malformed frames. */
  readonly malformedCount: number;
  /** Frames dropped without a connection, or with a full queue. */
  readonly droppedFrameCount: number;
  readonly queuedBytes: number;
}

interface Seen {
  readonly firstMs: number;
  readonly lastMs: number;
  readonly toldMs: number;
}

/** A new member may be unknown here for so long before it is logged as a warning. */
const joiningMsMax = 10_000;
const repeatMs = 60_000;
const reasonCountMax = 64;

/**
 * Logs refused handshakes, of this node and by it. A reason is told once a minute for each host, and at most
 * `reasonCountMax` of them: strangers cannot fill the log.
 */
export class RefusalNotes {
  readonly #logger: Logger;
  /** By host and reason, the latest at the end. */
  readonly #seen = new Map<string, Seen>();

  constructor(logger: Logger) {
    this.#logger = logger;
  }

  /**
   * Notes a refusal.
   *
   * @param peer Address of the other side, if it is known.
   * @param nowMs On the monotonic clock.
   */
  note(
    { message: reason, isPassing }: HandshakeRefusedError,
    peer: string | undefined,
    nowMs: number,
  ): void {
    for (const [name, { lastMs }] of this.#seen) {
      if (nowMs - lastMs < repeatMs) break;
      this.#seen.delete(name);
    }
    const name = `${peer === undefined ? "" : splitAddress(peer).hostname} ${reason}`;
    const before = this.#seen.get(name);
    if (before === undefined && this.#seen.size >= reasonCountMax) return;
    // After a pause it counts as new.
    const isSame = before !== undefined && nowMs - before.lastMs < joiningMsMax;
    const firstMs = isSame ? before.firstMs : nowMs;
    const toldMs = before?.toldMs ?? -Infinity;
    const isQuiet = (isPassing && nowMs - firstMs < joiningMsMax) || nowMs - toldMs < repeatMs;
    this.#seen.delete(name);
    this.#seen.set(name, { firstMs, lastMs: nowMs, toldMs: isQuiet ? toldMs : nowMs });
    this.#logger.log(isQuiet ? "debug" : "warn", "peer_refused", { peer, reason });
  }
}
