/**
 * The channel between nodes: raft messages, calls and pings over any {@linkcode Transport}.
 *
 * Rooms register the kinds of calls that they answer, by name. Everything for one node in one turn
 * shares a frame (`frames.ts`). Large items and heavy traffic take the bulk lane, so that they delay no
 * heartbeat (`lane_selector.ts`). A node counts as connected also through other members (`relay.ts`).
 *
 * Invariants:
 *
 *  1. `unreachable` and `deadline_exceeded` of a call mean that the target has not received it.
 *  2. A malformed frame is dropped from the bad item on, and counted.
 *
 * The invariants of calls are in `calls.ts`.
 *
 * @module
 */
import {
  ByteReader,
  ByteWriter,
  type Clock,
  type Logger,
  MalformedBytesError,
  type Random,
} from "../../storage/env/mod.ts";
import { ConsensusError, type ConsensusErrorCode } from "../errors.ts";
import type { Message } from "../raft/message.ts";
import type { NodeId } from "../raft/types.ts";
import {
  decodeCallError,
  encodeCallError,
  PeerCallError,
  ReceivedCalls,
  SentCalls,
} from "./calls.ts";
import {
  bulkItemSizeBytes,
  FrameGatherer,
  type FrameItem,
  type Gathering,
  itemKinds,
  type ItemTarget,
  piggybackMs,
  readFrame,
} from "./frames.ts";
import { HeldResponses } from "./held_responses.ts";
import { LaneSelector } from "./lane_selector.ts";
import {
  decodeMany,
  encodeMany,
  type Many,
  ManyGatherer,
  type ManyHead,
  type Part,
} from "./many.ts";
import { checkMessage, encodeMessage, readMessage } from "./message_codec.ts";
import type { Lane, PeerAddress, Transport, TransportIdentity } from "./transport.ts";
import { protocolVersionMax } from "./protocol.ts";
import { RelayTransport } from "./relay.ts";
import { Slab } from "./slab.ts";

/** Dependencies of a channel. */
export interface PeerChannelConfig {
  readonly transport: Transport;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
}

/** Options of a call. */
export interface CallOptions {
  /** On the monotonic clock. */
  readonly deadlineMs: number;
  /** Chosen by the size of the request unless given. */
  readonly lane?: Lane;
  /** Set if it stays on the control lane under heavy traffic, unless it is large. */
  readonly isUrgent?: boolean;
  /**
   * Set if it may travel with others of its kind (`many.ts`), behind all else of its turn. Then neither its
   * body nor that of its answer may change afterwards.
   */
  readonly isGathered?: boolean;
  /** Set if it may wait briefly for the next frame, while there is other traffic to its target. */
  readonly isBackground?: boolean;
  /** Set if no response is wanted. The call then resolves at once with an empty body, although it may be lost. */
  readonly isNotification?: boolean;
}

/**
 * Answers calls of one kind. A `PeerCallError` reaches the caller with its code; other errors are
 * logged here.
 */
export type CallHandler = (
  source: NodeId,
  body: Uint8Array,
  options: { readonly deadlineMs: number },
) => Promise<Uint8Array>;

/** Answers questions of nodes that may not be members yet. */
export type AskHandler = (body: Uint8Array) => Promise<Uint8Array>;

/** Is told when connections with nodes open and close. Must not throw. */
export interface PeerObserver {
  up?(nodeId: NodeId): void;
  down?(nodeId: NodeId): void;
}

/** Clocks of a node, in microseconds since the Unix epoch. */
export interface ToldClocks {
  readonly wallMicros: number;
  /** Its time of the cluster; 0 if it has none yet. */
  readonly timeMicros: number;
}

/** Answers pings with the clocks of this node, and takes those of others. */
export interface ClockExchange {
  tell(): ToldClocks;
  /** @param sentMs When the question was sent, on the monotonic clock. */
  heard(nodeId: NodeId, told: ToldClocks, sentMs: number): void;
}

