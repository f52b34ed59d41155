/**
 * Answers that begin before the body of their request has come.
 *
 * Over HTTP/2, Deno sends the head of a request, and waits for a sign of life before it sends the last piece of the
 * body (Nagle's algorithm): 44 ms. The only sign that a server can give is the head of its answer. So a call with a
 * body of some size is answered with 200 at once, and its body is read then.
 *
 * The body of the answer tells the result of the call, and has no place for a reason: after a mistake of the
 * program, Deno throws an error without one, and the log of the node has it. Trouble of the cluster must not end such
 * an answer, since Deno would not ask again: the call is repeated here until it succeeds, the client goes,
 * or its token ends.
 *
 * @module
 */
import { type ProblemBody, problemOf } from "../../formats/errors.ts";
import { forwardedHeader } from "../../requests/forwarding/passed_requests.ts";
import type { Exchange } from "../../requests/exchange/exchange.ts";
import { timeoutMsDefault } from "../../formats/limits.ts";

/**
 * A call: reads the body, and returns the rest of the work. That may be done again after trouble of the cluster, until
 * the `deadlineMs` that the exchange has then.
 */
export type Call = (exchange: Exchange) => Promise<() => Promise<Uint8Array<ArrayBuffer>>>;

type Bytes = Uint8Array<ArrayBuffer>;

const protobufType = "application/x-protobuf";
/** Deno sends a smaller body together with its head. */
const heldBackSizeBytesMin = 1_024;
/** The memory of larger bodies is counted until the request is answered. */
const heldBackSizeBytesMax = 65_536;
const pauseMs = 100;
/** Extra time for the body. It shares its connection with up to 200 others, and a timeout would not be retried. */
const bodyGraceMs = 60_000;

/** Answers a call with what it returns. */
export async function answerCall(exchange: Exchange, call: Call): Promise<Response> {
  if (isHeldBack(exchange)) {
    return exchange.answer(200, protobufType, new ReadableStream(new EarlyAnswer(exchange, call)));
  }
  const run = await call(exchange);
  return exchange.answer(200, protobufType, await run());
}

/** Tells whether the client waits for a sign of life before it sends the whole body. */
function isHeldBack(exchange: Exchange): boolean {
  const sizeBytes = Number(exchange.header("content-length"));
  const isBetween = sizeBytes >= heldBackSizeBytesMin && sizeBytes <= heldBackSizeBytesMax;
  // HTTP/1.1 requires `Host`, and a proxy may stop an upload that is answered early. Another node has the whole body.
  return isBetween && exchange.header("host") === null && exchange.header(forwardedHeader) === null;
}

class EarlyAnswer implements UnderlyingDefaultSource<Uint8Array<ArrayBuffer>> {
  readonly #exchange: Exchange;
  readonly #call: Call;
  #isGone = false;
  /** Set for a large answer, which counts until the client has read it. */
  #pieces: ReadableStreamDefaultReader<Bytes> | undefined;

  constructor(exchange: Exchange, call: Call) {
    this.#exchange = exchange;
    this.#call = call;
  }

  async start(controller: ReadableStreamDefaultController<Bytes>): Promise<void> {
    const { context: { logger }, requestId } = this.#exchange;
    const release = this.#exchange.resources.keepPlace();
    const { promise, resolve: tellStatus } = Promise.withResolvers<number>();
    this.#exchange.resources.isUnsheddable = true;
    this.#exchange.lateStatus = promise;
    this.#exchange.isPartlyRefused = true;
    let status = 200;
    try {
      await this.#answer(controller);
      tellStatus(status);
    } catch (error) {
      const { problem } = problemOf(error);
      this.#exchange.answered = problem;
      status = problem.status;
      tellStatus(status);
      if (this.#isGone) return;
      logger.log("warn", "call_refused", { requestId, reason: problem.code });
      if (isTrouble(problem)) return controller.error(error);
      // The client takes an empty message for a refusal.
    } finally {
      release(status);
    }
    if (this.#pieces === undefined && !this.#isGone) controller.close();
  }

  async pull(controller: ReadableStreamDefaultController<Bytes>): Promise<void> {
    const piece = (await this.#pieces?.read())?.value;
    if (this.#isGone) return;
    if (piece === undefined) controller.close();
    else controller.enqueue(piece);
  }

  async cancel(): Promise<void> {
    this.#isGone = true;
    // It rejects if the time for reading is over already.
    await this.#pieces?.cancel().catch(() => undefined);
  }

  async #answer(controller: ReadableStreamDefaultController<Bytes>): Promise<void> {
    const exchange = this.#exchange;
    const { clock, closing } = exchange.context;
    const timeoutMs = exchange.deadlineMs - exchange.startedAtMs;
    exchange.deadlineMs += bodyGraceMs;
    const run = await this.#call(exchange);
    // Waiting for the body and for admission has not used up the time for the work.
    exchange.deadlineMs = clock.monotonicMs() + timeoutMs;
    for (;;) {
      try {
        const bytes = await run();
        exchange.usage.sizeBytes += bytes.length;
        if (this.#isGone) return;
        if (!exchange.resources.mustHold(bytes.length)) controller.enqueue(bytes);
        else this.#pieces = exchange.resources.held(bytes).getReader();
        return;
      } catch (error) {
        const isOver = this.#isGone || closing.aborted || !isTrouble(problemOf(error).problem);
        exchange.checkInterrupted();
        if (isOver) throw error;
        await clock.sleep(pauseMs);
        // Not as a refusal: this attempt may have been applied.
        if (exchange.caller.isEnded === true || exchange.isCancelled) throw error;
      }
      exchange.deadlineMs = clock.monotonicMs() + timeoutMsDefault;
    }
  }
}

/** Tells whether a problem may be over soon, and is no mistake of the program. */
export function isTrouble({ status, retryable }: ProblemBody): boolean {
  // 410: an operator has released a version that was being read.
  return status >= 500 || retryable || status === 410;
}
