/**
 * Request bodies, read within limits: the limit of the route, the memory for all bodies together and
 * the deadline of the request.
 *
 * A large body takes memory as it arrives. If its declared length counted, a few clients that send
 * nothing could keep all others out. Small bodies are not counted, so that they get in beside large
 * ones. A body that the node could not process within its memory limit is refused by its length.
 *
 * @module
 */
import { type Clock, countBuffer, joinInSteps, runSteps } from "../../../storage/env/mod.ts";
import { type Activity, cancelledError } from "../access/activity.ts";
import { type Caller, tokenEnded } from "../access/caller.ts";
import { DirectRequest } from "../../formats/direct_request.ts";
import { RequestError } from "../../formats/errors.ts";
import type { TimeLimited, Timeouts } from "./timeouts.ts";
import { valueSizeAdvice } from "../../formats/limits.ts";

/** A body, or a promise if it has not arrived yet or waits for admission. */
export type BodyResult = Uint8Array<ArrayBuffer> | Promise<Uint8Array<ArrayBuffer>>;

/** Limit of one body. */
export interface BodyLimits {
  readonly sizeBytesMax: number;
  /** Code of the error for a larger body. */
  readonly code: "value_too_large" | "request_too_large";
  /** Set if it is forwarded or consumed in bounded parts, and so needs no memory for work. */
  readonly isPassed?: boolean;
  /** Set if many connections send large bodies. */
  readonly isCrowded?: boolean;
  /** Set if the protocol declares no length even for small bodies, as in gRPC. */
  readonly isFramed?: boolean;
}

/** Used part of an `Exchange`. */
export interface BodyOwner {
  readonly request: Request;
  /** Time of its arrival, on the monotonic clock. */
  readonly startedAtMs: number;
  /** End of the request's time, on the monotonic clock. */
  readonly deadlineMs: number;
  readonly caller: Pick<Caller, "tenant" | "isEnded">;
  readonly activity?: Activity;
  /** Returns the error with which a cancellation ends it. */
  cancellation?(): Error;
  header(name: string): string | null;
  /** Returns the size of the largest body that fits within the memory limit. */
  fittingSizeBytes?(limits: BodyLimits): number;
  /** Reserves memory for the body so far. @param sizeBytesMax The largest size that the body can have. */
  reserveUpload?(sizeBytes: number, sizeBytesMax: number): Promise<void> | undefined;
  /** May delay the result of `read`. A callback, because a further promise is measurable on a put. */
  bodyReceived?(
    bytes: Uint8Array<ArrayBuffer>,
  ): BodyResult;
}

// As many small bodies as there may be requests fit into the memory of the largest bodies.
const smallSizeBytes = 65_536;
/** A larger body is joined in time slices: page faults make a copy into new memory slow. */
const joinedAtOnceSizeBytesMax = 2_097_152;

/** Reads bodies. */
export class BodyReader {
  readonly #timeouts: Timeouts;
  readonly #clock: Clock;

  constructor(timeouts: Timeouts, clock: Clock) {
    this.#timeouts = timeouts;
    this.#clock = clock;
  }

  /**
   * Requests up to this time came over a listener that has been closed. The runtime breaks off the rest of
   * their bodies, now or later.
   */
  listenerClosedAtMs = -Infinity;

