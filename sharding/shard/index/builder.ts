/**
 * Builds the indexes of a shard, on its leader: one step at a time through the log (`commands/build.ts`).
 *
 * The position is in the catalog. So a new leader, a restarted node and the target of a split go on from there.
 * The leader reads each step ahead. That finds damage in front of the log, and passes deleted keys without holding
 * up the log.
 *
 * @module
 */
import type { Clock, Logger } from "../../../storage/env/mod.ts";
import { type DeclaredIndex, endOfPrefix } from "../../../storage/mod.ts";
import { encodeCommand } from "../command.ts";
import type { Build } from "../commands/build.ts";
import type { DataGroup } from "../leader.ts";
import { pause } from "../pause.ts";
import type { ReadGate } from "../read_gate.ts";
import type { Replica } from "../replica.ts";

/** Dependencies of an {@linkcode IndexBuilder}. */
export interface IndexBuilderConfig {
  readonly replica: Pick<
    Replica,
    | "catalog"
    | "store"
    | "lastVersion"
    | "isLeading"
    | "isServing"
    | "versionLimit"
    | "counts"
    | "isFollowing"
  >;
  readonly group: Pick<DataGroup, "propose">;
  readonly gate: Pick<ReadGate, "counts">;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Most keys of a step. */
  readonly stepKeyCount: number;
  /** Time between two steps while clients read or write. */
  readonly pauseMs: number;
  /** Is told what reading failed with. */
  met(error: unknown): void;
}

const stepSizeBytesMax = 65_536;
/** So many deleted keys in a row end a step. */
const passedPerLook = 64;
const looksPerTurn = 32;
const proposalMsMax = 10_000;
/** Time before the next attempt, after a lock and after a failure. */
const lockedMs = 20;
const failedMs = 1_000;

/** Builds what is not whole, while its replica leads. */
export class IndexBuilder {
  readonly #config: IndexBuilderConfig;
  readonly #stop = new AbortController();
  #running: Promise<void> | undefined;

  constructor(config: IndexBuilderConfig) {
    this.#config = config;
  }

  /** Begins to build, if there is work. Called after every entry, and for every new leadership. */
  wake(): void {
    if (this.#running === undefined && this.#unbuilt !== undefined) this.#running = this.#run();
  }

  /** Stops. Resolves once no work is running. Waits for no other nodes. */
  async stop(): Promise<void> {
    this.#stop.abort();
    await this.#running;
  }

  get #unbuilt(): DeclaredIndex | undefined {
    const { replica } = this.#config;
    // Imports write no entries, and come below the version of a step.
    if (replica.isFollowing) return undefined;
    if (!replica.isLeading || this.#stop.signal.aborted) return undefined;
    return replica.catalog.indexes.find(({ wholeVersion }) => wholeVersion === 0);
  }

  /** Reads and writes of clients so far. */
  get #requestCount(): number {
    const { put, delete: removal, transaction, prepare, decide } = this.#config.replica.counts;
    const { localCount, confirmedCount } = this.#config.gate.counts;
    return put + removal + transaction + prepare + decide + localCount + confirmedCount;
  }

  /** Never rejects. */
  async #run(): Promise<void> {
    const { clock, logger, met } = this.#config;
    const { signal } = this.#stop;
    // The caller may be inside the apply loop.
    await clock.yield();
    for (let index = this.#unbuilt; index !== undefined; index = this.#unbuilt) {
      const pauseMs = await this.#step(index).catch((error) => {
        met(error);
        if (this.#unbuilt !== undefined) {
          logger.log("warn", "index_build_failed", { error: String(error) });
        }
        return failedMs;
      });
      await (pauseMs > 0 ? pause(pauseMs, { clock, signal }) : clock.yield());
    }
    this.#running = undefined;
  }

  /** Takes a step. Returns the time until the next one. */
  async #step(index: DeclaredIndex): Promise<number> {
    const { replica, group, clock, pauseMs } = this.#config;
    if (!replica.isServing || replica.versionLimit < Infinity) return lockedMs;
    const requestCountBefore = this.#requestCount;
    const step = await this.#readAhead(index);
    if (step === undefined) return 0;
    const { promise: stopped, resolve } = Promise.withResolvers<unknown>();
    this.#stop.signal.onabort = resolve;
    await Promise.race([
      group.propose(
        (out) => encodeCommand(out, step, { valueSizeBytesMax: 0 }),
        { deadlineMs: clock.monotonicMs() + proposalMsMax },
      ),
      stopped,
    ]);
    const now = replica.catalog.indexes.find(({ version }) => version === index.version);
    if (now?.position === index.position) return lockedMs;
    return this.#requestCount > requestCountBefore ? pauseMs : 0;
  }

  /** Returns the next step; undefined if the builder has stopped. @throws {StorageError} */
  async #readAhead({ version, prefix, position }: DeclaredIndex): Promise<Build | undefined> {
    const { replica, clock, stepKeyCount: keyCountMax } = this.#config;
    const limit = endOfPrefix(prefix);
    const cursor = replica.store.cursor({
      ...{ start: position, end: limit, pauseAfterCount: passedPerLook },
      version: replica.lastVersion,
    });
    try {
      for (let count = 1; cursor.isPaused; count++) {
        if (count % looksPerTurn === 0) await clock.yield();
        if (this.#stop.signal.aborted) return undefined;
        cursor.resume();
      }
      const start = cursor.isValid ? cursor.key : limit;
      let end = limit;
      let sizeBytes = 0;
      for (let count = 0; count < keyCountMax && sizeBytes < stepSizeBytesMax; count++) {
        if (!cursor.isValid) break;
        end = `${cursor.key}\0`;
        sizeBytes += cursor.valueEnd - cursor.valueStart;
        cursor.next();
      }
      if (!cursor.isValid && !cursor.isPaused) end = limit;
      const bounds = { keyCountMax, sizeBytesMax: stepSizeBytesMax };
      return { kind: "build", indexVersion: version, position, start, end, ...bounds };
    } finally {
      cursor.close();
    }
  }
}
