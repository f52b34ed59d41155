/**
 * One open watch: its queue of events, or its waiting consumer.
 *
 * ```
 * live     ─ event ─▶ queue ─▶ next()
 *          ─ queue full ─▶ lagging: the queue is dropped, and next() reads the tree
 * lagging  ─ newest commit read ─▶ live
 * ended    next() returns the reset, if there is one, then undefined
 * ```
 *
 * Invariants:
 *
 *  1. All commits of its keys up to `version` were delivered, or are in the queue of a live watch.
 *  2. After each applied log entry, the queue and each answer of `next()` hold whole commits.
 *
 * @module
 */
import { buggify, invariant } from "../../../storage/env/mod.ts";
import type { SnapshotHold, Watch, WatchBatch, WatchRequest } from "../api/database.ts";
import type { SharedEvent } from "./event.ts";

export type WatchReset = Extract<WatchBatch, { kind: "reset" }>;

/** State that all watches of a replica share. */
export interface WatchHome {
  readonly options: WatchOptions;
  /** The version of the last command applied. */
  readonly lastVersion: number;
  /** Bytes of queued events. An event in several queues counts once. */
  queuedBytes: number;
  /** Watches with queued events. */
  waitingCount: number;
  deliveredEventCount: number;
  /** The time of the monotonic clock. */
  nowMs(): number;
  /** Reads the next piece of the tree for a lagging watch whose consumer waits. */
  catchUp(watch: WatchQueue): void;
  /** Reports progress soon to a live watch whose consumer has asked for it. */
  reportProgress(watch: WatchQueue): void;
  /** Forgets a watch that has ended. */
  ended(watch: WatchQueue): void;
}

/** A {@linkcode Watch} of a hub. */
export class WatchQueue implements Watch {
  readonly request: WatchRequest;
  readonly progressMs: number;
  /** Distance between its start and the newest version at that time, in versions. */
  readonly startLag: number;
  state: "live" | "lagging" | "ended";
  /** Keeps its position readable while it lags. */
  hold: SnapshotHold | undefined;
  /** When `hold` was taken, on the monotonic clock. */
  heldAtMs = 0;
  /** When its consumer last got an answer, on the monotonic clock. */
  toldAtMs: number;
  /** Nothing had happened to its keys up to this version, when its pieces were last pulled. */
  passedVersion = 0;
  /** Set while an entry is applied, if the watch must start to lag. */
  isFull = false;
  /** Set while its request for a piece waits for a turn. That request outlasts heartbeats. */
  isPostponed = false;
  readonly #home: WatchHome;
  #version: number;
  /** Its position when it last answered its consumer. */
  #reportedVersion: number;
  #wantedVersion = 0;
  #events: SharedEvent[] = [];
  #sizeBytes = 0;
  #consumer: PromiseWithResolvers<WatchBatch | undefined> | undefined;
  #reset: WatchReset | undefined;
  /** A failure that the consumer has not received yet. */
  #failure: unknown;

  constructor(
    home: WatchHome,
    options: {
      readonly request: WatchRequest;
      readonly from: number;
      readonly startLag: number;
      readonly state: "live" | "lagging";
    },
  ) {
    this.#home = home;
    this.request = options.request;
    this.progressMs = Math.max(1, options.request.progressMs ?? progressMsDefault);
    this.startLag = options.startLag;
    this.state = options.state;
    this.#version = this.#reportedVersion = options.from;
    this.toldAtMs = home.nowMs();
  }

  get version(): number {
    return this.#version;
  }

