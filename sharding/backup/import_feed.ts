/**
 * Brings the writes of an archive into one shard: by the command `import`, one after the other.
 *
 * While one is on its way, the next one fills. An import whose answer was lost is sent again under its number, and
 * counts once.
 *
 * @module
 */
import { type Clock, invariant } from "../../storage/env/mod.ts";
import type { Catalog } from "../../storage/mod.ts";
import { ShardError, type ShardErrorCode } from "../shard/model/errors.ts";
import { encodeCommand, type ImportCommand } from "../shard/commands/command.ts";
import type { ImportedWrite, ImportEnd } from "../shard/commands/import.ts";
import { toShardError } from "../shard/model/failures.ts";
import { noKeys } from "../shard/commands/footprint.ts";
import type { Leader } from "../shard/replica/leader.ts";
import { pause } from "../shard/model/pause.ts";

/** Dependencies of an {@linkcode ImportFeed}. */
export interface ImportFeedConfig {
  readonly leader: Pick<Leader, "runStep">;
  readonly clock: Clock;
  /** The size at which an import is sent. It must leave space in a log entry for one more write. */
  readonly importSizeBytes?: number;
  /** Larger than that of all workers before. */
  readonly worker: number;
  /** Aborted when another node is to do the work. */
  readonly signal: AbortSignal;
  /** Called after each attempt, with the reason why it has to be repeated; undefined if it was taken. */
  onAttempt(failure: string | undefined): void;
}

/** The versions of a step: those in (from, to]. */
export interface StepSpan {
  readonly from: number;
  readonly to: number;
  /** Set if the standby keeps history. See `Following.historyFrom`. */
  readonly historyFrom?: number;
}

const importSizeBytesDefault = 524_288;
const writeSizeBytes = 32;
/** The weight of a write in each of its indexes. It bounds the entries of one import, as `load.ts` does for others. */
const indexedSizeBytes = 512;
const importMsMax = 5_000;
const againMs = 50;
/** With these, the next attempt may do better. */
const passingCodes: ReadonlySet<ShardErrorCode> = new Set<ShardErrorCode>([
  "no_leader",
  "overloaded",
  "contended",
  "disk_full",
  "deadline_exceeded",
  "outcome_unknown",
  "repairing",
]);

/** Sends imports to one shard. */
export class ImportFeed {
  readonly #config: ImportFeedConfig;
  #span: StepSpan = { from: 0, to: 0 };
  #count = 0;
  #writes: ImportedWrite[] = [];
  #sizeBytes = 0;
  #sending: Promise<void> = Promise.resolve();

  constructor(config: ImportFeedConfig) {
    this.#config = config;
  }

  /** Begins a step. What is left of another one is given up. */
  begin(span: StepSpan): void {
    this.#span = span;
    this.#writes = [];
    this.#sizeBytes = 0;
  }

  /**
   * Adds a write: those of a key in the order of their versions. Returns a promise if the caller has to wait.
   *
   * @param indexCount The number of indexes that the shard has to update for it.
   * @throws {ShardError} As `end` does (rejected).
   */
  add(write: ImportedWrite, indexCount: number = 0): Promise<void> | undefined {
    this.#writes.push(write);
    this.#sizeBytes += writeSizeBytes + (write.entry ?? write.key).length + write.value.length +
      indexCount * indexedSizeBytes;
    const { importSizeBytes = importSizeBytesDefault } = this.#config;
    return this.#sizeBytes < importSizeBytes ? undefined : this.#send("none");
  }

  /**
   * Sends what is left, and resolves once all of it is applied.
   *
   * @throws {ShardError} `standby` if the shard does not take it: it has keys of clients, or another worker.
   */
  async end(end: ImportEnd, catalog?: Catalog): Promise<void> {
    await this.#send(end, catalog);
    await this.#sending;
  }

  /** Sends what there is once the import before it is applied. */
  async #send(end: ImportEnd, catalog?: Catalog): Promise<void> {
    await this.#sending;
    const { worker } = this.#config;
    const command: ImportCommand = {
      kind: "import",
      worker,
      number: ++this.#count,
      ...this.#span,
      end,
      catalog,
      writes: this.#writes,
    };
    this.#writes = [];
    this.#sizeBytes = 0;
    this.#sending = this.#import(command);
    // Whoever sends next hears of the failure.
    this.#sending.catch(() => {});
  }

  async #import(command: ImportCommand): Promise<void> {
    const { clock, signal } = this.#config;
    for (;;) {
      signal.throwIfAborted();
      const failure = await this.#attempt(command);
      this.#config.onAttempt(failure);
      if (failure === undefined) return;
      await pause(againMs, { clock, signal });
    }
  }

  /** Returns the reason if another attempt may do better. */
  async #attempt(command: ImportCommand): Promise<string | undefined> {
    const { leader, clock } = this.#config;
    const offer = {
      encode: (out: Parameters<typeof encodeCommand>[0]) =>
        encodeCommand(out, command, { valueSizeBytesMax: 0 }),
      touched: { reads: noKeys, writes: noKeys },
      probe: () => {},
      isRemembered: true,
    };
    try {
      const result = await leader.runStep(offer, { deadlineMs: clock.monotonicMs() + importMsMax });
      if (result.outcome === "blocked") return "its versions are ahead of the local clock";
      if (result.outcome === "committed") return undefined;
      invariant(
        result.outcome === "condition_failed",
        () => `An import comes to ${result.outcome}`,
      );
    } catch (error) {
      const failure = toShardError(error);
      if (failure instanceof ShardError && passingCodes.has(failure.code)) return failure.message;
      throw failure;
    }
    throw new ShardError(
      "standby",
      "Cannot import: the shard contains client keys, or another worker is importing",
    );
  }
}
