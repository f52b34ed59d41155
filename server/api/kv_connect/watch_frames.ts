/**
 * `watch` of KV Connect: a stream of frames that tell the values of up to ten keys.
 *
 * Each frame is the state of all keys at one version, and comes once one of them has changed. Watches of the database
 * only say that something has: then the keys are read again. So quick changes become one frame, and nothing is lost if
 * a watch of the database has to begin anew.
 *
 * Some clients come back a minute after a stream has ended. So it ends only if the node stops or cannot
 * confirm that it is current, or if the client does not read.
 *
 * @module
 */
import { type Freshness, ShardError, type Watch } from "../../node/mod.ts";
import { problemOf } from "../../formats/errors.ts";
import type { Exchange } from "../../requests/exchange/exchange.ts";
import { openSizes } from "../../requests/exchange/open_memory.ts";
import type { StreamPacer } from "../../requests/exchange/stream_pacer.ts";
import type { TimeLimited, Timeouts } from "../../requests/exchange/timeouts.ts";
import { orderSizeBytesMax, timeoutMsDefault } from "../../formats/limits.ts";
import { KvDatabase } from "./database.ts";
import { type Codec, readMessage, refuse } from "./message_body.ts";
import { pingFrame } from "../../formats/kv_messages.ts";
import { electionWaitMs } from "../../node/defaults.ts";
import { piecesOf } from "../../requests/exchange/compression.ts";
import { readReserved } from "./key_values.ts";

const keyCountMax = 10;
/** Time between two frames while nothing changes, after which a client can tell that the node is there. */
const pingMs = 5_000;
const pauseMs = 100;
/** Time for which a failing read is retried before the stream ends. */
const retryMsMin = 8_000;
/** After these, the client has to reconnect to another node or cluster. */
const finalCodes: ReadonlySet<string> = new Set(["stopped", "read_only", "standby"]);

/** Parts that the streams of an application share. */
export interface WatchParts {
  readonly pacer: StreamPacer;
  readonly timeouts: Timeouts;
}

/** Answers a `Watch`. Resolves once the state of the keys is known. */
export async function answerWatch(
  exchange: Exchange,
  parts: WatchParts,
): Promise<ReadableStream<Uint8Array<ArrayBuffer>>> {
  const kv = new KvDatabase(exchange.path);
  const { message: keys, codec } = await readMessage(
    exchange,
    (body, codec) => codec.readWatchedKeys(body),
    orderSizeBytesMax,
  );
  if (keys.length === 0) refuse("Cannot watch: there is no key");
  if (keys.length > keyCountMax) refuse(`Too many keys (max ${keyCountMax})`);
  for (const key of keys) {
    if (key.length <= kv.keySizeBytesMax) continue;
    refuse(`Key too large for write (max ${kv.keySizeBytesMax} bytes)`);
  }
  const touched = exchange.touched = keys.map((key) => kv.storedKey(key));
  for (const key of touched) exchange.caller.rights.checkKey("read", key);
  // Each key takes a watch of the database.
  exchange.resources.admitStream("watches", keys.length, openSizes.stream);
  const stream = new WatchFrames(exchange, { ...parts, kv, keys, codec });
  await stream.begin();
  return new ReadableStream(stream, { highWaterMark: 0 });
}

/** A large frame is read in pieces, and counts as an unread response until the last one. */
type Frame = Uint8Array<ArrayBuffer> | ReadableStreamDefaultReader<Uint8Array<ArrayBuffer>>;

interface FrameParts extends WatchParts {
  readonly kv: KvDatabase;
  readonly keys: readonly string[];
  readonly codec: Codec;
}

