/**
 * One client's watch as server-sent events.
 *
 * The next events are read only when the client has taken those before them, so a client that does not
 * read costs the memory of one piece. Other events wait in the watch, which has limits of its own. The
 * stream ends when the client goes or stops reading, when the watch is reset, and when the server
 * stops: then without a reset, so that the client comes back with its last id.
 *
 * Invariant: the watch is closed exactly once, however the stream ends.
 *
 * @module
 */
import type { Watch, WatchBatch, WatchEvent, WatchRequest } from "../../../node/mod.ts";
import type { Activity } from "../../../requests/access/activity.ts";
import type { WorkerContext } from "../../../requests/context/context.ts";
import { problemOf } from "../../../formats/errors.ts";
import { joinBytes } from "../../../requests/exchange/body.ts";
import { type StreamChunks, unknownSizeBytes } from "../../../requests/exchange/stream_chunks.ts";
import type { PacedStream, StreamPacer } from "../../../requests/exchange/stream_pacer.ts";
import type { RequestUsage } from "../../../telemetry/request_usage.ts";
import type { TimeLimited, TimeoutReason, Timeouts } from "../../../requests/exchange/timeouts.ts";
import { keyJson, storedJson, warningJson } from "../../../formats/entries.ts";
import { PreviousValues } from "../../../requests/context/previous_values.ts";
import { prefixDetails } from "../../../formats/keys.ts";
import { sessionTagOf, sessionText } from "../../../formats/sessions.ts";
import { versionstampText } from "../../../formats/times.ts";
import type { RangePieces } from "./range_stream.ts";

/** Dependencies of a {@linkcode WatchStream}. */
export interface WatchStreamParts {
  readonly watch: Watch;
  readonly request: Pick<WatchRequest, "range" | "owner">;
  /** True if events show the value before. */
  readonly withPrevious: boolean;
  /** True if events show values to the byte. */
  readonly isExact?: boolean;
  /** True if events omit the values. */
  readonly isKeysOnly?: boolean;
  /** True if the client keeps a session. It advances that by the IDs of events, so those must be sessions too. */
  readonly hasSession?: boolean;
  readonly activity?: Activity;
  readonly usage: RequestUsage;
  readonly chunks: StreamChunks;
  readonly pacer: StreamPacer;
  readonly timeouts: Timeouts;
  /** Returns the oldest version after which a new watch may begin. */
  readonly oldestVersion: () => number;
  /** Called once, however the stream ends. */
  onEnd(): void;
  /** The state at the version of the watch, if the client wants it first. */
  readonly state?: WatchedState;
}

/** The state with which a watch begins. */
export interface WatchedState {
  readonly pieces: Pick<RangePieces, "next" | "isOver">;
  release(): void;
}

const eventOverheadBytes = 128;
const chunkSizeBytesTarget = 65_536;
/** The charge for an open watch covers smaller chunks. */
const uncountedBytesMax = 2_048;
/** Keeping the bytes of more events for other watches would take several times their size. */
const sharedCountMax = 8_192;
const encoder = new TextEncoder();
const noEvents: readonly WatchEvent[] = [];

/** Start of a stream: a client whose stream is cut comes back after a second. */
const streamStart = "retry: 1000\n\n";
/** End of a stream without an error: the client is to come back. */
const streamStopping = ": stopping\n\n";
/** The client comes back as well: with a new secret, or to be refused. */
const streamRevoked = ": unauthorized\n\n";
/** The node needs the memory. The client comes back, to this node or another. */
const streamDisplaced = ": overloaded\n\n";

