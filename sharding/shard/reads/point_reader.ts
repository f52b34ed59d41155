/**
 * Gets the value of one key.
 *
 *  1. Route: once shards are placed, a replica of the key's shard serves the get.
 *  2. Select the version.
 *  3. Look the key up in the tree.
 *  4. If the value should have expired by now, read it again at a later version.
 *
 * If step 3 has to wait for the disk or for memory, the get restarts at step 1, because VACUUM, a Raft snapshot or a
 * split may have invalidated its version or its tree. The steps are not `async`, since most gets never wait.
 *
 * @module
 */
import { ReadTask, tryGet } from "../../../storage/mod.ts";
import type { GetResult, ReadOptions, SnapshotHold, StoredValue } from "../api/database.ts";
import { ShardError } from "../model/errors.ts";
import { checkDeadline, isLogBlocked, toShardError } from "../model/failures.ts";
import { type Attempt, type Repair, retryingAfter } from "../model/repair_retry.ts";
import type { ReadGate } from "../replica/read_gate.ts";
import { waitForDisk } from "./cold_reads.ts";
import { isPlaced, type PlacedExecutor } from "./dispatcher.ts";
import { getPlaced, localGet, versionNowOf } from "./key.ts";
import type { VersionSelector, VersionSelectorConfig } from "./version_selector.ts";

/** A healthy shard closes the expiry time of a value well within this delay. */
const overdueMicros = 1_000_000;
/** How long an uncached get waits before it checks the budget for pinned blocks again. */
const pinRetryMs = 5;

/** Dependencies of a {@linkcode PointReader}. */
export interface PointReaderConfig extends VersionSelectorConfig {
  readonly gate: Pick<ReadGate, "version" | "versionNow" | "reach">;
  readonly placed?: PlacedExecutor;
  readonly repair?: Repair;
  readonly resultSizeBytesMax?: number;
  /** Throws if the replica has stopped serving while a get waited for the disk. */
  checkServing?(): void;
}

/** The state that a get keeps when it restarts. */
interface PendingGet {
  readonly key: string;
  readonly options: ReadOptions;
  /** Loads blocks, and pins them until the get has finished. */
  readonly task: ReadTask;
  isFirstLookup: boolean;
}

/** Runs the gets of one database. */
export class PointReader {
  readonly #config: PointReaderConfig;
  readonly #versions: VersionSelector;
  readonly #withRepair: Attempt;
  /**
   * Any number of gets may resume at once, as when a follower has caught up. So the blocks that they pin, and the
   * values that they read between two pauses, are each limited to the size of one result.
   */
  readonly #budget = { pinnedBytes: 0, readBytes: 0, sizeBytesMax: Infinity };
  /** Set while all gets pause for one event-loop iteration, because they have read their budget. */
  #pause: Promise<void> | undefined;
  /** Consecutive gets that had to wait for the disk. */
  #missCount = 0;

  constructor(config: PointReaderConfig, versions: VersionSelector) {
    this.#config = config;
    this.#versions = versions;
    this.#withRepair = retryingAfter(config.repair);
  }

  /** See `Database.get`. */
  get(key: string, options: ReadOptions): Promise<GetResult> {
    this.#budget.sizeBytesMax = this.#config.resultSizeBytesMax ?? Infinity;
    const task = new ReadTask({
      limitWait: (wait) => this.#untilDeadline(wait, options),
      check: () => this.#config.checkServing?.(),
      getBudget: this.#budget,
    });
    const get: PendingGet = { key, options, task, isFirstLookup: true };
    return this.#withRepair(options, () => this.#start(get));
  }

