/**
 * The memory of a response that must be complete before it is sent, from the first entry that is read for it until
 * its client has taken the last piece. It shares the budget of large requests, which follows the memory limit.
 *
 * @module
 */
import type { MemoryGuard } from "../admission/memory_guard.ts";
import type { MemoryUser, RequestMemory } from "../admission/request_memory.ts";
import type { AppContext } from "../http/context.ts";
import type { TimeLimited, Timeouts } from "./timeouts.ts";

/** What a {@linkcode ResponseMemory} uses of its thread. */
export interface ResponsePools {
  readonly context: Pick<AppContext, "clock" | "config">;
  readonly admission: { readonly memory: Pick<MemoryGuard, "count"> };
  readonly memory: RequestMemory;
  readonly timeouts: Timeouts;
}

/** Peak memory for each byte of a result: its entries, their encoding, and the garbage of both. */
const expansion = 6;
/** The part of the budget that one response may take. */
const budgetFraction = 3 / 4;
/** The entries of a larger result might not fit into the JavaScript heap. */
const resultSizeBytesMax = 536_870_912;

/** The reservation of one response. */
export class ResponseMemory implements MemoryUser {
  readonly caller: MemoryUser["caller"];
  workingSizeBytes = 0;
  readonly #pools: ResponsePools;

  constructor(pools: ResponsePools, caller: MemoryUser["caller"]) {
    this.#pools = pools;
    this.caller = caller;
  }

  /** Size of the largest result that fits while no other large request runs. */
  get sizeBytesMax(): number {
    const fittingBytes = this.#pools.memory.bodySizeBytesMax(expansion / budgetFraction);
    return Math.min(resultSizeBytesMax, fittingBytes);
  }

  /** Raises the reservation for a result of this size. If that does not fit now, ends it and returns false. */
  tryReserve(sizeBytes: number): boolean {
    return this.#pools.memory.tryReserve(this, expansion * sizeBytes);
  }

  release(): void {
    this.#pools.memory.release(this);
  }

  /** Returns a body that takes over its pieces and the reservation. It fails if the client stops reading. */
  stream(pieces: Iterator<Uint8Array<ArrayBuffer>>): ReadableStream<Uint8Array<ArrayBuffer>> {
    const { context: { clock, config }, timeouts, admission, memory } = this.#pools;
    admission.memory.count(this.workingSizeBytes / expansion);
    let reading: TimeLimited;
    const end = (): void => {
      pieces = [].values();
      timeouts.remove(reading);
      this.release();
    };
    return new ReadableStream({
      start(controller) {
        const onTimeout = (): void => {
          end();
          controller.error(new Error("Timed out waiting for the client to read"));
        };
        reading = {
          kind: "answer",
          endsAtMs: clock.monotonicMs() + config.streamIdleMs,
          onTimeout,
        };
        timeouts.add(reading);
      },
      pull(controller) {
        reading.endsAtMs = clock.monotonicMs() + config.streamIdleMs;
        const piece: Uint8Array<ArrayBuffer> | undefined = pieces.next().value;
        // The transport copies each piece.
        memory.collectAfter(expansion * (piece?.length ?? 0));
        // The last piece counts until the transport asks for another.
        if (piece !== undefined) return controller.enqueue(piece);
        end();
        controller.close();
      },
      cancel: end,
    }, { highWaterMark: 0 });
  }
}