/** Events of a watch, as the source of a `ReadableStream`. */
export class WatchStream
  implements PacedStream, TimeLimited, UnderlyingDefaultSource<Uint8Array<ArrayBuffer>> {
  readonly kind = "watch";
  endsAtMs = Infinity;
  readonly #context: WorkerContext;
  readonly #parts: WatchStreamParts;
  /** Events of the watch that are being sent, from `#position` on. */
  #events = noEvents;
  #position = 0;
  #previousValues: PreviousValues | undefined;
  /** Size of those sent already. */
  #batchSizeBytes = 0;
  /** Version up to which the client has all events. */
  #sentVersion: number;
  /** Set if the stream waits for a turn before it reads on, so that small events gather. */
  #isPaced = false;
  /** Set while the client waits for more. */
  #isPulled = false;
  /** Turn in which the watch was asked; -1 if it was asked at another time. */
  #turnNumber = -1;
  /** Report that waits for a turn. */
  #held: WatchBatch | undefined;
  #isEnded = false;
  /** Set until the client has the state with which it begins. */
  #state: WatchedState | undefined;
  /** Last text of a stream that ended before it began. */
  #lastText: string | undefined;
  #controller: ReadableStreamDefaultController<Uint8Array<ArrayBuffer>> | undefined;

  constructor(context: WorkerContext, parts: WatchStreamParts) {
    this.#context = context;
    this.#parts = parts;
    this.#sentVersion = parts.watch.version;
    this.#state = parts.state;
  }

  get activity(): Activity | undefined {
    return this.#parts.activity;
  }

  onTimeout(reason: TimeoutReason): void {
    if (reason === "revoked") return this.#finish(streamRevoked);
    if (reason === "closing") return this.#finish(streamStopping);
    this.#finish(resetText({
      reason: reason === "cancelled" ? reason : "too_slow",
      oldestVersion: this.#parts.oldestVersion(),
      resumeVersion: this.#sentVersion,
    }));
  }

  onDisplaced(): void {
    this.#finish(streamDisplaced);
  }

  start(controller: ReadableStreamDefaultController<Uint8Array<ArrayBuffer>>): void {
    this.#controller = controller;
    const first = this.#state === undefined ? progressText(this.#sentVersion, this.#tag) : "";
    this.#enqueue(encoder.encode(streamStart + first));
    // The server may have been stopping already.
    if (this.#lastText !== undefined) this.#close(this.#lastText);
  }

  pull(): void {
    this.endsAtMs = Infinity;
    if (this.#isPulled) return;
    this.#isPulled = true;
    this.#parts.chunks.count(0);
    if (this.#state !== undefined) this.#sendState(this.#state).catch(this.#fail);
    else if (this.#position < this.#events.length) this.#sendInTurn();
    else if (this.#isPaced) this.#parts.pacer.wait(this);
    else this.#ask(-1);
  }

  cancel(): void {
    this.#end();
  }

  onTurn(): void {
    const batch = this.#held;
    if (this.#isEnded) return;
    if (batch === undefined) return this.#ask(this.#parts.pacer.turnNumber);
    this.#held = undefined;
    this.#send(batch);
  }

  get #tag(): string | undefined {
    return this.#parts.hasSession ? sessionTagOf(this.#context.database.site) : undefined;
  }

  /** Sends a piece of the state, and at its end the id with which the client can come back. */
  async #sendState(state: WatchedState): Promise<void> {
    const { pieces } = state;
    await this.#parts.chunks.admit();
    if (this.#isEnded) return;
    const entries = await pieces.next();
    if (this.#isEnded) return;
    const { withPrevious, isExact, isKeysOnly } = this.#parts;
    const shape = { withPrevious, isExact, isKeysOnly, isCommitEnd: false };
    let text = "";
    for (const value of entries) {
      const { key, version } = value;
      text += eventText({ kind: "set", key, version, value, previous: undefined }, shape);
    }
    if (pieces.isOver) {
      this.#state = undefined;
      state.release();
      text += progressText(this.#sentVersion, this.#tag);
    }
    this.#parts.usage.streamed(text.length);
    this.#enqueue(encoder.encode(text));
  }

  #ask(turnNumber: number): void {
    this.#turnNumber = turnNumber;
    // No asynchronous function: what thousands of them keep while they wait is dear garbage.
    this.#parts.watch.next().then(this.#take).catch(this.#fail);
  }

  /** Sends the next report of the watch once it may be written. */
  readonly #take = (batch: WatchBatch | undefined): void => {
    if (this.#isEnded) return;
    if (batch === undefined) return this.#finish(streamStopping);
    const { pacer } = this.#parts;
    // The watch may have been quiet. Many others may have been, and the same commit has woken them.
    if (this.#turnNumber === pacer.turnNumber || pacer.isFree()) return this.#send(batch);
    this.#held = batch;
    pacer.wait(this);
  };

  #send(batch: WatchBatch): void {
    this.#isPaced = true;
    switch (batch.kind) {
      case "reset":
        return this.#finish(resetText(batch));
      case "progress":
        this.#sentVersion = batch.version;
        return this.#enqueue(encoder.encode(progressText(batch.version, this.#tag)));
      case "events":
        this.#events = batch.events;
        if (this.#parts.withPrevious) {
          this.#previousValues = PreviousValues.of(
            batch.events,
            this.#context,
            this.#parts.request,
          );
        }
        this.#position = 0;
        this.#batchSizeBytes = 0;
        this.#sendInTurn();
    }
  }

  readonly #fail = (error: unknown): void => {
    const { problem, isOurs } = problemOf(error);
    if (isOurs) this.#context.logger.log("error", "watch_failed", { error: String(error) });
    this.#finish(`: ${problem.code}\n\n`);
  };

  /** Sends the next events once there is memory for their chunk. */
  #sendInTurn(): void {
    let sizeBytes = 0;
    for (
      let at = this.#position;
      at < this.#events.length && sizeBytes < chunkSizeBytesTarget;
      at++
    ) {
      const event = this.#events[at];
      sizeBytes += event.isPreviousDeferred ? unknownSizeBytes : sizeOf(event);
    }
    const waiting = sizeBytes > uncountedBytesMax ? this.#parts.chunks.admit(sizeBytes) : undefined;
    if (waiting === undefined) return this.#sendEvents();
    waiting.then(() => this.#isEnded || this.#sendEvents()).catch(this.#fail);
  }

  /** Sends events, up to a good size for one write. @param completed Take the place of the next events. */
  #sendEvents(completed?: WatchEvent[]): void {
    if (completed === undefined && this.#previousValues !== undefined) {
      return void this.#sendCompleted(this.#previousValues).catch(this.#fail);
    }
    const { withPrevious, isExact, isKeysOnly } = this.#parts;
    const tag = this.#tag;
    const isShared = this.#events.length <= sharedCountMax;
    const pieces: Uint8Array<ArrayBuffer>[] = [];
    let sizeBytes = 0;
    while (
      this.#position < this.#events.length &&
      (completed ? pieces.length < completed.length : sizeBytes < chunkSizeBytesTarget)
    ) {
      const event = completed?.[pieces.length] ?? this.#events[this.#position];
      const isCommitEnd = this.#events.at(++this.#position)?.version !== event.version;
      const shape = { withPrevious, isExact, isKeysOnly, isCommitEnd, tag };
      const bytes = isShared ? eventBytes(event, shape) : encoder.encode(eventText(event, shape));
      if (isCommitEnd) this.#sentVersion = event.version;
      pieces.push(bytes);
      sizeBytes += bytes.length;
    }
    this.#batchSizeBytes += sizeBytes;
    this.#parts.usage.streamed(sizeBytes);
    // Large events cost by the byte: nothing is won by letting them gather.
    this.#isPaced = this.#batchSizeBytes < chunkSizeBytesTarget;
    if (this.#position === this.#events.length) this.#dropEvents();
    this.#enqueue(pieces.length === 1 ? pieces[0] : joinBytes(pieces, sizeBytes));
  }

  /** Reads the previous values for one write. After a failure the client resumes before the commit. */
  async #sendCompleted(previousValues: PreviousValues): Promise<void> {
    const completed: WatchEvent[] = [];
    await this.#context.clock.yield();
    for (let sizeBytes = 0; sizeBytes < chunkSizeBytesTarget;) {
      const next = this.#events.at(this.#position + completed.length);
      if (next === undefined) break;
      const event = next.isPreviousDeferred ? await previousValues.complete(next) : next;
      completed.push(event);
      sizeBytes += sizeOf(event);
    }
    if (!this.#isEnded) this.#sendEvents(completed);
  }

  #dropEvents(): void {
    this.#events = noEvents;
    this.#previousValues?.release();
    this.#previousValues = undefined;
  }

  #enqueue(bytes: Uint8Array<ArrayBuffer>): void {
    const { clock, config } = this.#context;
    this.endsAtMs = clock.monotonicMs() + config.streamIdleMs;
    this.#isPulled = false;
    this.#parts.chunks.count(bytes.length > uncountedBytesMax ? bytes.length : 0);
    this.#controller?.enqueue(bytes);
  }

  #finish(lastText: string): void {
    if (!this.#end()) return;
    this.#lastText = lastText;
    this.#close(lastText);
  }

  #close(lastText: string): void {
    this.#controller?.enqueue(encoder.encode(lastText));
    this.#controller?.close();
  }

  /** Closes the watch. Returns whether the stream had not ended before. */
  #end(): boolean {
    if (this.#isEnded) return false;
    this.#isEnded = true;
    this.#dropEvents();
    this.#state?.release();
    this.#parts.timeouts.remove(this);
    this.#parts.watch.close();
    this.#parts.chunks[Symbol.dispose]();
    this.#parts.onEnd();
    return true;
  }
}

