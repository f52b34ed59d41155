/**
 * Background work of a group's leader: moves versions on when a key expires, and raises the horizons
 * while nobody writes.
 *
 * ```
 * a key expires  ─▶ has an entry passed that version?             no ─▶ `advance`
 * every upkeepMs ─▶ would higher horizons free enough space?     yes ─▶ `advance`, then a flush on each replica
 *                ─▶ would they pass a drop?                      yes ─▶ `advance`, then a flush on each replica
 *                ─▶ does a watch wait while nothing happens?     yes ─▶ `advance`
 * ```
 *
 * Nothing is written for a key that expires: its value says when (`expiry_index.ts`). Only the version
 * must pass on all nodes, so that readers there miss the key and watches hear of it. One entry does that
 * for any number of keys, and writes do it by themselves.
 *
 * VACUUM uses the horizons of the last flush. Without writes nothing flushes, so this does, if VACUUM can
 * then free a good part of the tree. It also does so on a full disk, because only VACUUM may make room.
 *
 * Invariants:
 *
 *  1. At most one `advance` for an expiry and one for the horizons are on their way.
 *  2. Nothing here throws. A failed step is logged and repeated after a pause.
 *
 * @module
 */
import {
  type ByteWriter,
  type Clock,
  JobTracker,
  type Logger,
  PeriodicTask,
  type Timer,
} from "../../../storage/env/mod.ts";
import {
  type Drop,
  type Engine,
  type Horizons,
  isPassed,
  largestHorizon,
  readWithoutBlocking,
  standingDrops,
} from "../../../storage/mod.ts";
import { ShardError } from "../model/errors.ts";
import { encodeCommand, type UpkeepCommand } from "../commands/command.ts";
import type { AppliedResult } from "../model/command_result.ts";
import { unlessAborted } from "../model/pause.ts";
import { nextDue } from "../model/expiry_index.ts";
import type { Replica } from "../replica/replica.ts";
import type { ReadStore } from "../model/replica_store.ts";
import { requestHorizon } from "../model/request_memory.ts";
import { withAdvancedRules } from "../model/retention_rules.ts";

/** Dependencies of `Upkeep`. */
export interface UpkeepConfig {
  readonly replica: Replica;
  readonly engine:
    & Pick<ReadStore, "cursor">
    & Pick<
      Engine,
      | "applied"
      | "durableIndex"
      | "failure"
      | "durableHorizons"
      | "memtableSizeBytes"
      | "flush"
      | "reclaimableBytes"
      | "tableSizeBytes"
    >;
  readonly group: {
    propose(
      encode: (out: ByteWriter) => void,
      options: { deadlineMs: number; isUpkeep?: boolean },
    ): Promise<AppliedResult>;
  };
  readonly clock: Clock;
  readonly logger: Logger;
  /** Time between two looks at the horizons. Read at each use, because it may change. */
  readonly upkeepMs: number;
  /** Starts an update of the engine's estimates of dead bytes. */
  surveyDead?(): void;
  /**
   * Returns true while a watch is open. Then the closed version rises even if nothing happens: otherwise
   * the position of a quiet watch could fall behind the watermark before its client reconnects.
   */
  isWatched?(): boolean;
  /** Asks the leader to close a version, so that the watches of a follower see time pass. */
  reach?(version: number, options: { readonly deadlineMs: number }): Promise<void>;
}

/** The shortest time between two entries for expiries. */
const expiryPauseMs = 10;
const proposalMsMax = 10_000;
const retryMsMin = 100;
const retryMsMax = 5_000;
/** The longest wait of a timer, because clocks may jump. */
const waitMsMax = 1_000;
/** The part of the tree that a flush of horizons must free. */
const worthwhilePart = 0.1;
/** The pause between two advances for idempotency records: an unsettled transaction can hold their horizon back. */
const requestPauseMs = 30_000;
/** Bounds for the lag of the closed version while a watch is open. It is half the retention otherwise. */
const watchedLagMicrosMin = 1_000_000;
const watchedLagMicrosMax = 60_000_000;

/** Does the background work of one group. */
export class Upkeep {
  readonly expiryJob: JobTracker = new JobTracker();
  readonly horizonJob: JobTracker = new JobTracker();
  readonly #config: UpkeepConfig;
  /** The earliest expiry that no entry has passed; `Infinity` if there is none. */
  #nextDue = Infinity;
  #expiryTimer: Timer | undefined;
  readonly #horizonTask: PeriodicTask;
  #expiring: Promise<void> | undefined;
  /** The pause after the next failure. */
  #retryMs = retryMsMin;
  #flushedIndex = 0;
  /** The applied index at the last look at the horizons. */
  #advancedIndex = 0;
  #advancedAtMs = -Infinity;
  #isStopped = false;
  /** Ends the waits for other nodes. */
  readonly #stopping = new AbortController();