  /**
   * Reads a body.
   *
   * @throws {RequestError} `value_too_large` or `request_too_large`, `overloaded`,
   * `request_timeout`, `unauthorized`, `unsupported_media_type`; `invalid_request` if the client breaks it off,
   * `stopping` if this server does.
   */
  read(
    owner: BodyOwner,
    limits: BodyLimits,
    length: string | null = owner.header("content-length"),
  ): BodyResult {
    const coding = owner.header("content-encoding");
    if (coding !== null) refuseCoding(coding);
    const declared = declaredLength(length, limits);
    const isSmall = declared !== undefined && declared <= smallSizeBytes && !limits.isCrowded;
    if (!isSmall && limits.isFramed !== true) return this.#readChunks(owner, limits);
    const { request } = owner;
    const source = request instanceof DirectRequest ? request.source : undefined;
    if (source instanceof Uint8Array && owner.caller.isEnded !== true) {
      return receivedWithin(owner, source, limits, declared);
    }
    if (!isSmall) return this.#readChunks(owner, limits);
    return this.#inTime(
      owner,
      request.bytes(),
      (bytes) => receivedWithin(owner, bytes, limits, declared),
    );
  }

  async #readChunks(owner: BodyOwner, limits: BodyLimits): Promise<Uint8Array<ArrayBuffer>> {
    const { body } = owner.request;
    if (body === null) return received(owner, new Uint8Array(0));
    const fittingBytes = owner.fittingSizeBytes?.(limits) ?? Infinity;
    const declaredBytes = Number(owner.header("content-length"));
    if (declaredBytes > fittingBytes) throw beyondMemory(fittingBytes, `${declaredBytes} bytes`);
    const expectedBytes = declaredBytes || Math.min(limits.sizeBytesMax, fittingBytes);
    const reader = limits.isCrowded === true ? smallReads(body, declaredBytes) : body.getReader();
    const cancel = () => void reader.cancel().catch(() => undefined);
    const chunks: Uint8Array[] = [];
    let sizeBytes = 0;
    for (;;) {
      const { done, value } = await this.#inTime(owner, reader.read(), (read) => read, cancel);
      if (done) break;
      sizeBytes += value.length;
      try {
        if (sizeBytes > limits.sizeBytesMax) {
          throw tooLarge(limits, `more than ${limits.sizeBytesMax} bytes`);
        }
        if (sizeBytes > fittingBytes) {
          throw beyondMemory(fittingBytes, `more than ${fittingBytes} bytes`);
        }
        const waiting = owner.reserveUpload?.(sizeBytes, Math.max(sizeBytes, expectedBytes));
        if (waiting !== undefined) await waiting;
      } catch (error) {
        // The runtime then discards the rest. Many clients read no response until they have sent it all.
        cancel();
        throw error;
      }
      // The runtime gives each read a buffer of 64 KiB, even for one TLS record or one byte. Only the body is counted.
      const bufferBytes = value.buffer.byteLength;
      chunks.push(bufferBytes > 1.25 * value.length ? new Uint8Array(value) : value);
      countBuffer(bufferBytes);
    }
    if (sizeBytes < declaredBytes) throw abortedByClient();
    if (
      chunks.length === 1 && chunks[0].buffer.byteLength === sizeBytes && limits.isCrowded === true
    ) {
      return received(owner, chunks[0] as Uint8Array<ArrayBuffer>);
    }
    if (sizeBytes <= joinedAtOnceSizeBytesMax) return received(owner, joinBytes(chunks, sizeBytes));
    return received(owner, await runSteps(joinInSteps(chunks), this.#clock));
  }

  /** Resolves with `work`, or rejects at the deadline of the request. @param finish Must not throw. */
  #inTime<Result>(
    owner: BodyOwner,
    work: Promise<Result>,
    finish: (result: Result) => Result | Promise<Result>,
    onTimeout?: () => void,
  ): Promise<Result> {
    return new Promise((resolve, reject) => {
      let isAbandoned = false;
      const reading: TimeLimited = {
        kind: "body",
        endsAtMs: owner.deadlineMs,
        activity: owner.activity,
        onTimeout: (reason) => {
          isAbandoned = true;
          onTimeout?.();
          if (reason === "revoked") return reject(tokenEnded());
          if (reason === "cancelled") return reject(owner.cancellation?.() ?? cancelledError());
          reject(new RequestError("request_timeout", "Timed out waiting for the request body"));
        },
      };
      this.#timeouts.add(reading, owner.caller);
      work.then((result) => {
        this.#timeouts.remove(reading);
        // Once the request has failed, nothing would release a slot that `finish` takes, or handle its rejection.
        if (!isAbandoned) resolve(finish(result));
      }, (error) => {
        this.#timeouts.remove(reading);
        if (error instanceof RequestError) return reject(error);
        reject(
          this.#timeouts.isClosed || owner.startedAtMs <= this.listenerClosedAtMs
            ? new RequestError(
              "stopping",
              "Cannot read the body: the server is closing the connection",
            )
            : abortedByClient(),
        );
      });
    });
  }
}

/** Also for a body that is shorter than declared: the runtime reports some resets of an HTTP/2 stream as its end. */
export function abortedByClient(): RequestError {
  return new RequestError(
    "invalid_request",
    "Cannot read the body: the client aborted the request",
  );
}

function receivedWithin(
  owner: BodyOwner,
  bytes: Uint8Array<ArrayBuffer>,
  limits: BodyLimits,
  declaredBytes = 0,
): BodyResult {
  if (bytes.length < declaredBytes) return Promise.reject(abortedByClient());
  return bytes.length > limits.sizeBytesMax
    ? Promise.reject(tooLarge(limits, `${bytes.length} bytes`))
    : received(owner, bytes);
}

function received(
  owner: BodyOwner,
  bytes: Uint8Array<ArrayBuffer>,
): BodyResult {
  return owner.bodyReceived?.(bytes) ?? bytes;
}

