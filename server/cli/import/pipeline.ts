/**
 * Groups records into batches and applies several batches concurrently.
 *
 * The last record of a key wins: a batch keeps only the last change to each key, and it waits for
 * earlier batches that share a key with it. Only the keys of unfinished batches are held in memory.
 *
 * @module
 */
import { ignoring } from "../../../storage/env/mod.ts";
import { type Change, changeOf, type InputRecord } from "./changes.ts";
import type { KeySet, Repeats } from "./key_set.ts";
import type { ValueType } from "./options.ts";
import type { ImportReport } from "./report.ts";
import type { ImportChunk } from "./source.ts";
import { valueTyper } from "./value_types.ts";

export interface PipelineOptions {
  readonly batchSize: number;
  readonly concurrency: number;
  readonly keyPrefix: string;
  readonly valueType?: ValueType;
  /** The kinds of loss that are accepted. */
  readonly ignore?: readonly string[];
  readonly report: ImportReport;
  /** Collects the keys of the input. An expired record deletes only these, not existing data. */
  readonly seen?: Pick<KeySet, "add" | "has" | "repeats">;
  /** Writes, compares or previews changes to distinct keys. */
  apply(changes: readonly Change[]): Promise<void>;
  /** Called in source order, when a chunk and all chunks before it have been applied. */
  onCheckpoint(checkpoint: Checkpoint): void;
  /** Called when `apply` fails. No later checkpoint is reported. */
  onError(error: unknown): void;
}

type Checkpoint = Pick<ImportChunk, "position" | "progress">;

interface RunningBatch {
  readonly changes: ReadonlyMap<string, Change>;
  /** Resolves after all earlier batches, to whether they and this one succeeded. */
  readonly done: Promise<boolean>;
}

/** The size that closes a batch, far below the limit of a request. */
const batchSizeBytesMax = 4_194_304;

export class ImportPipeline {
  /** Whether a record was a line of a log of writes. */
  hasLoggedWrites = false;
  readonly #options: PipelineOptions;
  readonly #running: RunningBatch[] = [];
  #changes = new Map<string, Change>();
  #sizeBytes = 0;
  #replacedCount = 0;
  #checkpoint: Checkpoint = {};
  #hasFailed = false;
  #seen: PipelineOptions["seen"];

  constructor(options: PipelineOptions) {
    this.#options = options;
    this.#seen = options.seen;
  }

  /** Adds a chunk. Waits while the maximum number of batches is running. */
  async add(chunk: ImportChunk<InputRecord>): Promise<void> {
    const { report, keyPrefix, batchSize, valueType, ignore } = this.#options;
    const note = (text: string) => report.note(text);
    const context = {
      keyPrefix,
      shortensTtls: ignore?.includes("ttls"),
      nowMs: Date.now(),
      note,
      omit: (kind: string, text: string) => report.omit(kind, text),
      contentTypeOf: valueTyper(valueType, note),
    };
    const unreported = { ...context, note() {}, omit() {} };
    for (const record of chunk.skipped ?? []) {
      this.hasLoggedWrites ||= "isLogged" in record;
      const change = changeOf(record, unreported);
      if (!("reason" in change) && !change.isExpired) this.#track(change);
    }
    for (const record of chunk.records) {
      if (this.#hasFailed) return;
      this.hasLoggedWrites ||= "isLogged" in record;
      const parsed = changeOf(record, context);
      const change = "reason" in parsed ? parsed : this.#resolveExpiry(parsed);
      if (change === undefined) continue;
      if ("reason" in change) report.fail(change);
      else {
        const { id, operation } = change;
        if (this.#changes.get(id)?.operation.op === "set") this.#replacedCount++;
        this.#changes.set(id, change);
        this.#sizeBytes += id.length + (operation.op === "set" ? operation.valueBase64.length : 0);
        if (this.#changes.size < batchSize && this.#sizeBytes < batchSizeBytesMax) continue;
        await this.#dispatch();
        context.nowMs = Date.now();
      }
    }
    const { position = this.#checkpoint.position, progress = this.#checkpoint.progress } = chunk;
    this.#checkpoint = { position, progress };
    if (chunk.flush === true) await this.flush();
    else if (this.#changes.size === 0) await this.#dispatch();
  }

  /** Applies everything that was added, unless a batch has failed. Never rejects. */
  async flush(): Promise<void> {
    await this.#dispatch();
    await this.#running.at(-1)?.done;
  }

  /** Returns the repeats among all keys so far, or undefined if the keys could not be kept. */
  repeats(): Repeats | undefined {
    // Sorting needs further temporary space.
    return ignoring(Error, () => this.#seen?.repeats());
  }

  /** Remembers the key of a live record. Returns true for an expired record whose key had one. */
  #track({ id, isExpired }: Change): boolean {
    try {
      if (isExpired) return this.#seen?.has(id) === true;
      this.#seen?.add(id);
    } catch {
      // An import must also work without temporary space, such as in a read-only container.
      this.#seen = undefined;
    }
    return false;
  }

  #resolveExpiry(change: Change): Change | undefined {
    const { id, line, isExpired } = change;
    if (isExpired) this.#options.report.expiredCount++;
    if (this.#track(change)) {
      return { id, line, mayBeLock: true, operation: { op: "delete", keyBase64: btoa(id) } };
    }
    if (!isExpired) return change;
    if (this.#seen !== this.#options.seen) {
      this.#options.report.note(
        "expired records not checked for a repeated key (cannot write to TMPDIR)",
      );
    }
    return undefined;
  }

  async #dispatch(): Promise<void> {
    const { concurrency, onCheckpoint } = this.#options;
    if (this.#running.length >= concurrency) await this.#running.shift()?.done;
    if (this.#hasFailed) return;
    const changes = this.#changes;
    const checkpoint = this.#checkpoint;
    const previous = this.#running.at(-1)?.done ?? true;
    const done = Promise.all([previous, this.#apply(changes, this.#replacedCount)])
      .then((outcomes) => {
        if (outcomes.includes(false)) return false;
        onCheckpoint(checkpoint);
        return true;
      });
    this.#running.push({ changes, done });
    this.#changes = new Map();
    this.#sizeBytes = this.#replacedCount = 0;
  }

  async #apply(changes: ReadonlyMap<string, Change>, replacedCount: number): Promise<boolean> {
    const { apply, report, onError } = this.#options;
    const list = [...changes.values()];
    const overlapping = this.#running.findLast((batch) =>
      list.some(({ id }) => batch.changes.has(id))
    );
    if (await overlapping?.done === false) return false;
    try {
      if (list.length > 0) await apply(list);
      report.doneCount += replacedCount;
      return true;
    } catch (error) {
      this.#hasFailed = true;
      onError(error);
      return false;
    }
  }
}
