/**
 * Batches replayed writes into `import` commands for one shard.
 *
 * One command is in flight while the next batch fills. Commands are numbered, so one whose response was lost can be
 * sent again, and the shard applies it once.
 *
 * @module
 */
import { type Clock, coverageMark, invariant, raceWindow } from "../../storage/env/mod.ts";
import { type Catalog, hasPatternIndexes } from "../../storage/mod.ts";
import { ShardError, type ShardErrorCode } from "../shard/model/errors.ts";
import { ignoresCase } from "../../storage/mod.ts";
import { type Command, encodeCommand, type ImportCommand } from "../shard/commands/command.ts";
import type { ImportedWrite, ImportEnd } from "../shard/commands/import.ts";
import { toShardError } from "../shard/model/failures.ts";
import { noKeys } from "../shard/commands/footprint.ts";
import type { Leader } from "../shard/replica/leader.ts";
import { pause } from "../shard/model/pause.ts";

/** Dependencies of an {@linkcode ImportFeed}. */
export interface ImportFeedConfig {
  readonly leader: Pick<Leader, "runStep">;
  readonly clock: Clock;
  /** The version of this cluster, which may be lower than that of the archived one. */
  readonly mark: { readonly version: number };
  /** The size at which an import is sent. It must leave space in a log entry for one more write. */
  readonly importSizeBytes: number;
  /** A fencing token: the shard refuses imports with a lower one than it has seen. */
  readonly worker: number;
  /** Aborted when this node is no longer the worker. */
  readonly signal: AbortSignal;
  /** Called after each attempt, with the reason why it has to be repeated; undefined if it has succeeded. */
  onAttempt(failure: string | undefined): void;
}

/** The versions of a step: those in (from, to]. */
export interface StepSpan {
  readonly from: number;
  readonly to: number;
  /** Set if the standby keeps history. See `Following.historyFrom`. */
  readonly historyFrom?: number;
}

/** The encoding overhead of a write. */
const writeSizeBytes = 32;
/** The weight of a write in each of its indexes. It bounds the entries of one import, as `load.ts` does for others. */
const indexedSizeBytes = 512;
const importMsMax = 5_000;
const retryMs = 50;
/** The errors after which an import is retried. */
const transientCodes: ReadonlySet<ShardErrorCode> = new Set<ShardErrorCode>([
  "no_leader",
  "overloaded",
  "contended",
  "disk_full",
  "deadline_exceeded",
  "outcome_unknown",
  "repairing",
]);

/** Wraps an idempotent command of the replay for a shard's leader. No client writes meanwhile, so it locks no keys. */
export function replayOffer(command: Command | ImportCommand): Parameters<Leader["runStep"]>[0] {
  return {
    encode: (out) => encodeCommand(out, command, { valueSizeBytesMax: 0 }),
    touched: { reads: noKeys, writes: noKeys },
    probe: () => {},
    isRemembered: true,
  };
}

/** Sends imports to one shard. */
export class ImportFeed {
  readonly #config: ImportFeedConfig;
  #span: StepSpan = { from: 0, to: 0 };
  #sentCount = 0;
  #writes: ImportedWrite[] = [];
  #sizeBytes = 0;
  #sending: Promise<void> = Promise.resolve();

  constructor(config: ImportFeedConfig) {
    this.#config = config;
  }

  /** Begins a step, and discards any writes that were not sent. */
  begin(span: StepSpan): void {
    this.#span = span;
    this.#writes = [];
    this.#sizeBytes = 0;
  }

  /**
   * Adds a write. A key's writes must come oldest first. Returns a promise to wait for if the batch is full.
   *
   * @param indexCount The number of indexes that the shard has to update for it.
   * @throws {ShardError} Like `end`, through the promise.
   */
  add(write: ImportedWrite, indexCount: number = 0): Promise<void> | undefined {
    this.#writes.push(write);
    this.#sizeBytes += writeSizeBytes + (write.entry ?? write.key).length + write.value.length +
      indexCount * indexedSizeBytes;
    return this.#sizeBytes < this.#config.importSizeBytes ? undefined : this.#send("none");
  }

  /**
   * Sends the last batch with an end marker, and resolves once all batches are applied.
   *
   * @throws {ShardError} `standby` if the shard refuses, because a client has written to it or it has a newer worker.
   */
  async end(end: ImportEnd, catalog?: Catalog): Promise<void> {
    await this.#send(end, catalog);
    await this.#sending;
  }

  /** Sends the current batch as soon as the previous one is applied. */
  async #send(end: ImportEnd, catalog?: Catalog): Promise<void> {
    await this.#sending;
    const { worker } = this.#config;
    const command: ImportCommand = {
      kind: "import",
      worker,
      number: ++this.#sentCount,
      ...this.#span,
      end,
      catalog,
      writes: this.#writes,
    };
    this.#writes = [];
    this.#sizeBytes = 0;
    this.#sending = this.#import(command);
    // The next `#send` or `end` throws the failure.
    this.#sending.catch(() => {});
  }

  async #import(command: ImportCommand): Promise<void> {
    const { clock, signal } = this.#config;
    for (;;) {
      signal.throwIfAborted();
      const failure = await this.#attempt(command);
      this.#config.onAttempt(failure);
      if (failure === undefined) return;
      await pause(retryMs, { clock, signal });
    }
  }

  /** Returns undefined on success, and the reason after a transient failure. */
  async #attempt(command: ImportCommand): Promise<string | undefined> {
    const { leader, clock, mark } = this.#config;
    if (mark.version < 20 && command.catalog?.indexes.some(ignoresCase)) {
      return "an index ignores case, which requires that the upgrade of this cluster is finalized";
    }
    if (mark.version < 20 && hasPatternIndexes(command.catalog)) {
      return "an index has a pattern, which requires that the upgrade of this cluster is finalized";
    }
    const offer = replayOffer(command);
    if (command.writes.length > 0) await raceWindow("standby import");
    try {
      const result = await leader.runStep(offer, { deadlineMs: clock.monotonicMs() + importMsMax });
      if (result.outcome === "blocked") return "a shard cannot apply the import yet";
      if (result.outcome === "committed") return undefined;
      coverageMark("race lost: standby import");
      invariant(
        result.outcome === "condition_failed",
        () => `Unexpected outcome of an import: ${result.outcome}`,
      );
    } catch (error) {
      const failure = toShardError(error);
      if (failure instanceof ShardError && transientCodes.has(failure.code)) return failure.message;
      throw failure;
    }
    throw new ShardError(
      "standby",
      "Cannot import: the shard contains client keys, or another worker is importing",
    );
  }
}
