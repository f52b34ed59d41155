/**
 * A call with a stream of messages in each direction.
 *
 * An open stream cannot carry a gRPC status. It fails by a reset, after which clients reconnect.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { InvariantError } from "../../storage/env/mod.ts";
import type { TimeLimited } from "../middleware/timeouts.ts";
import { problemOf, RequestError } from "../wire/errors.ts";
import {
  type Call,
  framed,
  frameHeadSizeBytes,
  frameSizeOf,
  smallRequestSizeBytesMax,
} from "./call.ts";
import { encodeMessage, messageJson, type MessageName } from "./messages.ts";

/** Senders wait while this much is unsent. */
const unsentSizeBytesMax = 65_536;
const encoder = new TextEncoder();

/** Both directions of one streaming call. */
export class MessageStream {
  readonly #call: Call;
  readonly #ended = new AbortController();
  readonly #limit: TimeLimited;
  #unsent: Uint8Array[] = [];
  #unsentBytes = 0;
  #isFinishing = false;
  #failure: unknown;
  /** Set while the runtime waits for something to send. */
  #wakeReader: (() => void) | undefined;
  #drained: PromiseWithResolvers<void> | undefined;
  #input: ReadableStreamDefaultReader<Uint8Array> | undefined;

  constructor(call: Call, kind: "watch" | "stream") {
    this.#call = call;
    const onTimeout = (reason: string): void => {
      // A client that does not read would otherwise keep its versions and memory.
      this.fail(new RequestError("request_timeout", `The stream has ended: ${reason}`));
    };
    this.#limit = { kind, endsAtMs: Infinity, onTimeout };
  }

  /** Aborted once nothing more can be sent. */
  get ended(): AbortSignal {
    return this.#ended.signal;
  }

  /** True if the client does not keep up. Senders should wait for `drained`. */
  get isCongested(): boolean {
    return this.#unsentBytes >= unsentSizeBytesMax;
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
    this.ended.addEventListener("abort", exchange.resources.countStream("watches"));
    timeouts.add(this.#limit, caller);
    this.run(this.#receiveAll(name, receive).then(onInputEnd));
    const body = new ReadableStream<Uint8Array>({
      pull: (controller) => this.#pull(controller),
      cancel: () => this.#end(),
    }, { highWaterMark: 0 });
    const response = exchange.answer(200, contentType, body);
    response.headers.append("x-accel-buffering", "no");
    return response;
  }

  /** Fails the stream if some work for it fails. */
  run(work: Promise<unknown>): void {
    work.catch((error) => this.fail(error));
  }

  /** Queues a message. @param encoded Further fields in protobuf, which several streams may share. Not for JSON. */
  send(name: MessageName, fields: object, encoded: readonly Uint8Array[] = []): void {
    if (this.ended.aborted) return;
    const bytes = this.#call.isJson
      ? encoder.encode(`{"result":${messageJson(name, fields)}}\n`)
      : framed([encodeMessage(name, fields), ...encoded]);
    this.#unsent.push(bytes);
    this.#unsentBytes += bytes.length;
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

  /** Resets the stream. */
  fail(error: unknown): void {
    const { logger, onFatal } = this.#call.exchange.context;
    if (error instanceof InvariantError) onFatal(error);
    if (this.ended.aborted) return;
    const { problem: { detail }, isOurs } = problemOf(error);
    const fields = { path: this.#call.exchange.path, reason: isOurs ? String(error) : detail };
    logger.log(isOurs ? "error" : "debug", "etcd_stream_failed", fields);
    this.#failure = error;
    this.#end();
  }

  #end(): void {
    this.#ended.abort();
    this.#call.exchange.timeouts.remove(this.#limit);
    this.#input?.cancel().catch(() => {});
    this.#takeUnsent();
    this.#wakeReader?.();
  }

  #takeUnsent(): Uint8Array[] {
    const unsent = this.#unsent;
    this.#unsent = [];
    this.#unsentBytes = 0;
    this.#limit.endsAtMs = Infinity;
    this.#drained?.resolve();
    this.#drained = undefined;
    return unsent;
  }

  async #pull(controller: ReadableStreamDefaultController<Uint8Array>): Promise<void> {
    if (this.#unsent.length === 0 && !this.#isFinishing && !this.ended.aborted) {
      await new Promise<void>((resolve) => this.#wakeReader = resolve);
      // The other watches of this commit then share the write.
      await this.#call.exchange.context.clock.yield();
      this.#wakeReader = undefined;
    }
    if (this.ended.aborted) return controller.error(this.#failure);
    const unsent = this.#takeUnsent();
    if (unsent.length > 0) {
      return controller.enqueue(unsent.length === 1 ? unsent[0] : Buffer.concat(unsent));
    }
    controller.close();
    this.#end();
  }

  async #receiveAll<Message>(
    name: MessageName,
    receive: (message: Message) => Promise<void>,
  ): Promise<void> {
    const call = this.#call;
    let rest: Uint8Array = new Uint8Array(0);
    for (;;) {
      const chunk = await this.#input?.read().catch(() => this.#end());
      if (chunk?.value === undefined) break;
      rest = Buffer.concat([rest, chunk.value]);
      for (;;) {
        const sizeBytes = call.isJson ? jsonObjectSizeOf(rest) : frameSizeOf(rest);
        if ((sizeBytes ?? rest.length) > smallRequestSizeBytesMax) {
          throw new RequestError("request_too_large", "A message of the stream is too large");
        }
        if (sizeBytes === undefined || sizeBytes > rest.length) break;
        const bytes = rest.subarray(call.isJson ? 0 : frameHeadSizeBytes, sizeBytes);
        rest = rest.subarray(sizeBytes);
        await this.drained();
        if (this.ended.aborted) return;
        await receive(call.decode<Message>(name, bytes));
      }
    }
    if (rest.some((byte) => !call.isJson || byte > 0x20)) {
      throw new RequestError("invalid_request", "The stream ends inside a message");
    }
  }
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