  /** Its position, or a later version if nothing has happened in between. */
  get seenVersion(): number {
    return Math.max(this.#version, this.passedVersion);
  }

  get queuedCount(): number {
    return this.#events.length;
  }

  /** True while its consumer waits in `next()`. */
  get isAwaited(): boolean {
    return this.#consumer !== undefined;
  }

  /** True while its consumer waits to hear that it has reached a version. */
  get isProgressWanted(): boolean {
    return this.#wantedVersion > this.#reportedVersion;
  }

  /** Answers a request for progress, if its consumer waits and has not heard of a version yet. */
  offerProgress(quietVersion: number): void {
    const version = Math.max(this.#version, quietVersion);
    const isNew = this.isProgressWanted && version > this.#reportedVersion;
    if (isNew && this.isAwaited) this.tellProgress(version);
  }

  /** The first version that may not be delivered yet; undefined if everything is. */
  get untoldVersion(): number | undefined {
    if (this.state === "lagging") return this.#version + 1;
    return this.#events.length === 0 ? undefined : this.#events[0].version;
  }

  next(): Promise<WatchBatch | undefined> {
    invariant(this.#consumer === undefined, "A watch is asked one thing at a time");
    if (this.state === "ended") {
      const failure = this.#failure;
      this.#failure = undefined;
      if (failure !== undefined) return Promise.reject(failure);
      const reset = this.#reset;
      this.#reset = undefined;
      return Promise.resolve(reset);
    }
    if (this.#events.length > 0) return Promise.resolve(this.#takeQueue(this.#home.lastVersion));
    const { promise } = this.#consumer = Promise.withResolvers();
    if (this.state === "lagging") this.#home.catchUp(this);
    else if (this.isProgressWanted) this.#home.reportProgress(this);
    return promise;
  }

  requestProgress(version: number): void {
    this.#wantedVersion = version;
    const isIdle = this.state === "live" && this.isAwaited && this.#events.length === 0;
    if (isIdle && this.isProgressWanted) this.#home.reportProgress(this);
  }

  close(): void {
    this.end(undefined);
  }

  /** Queues an event. Events of one commit come one after the other. */
  push(event: SharedEvent): void {
    if (this.isFull) return;
    const events = this.#events;
    const isNewCommit = events.length > 0 && events[events.length - 1].version !== event.version;
    if (isNewCommit && this.#isQueueFull()) {
      if (this.#consumer === undefined) {
        this.isFull = true;
        return;
      }
      this.deliver(event.version - 1);
    }
    if (this.#events.length === 0) this.#home.waitingCount++;
    this.#events.push(event);
    this.#sizeBytes += event.sizeBytes;
    if (event.queuedCount++ === 0) this.#home.queuedBytes += event.sizeBytes;
  }

  /** Gives the queue to the consumer if it waits. @param through The new position. */
  deliver(through: number): void {
    if (this.#consumer === undefined || this.#events.length === 0) return;
    this.resolve(this.#takeQueue(through));
  }

  /** Gives a piece of the tree to the waiting consumer. */
  tell(events: readonly SharedEvent[], through: number): void {
    this.#version = through;
    if (events.length === 0) return;
    this.#home.deliveredEventCount += events.length;
    this.resolve({ kind: "events", events });
  }

  /** Tells the waiting consumer that nothing has happened up to a version. */
  tellProgress(version: number): void {
    this.#version = version;
    this.resolve({ kind: "progress", version });
  }

  /** Drops the queue and starts to lag. @param firstVersion The first version of the current entry. */
  fallBehind(firstVersion: number): void {
    invariant(this.state === "live", () => `A watch that is ${this.state} cannot fall behind`);
    // No commit of its keys lies below the first queued event.
    const untold = this.#events.length === 0 ? firstVersion : this.#events[0].version;
    this.#version = Math.max(this.#version, untold - 1);
    this.#dropQueue();
    this.isFull = false;
    this.state = "lagging";
  }

  /** Ends the watch, with or without a reset. Does nothing the second time. */
  end(reset: WatchReset | undefined): void {
    if (this.state === "ended") return;
    this.#dropQueue();
    this.#home.ended(this);
    this.state = "ended";
    this.hold?.release();
    this.hold = undefined;
    if (this.#consumer === undefined) this.#reset = reset;
    else this.resolve(reset);
  }

  /** Ends the watch and rejects the consumer's pending or next call. */
  fail(error: unknown): void {
    const consumer = this.#consumer;
    this.#consumer = undefined;
    this.end(undefined);
    if (consumer === undefined) this.#failure = error;
    else consumer.reject(error);
  }

  /** Answers the waiting consumer. */
  resolve(batch: WatchBatch | undefined): void {
    const consumer = this.#consumer;
    invariant(consumer !== undefined, "The consumer waits for an answer");
    this.#consumer = undefined;
    this.#reportedVersion = this.#version;
    this.toldAtMs = this.#home.nowMs();
    consumer.resolve(batch);
  }

  #isQueueFull(): boolean {
    const { options, queuedBytes } = this.#home;
    return buggify("watch_overtaken") || this.#events.length >= options.queueEventCountMax ||
      this.#sizeBytes >= options.queueSizeBytesMax || queuedBytes >= options.queuesSizeBytesMax;
  }

  #takeQueue(through: number): WatchBatch {
    const events = this.#events;
    this.#version = this.#reportedVersion = through;
    this.toldAtMs = this.#home.nowMs();
    this.#dropQueue();
    this.#home.deliveredEventCount += events.length;
    return { kind: "events", events };
  }

  #dropQueue(): void {
    if (this.#events.length === 0) return;
    for (const event of this.#events) {
      if (--event.queuedCount === 0) this.#home.queuedBytes -= event.sizeBytes;
    }
    this.#home.waitingCount--;
    this.#events = [];
    this.#sizeBytes = 0;
  }
}

const mebibyte = 1_048_576;

/** Options of the watches of a node. */
export interface WatchOptions {
  /** Open watches at most. */
  readonly watchCountMax: number;
  /** A watch that falls behind by this much more than at its start is reset. */
  readonly watchLagMsMax: number;
  /** Queued events of one watch at most. A full queue makes the watch read the tree. */
  readonly queueEventCountMax: number;
  /** Queued bytes of one watch at most. */
  readonly queueSizeBytesMax: number;
  /** Queued bytes of all watches at most. */
  readonly queuesSizeBytesMax: number;
  /** Events read from the tree in one piece at most, unless one commit has more. */
  readonly pieceEventCountMax: number;
  /** Bytes read from the tree in one piece at most, unless one commit has more. */
  readonly pieceSizeBytesMax: number;
}

/** The default options. */
export const watchOptionsDefault: WatchOptions = {
  watchCountMax: 10_000,
  watchLagMsMax: 600_000,
  // A tenth of a second of writes at full speed: a consumer may pause for that long.
  queueEventCountMax: 4_096,
  queueSizeBytesMax: mebibyte,
  queuesSizeBytesMax: 64 * mebibyte,
  pieceEventCountMax: 1_024,
  pieceSizeBytesMax: 262_144,
};

/** Time between progress messages while nothing happens, unless the watch asks for another. */
const progressMsDefault = 5_000;

/** Returns the given options over the defaults. */
export function watchOptions(given: Partial<WatchOptions> = {}): WatchOptions {
  const options = { ...watchOptionsDefault, ...given };
  for (const [name, value] of Object.entries(options)) {
    invariant(value >= 1, () => `Cannot use ${name}=${value}: it is 1 or more`);
  }
  return options;
}