  constructor(config: UpkeepConfig) {
    this.#config = config;
    this.#horizonTask = new PeriodicTask({
      clock: config.clock,
      periodMs: () => config.upkeepMs,
      run: () => this.#moveHorizons(),
    });
  }

  /** Starts, once the log is applied. */
  start(): void {
    this.#expiring = this.#expire();
    this.#horizonTask.start();
  }

  /** Checks the horizons now, and begins a new interval. */
  checkNow(): void {
    this.#horizonTask.startNow();
  }

  /** Looks for expiries again, because this replica leads now. */
  led(): void {
    if (this.#isStopped || this.#expiring !== undefined) return;
    this.#expiryTimer?.cancel();
    this.#expiryTimer = undefined;
    this.#expiring = this.#expire();
  }

  /** Stops. Resolves once no work is running. Waits for no other nodes: all of them may stop now. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    const stopped = new ShardError("stopped", "Cannot continue: the node is shutting down");
    this.#stopping.abort(stopped);
    this.#expiryTimer?.cancel();
    this.#horizonTask.stop();
    await this.#expiring;
    await this.#horizonTask.running;
  }

  /** Takes note of a new value that expires at `due`. */
  written(due: number): void {
    if (due >= this.#nextDue) return;
    this.#nextDue = due;
    this.#armExpiry();
  }

  /** Returns the horizons that `advance` would set now. Only on the leader. */
  wantedHorizons(): Horizons {
    const { engine: { applied: { horizons } }, replica } = this.#config;
    const watermark = replica.wantedWatermark();
    return withAdvancedRules({
      ...horizons,
      userVersion: watermark,
      changeVersion: watermark,
      expiryVersion: Math.max(horizons.expiryVersion, watermark),
      requestVersion: Math.max(horizons.requestVersion, requestHorizon(replica.versionNow)),
    }, replica.wantedRuleHorizons());
  }

  /** Raises all horizons as far as possible, and makes them durable. */
  async advance(): Promise<void> {
    this.#advancedAtMs = this.#config.clock.monotonicMs();
    await this.#propose({ kind: "advance", horizons: this.#config.replica.drawRuleHorizons() });
    await this.#config.engine.flush();
  }

  /** Erases the keys of the last of some drops that nothing holds back, if any, and raises all other horizons. */
  async raiseFloor(drops: readonly Drop[]): Promise<void> {
    const { replica } = this.#config;
    // A shard that a split is filling will get the horizons of its sources.
    if (!replica.lifecycle.isWhole) return;
    const floor = drops.findLast((drop) => replica.drawFloor(drop));
    if (floor === undefined) return;
    await this.#propose({ kind: "advance", horizons: replica.drawRuleHorizons(), floors: [floor] });
  }

  /** @param pauseMs The time that must pass at least. */
  #armExpiry(pauseMs = 0): void {
    if (this.#isStopped || this.#expiring !== undefined) return;
    this.#expiryTimer?.cancel();
    this.#expiryTimer = undefined;
    const { clock, replica } = this.#config;
    if (this.#nextDue === Infinity || !replica.isLeading) return;
    const waitMs = Math.ceil((this.#nextDue - replica.versionNow) / 1_000);
    this.#expiryTimer = clock.setTimer(Math.max(Math.min(waitMs, waitMsMax), pauseMs), () => {
      this.#expiryTimer = undefined;
      if (this.#nextDue > replica.versionNow) return this.#armExpiry();
      this.#expiring = this.#expire();
    });
  }

  /** Has an entry pass what has expired, and finds the next expiry. Never rejects. */
  async #expire(): Promise<void> {
    const { clock, logger, replica, engine } = this.#config;
    let pauseMs = 0;
    this.expiryJob.advance();
    try {
      // The caller may be inside the apply loop.
      await clock.yield();
      if (this.#isStopped) return;
      const isDue = replica.lastVersion < this.#nextDue && this.#nextDue <= replica.versionNow;
      if (isDue && replica.isLeading) {
        await this.#propose({ kind: "advance", horizons: [] });
        pauseMs = expiryPauseMs;
      }
      await readWithoutBlocking(() => {
        const { lastVersion } = replica;
        this.#nextDue = nextDue(engine, { after: lastVersion, version: lastVersion });
      });
      this.#retryMs = retryMsMin;
      this.expiryJob.succeed();
    } catch (error) {
      this.expiryJob.fail(error);
      pauseMs = this.#retryMs;
      this.#retryMs = Math.min(pauseMs * 2, retryMsMax);
      // The timer must come back, though the next expiry may not be known.
      this.#nextDue = Math.min(this.#nextDue, replica.versionNow);
      if (!this.#isStopped) logger.log("warn", "expiry_failed", { error: String(error) });
    } finally {
      this.#expiring = undefined;
    }
    this.#armExpiry(pauseMs);
  }

  /** Raises the horizons if that helps. Never rejects. */
  async #moveHorizons(): Promise<void> {
    const { engine, replica, logger } = this.#config;
    const { durableIndex, applied: { horizons } } = engine;
    // While keys are written, full memtables cause flushes anyway.
    const isIdle = durableIndex === this.#flushedIndex;
    this.#flushedIndex = durableIndex;
    this.horizonJob.advance();
    try {
      this.#config.surveyDead?.();
      const isBehind = engine.applied.index > durableIndex;
      if (replica.isLeading) await this.#advanceWhereOfUse(isIdle);
      else if (
        this.#passesDrop(horizons) || (isIdle && isBehind && this.#isWorthFlushing(horizons))
      ) {
        await engine.flush();
      } else if (this.#isTimeDue()) await this.#reach();
      this.horizonJob.succeed();
    } catch (error) {
      this.horizonJob.fail(error);
      if (!this.#isStopped) logger.log("warn", "upkeep_failed", { error: String(error) });
    }
  }

  /** Asks for a version that the leader's clock has passed, even if this node's clock is ahead. */
  async #reach(): Promise<void> {
    const { reach, replica, clock } = this.#config;
    const version = replica.versionNow - Math.floor(this.#watchedLagMicros / 2);
    const deadlineMs = clock.monotonicMs() + proposalMsMax;
    if (reach) await unlessAborted(this.#stopping.signal, () => reach(version, { deadlineMs }));
  }

  async #advanceWhereOfUse(isIdle: boolean): Promise<void> {
    const { engine, replica, clock } = this.#config;
    let wanted = this.wantedHorizons();
    if (clock.monotonicMs() - this.#advancedAtMs < requestPauseMs) {
      wanted = { ...wanted, requestVersion: engine.applied.horizons.requestVersion };
    }
    // Without new entries, raising the rules would only make an idle log grow.
    const isWritten = engine.applied.index > this.#advancedIndex;
    // What is only in this memtable may be in the tables of a follower, which needs the horizons to free it.
    const passed = isWritten ? wanted.userVersion : largestHorizon(wanted);
    const unflushedBytes = passed >= replica.lastVersion ? engine.memtableSizeBytes : 0;
    const isOfUse = isIdle &&
      (this.#isWorthFlushing(wanted, unflushedBytes) || this.#passesDrop(wanted));
    // On a full disk, the versions that may be dropped now make room.
    const isStuck = engine.failure?.code === "disk_full" &&
      replica.wantedWatermark() > engine.durableHorizons.userVersion;
    if (isStuck || isOfUse) await this.advance();
    else if (this.#isTimeDue()) {
      // Among several shards a version is closed without an entry.
      if (replica.isShared) await this.#reach();
      else await this.#propose({ kind: "advance", horizons: [] });
    } else if (isWritten && replica.wantedRuleHorizons().length > 0) {
      await this.#propose({ kind: "advance", horizons: replica.drawRuleHorizons() });
    }
    this.#advancedIndex = engine.applied.index;
  }

  /** Tells whether horizons have passed a drop that those of the last flush have not. Its files go at no cost. */
  #passesDrop(horizons: Horizons): boolean {
    const durable = { ...this.#config.engine.durableHorizons, catalog: horizons.catalog };
    return standingDrops(durable).some((drop) => isPassed(drop, horizons));
  }

  #isTimeDue(): boolean {
    const { replica, isWatched } = this.#config;
    if (isWatched?.() !== true) return false;
    return replica.versionNow - replica.closedVersion > this.#watchedLagMicros;
  }

  get #watchedLagMicros(): number {
    const half = this.#config.replica.retentionMicros / 2;
    return Math.min(Math.max(half, watchedLagMicrosMin), watchedLagMicrosMax);
  }

  /** Tells whether a flush with higher horizons would let VACUUM free enough of the tree. */
  #isWorthFlushing(wanted: Horizons, extraBytes = 0): boolean {
    const { engine } = this.#config;
    const gain = extraBytes + engine.reclaimableBytes(wanted) -
      engine.reclaimableBytes(engine.durableHorizons, { isAfterFlush: false });
    return gain > worthwhilePart * engine.tableSizeBytes;
  }

  #propose(command: UpkeepCommand): Promise<AppliedResult> {
    const { group, clock } = this.#config;
    return unlessAborted(this.#stopping.signal, () =>
      group.propose(
        (out) => encodeCommand(out, command, { valueSizeBytesMax: 0 }),
        // It writes no keys, and a full disk may need it to get room.
        { deadlineMs: clock.monotonicMs() + proposalMsMax, isUpkeep: true },
      ));
  }
}