/** Frames of one client, as the source of a `ReadableStream`. */
class WatchFrames implements TimeLimited, UnderlyingDefaultSource<Uint8Array<ArrayBuffer>> {
  readonly kind = "watch";
  endsAtMs = Infinity;
  readonly #exchange: Exchange;
  readonly #parts: FrameParts;
  /** The keys as the cluster has them. */
  readonly #keys: readonly string[];
  /** Versions of the values that the client knows: 0 for none. */
  readonly #known: (number | undefined)[] = [];
  /** Tell that a key has changed. Empty before they begin anew. */
  #watches: Watch[] = [];
  /** The newest version that was seen. No later read looks below it. */
  #version = 0;
  /** Frame that the client gets next. */
  #frame: Frame | undefined;
  /** Returns the memory that the last large frame has in an HTTP/2 connection. */
  #onSent = () => {};
  #isStale = false;
  /** Time at which the stream ends unless a read succeeds. */
  #retryEndMs: number | undefined;
  #isPingDue = false;
  #hasWritten = false;
  #isEnded = false;
  #wake = () => {};
  #countedOut = () => {};
  #controller: ReadableStreamDefaultController<Uint8Array<ArrayBuffer>> | undefined;

  constructor(exchange: Exchange, parts: FrameParts) {
    this.#exchange = exchange;
    this.#parts = parts;
    this.#keys = parts.keys.map((key) => parts.kv.storedKey(key));
  }

  get activity(): Exchange {
    return this.#exchange;
  }

