/**
 * What the replay worker reports to operators: the progress of its current step, and why it cannot advance.
 *
 * @module
 */
import type { Logger } from "../../../storage/env/mod.ts";

/** The bytes of the current step, counted once for the download and once for the import. */
export interface ReplayProgress {
  doneBytes: number;
  totalBytes: number;
}

/** The status as other nodes receive it. On the wire. */
export interface WorkerReport {
  /** Why the replay cannot advance; undefined if it can. */
  readonly waiting: string | undefined;
  readonly progress: Readonly<ReplayProgress>;
  /** True if the replay is paused, and no step is in progress. */
  readonly isHeld?: boolean;
}

/** The parts that can stall, in the order in which their reasons take precedence. */
const stallSources = ["replay", "archive", "configuration"] as const;

/** The status of the worker on this node. */
export class ReplayStatus {
  readonly progress: ReplayProgress = { doneBytes: 0, totalBytes: 0 };
  isHeld = false;
  /** Why a shard keeps the worker waiting, such as a full disk. It is not logged, because every election causes one. */
  shardWait: string | undefined;
  readonly #logger: Logger;
  readonly #stalls = new Map<typeof stallSources[number], string | undefined>();

  constructor(logger: Logger) {
    this.#logger = logger;
  }

  get report(): WorkerReport {
    return { waiting: this.shardWait ?? this.#stall, progress: this.progress, isHeld: this.isHeld };
  }

  /** Sets or clears the reason why one part is stalled, and logs any change of the reported reason. */
  setStall(source: typeof stallSources[number], reason: string | undefined): void {
    const before = this.#stall;
    this.#stalls.set(source, reason);
    if (this.#stall === before) return;
    if (this.#stall === undefined) this.#logger.log("info", "standby_continues", {});
    else this.#logger.log("warn", "standby_waits", { reason: this.#stall });
  }

  get #stall(): string | undefined {
    return stallSources.map((source) => this.#stalls.get(source)).find((one) => one !== undefined);
  }
}