/** Choices that decide the bytes of an event. */
interface EventShape {
  readonly withPrevious: boolean;
  readonly isExact?: boolean;
  readonly isKeysOnly?: boolean;
  /** Set for the last event of a commit: only that one has an id. */
  readonly isCommitEnd: boolean;
  /** Ends the id. A cluster has only one. */
  readonly tag?: string;
}

/** Returns the bytes of an event. All watches share them: not to be modified. */
export function eventBytes(event: WatchEvent, shape: EventShape): Uint8Array<ArrayBuffer> {
  const idKind = !shape.isCommitEnd ? 0 : shape.tag === undefined ? 1 : 2;
  const valueKind = shape.isKeysOnly ? 2 : shape.isExact ? 1 : 0;
  const slot = 6 * idKind + 2 * valueKind + (shape.withPrevious ? 1 : 0);
  const slots = event.shown ??= new Array(18);
  return slots[slot] ??= encoder.encode(eventText(event, shape));
}

function sizeOf({ key, value, previous }: WatchEvent): number {
  return eventOverheadBytes + key.length + (value?.bytes.length ?? 0) +
    (previous?.bytes.length ?? 0);
}

function eventText(event: WatchEvent, shape: EventShape): string {
  const { withPrevious, isCommitEnd } = shape;
  const { kind, key, version, value, previous, cluster } = event;
  const versionstamp = versionstampText(version);
  const id = isCommitEnd ? `id: ${sessionText(version, shape.tag)}\n` : "";
  if (kind === "drop") {
    return `event: drop\n${id}data: ${JSON.stringify({ ...prefixDetails(key), versionstamp })}\n\n`;
  }
  const stored = value === undefined
    ? `"versionstamp":"${versionstamp}"`
    : storedJson(value, shape);
  const before = withPrevious && kind !== "conflict"
    ? `,"prev":${previous === undefined ? "null" : `{${storedJson(previous, shape)}}`}`
    : "";
  const origin = cluster === undefined ? "" : `,"cluster":${JSON.stringify(cluster)}`;
  const warning = warningJson(value, shape) || (before && warningJson(previous, shape));
  return `event: ${kind}\n${id}data: {${keyJson(key)},${stored}${origin}${before}${warning}}\n\n`;
}