/**
 * Returns a reader that asks for little at a time. The runtime keeps a buffer of two to four times the
 * largest read for as long as a connection is open: 500 MiB for 2,000 of them, with its own read size.
 */
function smallReads(
  body: ReadableStream<Uint8Array>,
  declaredBytes: number,
): Pick<ReadableStreamDefaultReader<Uint8Array>, "read" | "cancel"> {
  // Each read has a fixed cost, so larger bodies take larger ones.
  const isMedium = declaredBytes > smallSizeBytes && declaredBytes <= 2 * smallSizeBytes;
  const readBytes = isMedium ? 16_384 : declaredBytes > smallSizeBytes ? 32_768 : 8_192;
  // A body in one block needs no copy to join it.
  const blockBytesMax = isMedium ? declaredBytes : smallSizeBytes;
  try {
    const reader = body.getReader({ mode: "byob" });
    let leftBytes = declaredBytes || Infinity;
    return {
      async read() {
        // The byte beyond the declared length is for reading the end of the body.
        const blockBytes = leftBytes >= 0
          ? Math.min(leftBytes || 1, blockBytesMax)
          : smallSizeBytes;
        const value = await readBlock(reader, blockBytes, readBytes);
        leftBytes -= value.length;
        return value.length === 0 ? { done: true, value: undefined } : { done: false, value };
      },
      cancel: () => reader.cancel(),
    };
  } catch {
    // A body from another node or thread is no byte stream.
    return body.getReader();
  }
}

/** Fills one buffer by several reads. The result is shorter if the body ends. */
async function readBlock(
  reader: ReadableStreamBYOBReader,
  blockBytes: number,
  readBytes: number,
): Promise<Uint8Array> {
  let buffer = new ArrayBuffer(blockBytes);
  let filled = 0;
  while (filled < blockBytes) {
    const view: Uint8Array<ArrayBuffer> = new Uint8Array(
      buffer,
      filled,
      Math.min(readBytes, blockBytes - filled),
    );
    const { done, value } = await reader.read(view);
    if (value === undefined) throw new Error("The read was cancelled");
    buffer = value.buffer;
    filled += value.length;
    if (done) break;
  }
  return new Uint8Array(buffer, 0, filled);
}

/** Refuses compressed bodies: values are stored as they come, and answers would not name the coding. */
function refuseCoding(coding: string): void {
  if (coding.trim().toLowerCase() === "identity") return;
  throw new RequestError(
    "unsupported_media_type",
    "Content-Encoding is not supported for request bodies",
    { header: "Content-Encoding" },
  );
}

/** Parses a `Content-Length` of 1 to 15 digits, faster than `Number` does. Returns NaN for anything else. */
export function parseLength(header: string): number {
  let length = header.length >= 1 && header.length <= 15 ? 0 : NaN;
  for (let at = 0; at < header.length; at++) {
    const digit = header.charCodeAt(at) - 0x30;
    if (digit < 0 || digit > 9) return NaN;
    length = length * 10 + digit;
  }
  return length;
}

function declaredLength(header: string | null, limits: BodyLimits): number | undefined {
  if (header === null) return undefined;
  const sizeBytes = parseLength(header);
  if (Number.isNaN(sizeBytes)) {
    throw new RequestError("invalid_request", "Cannot read Content-Length: it must be a number");
  }
  if (sizeBytes > limits.sizeBytesMax) throw tooLarge(limits, `${sizeBytes} bytes`);
  return sizeBytes;
}

function tooLarge({ code, sizeBytesMax }: BodyLimits, found: string): RequestError {
  const advice = code === "value_too_large" ? valueSizeAdvice : "split the request";
  return new RequestError(
    code,
    `Cannot accept a body of ${found}: the limit is ${sizeBytesMax} bytes; ${advice}`,
    { limit: sizeBytesMax },
  );
}

function beyondMemory(limit: number, found: string): RequestError {
  return new RequestError(
    "request_too_large",
    `Cannot accept a body of ${found}: this node's memory limit allows ${limit} bytes; ` +
      "split the request, or raise the limit",
    { limit },
  );
}

/** Returns the chunks, `sizeBytes` long together, in one piece. */
export function joinBytes(
  chunks: readonly Uint8Array[],
  sizeBytes: number,
): Uint8Array<ArrayBuffer> {
  const whole = new Uint8Array(sizeBytes);
  let position = 0;
  for (const chunk of chunks) {
    whole.set(chunk, position);
    position += chunk.length;
  }
  return whole;
}
