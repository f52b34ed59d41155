/**
 * Writes a pending log (`storage/archive/pending_log.ts`), so that the RPO holds while the timeline is checked for
 * clones, and until the timeline has caught up.
 *
 * It never moves the archive position. The cluster therefore keeps everything that is written here, and ships it to
 * the timeline later: the timeline does not depend on a pending log.
 *
 * @module
 */
import { errorText } from "../../../storage/env/mod.ts";
import {
  listLogAfter,
  listPendingLogs,
  type ObjectStore,
  segmentName,
  versionName,
} from "../../../storage/mod.ts";
import {
  cutPart,
  isEmptyPart,
  type LogPart,
  pause,
  ShardError,
  unlessAborted,
} from "../../../sharding/backup/mod.ts";
import { isOperationalError } from "../scratch_job.ts";
import type { TimelineContext } from "./archive_context.ts";
import { OffsetLog } from "../restore/archived_offsets.ts";
import type { ConfigurationLog } from "./configuration_log.ts";
import { abortableStore } from "../abortable_store.ts";
import { compareLog } from "./log_comparison.ts";
import { closeVersion, encodePart, readPart } from "./segment_source.ts";

/** Dependencies of {@linkcode PendingShipping}. */
export interface PendingShippingConfig {
  readonly context: TimelineContext;
  /** The committed archive position. */
  readonly position: number;
  readonly archive: { readonly everyMs: number };
  readonly configuration: ConfigurationLog;
}

const retryMs = 500;
/** The pause between two segments while somebody waits for a version. */
export const hurriedPauseMs = 50;
/** An idle cluster writes a segment this often, so that a clone can tell it from one that has stopped. */
const heartbeatMs = 15_000;
/** The previous archiver of the same cluster may go on for this long. */
const overlapMicrosMax = 10_000_000;

/** Writes one pending log, from construction until `stop`. */
export class PendingShipping {
  readonly #config: PendingShippingConfig;
  readonly #stopping = new AbortController();
  readonly #store: ObjectStore;
  readonly #offsets = new OffsetLog();
  readonly #running: Promise<void>;
  /** The ends of the written segments. */
  readonly #ends: number[] = [];
  /** The end of the last segment that may be in the store. */
  #attempted = 0;
  /** The version of the timeline that this log continues. */
  #base = 0;
  /** The time at which this log was opened, as a version. */
  #start = Infinity;
  #name = "";
  #writtenAtMs = -Infinity;
  #covered = 0;
  #hasDiverged = false;
  /** The highest version that a caller is waiting for. */
  #wanted = 0;
  /** Ends the pause between two segments. */
  #wakeUp = new AbortController();

  constructor(config: PendingShippingConfig) {
    this.#config = config;
    this.#store = abortableStore(config.context.store, this.#stopping.signal);
    this.#running = this.#run();
    // `stop` rethrows a failure of the loop.
    this.#running.catch(() => {});
  }

  /** Every write up to this version is archived. 0 if the log is empty or conflicts with the timeline. */
  get covered(): number {
    return this.#hasDiverged ? 0 : this.#covered;
  }

  /** Writes the log up to a version without the usual pause. */
  hurry(version: number): void {
    this.#wanted = Math.max(this.#wanted, version);
    this.#wakeUp.abort();
  }

  async stop(): Promise<void> {
    this.#stopping.abort(new ShardError("stopped", "Cannot write the pending log: it is closed"));
    this.#wakeUp.abort();
    await this.#running;
  }

