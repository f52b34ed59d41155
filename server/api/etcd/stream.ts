/**
 * A call with a stream of messages in each direction.
 *
 * A failure errors the body of a gRPC response, which the transport reports in the trailers. The gateway sends it as
 * the last message.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { STATUS_CODES } from "node:http";
import { cancelledError } from "../../requests/access/activity.ts";
import { tokenEnded } from "../../requests/access/caller.ts";
import type { Holder } from "../../transport/etcd_http2/memory.ts";
import type { TimeLimited, TimeoutReason } from "../../requests/exchange/timeouts.ts";
import { ShardError } from "../../node/mod.ts";
import { problemOf, RequestError } from "../../formats/errors.ts";
import {
  type Call,
  framedMessage,
  frameHeadSizeBytes,
  frameSizeOf,
  needsNoPassword,
  smallRequestSizeBytesMax,
} from "./call.ts";
import { asRetryable, gatewayStatusOf, Grpc, statusError, statusOf } from "./errors.ts";
import { messageJson, type MessageName } from "./messages.ts";

/** Senders wait while this much is unsent. */
const unsentSizeBytesMax = 65_536;
/** The memory of a queued message besides its bytes. */
const messageOverheadBytes = 200;
const noBytes = new Uint8Array(0);
const encoder = new TextEncoder();

/** A message that is encoded while the client reads it. */
export interface LargeMessage {
  /** The memory that it keeps meanwhile. */
  readonly length: number;
  readonly pieces: AsyncIterator<Uint8Array, void>;
  release(): void;
}

/** Both directions of one streaming call. */
export class MessageStream {
  readonly #call: Call;
  readonly #ended = new AbortController();
  readonly #limit: TimeLimited & { bufferedBytes: number };
  readonly #holder: Holder = { shed: () => this.#shed() };
  #unsent: (Uint8Array | LargeMessage)[] = [];
  /** Set while a part of a large message has been sent. */
  #isInMessage = false;
  #unsentBytes = 0;
  /** Input that has not been decoded yet. */
  #received: Uint8Array = noBytes;
  #receivedBytes = 0;
  #isShed = false;
  #isCancelled = false;
  #isFinishing = false;
  #failure: unknown;
  /** Set while the transport waits for something to send. */
  #wakeReader: (() => void) | undefined;
  #drained: PromiseWithResolvers<void> | undefined;
  #input: ReadableStreamDefaultReader<Uint8Array> | undefined;