  /** Reads the first frame. @throws {ShardError} */
  async begin(): Promise<void> {
    this.#countedOut = this.#exchange.resources.countStream(
      "watches",
      this.#keys.length,
      openSizes.stream,
    );
    this.#exchange.resources.delivery?.completed?.catch(() => {}).then(() => this.#onSent());
    try {
      this.#frame = await this.#look({ kind: "linearizable" }, this.#exchange.deadlineMs);
    } catch (error) {
      this.#end();
      throw error;
    }
    this.#parts.timeouts.add(this, this.#exchange.caller);
  }

  start(controller: ReadableStreamDefaultController<Uint8Array<ArrayBuffer>>): void {
    this.#controller = controller;
    // The server may have been stopping already.
    if (this.#isEnded) controller.close();
  }

  async pull(controller: ReadableStreamDefaultController<Uint8Array<ArrayBuffer>>): Promise<void> {
    const { clock, config } = this.#exchange.context;
    this.endsAtMs = Infinity;
    // What changes quickly gathers meanwhile.
    if (this.#hasWritten && this.#frame === undefined) await this.#turn();
    const frame = await this.#next();
    if (frame === undefined || this.#isEnded) return;
    this.endsAtMs = clock.monotonicMs() + config.streamIdleMs;
    this.#hasWritten = true;
    controller.enqueue(frame);
  }

  cancel(): void {
    this.#end();
  }

  onTimeout(): void {
    this.#finish();
  }

  onDisplaced(): void {
    this.#finish();
  }

  #turn(): Promise<void> {
    return new Promise((resolve) => this.#parts.pacer.wait({ onTurn: resolve }));
  }

  /** Waits for the next frame. Undefined once the stream has ended. */
  async #next(): Promise<Uint8Array<ArrayBuffer> | undefined> {
    while (!this.#isEnded) {
      const frame = this.#frame;
      if (frame instanceof Uint8Array) {
        this.#frame = undefined;
        return frame;
      } else if (frame !== undefined) {
        // It fails if the client has stalled while others needed the memory.
        const piece = await frame.read().catch(() => this.#finish());
        if (piece?.value !== undefined) return piece.value;
        this.#frame = undefined;
        this.#onSent();
        await this.#turn();
      } else if (this.#isStale) {
        // Many others may have been woken by the same commit.
        if (!this.#parts.pacer.isFree()) await this.#turn();
        await this.#lookAgain();
      } else if (this.#isPingDue) {
        this.#isPingDue = false;
        return pingFrame();
      } else {
        await new Promise<void>((resolve) => this.#wake = resolve);
      }
    }
    return undefined;
  }

  async #lookAgain(): Promise<void> {
    const { context: { clock, logger } } = this.#exchange;
    this.#isStale = false;
    // Without watches this node may have missed something.
    const kind = this.#watches.length === 0 ? "linearizable" : "eventual";
    const retryEndMs = this.#retryEndMs ??= clock.monotonicMs() +
      electionWaitMs(this.#exchange.context.config, retryMsMin);
    try {
      const deadlineMs = Math.min(clock.monotonicMs() + timeoutMsDefault, retryEndMs);
      this.#frame = await this.#look({ kind, sessionVersion: this.#version }, deadlineMs);
      this.#retryEndMs = undefined;
    } catch (error) {
      const { isOurs, problem } = problemOf(error);
      if (isOurs) logger.log("error", "watch_failed", { error: String(error) });
      const mayPass = error instanceof ShardError
        ? !finalCodes.has(error.code)
        : problem.code === "overloaded";
      if (!mayPass) return this.#finish();
      if (clock.monotonicMs() >= retryEndMs) return this.#finish();
      this.#isStale = true;
      await clock.sleep(pauseMs);
    }
  }

  /** Reads the keys. Returns the frame that tells them; undefined if nothing has changed. */
  async #look(
    freshness: Freshness,
    deadlineMs: number,
  ): Promise<Frame | undefined> {
    const { resources, context: { database } } = this.#exchange;
    const sent = Promise.withResolvers<void>();
    using memory = resources.separateMemory(deadlineMs, sent.promise);
    const { values, version } = await readReserved(this.#exchange, this.#keys, {
      memory,
      deadlineMs,
      read: () => database.getMany(this.#keys, { freshness, deadlineMs }),
    });
    const isOpen = this.#watches.length > 0;
    // A watch begins at a version that all shards have closed.
    if (!isOpen) await database.reach(version, { deadlineMs });
    if (this.#isEnded) return undefined;
    if (!isOpen) await this.#open(version);
    this.#version = Math.max(this.#version, version);
    let hasChanges = false;
    const entries = values.map((value, place) => {
      const found = value?.version ?? 0;
      hasChanges ||= found !== this.#known[place];
      this.#known[place] = found;
      return value && this.#parts.kv.entryOf({ ...value, key: this.#keys[place] });
    });
    if (!hasChanges || this.#isEnded) return undefined;
    const frame = this.#parts.codec.watchFrame(entries);
    this.#exchange.usage.streamed(frame.length);
    if (!memory.mustHold(frame.length)) return frame;
    resources.countChunk(frame.length);
    this.#onSent = sent.resolve;
    return memory.stream(piecesOf(frame, memory.uncountedBytes), frame.length).getReader();
  }

  /** Watches the keys from a version on. @throws {ShardError} */
  async #open(from: number): Promise<void> {
    const { context: { database }, owner } = this.#exchange;
    const watches: Watch[] = [];
    try {
      for (const key of new Set(this.#keys)) {
        const range = { start: key, end: `${key}\0` };
        const progressMs = pingMs;
        watches.push(await database.watch({ range, from, withPrevious: false, progressMs, owner }));
      }
    } catch (error) {
      for (const watch of watches) watch.close();
      throw error;
    }
    this.#watches = watches;
    if (this.#isEnded) return this.#closeWatches();
    for (const watch of watches) {
      this.#follow(watch).catch((error) => {
        if (error instanceof ShardError && error.code === "no_leader") this.#finish();
        else this.#beginAnew(watch);
      });
    }
  }

  async #follow(watch: Watch): Promise<void> {
    for (;;) {
      const batch = await watch.next();
      if (batch?.kind === "events") {
        this.#version = Math.max(this.#version, batch.events[batch.events.length - 1].version);
        this.#isStale = true;
      } else if (batch?.kind === "progress") {
        this.#isPingDue = true;
      } else {
        return this.#beginAnew(watch);
      }
      this.#wake();
    }
  }

  /** Has the keys read and watched again, after a watch has ended by itself. */
  #beginAnew(watch: Watch): void {
    if (!this.#watches.includes(watch)) return;
    this.#closeWatches();
    this.#isStale = true;
    this.#wake();
  }

  #closeWatches(): void {
    const watches = this.#watches;
    this.#watches = [];
    for (const watch of watches) watch.close();
  }

  #finish(): void {
    if (this.#end()) this.#controller?.close();
  }

  /** Returns whether the stream had not ended before. */
  #end(): boolean {
    if (this.#isEnded) return false;
    this.#isEnded = true;
    // It rejects if the frame has been cut off already.
    if (!(this.#frame instanceof Uint8Array)) this.#frame?.cancel().catch(() => {});
    this.#closeWatches();
    this.#parts.timeouts.remove(this);
    this.#countedOut();
    this.#wake();
    return true;
  }
}
