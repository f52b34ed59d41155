/**
 * Builds the indexes of a shard, on its leader: one step at a time through the log (`commands/build.ts`).
 *
 * The position is in the catalog. So a new leader, a restarted node and the target of a split go on from there.
 * The leader reads each step ahead. So it meets damage before the step is in the log, and deleted keys do not
 * hold up the log.
 *
 * For a unique index, the keys of a step take their claims (`claims.ts`): with the step if all are free and in this
 * shard, else before it. The first shard ends that build,
 * once it sees all shards at the end of the prefix. A new one fails at a text object, which it could not constrain.
 *
 * @module
 */
import {
  type Clock,
  errorText,
  finishSteps,
  type JobState,
  type Logger,
  raceWindow,
} from "../../../storage/env/mod.ts";
import {
  coversKey,
  type DeclaredIndex,
  endOfPrefix,
  ReadTask,
  seekInstance,
  spelledPrefix,
} from "../../../storage/mod.ts";
import { encodeCommand } from "../commands/command.ts";
import { type Build, claimingStepVersion } from "../commands/build.ts";
import type { Database } from "../api/database.ts";
import {
  type Declaration,
  endOfBuild,
  indexOfVersion,
  isAtEnd,
  isBeingBuilt,
} from "../model/declarations.ts";
import { noKeys } from "../commands/footprint.ts";
import { userKeyOf, withoutStamp } from "../model/key_codec.ts";
import type { Leader } from "../replica/leader.ts";
import { pause, untilStopped } from "../model/pause.ts";
import type { ReadGate } from "../replica/read_gate.ts";
import type { Replica } from "../replica/replica.ts";
import { claimantOf, type ClaimNote } from "../model/claim_plan.ts";
import type { BuiltValue } from "../indexes/built_values.ts";
import { claimNameOf, hasFreeClaims, readForBuild, stepClaimCountMax } from "../indexes/claims.ts";
import { probeIndexed } from "../indexes/collapse.ts";
import { hasNamedField, isTextObject } from "../indexes/text_objects.ts";
import { isFirstBuild } from "../model/catalog_journal.ts";
import { leaseOf } from "../model/value.ts";
import type { StoreCursor } from "../model/replica_store.ts";
import { isWriteFenced } from "../model/write_fence.ts";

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
    | "isShared"
    | "lifecycle"
  >;
  readonly leader: Pick<Leader, "proposeWhenUnlocked">;
  readonly gate: Pick<ReadGate, "counts">;
  /** All shards. Only for the first shard. */
  readonly database?: Pick<Database, "catalog" | "run">;
  /** The version of the cluster. */
  readonly mark?: { readonly version: number };
  /** Runs the command `claim`. */
  claim(notes: readonly ClaimNote[]): Promise<void>;
  /** Runs a declaration in all shards. */
  declare(declaration: Declaration, deadlineMs: number): Promise<unknown>;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Most keys of a step. */
  readonly stepKeyCount: number;
  /** Time between two steps while clients read or write. */
  readonly pauseMs: number;
  /** Is told the error of a step that has failed. */
  met(error: unknown): void;
}

/** A key that ends the build of a unique index. */
interface TextObject {
  readonly kind: "text_object";
  readonly key: string;
}

/** Bytes of values in a step. Each step waits for a log sync, so it is larger while it delays no client. */
const busyStepSizeBytes = 65_536;
const idleStepSizeBytes = 262_144;
const busyStepKeyCountMax = 256;
/** Arrays in several fields give a small value many claims. */
const stepTakerCountMax = 16 * stepClaimCountMax;
/** A step ends after this many deleted keys in a row. */
const passedPerLook = 64;
const looksPerTurn = 32;
/** Seeks for the next instance of a pattern, after which a step records the progress. */
const seekCountMax = 4_096;
const proposalMsMax = 10_000;
/** Time before the next attempt, after a lock and after a failure. */
const lockedMs = 20;
const failedMs = 1_000;
/** Time between two looks at the builds of other shards. */
const othersMs = 100;

/** Builds what is not whole, while its replica leads. */
export class IndexBuilder {
  readonly #config: IndexBuilderConfig;
  readonly #stop = new AbortController();
  #running: Promise<void> | undefined;
  /** Set if no client read or wrote during the last step. */
  #isIdle = false;
  #failure: string | undefined;

  constructor(config: IndexBuilderConfig) {
    this.#config = config;
  }

