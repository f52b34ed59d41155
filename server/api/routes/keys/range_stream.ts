/**
 * A whole range as one NDJSON answer, under one snapshot.
 *
 * A piece of the range is read only when the client has taken the piece before it, so a slow client
 * costs the memory of one piece. The stream ends early when the client goes or stops reading, when the
 * server stops, and when an operator cancels it or releases its snapshot. Unless the client has gone, the last line
 * is then a problem: so a client can tell a cut stream from a whole one.
 *
 * Invariant: the snapshot is released exactly once, however the stream ends.
 *
 * @module
 */
import {
  type Freshness,
  type KeyRange,
  restOf,
  ShardError,
  type SnapshotHold,
  type StoredEntry,
} from "../../../node/mod.ts";
import { type Activity, cancelledError } from "../../../requests/access/activity.ts";
import { readsOf } from "../../../requests/access/cut.ts";
import { tokenEnded } from "../../../requests/access/caller.ts";
import type { WorkerContext } from "../../../requests/context/context.ts";
import { type ProblemBody, problemBody, problemOf } from "../../../formats/errors.ts";
import type { Exchange } from "../../../requests/exchange/exchange.ts";
import { openSizes } from "../../../requests/exchange/open_memory.ts";
import type { TimeLimited, TimeoutReason, Timeouts } from "../../../requests/exchange/timeouts.ts";
import type { RequestUsage } from "../../../telemetry/request_usage.ts";
import { entryLine } from "../../../formats/entries.ts";
import { mediaTypes } from "../../../formats/forms.ts";
import { timeoutMsDefault, timeoutMsMax } from "../../../formats/limits.ts";
import { withRoleType } from "../../../queues/formats/role_type.ts";
import { copyTypesPreference, plainTypesPreference } from "../../../formats/preferences.ts";
import { electionWaitMs } from "../../../node/defaults.ts";

/** A list that a client asks for. */
export interface ListRequest {
  readonly range: KeyRange;
  readonly isReverse: boolean;
  readonly isKeysOnly: boolean;
  /** Shows a value as bytes if JSON would change its bytes. */
  readonly isExact: boolean;
  /** Largest number of entries; `undefined` if the client names none. */
  readonly limit: number | undefined;
  /** Version to be read; `undefined` for the newest. */
  readonly at: number | undefined;
  readonly freshness: Freshness | undefined;
}

/** The entries of a stream, piece by piece. */
export interface Pieces {
  /** Set once all entries were returned. */
  readonly isOver: boolean;
  /** Called before the answer begins: its failure is the answer. */
  begin?(): Promise<void>;
  /** Returns the next entries, perhaps none. */
  next(deadlineMs?: number): Promise<readonly StoredEntry[]>;
  /** Called once, however the stream ends. */
  end?(): void;
}

/** Most entries of a piece. */
export const pieceEntryCountMax = 1_000;
/** Most bytes of a piece, though it has room for one entry. */
export const pieceSizeBytesMax = 262_144;
/** A stream that is over its token's rate limit looks again after this time, since the limit may change. */
const ratePauseMs = 100;
const encoder = new TextEncoder();

/**
 * Answers with a stream.
 *
 * @param request With `piecesAt` if it is not for all entries of its range.
 * @throws {RequestError} `overloaded`.
 * @throws {ShardError} `version_vacuumed`, `version_to_come`.
 */
