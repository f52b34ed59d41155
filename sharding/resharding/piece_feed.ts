/**
 * Packs the entries for one target of a split or merge into numbered pieces, and pipelines them.
 *
 * A target refuses a piece whose predecessor it has not applied, so reordering is harmless. Such a piece is sent again
 * once its predecessor has committed.
 *
 * @module
 */
import { type Clock, coverageMark } from "../../storage/env/mod.ts";
import type { ContentEntry } from "../../storage/mod.ts";
import { type Reshard, sizeOf } from "../shard/commands/reshard.ts";
import { type CopyPlace, placeAt } from "../shard/commands/lifecycle.ts";
import { ShardError } from "../shard/model/errors.ts";
import { CopyWindow, windowPieceCountMax } from "./copy_window.ts";

/** Dependencies of a {@linkcode PieceFeed}. */
export interface PieceFeedConfig {
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly pieceSizeBytes: number;
  /** The number with which the target was opened. */
  readonly number: number;
  /** Resolves to false if the target refuses the command. */
  send(command: Reshard): Promise<boolean>;
  /** Returns the bytes that clients have written for each byte copied in this round. */
  writeShare(): number;
}

/** A piece that has reached this fraction of the largest size ends with its current key. */
const fullPart = 0.75;
/** Source data that one piece may span, in pieces. Its values keep their read buffers alive. */
const spannedCountMax = 32;

/** The pieces of one target. */
export class PieceFeed {
  /** The current round; undefined in the last one. */
  span: Omit<CopyPlace, "start"> | undefined;
  readonly window: CopyWindow = new CopyWindow();
  readonly #config: PieceFeedConfig;
  #entries: ContentEntry[] = [];
  #sizeBytes = 0;
  /** The source key of the last entry. */
  #lastKey = "";
  #firstPosition = 0;
  #number: number;
  /** Oldest first. A failed piece stays, and fails all later ones. */
  readonly #inFlight: Promise<void>[] = [];
  #inFlightBytes = 0;

  constructor(config: PieceFeedConfig) {
    this.#config = config;
    this.#number = config.number;
  }

  /**
   * Adds an entry.
   *
   * @param key Its key in the sources.
   * @param position Bytes that the round has read so far.
   * @returns A promise if the caller has to wait.
   */
  add(entry: ContentEntry, key: string, position: number): Promise<void> | undefined {
    const { pieceSizeBytes } = this.#config;
    const sizeBytes = sizeOf(entry);
    const isNext = key !== this.#lastKey;
    const isSparse = position - this.#firstPosition > spannedCountMax * pieceSizeBytes;
    const isFull = this.#sizeBytes + sizeBytes > pieceSizeBytes ||
      (isNext && (isSparse || this.#sizeBytes >= fullPart * pieceSizeBytes));
    const full = isFull && this.#entries.length > 0
      ? this.#next(isNext ? this.span && { ...this.span, start: key } : undefined)
      : undefined;
    if (this.#entries.push(entry) === 1) this.#firstPosition = position;
    this.#sizeBytes += sizeBytes;
    this.#lastKey = key;
    return full;
  }

  /** Ends a round other than the last. Resolves once all entries are applied. */
  async flush(): Promise<void> {
    await this.#next(this.span && placeAt(this.span.through));
    await this.#inFlight.at(-1);
  }

  /** Ends the last round. Resolves once the target is complete. */
  async complete(
    facts: Pick<Extract<Reshard, { step: "complete" }>, "horizons" | "abandoned">,
  ): Promise<void> {
    if (this.#entries.length > 0) await this.#next(undefined);
    this.#start({ kind: "reshard", step: "complete", number: ++this.#number, ...facts }, 0);
    await this.#inFlight.at(-1);
  }

  /** Sends the buffered entries once the window allows it. */
  async #next(place: CopyPlace | undefined): Promise<void> {
    const [entries, sizeBytes] = [this.#entries, this.#sizeBytes];
    this.#entries = [];
    this.#sizeBytes = 0;
    while (this.#isWindowFull) await this.#inFlight[0];
    const number = ++this.#number;
    this.#start({ kind: "reshard", step: "copy", number, place, entries }, sizeBytes);
  }

  get #isWindowFull(): boolean {
    // Clients are blocked during the last round, so there is nobody to yield to.
    const pieceCount = this.span === undefined ? windowPieceCountMax : this.window.pieceCount;
    return this.#inFlightBytes >= pieceCount * fullPart * this.#config.pieceSizeBytes;
  }

  #start(command: Reshard, sizeBytes: number): void {
    this.#inFlightBytes += sizeBytes;
    const applied = this.#deliver(command, this.#inFlight.at(-1)).then(() => {
      this.#inFlight.shift();
      this.#inFlightBytes -= sizeBytes;
    });
    this.#inFlight.push(applied);
    // The next wait for the window reports the failure.
    applied.catch(() => {});
  }

  async #deliver(command: Reshard, previous: Promise<void> | undefined): Promise<void> {
    const { clock, send, writeShare } = this.#config;
    const startMs = clock.monotonicMs();
    const isApplied = await send(command);
    if (isApplied) this.window.observe(clock.monotonicMs() - startMs, writeShare());
    // Retransmissions are sequential. Later pieces would keep overtaking them unless the pipeline drains.
    else this.window.pieceCount = 1;
    coverageMark("copy piece pipelined", previous !== undefined);
    coverageMark("copy piece refused", !isApplied);
    await previous;
    if (isApplied || await send(command)) return;
    throw new ShardError("no_leader", `Cannot ${command.step}: the new shard refused the data`);
  }
}
