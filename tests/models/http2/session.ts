/**
 * The real `Http2Connection` between the model's client and handlers, and the checks that need both sides.
 *
 * Frames wait in both directions until they are delivered, so they cross resets and changes of settings.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { ErrorCode } from "../../../server/transport/etcd_http2/frames.ts";
import { MemoryBudget } from "../../../server/transport/etcd_http2/memory.ts";
import { Peer } from "../../server/transport/etcd_http2/peer.ts";
import { partSizeBytesMax } from "./body.ts";
import { type ClientStream, frameSizeBytesMax, ModelClient, type Windows } from "./client.ts";
import { cancelCode, Handler } from "./handler.ts";

/** The server's limits. */
export interface SessionLimits {
  readonly streamCountMax: number;
  /** If it is finite, the server may refuse or shed any stream, and the connection. */
  readonly memoryBytes: number;
}

/** One connection. */
export class Session {
  readonly client: ModelClient = new ModelClient();
  readonly handlers: Map<number, Handler> = new Map();
  readonly peer: Peer;
  /** Called during the dispatch of each request. */
  onRequest: (handler: Handler) => void = () => {};
  readonly #limits: SessionLimits;
  #resumeSocket: (() => void) | undefined;
  #hasReachedLimit = false;

  constructor(limits: SessionLimits) {
    this.#limits = limits;
    this.peer = new Peer({
      streamCountMax: limits.streamCountMax,
      budget: new MemoryBudget(limits.memoryBytes),
      onStreamLimit: () => this.#hasReachedLimit = true,
      onStream: (stream) => {
        const handler = new Handler(stream);
        this.handlers.set(handler.id, handler);
        const counted = [...this.handlers.values()].filter(({ isCounted }) => isCounted);
        ok(counted.length <= limits.streamCountMax, "The server has too many streams");
        this.onRequest(handler);
      },
    });
    this.deliverToClient();
  }