  constructor(call: Call, kind: "watch" | "stream") {
    this.#call = call;
    // A client that does not read would otherwise keep its versions and memory.
    const onTimeout = (reason: TimeoutReason): void => this.fail(timeoutError(reason, call));
    this.#limit = {
      kind,
      endsAtMs: Infinity,
      activity: call.exchange,
      bufferedBytes: 0,
      onTimeout,
    };
  }

  /** Aborted once nothing more can be sent. */
  get ended(): AbortSignal {
    return this.#ended.signal;
  }

  /** True if the client does not keep up. Senders should wait for `drained`. */
  get isCongested(): boolean {
    return this.#unsentBytes >= unsentSizeBytesMax || (this.#isShed && !this.ended.aborted);
  }

  /**
   * Starts the call, and returns its response.
   *
   * @param receive Gets each message of the client, after it has resolved for the one before.
   * @param onInputEnd Called when the client has sent its last message.
   */
  open<Message>(
    name: MessageName,
    receive: (message: Message) => Promise<void>,
    onInputEnd?: () => void,
  ): Response {
    const { exchange, contentType } = this.#call;
    const { request, timeouts, caller } = exchange;
    this.#input = request.body?.getReader();
    request.signal.addEventListener("abort", () => this.#end(), { signal: this.ended });
    timeouts.add(this.#limit, caller);
    if (request.signal.aborted) this.#end();
    this.run(this.#receiveAll(name, receive).then(onInputEnd));
    const body = new ReadableStream<Uint8Array>(
      {
        pull: (controller) => this.#pull(controller),
        cancel: () => {
          this.#isCancelled = true;
          this.#end();
        },
      },
      { highWaterMark: 0 },
    );
    const response = exchange.answer(200, contentType, body);
    response.headers.append("x-accel-buffering", "no");
    return response;
  }

  /** Fails the stream if some work for it fails. */
  run(work: Promise<unknown>): void {
    work.catch((error) => this.fail(error));
  }

  /** Queues a message. */
  send(name: MessageName, fields: object): void {
    if (this.ended.aborted || this.#isShed) return;
    const bytes = this.#call.isJson
      ? encoder.encode(`{"result":${messageJson(name, fields)}}\n`)
      : framedMessage(name, fields);
    this.sendEncoded(bytes);
  }

  /** Queues a message in its wire form. A large one is released once it is sent or dropped. */
  sendEncoded(message: Uint8Array | LargeMessage): void {
    if (this.ended.aborted || this.#isShed || this.#failure !== undefined) {
      return isLarge(message) ? message.release() : undefined;
    }
    this.#unsent.push(message);
    this.#unsentBytes += message.length;
    this.#account();
    if (this.#wakeReader !== undefined) return this.#wakeReader();
    const { clock, config } = this.#call.exchange.context;
    if (this.#unsent.length === 1) this.#limit.endsAtMs = clock.monotonicMs() + config.streamIdleMs;
  }

  /** Resolves once the stream is no longer congested, or has ended. */
  async drained(): Promise<void> {
    while (this.isCongested) await (this.#drained ??= Promise.withResolvers()).promise;
  }

  /** Ends the call successfully, after the queued messages. */
  finish(): void {
    this.#isFinishing = true;
    this.#wakeReader?.();
  }

  /** Ends the call with the status of an error, and drops the queued messages. */
  fail(error: unknown): void {
    this.finishWith(error);
    if (!this.ended.aborted) this.#end();
  }

  /** Ends the call with the status of an error, after the queued messages. It accepts no further ones. */
  finishWith(error: unknown): void {
    const { logger } = this.#call.exchange.context;
    if (this.ended.aborted) return;
    const { problem, isOurs } = problemOf(error);
    const { code, detail, grpcStatus } = asRetryable(problem, true);
    const fields = { path: this.#call.exchange.path, reason: isOurs ? String(error) : code };
    logger.log(isOurs ? "error" : "debug", "etcd_stream_failed", fields);
    this.#failure = new RequestError(code, detail, { grpcStatus });
    this.finish();
  }

  #end(): void {
    this.#ended.abort();
    this.#call.exchange.timeouts.remove(this.#limit);
    this.#input?.cancel().catch(() => {});
    this.#dropBuffers();
    this.#wakeReader?.();
  }

  /** It fails later, because a caller of `send` does not expect the listeners of `ended` to run. */
  #shed(): void {
    this.#isShed = true;
    this.#dropBuffers();
    queueMicrotask(() => this.fail(interruption("the node's buffers are full")));
  }

  #dropBuffers(): void {
    this.#received = noBytes;
    this.#receivedBytes = 0;
    this.#takeUnsent(Infinity);
    this.#account();
  }

  #account(): void {
    const sizeBytes = this.#unsentBytes + this.#unsent.length * messageOverheadBytes +
      this.#receivedBytes;
    this.#limit.bufferedBytes = sizeBytes;
    this.#call.exchange.connection?.memory?.hold(this.#holder, sizeBytes);
  }

  #takeUnsent(count: number): Uint8Array[] {
    const { clock, config } = this.#call.exchange.context;
    const taken: Uint8Array[] = [];
    for (const message of this.#unsent.splice(0, count)) {
      this.#unsentBytes -= message.length;
      this.#call.exchange.usage.streamed(message.length);
      if (isLarge(message)) message.release();
      else taken.push(message);
    }
    if (this.#unsent.length > 0) {
      this.#limit.endsAtMs = clock.monotonicMs() + config.streamIdleMs;
      return taken;
    }
    this.#limit.endsAtMs = Infinity;
    this.#drained?.resolve();
    this.#drained = undefined;
    return taken;
  }

  async #pull(controller: ReadableStreamDefaultController<Uint8Array>): Promise<void> {
    const { isJson, exchange } = this.#call;
    if (this.#unsent.length === 0 && !this.#isFinishing && !this.ended.aborted) {
      await new Promise<void>((resolve) => this.#wakeReader = resolve);
      // The other watches of this commit then share the write.
      await new Promise<void>((resolve) => exchange.context.clock.defer(resolve));
      this.#wakeReader = undefined;
    }
    if (this.#isShed) await this.drained();
    if (this.#isCancelled) return;
    const first = this.#unsent.at(0);
    if (first !== undefined && isLarge(first)) {
      const piece = await this.#nextPiece(first);
      return piece === undefined ? await this.#pull(controller) : controller.enqueue(piece);
    }
    const largeAt = this.#unsent.findIndex(isLarge);
    // Some clients of the gateway parse each HTTP chunk as one document.
    const taken = this.#takeUnsent(isJson ? 1 : largeAt < 0 ? Infinity : largeAt);
    if (taken.length > 0) {
      controller.enqueue(taken.length === 1 ? taken[0] : Buffer.concat(taken));
      return this.#account();
    }
    if (this.#failure !== undefined) {
      if (!this.ended.aborted) this.#end();
      if (!isJson || this.#isInMessage) return controller.error(this.#failure);
      controller.enqueue(gatewayFailure(this.#failure));
    }
    controller.close();
    this.#end();
  }

  /** Returns undefined once the message has left the queue. */
  async #nextPiece(message: LargeMessage): Promise<Uint8Array | undefined> {
    const { clock, config } = this.#call.exchange.context;
    this.#limit.endsAtMs = Infinity;
    const next = await message.pieces.next().catch((error) => {
      // The client reopens its watches, and learns then whether their revisions are gone.
      this.fail(error instanceof ShardError ? interruption(error.message) : error);
    });
    if (this.#unsent[0] !== message) return undefined;
    this.#isInMessage = next?.done === false;
    this.#limit.endsAtMs = clock.monotonicMs() + config.streamIdleMs;
    if (next?.done === false) return next.value;
    this.#takeUnsent(1);
    this.#account();
    return undefined;
  }

  async #receiveAll<Message>(
    name: MessageName,
    receive: (message: Message) => Promise<void>,
  ): Promise<void> {
    const call = this.#call;
    while (await this.#readChunk()) {
      for (let sizeBytes; (sizeBytes = this.#nextSizeBytes()) !== undefined;) {
        await this.drained();
        if (this.ended.aborted || this.#isShed) return;
        // A copy, because the message may outlive the chunk.
        const start = call.isJson ? 0 : frameHeadSizeBytes;
        const bytes = new Uint8Array(this.#received.subarray(start, sizeBytes));
        this.#received = this.#received.subarray(sizeBytes);
        await receive(call.decode<Message>(name, bytes));
      }
      if (this.#received.every((byte) => call.isJson && byte <= 0x20)) this.#keepInput(noBytes);
    }
    if (this.#received.length > 0) {
      throw new RequestError(
        "invalid_request",
        `Cannot decode ${name}: it is malformed or incomplete`,
      );
    }
  }

  /** Returns false at the end of the input. */
  async #readChunk(): Promise<boolean> {
    const chunk = (await this.#input?.read().catch(() => this.#end()))?.value;
    if (chunk === undefined || this.ended.aborted || this.#isShed) return false;
    this.#keepInput(this.#received.length === 0 ? chunk : Buffer.concat([this.#received, chunk]));
    return true;
  }

  #keepInput(bytes: Uint8Array): void {
    this.#received = bytes;
    this.#receivedBytes = bytes.length;
    this.#account();
  }

  /** Returns the size of the next message; undefined if it is incomplete. @throws {RequestError} */
  #nextSizeBytes(): number | undefined {
    const bytes = this.#received;
    const sizeBytes = this.#call.isJson ? jsonObjectSizeOf(bytes) : frameSizeOf(bytes);
    if ((sizeBytes ?? bytes.length) > smallRequestSizeBytesMax) {
      throw new RequestError("request_too_large", "A message of the stream is too large");
    }
    return sizeBytes !== undefined && sizeBytes <= bytes.length ? sizeBytes : undefined;
  }
}

function isLarge(message: Uint8Array | LargeMessage): message is LargeMessage {
  return "pieces" in message;
}

function timeoutError(reason: TimeoutReason, { exchange }: Call): Error {
  if (reason === "closing") return new RequestError("stopping", "The server is stopping");
  if (reason === "cancelled") return cancelledError();
  if (reason === "expired") return interruption("the client does not read it");
  // The name may still have a token, which only a new call can tell.
  return needsNoPassword(exchange) ? interruption("its token has changed") : tokenEnded();
}

/** Returns an error after which clients open the stream again. */
function interruption(reason: string): RequestError {
  return statusError("request_timeout", [Grpc.unavailable, `The stream has ended: ${reason}`]);
}

/** Returns the last message of a failed stream, in the form of etcd's gateway. */
function gatewayFailure(failure: unknown): Uint8Array {
  const [code, message] = statusOf(problemOf(failure).problem);
  const status = gatewayStatusOf(code);
  const error = { grpc_code: code, http_code: status, message, http_status: STATUS_CODES[status] };
  return encoder.encode(`${JSON.stringify({ error })}\n`);
}

/** Returns the size of the first JSON object in some bytes; undefined if it is incomplete. */
function jsonObjectSizeOf(bytes: Uint8Array): number | undefined {
  const [quote, backslash, opening, closing] = encoder.encode('"\\{}');
  let depth = 0;
  let isInString = false;
  for (let at = 0; at < bytes.length; at++) {
    const byte = bytes[at];
    if (byte === quote) isInString = !isInString;
    else if (isInString) at += Number(byte === backslash);
    else if (byte === opening) depth++;
    else if (byte === closing && --depth <= 0) return at + 1;
  }
  return undefined;
}