/** Returns the event that tells a client that it has everything up to a version. */
export function progressText(version: number, tag: string | undefined): string {
  const versionstamp = versionstampText(version);
  const id = sessionText(version, tag);
  return `event: progress\nid: ${id}\ndata: {"versionstamp":"${versionstamp}"}\n\n`;
}

type DatabaseReset = Extract<WatchBatch, { kind: "reset" }>;

interface Reset extends Pick<DatabaseReset, "oldestVersion" | "resumeVersion"> {
  readonly reason: DatabaseReset["reason"] | "cancelled";
}

const resetDetails: Readonly<Record<Reset["reason"], string>> = {
  vacuumed: "Watch reset: the next changes have been vacuumed; start again from the current state",
  too_slow: "Watch reset: the client is reading too slowly; reconnect with the last event ID",
  released: "Watch reset: an operator released its snapshot, or the replica was replaced",
  cancelled: "Watch reset: an administrator has cancelled it",
};

/** Returns the event that ends a watch which cannot go on without a gap. */
export function resetText({ reason, oldestVersion, resumeVersion }: Reset): string {
  const data = JSON.stringify({
    reason,
    oldest: versionstampText(oldestVersion),
    resume: versionstampText(resumeVersion),
    detail: resetDetails[reason],
  });
  return `event: reset\ndata: ${data}\n\n`;
}