export async function openStream(
  exchange: Exchange,
  timeouts: Timeouts,
  request: ListRequest & { piecesAt?(hold: SnapshotHold): Pieces },
): Promise<Response> {
  const { context, deadlineMs, owner } = exchange;
  const { database } = context;
  const { at, freshness, range } = request;
  if (at !== undefined) await database.reach(at, { deadlineMs, range });
  const version = at ?? await database.fresh({ deadlineMs, freshness, range });
  exchange.resources.admitStream("streams", 1, openSizes.stream);
  // Counted before it is held, or many could be admitted to one place.
  using unanswered = new DisposableStack();
  unanswered.defer(exchange.resources.countStream("streams", 1, openSizes.stream));
  const chunks = unanswered.use(exchange.resources.streamChunks());
  let stream: RangeStream | undefined = undefined;
  const hold = await database.hold(
    { kind: "stream", owner },
    {
      version,
      range,
      onEnded: () =>
        stream?.fail(
          "version_vacuumed",
          "its snapshot was released, by an operator or because this node's replica was replaced",
        ),
    },
  );
  unanswered.defer(() => hold.release());
  exchange.pinnedVersion = hold.version;
  exchange.sawVersion(hold.version, range);
  const [type] = mediaTypes.ndjson;
  if (exchange.method === "HEAD") return exchange.answer(200, type, null);
  const pieces: Pieces = request.piecesAt?.(hold) ?? new RangePieces(exchange, hold, request);
  unanswered.defer(() => pieces.end?.());
  if (pieces.begin !== undefined) await pieces.begin();
  const parts = unanswered.move();
  stream = new RangeStream(context, timeouts, {
    pieces,
    request,
    activity: exchange,
    usage: exchange.usage,
    onEnd: () => parts.dispose(),
  });
  timeouts.add(stream, exchange.caller);
  const body = new ReadableStream<Uint8Array<ArrayBuffer>>(
    {
      start: (controller) => stream.start(controller),
      async pull(controller): Promise<void> {
        // The client is not idle while it waits for the server.
        stream.endsAtMs = Infinity;
        while (!stream.isEnded && exchange.resources.isOverRate) {
          await context.clock.sleep(ratePauseMs);
        }
        await chunks.admit();
        await exchange.resources.admitChunk(async () =>
          chunks.count(await stream.pull(controller))
        );
      },
      cancel: () => stream.cancel(),
    },
    { highWaterMark: 1 },
  );
  return exchange.answer(200, type, body);
}

/** The entries of a range at one version, piece by piece. */
export class RangePieces implements Pieces {
  /** Set once all entries were returned. */
  isOver = false;
  readonly #exchange: Exchange;
  readonly #hold: SnapshotHold;
  readonly #request: Pick<ListRequest, "isReverse" | "isKeysOnly">;
  /** Part of the range that is left. */
  #rest: KeyRange;
  #leftCount: number;
  #isEnded = false;

  constructor(
    exchange: Exchange,
    hold: SnapshotHold,
    request: Pick<ListRequest, "range" | "limit" | "isReverse" | "isKeysOnly">,
  ) {
    this.#exchange = exchange;
    this.#hold = hold;
    this.#request = request;
    this.#rest = request.range;
    this.#leftCount = request.limit ?? Infinity;
  }

