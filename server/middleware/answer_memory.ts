/**
 * Memory of large answers that clients have not read yet.
 *
 * The host keeps a body until the client has read it, so clients that request much and read nothing
 * would fill the memory. A large body is therefore handed to the host in pieces, counted until the
 * last one, and cut off when the client stops reading. Small bodies are left to the host: there is at
 * most one for each connection or HTTP/2 stream. Those that need no token share their bytes
 * (`shared_body.ts`).
 *
 * @module
 */
import type { AppContext } from "../http/context.ts";
import { RequestError } from "../wire/errors.ts";
import type { GzipPieces } from "./compression.ts";
import { Shares } from "./shares.ts";
import type { TimeLimited, Timeouts } from "./timeouts.ts";

/**
 * Largest body that is left to the host. A page of a thousand small entries stays below it, and costs
 * a third less that way.
 */
export const answerSizeBytesSmall = 524_288;

/** Size of a piece: compressing one takes a millisecond or two. */
export const pieceSizeBytes = 262_144;

/** The same while memory is scarce: the host keeps up to two pieces for a client that does not read. */
export const scarcePieceSizeBytes = 65_536;

/** While memory is scarce, an answer that has not been read for this long gives way to a new one. */
const stalledMs = 5_000;

/** Counts large answers. */
export class AnswerMemory {
  readonly #context: Pick<AppContext, "clock" | "config">;
  readonly #timeouts: Timeouts;
  readonly #memory: Shares;
  /** Answers beyond a share that could not be refused. They stop their own client, and no other. */
  readonly #overdrawn: Shares;
  /** Answers that began while memory was scarce. */
  readonly #evictable = new Set<TimeLimited>();

  /** @param memory Bytes for all large answers together. */
  constructor(
    context: Pick<AppContext, "clock" | "config" | "commons">,
    timeouts: Timeouts,
    memory: Shares,
  ) {
    this.#context = context;
    this.#timeouts = timeouts;
    this.#memory = memory;
    this.#overdrawn = new Shares(Infinity, () => false, context.commons?.supply());
  }

  /** Size of the large answers that clients have not read yet. */
  get sizeBytesInFlight(): number {
    return this.#memory.used + this.#overdrawn.used;
  }

  /**
   * Checks that there is room for another answer to a client.
   *
   * @throws {RequestError} `overloaded`.
   */
  admit(client: string, sizeBytes = 0): void {
    if (this.#fits(client, sizeBytes)) return;
    const { clock, config } = this.#context;
    const stalledEndMs = clock.monotonicMs() - stalledMs + config.streamIdleMs;
    for (const reading of this.#evictable) {
      if (reading.endsAtMs > stalledEndMs) continue;
      reading.onTimeout("expired");
      if (this.#fits(client, sizeBytes)) return;
    }
    throw new RequestError("overloaded", "Response buffers are full; retry later");
  }

  #fits(client: string, sizeBytes: number): boolean {
    return this.#memory.hasRoom(client, sizeBytes) && this.#overdrawn.usedBy(client) === 0;
  }

  /** Returns a body as a stream, compressed by `gzip` if given, and counts it until the client has read it. */
  hold(
    client: string,
    bytes: Uint8Array,
    gzip?: GzipPieces,
    isScarce = false,
  ): ReadableStream<Uint8Array<ArrayBuffer>> {
    const { clock, config } = this.#context;
    // Writes that came at once were all admitted. Their client loses the answer, and may repeat them.
    if (this.#overdrawn.usedBy(client) > config.answerSizeBytesInFlightMax) {
      const error = new Error("Too many responses are waiting to be read");
      return new ReadableStream({ start: (controller) => controller.error(error) });
    }
    const timeouts = this.#timeouts;
    const memory = this.#memory.hasRoom(client, bytes.length) ? this.#memory : this.#overdrawn;
    // The host takes a first piece even if it cannot send it.
    const pieceBytes = isScarce
      ? Math.min(scarcePieceSizeBytes, Math.ceil(bytes.length / 2))
      : pieceSizeBytes;
    let position = 0;
    let isEnded = false;
    const end = () => {
      if (isEnded) return;
      isEnded = true;
      timeouts.remove(reading);
      this.#evictable.delete(reading);
      memory.give(client, bytes.length);
      // The host may keep the stream.
      bytes = new Uint8Array(0);
    };
    const nextEndMs = () => clock.monotonicMs() + config.streamIdleMs;
    let controller: ReadableStreamDefaultController<Uint8Array<ArrayBuffer>> | undefined;
    const reading: TimeLimited = {
      kind: "answer",
      endsAtMs: nextEndMs(),
      onTimeout: () => {
        end();
        // The client sees a body that is shorter than its length.
        controller?.error(new Error("Timed out waiting for the client to read"));
      },
    };
    memory.take(client, bytes.length);
    timeouts.add(reading);
    if (isScarce) this.#evictable.add(reading);
    return new ReadableStream({
      start: (started) => {
        controller = started;
      },
      pull: (controller) => {
        reading.endsAtMs = nextEndMs();
        const start = position;
        position = Math.min(position + pieceBytes, bytes.length);
        const isLast = position === bytes.length;
        // A copy: the host takes over the buffer of each piece.
        controller.enqueue(
          gzip?.next(bytes.subarray(start, position), isLast) ?? bytes.slice(start, position),
        );
        if (!isLast) return;
        end();
        controller.close();
      },
      cancel: end,
    }, { highWaterMark: 0 });
  }
}