  /**
   * Tells whether a clone that started first writes a pending log too. Of two clones that start together, neither
   * sees the other in the timeline.
   *
   * @throws {ArchiveError}
   */
  async hasEarlierClone(): Promise<boolean> {
    const { store, folder } = this.#config.context;
    return (await listPendingLogs(store, folder.slice(0, -1)))
      .some(({ name, end }) => name < this.#name && end > this.#start + overlapMicrosMax);
  }

  /** Shortens a part for the timeline to the end of a pending segment. Readers then see that the two logs agree. */
  aligned(part: LogPart, after: number): LogPart {
    const through = this.#ends.findLast((end) => end > after && end <= part.through);
    if (part.through >= this.#attempted || through === undefined) return part;
    return cutPart(part, { after, through });
  }

  async #run(): Promise<void> {
    const { context, archive } = this.#config;
    const { clock, logger, target } = context;
    const { signal } = this.#stopping;
    let folder: string | undefined;
    let failureCount = 0;
    while (!signal.aborted) {
      let nextMs = clock.monotonicMs() + archive.everyMs;
      try {
        folder ??= await this.#open();
        if (await this.#shipNext(folder)) continue;
        failureCount = 0;
      } catch (error) {
        if (error === signal.reason || error === context.signal.reason) return;
        if (!isOperationalError(error)) throw error;
        if (failureCount++ === 0) {
          logger.log("warn", "archive_waits", { target, reason: errorText(error) });
        }
        nextMs = clock.monotonicMs() + retryMs * Math.min(failureCount, 10);
      }
      if (signal.aborted) return;
      const isHurried = failureCount === 0 && this.#wanted > this.#covered;
      const pauseMs = Math.min(nextMs - clock.monotonicMs(), isHurried ? hurriedPauseMs : Infinity);
      this.#wakeUp = new AbortController();
      await pause(Math.max(1, pauseMs), { clock, signal: this.#wakeUp.signal });
    }
  }

  /** Compares the timeline with the cluster to find the base. Returns the folder of the new log. */
  async #open(): Promise<string> {
    const { context, position: from } = this.#config;
    const store = this.#store;
    const { segments } = await listLogAfter({ ...context, store }, from);
    const awaitClosed = (version: number): Promise<void> =>
      unlessAborted(this.#stopping.signal, () => context.awaitClosed(version));
    const endOrDifference = await compareLog(
      { ...context, store, awaitClosed },
      { segments, from },
    );
    this.#hasDiverged = typeof endOrDifference !== "number";
    this.#base = typeof endOrDifference === "number" ? endOrDifference : from;
    const currentVersion = await unlessAborted(this.#stopping.signal, context.currentVersion);
    this.#start = Math.max(currentVersion, context.replica.versionNow);
    const id = context.random.bytes(4).toHex();
    this.#name = `${versionName(this.#start)}-${versionName(this.#base)}-${id}`;
    return `${context.folder}pending/${this.#name}/`;
  }

  /** Writes the next segment, if one is due. Returns true if more is waiting. */
  async #shipNext(folder: string): Promise<boolean> {
    const { context, configuration } = this.#config;
    await configuration.writeRevocations(this.#store);
    await this.#offsets.write(this.#store, folder, context.offsets?.samples());
    const after = this.#ends.at(-1) ?? this.#base;
    const isDue = this.#wanted > this.#covered || configuration.has(after, Infinity) ||
      context.clock.monotonicMs() - this.#writtenAtMs >= heartbeatMs;
    const wanted = isDue ? Math.max(after, this.#wanted) : undefined;
    const { signal } = this.#stopping;
    const through = await unlessAborted(signal, () => closeVersion(context, wanted));
    if (through <= after) return false;
    const part = await readPart(context, { after, through });
    if (part === undefined || part.through === after) return false;
    const span = { from: after, to: part.through };
    if (!isEmptyPart(part) || isDue) {
      // Readers treat a pending segment as one of the timeline, so its checksums use the timeline's name for it.
      const { segment, bytes } = await encodePart(context, part, after);
      await configuration.write(this.#store, { ...span, folder });
      this.#attempted = span.to;
      await this.#store.put(segmentName({ ...segment, pendingLog: this.#name }), bytes);
      this.#ends.push(span.to);
      this.#writtenAtMs = context.clock.monotonicMs();
    }
    this.#covered = span.to;
    return span.to < through;
  }
}