  /** Returns the next entries. @throws {ShardError} `version_vacuumed` if the hold was ended. */
  async next(deadlineMs?: number): Promise<readonly StoredEntry[]> {
    const { clock } = this.#exchange.context;
    const { isReverse, isKeysOnly } = this.#request;
    const prefer = this.#exchange.header("prefer");
    const hasRoleTypes = prefer?.includes(plainTypesPreference);
    const { entries, hasMore } = await readsOf(this.#exchange).scan(this.#rest, {
      withOwners: hasRoleTypes,
      deadlineMs: deadlineMs ??
        clock.monotonicMs() + electionWaitMs(this.#exchange.context.config, timeoutMsDefault),
      limit: Math.min(pieceEntryCountMax, this.#leftCount),
      sizeBytesMax: pieceSizeBytesMax,
      reverse: isReverse,
      keysOnly: isKeysOnly,
      snapshot: this.#hold,
      onStep: () => {
        if (this.#isEnded) throw new ShardError("stopped", "Cannot read: the stream has ended");
      },
    });
    this.#exchange.resources.countChunk(entries.reduce((sum, { bytes }) => sum + bytes.length, 0));
    const last = entries.at(-1);
    this.#leftCount -= entries.length;
    this.isOver = !hasMore || last === undefined || this.#leftCount === 0;
    this.#rest = restOf(this.#rest, { last: last?.key, isReverse });
    if (!hasRoleTypes) return entries;
    if (prefer?.includes(copyTypesPreference)) return entries.map(withRoleType);
    return entries.map((entry) => withRoleType({ ...entry, isCopy: undefined }));
  }

  end(): void {
    this.#isEnded = true;
  }
}

/** One stream, as the source of a `ReadableStream`. */
class RangeStream implements TimeLimited {
  readonly kind = "stream";
  readonly activity: Activity;
  endsAtMs: number;
  readonly #context: WorkerContext;
  readonly #timeouts: Timeouts;
  readonly #onEnd: () => void;
  readonly #request: ListRequest;
  readonly #pieces: Pieces;
  readonly #usage: RequestUsage;
  #controller: ReadableStreamDefaultController<Uint8Array<ArrayBuffer>> | undefined;
  /** Reason for an early end. */
  #problem: ProblemBody | undefined;
  #isEnded = false;

  constructor(
    context: WorkerContext,
    timeouts: Timeouts,
    { activity, pieces, request, usage, onEnd }: {
      readonly activity: Activity;
      readonly usage: RequestUsage;
      readonly pieces: Pieces;
      readonly request: ListRequest;
      /** Called once, however the stream ends. */
      onEnd(): void;
    },
  ) {
    this.activity = activity;
    this.#context = context;
    this.#timeouts = timeouts;
    this.#onEnd = onEnd;
    this.#request = request;
    this.#pieces = pieces;
    this.#usage = usage;
    this.endsAtMs = context.clock.monotonicMs() + context.config.streamIdleMs;
  }

  get isEnded(): boolean {
    return this.#isEnded;
  }

  onTimeout(reason: TimeoutReason): void {
    if (reason === "revoked") this.#fail(problemOf(tokenEnded()).problem);
    else if (reason === "cancelled") this.#fail(problemOf(cancelledError()).problem);
    else if (reason === "closing") this.fail("stopping", "the server is stopping");
    else {
      this.fail(
        "request_timeout",
        "the client stopped reading; read faster, list in pages, or raise --stream-idle",
      );
    }
  }

  /** Ends the stream early. */
  fail(code: "stopping" | "request_timeout" | "version_vacuumed", reason: string): void {
    this.#fail(problemBody(code, `Stream aborted: ${reason}`));
  }

  start(controller: ReadableStreamDefaultController<Uint8Array<ArrayBuffer>>): void {
    this.#controller = controller;
    // The server may have been stopping already.
    if (this.#problem !== undefined) this.#closeWith(this.#problem);
  }

  /** Sends the next piece, and returns its size. */
  async pull(
    controller: ReadableStreamDefaultController<Uint8Array<ArrayBuffer>>,
  ): Promise<number> {
    // It may have ended while it waited for admission.
    if (this.#isEnded) return 0;
    const { clock, logger } = this.#context;
    try {
      let entries = await this.#nextPiece();
      // Nobody pulls again before something was written.
      while (entries.length === 0 && !this.#pieces.isOver && !this.#isEnded) {
        await clock.yield();
        entries = await this.#nextPiece();
      }
      if (this.#isEnded) return 0;
      let lines = "";
      for (const entry of entries) lines += entryLine(entry, this.#request);
      this.#usage.streamed(lines.length);
      if (lines !== "") controller.enqueue(encoder.encode(lines));
      if (this.#pieces.isOver && this.#end()) controller.close();
      return lines.length;
    } catch (error) {
      const { problem, isOurs } = problemOf(error);
      if (isOurs) logger.log("error", "stream_failed", { error: String(error) });
      this.#fail(problem);
      return 0;
    }
  }

  cancel(): void {
    this.#end();
  }

  /** Reads a piece. One that times out, as in a long run of deleted keys, gets the longest time limit. */
  async #nextPiece(): Promise<readonly StoredEntry[]> {
    const { clock, config } = this.#context;
    // The client is not idle while it waits for the server.
    this.endsAtMs = Infinity;
    try {
      return await this.#pieces.next();
    } catch (error) {
      const isLate = error instanceof ShardError && error.code === "deadline_exceeded";
      if (!isLate || this.#isEnded) throw error;
      return await this.#pieces.next(clock.monotonicMs() + timeoutMsMax);
    } finally {
      this.endsAtMs = clock.monotonicMs() + config.streamIdleMs;
    }
  }

  #fail(problem: ProblemBody): void {
    if (!this.#end()) return;
    this.#problem = problem;
    this.#closeWith(problem);
  }

  #closeWith(problem: ProblemBody): void {
    this.#controller?.enqueue(encoder.encode(JSON.stringify(problem) + "\n"));
    this.#controller?.close();
  }

  /** Releases the snapshot. Returns whether the stream had not ended before. */
  #end(): boolean {
    if (this.#isEnded) return false;
    this.#isEnded = true;
    this.#timeouts.remove(this);
    this.#onEnd();
    return true;
  }
}