  /** A unique index that met a duplicate counts as failed until it is dropped or created again. */
  get job(): JobState {
    const index = this.#unbuilt;
    const failed = this.#config.replica.catalog.indexes.find(({ clash }) => clash !== undefined);
    const duplicate = failed &&
      `a unique index on ${JSON.stringify(userKeyOf(spelledPrefix(failed)))} ` +
        "has duplicate values, or values that it cannot read; see `ankylo index list`";
    if (index === undefined) return { failure: duplicate };
    // At its end it waits for other shards, which report for themselves.
    const position = isAtEnd(index) ? undefined : `${index.version} ${index.position}`;
    return { failure: this.#failure ?? duplicate, position };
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
    const { replica, database } = this.#config;
    // Imports come below the version of a step, so a standby has its own backfill.
    if (replica.isFollowing) return undefined;
    const { indexes } = replica.catalog;
    if (indexes.length === 0 || isWriteFenced(replica.lifecycle)) return undefined;
    if (!replica.isLeading || this.#stop.signal.aborted) return undefined;
    return indexes.find((index) => isBeingBuilt(index) && !isAtEnd(index)) ??
      (database && indexes.find(isBeingBuilt));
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
      let failure: string | undefined;
      const pauseMs = await this.#step(index).catch((error) => {
        met(error);
        failure = errorText(error);
        if (this.#unbuilt !== undefined) {
          logger.log("warn", "index_build_failed", { error: String(error) });
        }
        return failedMs;
      });
      this.#failure = failure;
      await (pauseMs > 0 ? pause(pauseMs, { clock, signal }) : clock.yield());
    }
    this.#running = undefined;
  }

  /** Takes a step. Returns the time until the next one. */
  async #step(index: DeclaredIndex): Promise<number> {
    const { replica, leader, clock, pauseMs } = this.#config;
    if (!replica.isServing || replica.versionLimit < Infinity) return lockedMs;
    if (isAtEnd(index)) return await this.#unlessStopped(this.#end(index)) ?? 0;
    const requestCountBefore = this.#requestCount;
    const takers: ClaimNote[] = [];
    const step = await this.#readAhead(index, takers);
    if (step === undefined) return 0;
    if (step.kind === "text_object") {
      const failure = { ...endOfBuild(index), clash: [step.key, step.key] as const };
      await this.#unlessStopped(this.#config.declare(failure, clock.monotonicMs() + proposalMsMax));
      return lockedMs;
    }
    if (takers.length > 0) await raceWindow("index build claim");
    else await raceWindow("index build step");
    while (takers.length > 0 && !this.#stop.signal.aborted) {
      await this.#unlessStopped(this.#config.claim(takers.splice(0, stepClaimCountMax)));
    }
    if (this.#stop.signal.aborted) return 0;
    // A step stops before a locked key. So it queues for its first one, which transactions may lock all the time.
    const first = userKeyOf(step.start);
    await this.#unlessStopped(leader.proposeWhenUnlocked({
      encode: (out) => encodeCommand(out, step, { valueSizeBytesMax: 0 }),
      touched: { reads: [first, withoutStamp(first)], writes: noKeys },
    }, clock.monotonicMs() + proposalMsMax));
    const now = indexOfVersion(replica.catalog, index.version);
    if (now?.position === index.position) return lockedMs;
    this.#isIdle = this.#requestCount <= requestCountBefore;
    return this.#isIdle ? 0 : pauseMs;
  }

  /** Makes a unique index whole if all shards have built it. Returns the time until the next look. */
  async #end(index: DeclaredIndex): Promise<number> {
    const { database, clock } = this.#config;
    const options = { deadlineMs: clock.monotonicMs() + proposalMsMax };
    const catalog = await database?.catalog(options);
    const joined = catalog && indexOfVersion(catalog, index.version);
    if (joined === undefined || !isAtEnd(joined)) return othersMs;
    await raceWindow("index build end");
    await database?.run({ kind: "declare", declaration: endOfBuild(index) }, options);
    return 0;
  }

  #unlessStopped<Answer>(work: Promise<Answer>): Promise<Answer | undefined> {
    return untilStopped(work, this.#stop.signal);
  }

  /**
   * Returns the next step; undefined if the builder has stopped.
   *
   * @param takers Receives the claims that its keys need. @throws {StorageError}
   */
  async #readAhead(
    index: DeclaredIndex,
    takers: ClaimNote[],
  ): Promise<Build | TextObject | undefined> {
    const { version, prefix, position } = index;
    const { replica, stepKeyCount } = this.#config;
    const keyCountMax = this.#isIdle ? stepKeyCount : Math.min(stepKeyCount, busyStepKeyCountMax);
    const stepSizeBytesMax = this.#isIdle ? idleStepSizeBytes : busyStepSizeBytes;
    const limit = endOfPrefix(prefix);
    // An index that is rebuilt, as after a restore, accepts the values that it had.
    const refusesText = index.isUnique && hasNamedField(index) &&
      isFirstBuild(replica.catalog, index);
    const first = index.tail === undefined ? position : await this.#nextCoveredKey(index);
    if (first === undefined) return undefined;
    using task = new ReadTask();
    const attached: string[] = [];
    const values: BuiltValue[] = [];
    let claimCount = 0;
    const cursor = replica.store.cursor({
      ...{ start: first, end: limit, pauseAfterCount: passedPerLook, task },
      version: replica.lastVersion,
    });
    try {
      if (cursor.isPaused && !await this.#resume(cursor, task)) return undefined;
      const start = cursor.isValid ? cursor.key : limit;
      let end = limit;
      let sizeBytes = 0;
      for (let count = 0; count < keyCountMax && sizeBytes < stepSizeBytesMax; count++) {
        if (!cursor.isValid || claimCount >= stepTakerCountMax) break;
        end = `${cursor.key}\0`;
        sizeBytes += cursor.valueEnd - cursor.valueStart;
        if (leaseOf(cursor.source, cursor.valueStart, cursor.valueEnd) !== undefined) {
          attached.push(userKeyOf(cursor.key));
        }
        if (index.isUnique && coversKey(index, cursor.key)) {
          const key = userKeyOf(cursor.key);
          const envelope = cursor.source.subarray(cursor.valueStart, cursor.valueEnd);
          if (refusesText && isTextObject(key, envelope)) return { kind: "text_object", key };
          const value = finishSteps(readForBuild(index, key, envelope));
          values.push(value);
          claimCount += value.claims.length;
        }
        cursor.next();
        while (task.isWaiting) {
          await task.pause();
          if (this.#stop.signal.aborted) return undefined;
          cursor.resume();
        }
      }
      if (!cursor.isValid && !cursor.isPaused) end = limit;
      for (const key of attached) {
        await task.lookup(() =>
          probeIndexed(replica.store, [index], { key, version: replica.lastVersion })
        );
        if (this.#stop.signal.aborted) return undefined;
      }
      const bounds = { keyCountMax, sizeBytesMax: stepSizeBytesMax };
      const step = {
        kind: "build",
        indexVersion: version,
        position,
        start,
        end,
        ...bounds,
      } as const;
      if (index.isUnique && claimCount <= stepClaimCountMax && await this.#areFree(values, task)) {
        return { ...step, takesClaims: true };
      }
      for (const { key, claims } of values) {
        const claimant = claimantOf(key);
        for (const treeKey of claims) {
          takers.push({ role: "taker", name: claimNameOf(treeKey), claimant });
        }
      }
      return step;
    } finally {
      cursor.close();
    }
  }

  /**
   * Returns the position, moved past the keys that are in no instance of a pattern; undefined if the builder has
   * stopped. @throws {StorageError}
   */
  async #nextCoveredKey(index: DeclaredIndex): Promise<string | undefined> {
    const { prefix: head, tail = "", position } = index;
    const { replica, clock } = this.#config;
    const end = endOfPrefix(head);
    let start = position;
    for (let count = 1; count <= seekCountMax; count++) {
      using task = new ReadTask();
      const range = { start, end, version: replica.lastVersion };
      const cursor = replica.store.cursor({ ...range, pauseAfterCount: passedPerLook, task });
      try {
        if (!await this.#resume(cursor, task)) return undefined;
        if (!cursor.isValid || coversKey(index, cursor.key)) break;
        start = seekInstance({ head, tail }, cursor.key);
      } finally {
        cursor.close();
      }
      if (count % looksPerTurn === 0) await clock.yield();
    }
    return start;
  }

  /** Resumes a cursor until it is on a key or at its end. Returns false if the builder has stopped. */
  async #resume(cursor: StoreCursor, task: ReadTask): Promise<boolean> {
    for (let count = 1; cursor.isPaused; count++) {
      if (task.isWaiting) await task.pause();
      if (count % looksPerTurn === 0) await this.#config.clock.yield();
      if (this.#stop.signal.aborted) return false;
      cursor.resume();
    }
    return true;
  }

  /** Tells whether a step can take the claims of some values itself. @throws {StorageError} */
  async #areFree(values: readonly BuiltValue[], task: ReadTask): Promise<boolean> {
    const { replica, mark } = this.#config;
    if (replica.isShared || (mark?.version ?? 0) < claimingStepVersion) return false;
    const claims = values.flatMap(({ claims }) => claims).sort();
    if (claims.some((one, at) => one === claims[at + 1])) return false;
    for (const value of values) {
      const isFree = task.lookup(() =>
        hasFreeClaims(value, { store: replica.store, version: replica.lastVersion })
      );
      if (!(isFree instanceof Promise ? await isFree : isFree)) return false;
      if (this.#stop.signal.aborted) return false;
    }
    return true;
  }
}