/** Counts for metrics and status. They only rise. */
export interface PeerChannelStatistics {
  readonly sentFrameCount: number;
  readonly sentBytes: number;
  readonly receivedFrameCount: number;
  readonly receivedBytes: number;
  /** Frames that the transport did not take. */
  readonly droppedFrameCount: number;
  /** Raft messages to nodes that are not connected. */
  readonly lostMessageCount: number;
  readonly malformedFrameCount: number;
  readonly callCount: number;
  readonly failedCallCount: number;
}

const callMsMax = 86_400_000;
// On the wire since version 3: never renumber.
const askFailed = 0;
const askAnswered = 1;
/** On the wire, as the time left of a notification. */
const noResponseMs = 0;

/** The channel of one node to all others. */
export class PeerChannel {
  readonly #transport: RelayTransport;
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #gatherer: FrameGatherer;
  readonly #many = new ManyGatherer((target, many) => this.#addMany(target, many));
  readonly #lanes: LaneSelector;
  readonly #held: HeldResponses;
  readonly #sentCalls: SentCalls;
  readonly #receivedCalls = new ReceivedCalls();
  readonly #requests = new Slab();
  readonly #callHandlers = new Map<string, CallHandler>();
  readonly #askHandlers = new Map<string, AskHandler>();
  readonly #observers: PeerObserver[] = [];
  readonly #heardAtMs = new Map<NodeId, number>();
  /** Time of the last gathered call to each node. */
  readonly #gatheredAtMs = new Map<NodeId, number>();
  readonly #connected = new Set<NodeId>();
  #onRaft: (source: NodeId, groupId: number, message: Message) => void = () => {};
  #onCall: (nowMs: number) => void = () => {};
  #clocks: ClockExchange | undefined;
  #isClosed = false;
  #counts = {
    sentFrameCount: 0,
    sentBytes: 0,
    receivedFrameCount: 0,
    receivedBytes: 0,
    droppedFrameCount: 0,
    lostMessageCount: 0,
    malformedFrameCount: 0,
    callCount: 0,
    failedCallCount: 0,
  };

  constructor({ transport: direct, clock, random, logger }: PeerChannelConfig) {
    this.#clock = clock;
    this.#logger = logger;
    this.#lanes = new LaneSelector(clock);
    this.#held = new HeldResponses(
      clock,
      (target, frame) => this.#trySend(target, frame, "bulk", true),
      direct.keptSizeBytesMax,
    );
    // The time tells apart two processes that start with the same seed.
    const incarnation = random.below(2 ** 20) * 2 ** 32 + clock.wallMicros() % 2 ** 32;
    this.#sentCalls = new SentCalls(clock, incarnation);
    const transport = this.#transport = new RelayTransport({
      direct,
      clock,
      logger,
      firstId: incarnation,
      onMalformed: (source, error) => this.#countMalformed(source, error),
    });
    this.#gatherer = new FrameGatherer({
      clock,
      keptSizeBytesMax: direct.keptSizeBytesMax,
      versionOf: (target) => Math.min(transport.protocolOf(target), protocolVersionMax),
      beforeFlush: () => this.#many.flush(),
      send: (frame, gathering, isTransferred) => this.#send(frame, gathering, isTransferred),
    });
  }

  /** Begins to take connections. @throws {ConsensusError} if it cannot listen. */
  start(): Promise<void> {
    return this.#transport.start({
      frame: (source, frame) => this.#receive(source, frame),
      peerUp: (source) => this.#up(source),
      peerDown: (source) => this.#down(source),
      // Questions or answers may be gone. Nobody knows which, and a call that waits would wait for its deadline.
      bulkLost: (source) => this.#sentCalls.lost(source, "the bulk connection was lost"),
      asked: (request) => this.#answerAsk(request),
    });
  }

  /** Sets the identity of this node, once it is known. */
  identify(identity: TransportIdentity): void {
    this.#transport.identify(identity);
  }

  /** Sets the members to connect with, and the removed ones to refuse. */
  setPeers(peers: readonly PeerAddress[], removedIds: readonly NodeId[] = []): void {
    this.#transport.setPeers(peers, removedIds);
  }

  /** Sets the one handler of raft messages. */
  onRaft(handler: (source: NodeId, groupId: number, message: Message) => void): void {
    this.#onRaft = handler;
  }

  /** Sets the one function that runs before each outgoing call. It may send raft messages and flush. */
  onCall(handler: (nowMs: number) => void): void {
    this.#onCall = handler;
  }

  /** Sends everything that would otherwise leave at the end of the turn. */
  flush(): void {
    this.#gatherer.flush();
  }

  /** Leaves the timing of frames to a function, which must arrange a call of `flush`. */
  scheduleFlushesWith(schedule: () => void): void {
    this.#gatherer.scheduleFlush = schedule;
  }

  /** Adds an observer of connections. */
  onPeer(observer: PeerObserver): void {
    this.#observers.push(observer);
  }

  /** Removes all observers and call handlers, so that the channel can serve another identity. */
  detach(): void {
    this.#observers.length = 0;
    this.#callHandlers.clear();
  }

  /** Tells whether there is a connection with a node. */
  isConnected(nodeId: NodeId): boolean {
    return this.#connected.has(nodeId);
  }

  /** Returns the members that relay the connection with a node because its direct link is down; otherwise none. */
  relaysTo(nodeId: NodeId): readonly NodeId[] {
    return this.#transport.relaysTo(nodeId);
  }

  /** The newest version of the protocol that this node speaks. An older one keeps the way back to an older program. */
  get ownProtocol(): number {
    return this.#transport.protocolVersionMax;
  }

  /** Returns the protocol version of the last connection to a node; the oldest if there has been none. */
  protocolOf(nodeId: NodeId): number {
    return this.#transport.protocolOf(nodeId);
  }

  /** Raises `ownProtocol`. Open connections keep their version until `renegotiate`. */
  raiseProtocol(version: number): void {
    if (version > this.ownProtocol) this.#transport.raiseProtocol(version);
  }

  /** Raises the version of the current connection to a node, which has made a new offer on it. */
  renegotiate(nodeId: NodeId, offer: number): void {
    const version = Math.min(offer, this.ownProtocol);
    if (version >= this.protocolOf(nodeId)) this.#transport.renegotiated.set(nodeId, version);
  }

  /** Returns why a node is not connected, if the transport knows. */
  whyDisconnected(nodeId: NodeId): string | undefined {
    return this.#transport.whyDisconnected?.(nodeId);
  }

  /** Returns when the last frame of a node came, on the monotonic clock; -Infinity for never. */
  heardAtMs(nodeId: NodeId): number {
    return this.#heardAtMs.get(nodeId) ?? -Infinity;
  }

  /** Sends a raft message to its `to`. It may be lost. Payloads are copied before this returns. */
  sendRaft(groupId: number, message: Message): void {
    if (!this.#connected.has(message.to)) {
      this.#counts.lostMessageCount++;
      return;
    }
    const lane = message.kind === "append" ? this.#lanes.forAppend(groupId, message) : "control";
    const item = { target: message.to, lane, kind: itemKinds.raft };
    this.#gatherer.add(item, (out) => {
      out.varint(groupId);
      encodeMessage(out, message);
    });
  }

  /** Asks a node for a sign of life, and for its clocks. Its answer counts for `heardAtMs`. */
  ping(nodeId: NodeId): void {
    if (!this.#connected.has(nodeId)) return;
    const sentMicros = Math.floor(this.#clock.monotonicMs() * 1_000);
    this.#gatherer.add(
      { target: nodeId, lane: "control", kind: itemKinds.ping },
      (out) => out.u64(sentMicros),
    );
  }

  /** Sets what answers with clocks, and takes those of others. */
  useClocks(clocks: ClockExchange): void {
    this.#clocks = clocks;
  }

  /**
   * Registers the handler of a kind of call, in place of an earlier one.
   *
   * @param kind A short latin1 name. It is on the wire: never rename.
   */
  handle(kind: string, handler: CallHandler): void {
    this.#callHandlers.set(kind, handler);
  }

  /** Registers the handler of a kind of ask, as `handle` does for calls. */
  onAsk(kind: string, handler: AskHandler): void {
    this.#askHandlers.set(kind, handler);
  }

  /**
   * Calls a node. Its handler runs once at most.
   *
   * @param body Copied before this returns, unless the call is gathered.
   * @throws {ConsensusError} `unreachable`, `deadline_exceeded`, `stopped`: it was not received;
   * `outcome_unknown`.
   * @throws {PeerCallError} of the handler; `not_implemented` if there is none.
   */
  call(
    target: NodeId,
    kind: string,
    body: Uint8Array,
    options: CallOptions,
  ): Promise<Uint8Array> {
    const nowMs = this.#clock.monotonicMs();
    this.#counts.callCount++;
    if (this.#isClosed) return this.#notSent("stopped", "the channel is closed");
    if (options.deadlineMs <= nowMs) {
      return this.#notSent("deadline_exceeded", "the deadline has passed");
    }
    if (!this.#connected.has(target)) {
      return this.#notSent("unreachable", `node ${target} is not connected`);
    }
    this.#onCall(nowMs);
    const lane = options.lane ??
      (options.isUrgent ? laneOf(body.length) : this.#lanes.forPayload(target, body.length));
    const { number, promise } = options.isNotification === true
      ? this.#sentCalls.addNotification(target)
      : this.#sentCalls.add(target, options.deadlineMs);
    const leftMs = options.isNotification === true
      ? noResponseMs
      : Math.min(Math.ceil(options.deadlineMs - nowMs), callMsMax);
    const head = { incarnation: this.#sentCalls.incarnation, kind };
    const part = { number, tag: leftMs, body };
    const isGathered = options.isGathered === true && lane === "control";
    if (isGathered) {
      this.#gatheredAtMs.set(target, nowMs);
      this.#gather(target, head, part);
    } else {
      const isPiggybacked = options.isBackground === true && this.#hasTraffic(target, nowMs);
      this.#addCall({ target, lane, isPiggybacked }, head, part);
    }
    promise.catch(() => this.#counts.failedCallCount++);
    return promise;
  }

  /**
   * Asks the node that serves peers at an address, member or not.
   *
   * @throws {ConsensusError} `unreachable`, `refused`, `outcome_unknown`. @throws {PeerCallError}
   */
  async ask(
    address: string,
    kind: string,
    body: Uint8Array,
    options: { readonly deadlineMs: number },
  ): Promise<Uint8Array> {
    const request = new ByteWriter(body.length + 16);
    request.latin1Prefixed(kind);
    request.bytes(body);
    const answer = await this.#transport.ask(address, request.copy(), options);
    if (answer[0] === askAnswered) return answer.subarray(1);
    try {
      throw decodeCallError(answer.subarray(1));
    } catch (error) {
      if (!(error instanceof MalformedBytesError)) throw error;
      throw new ConsensusError("refused", `Cannot read the response of ${address}`, {
        cause: error,
      });
    }
  }

  /** Returns counts for metrics and status. */
  statistics(): PeerChannelStatistics {
    return { ...this.#counts };
  }

  /** Closes the transport. Open calls fail. */
  async close(): Promise<void> {
    if (this.#isClosed) return;
    this.#gatherer.flushAll();
    this.#isClosed = true;
    this.#sentCalls.close();
    this.#held.close();
    await this.#transport.close();
  }

  #hasTraffic(target: NodeId, nowMs: number): boolean {
    return nowMs - (this.#gatheredAtMs.get(target) ?? -Infinity) < piggybackMs;
  }

  #notSent(code: ConsensusErrorCode, reason: string): Promise<Uint8Array> {
    this.#counts.failedCallCount++;
    return Promise.reject(new ConsensusError(code, `Cannot call: ${reason}`));
  }

  #answerPing(source: NodeId, reader: ByteReader): void {
    if (!this.#connected.has(source)) return;
    const sentMicros = reader.u64();
    const told = this.#clocks?.tell();
    this.#gatherer.add({ target: source, lane: "control", kind: itemKinds.pong }, (out) => {
      if (told === undefined) return;
      out.u64(sentMicros);
      out.u64(told.wallMicros);
      out.u64(told.timeMicros);
    });
  }

  #takePong(source: NodeId, reader: ByteReader): void {
    if (reader.remaining === 0) return;
    const sentMs = reader.u64() / 1_000;
    const told = { wallMicros: reader.u64(), timeMicros: reader.u64() };
    this.#clocks?.heard(source, told, sentMs);
  }

  #send(frame: Uint8Array, { target, lane, callNumbers }: Gathering, isTransferred: boolean): void {
    if (this.#trySend(target, frame, lane, isTransferred)) return;
    // A call that is reported as not sent must never arrive.
    const mayWait = lane === "bulk" && callNumbers.length === 0 && !this.#isClosed;
    if (mayWait && this.#held.hold(target, frame)) return;
    this.#counts.droppedFrameCount++;
    for (const number of callNumbers) {
      this.#sentCalls.fail(target, number, "unreachable", "its frame was not sent");
    }
  }

  #trySend(target: NodeId, frame: Uint8Array, lane: Lane, isTransferred: boolean): boolean {
    if (this.#isClosed || !this.#transport.send(target, frame, lane, isTransferred)) return false;
    this.#counts.sentFrameCount++;
    this.#counts.sentBytes += frame.length;
    return true;
  }

  #receive(source: NodeId, frame: Uint8Array): void {
    this.#counts.receivedFrameCount++;
    this.#counts.receivedBytes += frame.length;
    this.#heardAtMs.set(source, this.#clock.monotonicMs());
    try {
      readFrame(frame, (item) => this.#take(source, item));
    } catch (error) {
      if (!(error instanceof MalformedBytesError)) throw error;
      this.#countMalformed(source, error);
    }
  }

  #countMalformed(source: NodeId, error: MalformedBytesError): void {
    this.#counts.malformedFrameCount++;
    this.#logger.log("warn", "peer_frame_malformed", { source, reason: error.message });
  }

  #take(source: NodeId, { kind, body }: FrameItem): void {
    const reader = new ByteReader(body);
    switch (kind) {
      case itemKinds.raft: {
        const groupId = reader.varint();
        const message = readMessage(reader);
        if (message.from !== source) {
          throw new MalformedBytesError(
            `Received a message of node ${message.from} on the connection of node ${source}`,
          );
        }
        checkMessage(message);
        if (message.kind === "appendResponse" && message.isAccepted) {
          this.#lanes.acknowledged(source, groupId, message.matchIndex);
        }
        return this.#onRaft(source, groupId, message);
      }
      case itemKinds.call: {
        const incarnation = reader.u64();
        const number = reader.varint();
        const name = reader.latin1Prefixed();
        const part = {
          number,
          tag: reader.varint(),
          body: this.#requests.copy(reader.bytes(reader.remaining)),
        };
        return this.#answerCalls(source, { incarnation, kind: name, parts: [part] });
      }
      case itemKinds.runMany:
        return this.#answerCalls(source, decodeMany(this.#requests.copy(body)));
      case itemKinds.answer:
      case itemKinds.failure: {
        const incarnation = reader.u64();
        const part = { number: reader.varint(), tag: kind, body: reader.bytes(reader.remaining) };
        return this.#takeAnswer(source, incarnation, part);
      }
      case itemKinds.answerMany: {
        const { incarnation, parts } = decodeMany(body);
        for (const part of parts) this.#takeAnswer(source, incarnation, part);
        return;
      }
      case itemKinds.ping:
        return this.#answerPing(source, reader);
      case itemKinds.pong:
        return this.#takePong(source, reader);
      default:
        // A kind of a later version.
        return;
    }
  }

  /** Has a call or an answer travel with the others of its turn. */
  #gather(target: NodeId, head: ManyHead, part: Part): void {
    this.#many.add(target, head, part);
    this.#gatherer.schedule();
  }

  #addMany(target: NodeId, many: Many): void {
    const { parts } = many;
    const isCall = many.kind !== "";
    if (parts.length === 1) {
      return isCall
        ? this.#addCall({ target, lane: "control" }, many, parts[0])
        : this.#addAnswer(target, many, parts[0]);
    }
    const kind = isCall ? itemKinds.runMany : itemKinds.answerMany;
    const callNumbers = isCall ? parts.map(({ number }) => number) : undefined;
    const item = { target, lane: "control", kind, callNumbers } as const;
    this.#gatherer.add(item, (out) => encodeMany(out, many));
  }

  #addCall(
    { target, lane, isPiggybacked }: Omit<ItemTarget, "kind">,
    { incarnation, kind }: ManyHead,
    { number, tag: leftMs, body }: Part,
  ): void {
    const item = { target, lane, kind: itemKinds.call, callNumbers: [number], isPiggybacked };
    this.#gatherer.add(item, (out) => {
      out.u64(incarnation);
      out.varint(number);
      out.latin1Prefixed(kind);
      out.varint(leftMs);
      out.bytes(body);
    });
  }

  #addAnswer(target: NodeId, { incarnation }: ManyHead, { number, tag, body }: Part): void {
    this.#gatherer.add({ target, lane: laneOf(body.length), kind: tag }, (out) => {
      out.u64(incarnation);
      out.varint(number);
      out.bytes(body);
    });
  }

  #takeAnswer(source: NodeId, incarnation: number, { number, tag, body }: Part): void {
    const error = tag === itemKinds.answer ? undefined : decodeCallError(body);
    const call = this.#sentCalls.take(source, incarnation, number);
    if (error === undefined) call?.resolve(body.slice());
    else call?.reject(error);
  }

  /** Runs calls in their order, and answers each when it is done. */
  #answerCalls(source: NodeId, { incarnation, kind, parts }: Many): void {
    const nowMs = this.#clock.monotonicMs();
    const head = { incarnation, kind: "" };
    const isMany = parts.length > 1;
    const respond = (part: Part) => {
      if (this.#isClosed || !this.#connected.has(source)) return;
      if (isMany && laneOf(part.body.length) === "control") this.#gather(source, head, part);
      else this.#addAnswer(source, head, part);
    };
    for (const { number, tag: leftMs, body } of parts) {
      if (!this.#receivedCalls.isNew(source, incarnation, number)) continue;
      const options = { deadlineMs: nowMs + leftMs };
      const answer = leftMs === noResponseMs ? () => {} : respond;
      // A closure over the body would keep it in memory until the response.
      this.#runHandler(kind, source, body, options).then(
        (answerBody) => answer({ number, tag: itemKinds.answer, body: answerBody }),
        (error) => {
          if (!(error instanceof PeerCallError)) {
            this.#logger.log("error", "peer_call_failed", { source, kind, reason: String(error) });
          }
          answer({ number, tag: itemKinds.failure, body: encodeCallError(error) });
        },
      );
    }
  }

  /** Turns what a handler throws at once into a rejection. */
  #runHandler(kind: string, ...call: Parameters<CallHandler>): Promise<Uint8Array> {
    try {
      return this.#handlerOf(this.#callHandlers, kind)(...call);
    } catch (error) {
      return Promise.reject(error);
    }
  }

  async #answerAsk(request: Uint8Array): Promise<Uint8Array> {
    const out = new ByteWriter();
    try {
      const reader = new ByteReader(request);
      const handler = this.#handlerOf(this.#askHandlers, reader.latin1Prefixed());
      const answer = await handler(reader.bytes(reader.remaining));
      out.u8(askAnswered);
      out.bytes(answer);
    } catch (error) {
      out.u8(askFailed);
      out.bytes(encodeCallError(error));
    }
    return out.copy();
  }

  #handlerOf<Handler>(handlers: ReadonlyMap<string, Handler>, kind: string): Handler {
    const handler = handlers.get(kind);
    if (handler !== undefined) return handler;
    throw new PeerCallError("not_implemented", `Cannot serve the request: no handler for ${kind}`);
  }

  #up(nodeId: NodeId): void {
    this.#connected.add(nodeId);
    this.#transport.renegotiated.delete(nodeId);
    this.#heardAtMs.set(nodeId, this.#clock.monotonicMs());
    for (const observer of this.#observers) observer.up?.(nodeId);
  }

  #down(nodeId: NodeId): void {
    this.#connected.delete(nodeId);
    this.#lanes.forget(nodeId);
    this.#gatheredAtMs.delete(nodeId);
    this.#gatherer.discard(nodeId);
    this.#held.discard(nodeId);
    this.#sentCalls.lost(nodeId);
    for (const observer of this.#observers) observer.down?.(nodeId);
  }
}

function laneOf(sizeBytes: number): Lane {
  return sizeBytes >= bulkItemSizeBytes ? "bulk" : "control";
}
