/**
 * Has the records of linked keys tidied when they are due. It runs on the node that works for links, from the first
 * link on, also after the last one was removed.
 *
 * It keeps its place among the due entries, so it passes each tombstone once or twice. A new sweep begins at the first.
 *
 * Invariant: the place is not above a version that was closed when it was read. An entry is due after its commit, so
 * none can appear behind the place, not even by a transaction that settles late.
 *
 * @module
 */
import {
  type Clock,
  coverageMark,
  JobTracker,
  type Logger,
  raceWindow,
} from "../../storage/env/mod.ts";
import { linkedKeyOf, linkSpaces } from "../../storage/mod.ts";
import { eventOf } from "../backup/archive_event.ts";
import type { EventText } from "../../sharding/cluster/state/meta_state.ts";
import { ShardError } from "../../sharding/shard/model/errors.ts";
import type { Database } from "../../sharding/shard/api/database.ts";
import { dueKeyOf } from "../../sharding/shard/conflicts/record.ts";
import type { Seen } from "../../sharding/shard/conflicts/write.ts";
import { pause, untilStopped } from "../../sharding/shard/model/pause.ts";
import type { LinkReads } from "./reads.ts";

/** Dependencies of a {@linkcode Sweep}. */
export interface SweepConfig {
  readonly reads: Pick<LinkReads, "closed" | "settings" | "due" | "versionNow">;
  readonly database: Pick<Database, "run">;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Returns the writes of a key that all clusters are known to have met. Too few do no harm. */
  met(key: string): Seen;
  /** Returns the age at which a delete of a key goes though some cluster has not met it. It may be `Infinity`. */
  awayMicros(key: string): number;
  /** Writes an event for operators, if the meta group takes it. */
  tell(event: EventText): void;
}

const everyMs = 1_000;
const tellMs = 60_000;
const commitMsMax = 10_000;
/** The first read may have to pass millions of tombstones. */
const readMsMax = 300_000;
const batchKeyCountMax = 256;
/** Stands for `Infinity` in the log. */
const awayMicrosMax = 2 ** 51;

/** See the module. */
export class Sweep {
  /** Number of lost writes that had to make room, in the records that it has tidied. */
  droppedCount = 0;
  readonly job: JobTracker = new JobTracker();
  readonly #config: SweepConfig;
  #start: string = linkSpaces.due;
  #keyCountMax = batchKeyCountMax;
  #told = { count: 0, atMs: -Infinity };

  constructor(config: SweepConfig) {
    this.#config = config;
  }

  /** Sweeps until the signal is aborted. Rejects only for a bug. */
  async run(signal: AbortSignal): Promise<void> {
    const { clock, logger } = this.#config;
    while (!signal.aborted) {
      try {
        if (await untilStopped(this.job.track(this.step()), signal)) continue;
      } catch (error) {
        if (!(error instanceof ShardError)) throw error;
        logger.log("debug", "link_sweep_failed", { reason: error.message });
      }
      await pause(everyMs, { clock, signal });
    }
  }

  /** Tidies one batch. @returns True if more is due. @throws {ShardError} */
  async step(): Promise<boolean> {
    const { reads, database, clock, met, awayMicros } = this.#config;
    const within = (spanMs: number) => ({ deadlineMs: clock.monotonicMs() + spanMs });
    const at = await reads.closed(within(commitMsMax));
    const links = await reads.settings(at, within(commitMsMax));
    if (links === undefined) return false;
    // The closed version of an idle shard stands still.
    const now = Math.max(at, reads.versionNow);
    const question = { start: this.#start, now, at, links, keyCountMax: this.#keyCountMax };
    const { rows, next } = await reads.due(question, within(readMsMax));
    if (rows.length > 0) {
      const changes = rows.map(([entry]) => linkedKeyOf(entry)).map((key) => {
        const micros = Math.min(Math.round(awayMicros(key)), awayMicrosMax);
        return [key, { met: met(key), awayMicros: micros }] as const;
      });
      const command = {
        kind: "link",
        settingsVersion: links.version,
        states: [],
        changes,
      } as const;
      await raceWindow("link cleanup");
      const { outcome } = await database.run(command, within(commitMsMax)).catch((error) => {
        const isLarge = error instanceof ShardError && error.code === "request_too_large";
        if (isLarge) this.#keyCountMax = Math.ceil(this.#keyCountMax / 2);
        throw error;
      });
      coverageMark("race lost: link cleanup", outcome === "condition_failed");
      if (outcome !== "committed") return false;
    }
    const open = dueKeyOf(at + 1, "");
    this.#start = next !== undefined && next < open ? next : open;
    for (const [, count] of rows) this.droppedCount += count;
    this.#tell();
    return next !== undefined;
  }

  #tell(): void {
    const count = this.droppedCount - this.#told.count;
    const atMs = this.#config.clock.monotonicMs();
    if (count === 0 || atMs - this.#told.atMs < tellMs) return;
    this.#told = { count: this.droppedCount, atMs };
    const reason = `${count} losing writes were dropped, because their keys had too many`;
    this.#config.tell(eventOf("conflicts_dropped", reason));
  }
}