  /** True if the server has dropped the connection, which only a lack of memory excuses. */
  get isShed(): boolean {
    const { destroyed } = this.peer.socket;
    ok(!destroyed || this.#limits.memoryBytes < Infinity, "The server has dropped the connection");
    return destroyed;
  }

  /** Delivers the client's output in one read, except for its last bytes. */
  deliverToServer(withheldBytes = 0): void {
    const { output } = this.client;
    if (output.length === 0 || this.peer.socket.isPaused()) return;
    const bytes = Buffer.concat(output.splice(0));
    const end = Math.max(1, bytes.length - withheldBytes);
    if (end < bytes.length) output.push(bytes.subarray(end));
    this.peer.connection.receive(bytes.subarray(0, end));
    // The socket may reuse its buffer.
    bytes.fill(0, 0, end);
  }

  deliverToClient(frameCount = Infinity): void {
    for (const frame of this.peer.frames.splice(0, frameCount)) this.client.receive(frame);
  }

  /** Keeps the server's writes from completing, as a client does that stops reading. */
  stallSocket(): void {
    if (this.#resumeSocket !== undefined) return;
    this.peer.reading = new Promise((resolve) => this.#resumeSocket = resolve);
  }

  resumeSocket(): void {
    this.#resumeSocket?.();
    this.#resumeSocket = undefined;
  }

  /** Delivers frames until none is left, and checks that only an empty window holds anything back. */
  async quiesce(): Promise<void> {
    const { client, peer } = this;
    this.resumeSocket();
    await peer.send();
    while (!this.isShed && client.output.length + peer.frames.length > 0) {
      ok(!peer.socket.isPaused(), "The server has stopped reading");
      this.deliverToClient();
      this.deliverToServer();
      await peer.send();
    }
    if (this.isShed) return;
    equal(client.unacknowledgedCount, 0, "A PING or SETTINGS frame is unacknowledged");
    ok(client.connection.sendBytes > 0, "The connection's window stays empty");
    for (const stream of client.streams.values()) {
      if (stream.isClosed) this.#checkClosed(stream);
      else this.#checkOpen(stream);
    }
  }

  /**
   * Uploads on a stream, one frame at a time, until the server updates a window. The window must then be exactly full,
   * so the check finds a leak of one byte without knowing how the server batches its updates.
   */
  async checkRefill(windows: Windows, stream: ClientStream): Promise<void> {
    this.handlers.get(stream.id)?.readEagerly();
    await this.quiesce();
    for (const before = windows.updateCount; windows.updateCount === before;) {
      if (this.isShed || stream.isClosed) return;
      ok(this.client.data(stream, frameSizeBytesMax) > 0, `Window ${windows.id} stays empty`);
      this.deliverToServer();
      await this.peer.send();
      this.deliverToClient();
    }
    equal(windows.fullBytes - windows.sendBytes, 0, `Window ${windows.id} has lost bytes`);
  }

  /** Completes every request and response, and checks that the server keeps nothing of them. */
  async finish(): Promise<void> {
    const { client, peer: { budget, socket }, handlers } = this;
    const open = (): ClientStream[] => [...client.streams.values()].filter((one) => !one.isClosed);
    for (const stream of open()) {
      if (!stream.hasEndedRequest) client.data(stream, 0, { isLast: true });
      client.grant(stream, partSizeBytesMax + Math.max(0, -stream.receiveBytes));
      client.grant(client.connection, partSizeBytesMax);
    }
    await this.quiesce();
    for (const handler of handlers.values()) {
      handler.read();
      handler.end({ hasTrailers: false });
    }
    await this.quiesce();
    if (!this.isShed) {
      deepEqual(open(), []);
      equal(socket.writableEnded, client.lastAcceptedId < Infinity, "GOAWAY ends the connection");
    }
    if (socket.writableEnded) this.peer.connection.destroy();
    deepEqual([budget.heldBytes, budget.reservedBytes, budget.holding.size], [0, 0, 0]);
  }

  #checkOpen(stream: ClientStream): void {
    const { id, receivedBytes, receiveBytes, sentBytes, sendBytes } = stream;
    const handler = this.handlers.get(id);
    ok(handler !== undefined && !handler.stream.isClosed, `Stream ${id} was dropped silently`);
    equal(handler.stream.isInputOver, stream.hasEndedRequest);
    deepEqual(stream.provokedCodes, [], `A mistake on stream ${id} was accepted`);
    if (receivedBytes < handler.writtenBytes) {
      const allowedBytes = Math.min(receiveBytes, this.client.connection.receiveBytes);
      ok(allowedBytes <= 0, `Stream ${id} does not use its window of ${allowedBytes} bytes`);
    } else ok(!handler.isBlocked && !handler.hasEnded, `Stream ${id} is stuck after its output`);
    if (handler.stream.onInput !== undefined) equal(handler.readBytes, sentBytes);
    const maySend = sendBytes > 0 || handler.readBytes < sentBytes || stream.hasEndedRequest;
    ok(maySend, `The window of stream ${id} stays empty`);
  }

  #checkClosed(stream: ClientStream): void {
    const { id, resetCode, response } = stream;
    const handler = this.handlers.get(id);
    const isAfterGoAway = id > this.client.lastAcceptedId;
    const excuses: Record<number, boolean> = {
      [ErrorCode.none]: response === "complete",
      [ErrorCode.refusedStream]: handler === undefined && (this.#hasReachedLimit || isAfterGoAway),
      [ErrorCode.internal]: this.#limits.memoryBytes < Infinity,
      [cancelCode]: handler !== undefined,
    };
    ok(
      resetCode === undefined || excuses[resetCode] || stream.provokedCodes.includes(resetCode),
      `Stream ${id} was reset with code ${resetCode}`,
    );
    if (handler === undefined) return;
    ok(!isAfterGoAway, `Stream ${id} was handled, although GOAWAY excludes it`);
    ok(handler.stream.isClosed, `The server keeps stream ${id} open`);
    if (handler.hasReadAll) equal(handler.readBytes, stream.sentBytes);
    if (response === "complete") equal(stream.receivedBytes, handler.writtenBytes);
    else ok(handler.wasAborted, `The handler of stream ${id} was not told of the reset`);
  }
}