  /** Runs a linearizable get if no step has to wait. Otherwise returns undefined, and the caller uses `get`. */
  getNow(key: string): GetResult | undefined {
    const { placed, gate, replica } = this.#config;
    try {
      if (isPlaced(placed)) return placed.getNow(key);
      // The lookup would most likely miss the cache, and `get` would repeat it.
      if (this.#missCount > 1) return undefined;
      const version = gate.versionNow(key);
      if (version === undefined) return undefined;
      const found = tryGet(localGet(replica, key, version));
      if (found === undefined) return undefined;
      this.#missCount = 0;
      return this.#overdueExpiry(found.value) === undefined ? found : undefined;
    } catch {
      // `get` will fail in the same way, and then repair the cause or report it.
      return undefined;
    }
  }

  /** As `getNow`, at the version of a snapshot. */
  getCached(key: string, snapshot: SnapshotHold): GetResult | undefined {
    const { placed, replica } = this.#config;
    if (isPlaced(placed) || this.#missCount > 1 || this.#pause !== undefined) return undefined;
    this.#budget.sizeBytesMax = this.#config.resultSizeBytesMax ?? Infinity;
    try {
      const found = tryGet(localGet(replica, key, this.#versions.versionOf(snapshot)));
      this.#chargeBudget(found?.value?.bytes.length ?? 0);
      return found;
    } catch {
      // As in `getNow`.
      return undefined;
    }
  }

  /** Steps 1 and 2. */
  #start(get: PendingGet): GetResult | Promise<GetResult> {
    const { key, options } = get;
    const { placed } = this.#config;
    if (isPlaced(placed)) return this.#getFromReplica(placed, key, options);
    return this.#versions.withVersion(options, (version) => this.#lookUp(get, version), key);
  }

  /** Step 3. */
  #lookUp(get: PendingGet, version: number): GetResult | Promise<GetResult> {
    const { placed, replica, clock } = this.#config;
    const restart = (): GetResult | Promise<GetResult> => this.#start(get);
    // The shards may have been placed during step 2.
    if (isPlaced(placed)) return restart();
    if (this.#pause !== undefined) return this.#pause.then(restart);

    const lookup = localGet(replica, get.key, version);
    // A restarted get ignores the budget, or it could wait for the blocks that it has pinned itself.
    const mayLoad = !get.isFirstLookup || this.#budget.pinnedBytes < this.#budget.sizeBytesMax;
    const found = mayLoad ? get.task.get(lookup, restart) : tryGet(lookup);
    if (found === undefined) {
      return this.#untilDeadline(clock.sleep(pinRetryMs), get.options).then(restart);
    }

    const isLoading = found instanceof Promise;
    if (get.isFirstLookup) this.#missCount = isLoading ? this.#missCount + 1 : 0;
    get.isFirstLookup = false;
    // The task restarts the get once the block is loaded, and resolves with its final result.
    return isLoading ? found : this.#finish(get, found);
  }

  /** Step 4. */
  #finish(get: PendingGet, found: GetResult): GetResult | Promise<GetResult> {
    this.#chargeBudget(found.value?.bytes.length ?? 0);
    const expiry = this.#overdueExpiry(found.value, get.options);
    return expiry === undefined ? found : this.#getAfterExpiry(get, expiry, found);
  }

  #getFromReplica(placed: PlacedExecutor, key: string, options: ReadOptions): Promise<GetResult> {
    const { replica, gate, clock } = this.#config;
    checkDeadline(clock.monotonicMs(), options.deadlineMs);
    const at = options.snapshot ? this.#versions.versionOf(options.snapshot) : options.at;
    if (at !== undefined || !replica.isFollowing) return getPlaced(placed, key, { ...options, at });
    // On a standby this node selects the version, because one shard does not know how far the others have replayed.
    return Promise.resolve(gate.version(options, key))
      .then((version) => getPlaced(placed, key, { ...options, at: version }));
  }

  #chargeBudget(sizeBytes: number): void {
    this.#budget.readBytes += sizeBytes;
    if (this.#budget.readBytes < this.#budget.sizeBytesMax) return;
    this.#budget.readBytes = 0;
    this.#pause = this.#config.clock.yield().then(() => this.#pause = undefined);
  }

  /**
   * Returns the expiry time of a value if this node's clock is well past it. A get can find such a value because the
   * versions of a shard stop advancing while the timestamp oracle is unreachable.
   */
  #overdueExpiry(value: StoredValue | undefined, options?: ReadOptions): number | undefined {
    const expiry = value?.expiresAt;
    if (expiry === undefined) return undefined;
    const { at, snapshot, freshness } = options ?? {};
    const mayBeOld = at !== undefined || snapshot !== undefined || freshness?.kind === "eventual";
    if (mayBeOld) return undefined;
    const lateMicros = overdueMicros + (freshness?.maxStalenessMicros ?? 0);
    return expiry + lateMicros < versionNowOf(this.#config.replica) ? expiry : undefined;
  }

  /** Reads the key again at a version that is at least `expiry`. */
  async #getAfterExpiry(
    { key, options: { deadlineMs } }: PendingGet,
    expiry: number,
    firstResult: GetResult,
  ): Promise<GetResult> {
    const { placed, gate, replica } = this.#config;
    const options: ReadOptions = {
      deadlineMs,
      freshness: { kind: "linearizable", sessionVersion: expiry },
    };
    try {
      const version = await gate.version(options, key);
      if (isPlaced(placed)) return await this.#getFromReplica(placed, key, options);
      const lookup = localGet(replica, key, version);
      return lookup.finish(lookup.source.get(lookup.key, version));
    } catch (error) {
      const failure = toShardError(error);
      const isClockAhead = failure instanceof ShardError && failure.code === "version_to_come";
      // A shard with a full disk cannot advance its version, but must still serve reads.
      if (isClockAhead || isLogBlocked(error)) return firstResult;
      throw error;
    }
  }

  #untilDeadline(wait: Promise<unknown>, { deadlineMs }: ReadOptions): Promise<unknown> {
    return waitForDisk(wait, { clock: this.#config.clock, deadlineMs });
  }
}
