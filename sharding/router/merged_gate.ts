/**
 * Chooses the versions of reads over several shards.
 *
 * | read                      | version                                                                  |
 * | ------------------------- | ------------------------------------------------------------------------ |
 * | of one key                | that of the shard's own gate                                             |
 * | `linearizable`            | one of the oracle, once the shards of its keys have closed it here       |
 * | `bounded`                 | a recent one of those (`recent_snapshots.ts`); else as linearizable      |
 * | `eventual`                | the newest that all shards have closed here, if all still keep it        |
 *
 * Reads that come in the same turn share a version. A list inside one shard gets it from the oracle too: that of an
 * idle shard may be too old for a watch to begin at. So does a read-only transaction of one key, because callers read
 * other shards at its version. If the oracle's node leads all shards of a read, one call draws and closes the version.
 *
 * Invariants:
 *
 *  1. The version of a linearizable read is given by the oracle after the read has come.
 *  2. Shared work runs until the latest deadline of its reads, and each read leaves at its own.
 *
 * @module
 */
import { buggify, type Clock, coverageMark } from "../../storage/env/mod.ts";
import { horizonOver, largestHorizon, rulesIn } from "../../storage/mod.ts";
import type { VersionGiver } from "../shard/replica/given_versions.ts";
import { checkKept, isAbandoned } from "../shard/model/abandoned_span.ts";
import { untilDeadline } from "../shard/model/deadline_timers.ts";
import { answerMsMax, checkDeadline, unanswered } from "../shard/model/failures.ts";
import { type TreeRange, treeRange } from "../shard/model/key_codec.ts";
import type { ShardMap } from "../shard/model/shard_map.ts";
import {
  checkGiven,
  type GateOptions,
  reached,
  type ReadGate,
  staleReadSessionOf,
} from "../shard/replica/read_gate.ts";
import type { ReplicaView } from "../shard/replica/replica_view.ts";
import { RecentSnapshots } from "./recent_snapshots.ts";

/** Dependencies of a {@linkcode MergedGate}. */
export interface MergedGateConfig {
  readonly map: ShardMap;
  /** Those of the shards, in order. */
  readonly gates: readonly (
    & Pick<ReadGate, "version" | "versionNow" | "reach" | "eventualVersionMin">
    & Partial<Pick<ReadGate, "canSnapshot" | "snapshot">>
  )[];
  /** All shards on this node. */
  readonly replica: Pick<
    ReplicaView,
    "closedVersion" | "watermark" | "horizons" | "abandoned" | "retentionMicros"
  >;
  /** Returns the oldest version that all still keep, if their horizons are only known from a while ago. */
  readonly keptVersion?: () => number;
  readonly oracle: VersionGiver;
  readonly clock: Clock;
}

/** Reads that share a version. */
interface Gathering {
  /** The latest deadline of the reads. It is final before the version is drawn. */
  deadlineMs: number;
  readonly version: Promise<number>;
  /** By shard: resolves once it has closed the version. */
  readonly closings: Promise<void>[];
}

/** From this many shards on, closing all of them costs more than waiting to share the next closing. */
const queuedShardCountMin = 32;
/** Bounds that wait, since a transaction or an election can hold up a closing. */
const queuedMsMax = 50;
/** Retention rules keep a second of history. After a shorter wait, a read saves the merging of their horizons. */
const slowClosingMsMin = 100;
/** A caller may read less than it names, so a rule beside a shard that is always slow must not fail it. */
const ruleRedrawCountMax = 2;
const microsPerMs = 1_000;

/** The gates of several shards as one. */
export class MergedGate {
  readonly #config: MergedGateConfig;
  readonly #recent: RecentSnapshots;
  #gathering: Gathering | undefined;
  /** Reads of all shards that wait for `#closing` to end. */
  #queued: Gathering | undefined;
  #closing: Promise<void> | undefined;

  constructor(config: MergedGateConfig) {
    this.#config = config;
    this.#recent = new RecentSnapshots({
      clock: config.clock,
      close: (shards, deadlineMs) => this.#close(shards, deadlineMs),
    });
  }

  /** Ends the work in the background. */
  stop(): void {
    this.#recent.stop();
  }

  /**
   * Returns the version of a read: at once if no other node has to be asked.
   *
   * @throws {ShardError} As `ReadGate.version` does. Always as a rejection.
   */
  version(options: GateOptions, key?: string): number | Promise<number> {
    const { map, gates, replica, keptVersion } = this.#config;
    const { freshness } = options;
    if (key !== undefined || map.count === 1) {
      return gates[map.shardOf(key ?? "")].version(options, key);
    }
    if (freshness?.kind === "bounded") return this.#bounded(options);
    const { closedVersion } = replica;
    // An idle shard closes versions late: the horizons of a busy one may have passed them.
    const isHere = freshness?.kind === "eventual" &&
      !isAbandoned(replica.abandoned, staleReadSessionOf(options)) &&
      closedVersion >=
        Math.max(
          freshness.sessionVersion ?? 0,
          largestHorizon(replica.horizons),
          keptVersion?.() ?? 0,
        ) &&
      // After a restart, an idle shard has closed less than the others have already served.
      this.#shardsOf(options).values().every((shard) =>
        closedVersion >= gates[shard].eventualVersionMin(options)
      );
    return isHere ? closedVersion : this.#shared(options);
  }

  /** Returns the version of a linearizable read of a key; undefined if it has to wait. */
  versionNow(key: string): number | undefined {
    const { map, gates } = this.#config;
    return gates[map.shardOf(key)].versionNow(key);
  }

  /** Resolves once the shards of some keys have closed a version here. @throws {ShardError} */
  async reach(version: number, options: GateOptions): Promise<void> {
    const { gates, replica, oracle } = this.#config;
    if (version <= replica.closedVersion) return;
    // A single shard may have versions of its own.
    if (gates.length > 1) await checkGiven(version, oracle, options.deadlineMs);
    await allReached(this.#shardsOf(options), (shard) => gates[shard].reach(version, options));
  }

  #shardsOf({ keys, range }: GateOptions): ReadonlySet<number> {
    return this.#config.map.shardsOf({ reads: keys, range });
  }

  /** Returns a recent version of the shards, if the session has seen no later one and all still keep it. */
  async #bounded(options: GateOptions): Promise<number> {
    const { gates, replica, keptVersion } = this.#config;
    const { maxStalenessMicros = 0, sessionVersion = 0 } = options.freshness ?? {};
    const shards = this.#shardsOf(options);
    // The client needs time to watch from the version, or to read more at it.
    const ageMicrosMax = Math.min(maxStalenessMicros, this.#shortestRetentionMicros(options) / 2);
    const recent = this.#recent.within(ageMicrosMax / microsPerMs, shards);
    if (recent === undefined) return await this.#shared(options);
    const version = Math.max(recent, replica.closedVersion);
    const isUsable = (): boolean =>
      version >= Math.max(sessionVersion, replica.watermark, keptVersion?.() ?? 0) &&
      !isAbandoned(replica.abandoned, version) && !isAbandoned(replica.abandoned, sessionVersion) &&
      !this.#isBelowHorizon(version, options);
    // This waits only if a Raft snapshot has replaced a replica's data with older data.
    if (isUsable()) await allReached(shards, (shard) => gates[shard].reach(version, options));
    return isUsable() ? version : await this.#shared(options);
  }

  /** Has the shards of some keys close a new version of the oracle. */
  async #shared(options: GateOptions, redrawCount = 0): Promise<number> {
    const { replica, clock } = this.#config;
    const { deadlineMs, freshness } = options;
    const shards = this.#shardsOf(options);
    const startMs = clock.monotonicMs();
    const version = await untilDeadline(
      this.#close(shards, deadlineMs),
      {
        clock,
        // Work with about the same deadline reports its own failure first, which names the cause.
        deadlineMs: deadlineMs + answerMsMax,
        failure: () => unanswered(deadlineMs - startMs),
      },
    );
    this.#recent.record(shards, { version, requestedAtMs: startMs });
    // If a transaction has held it up for long, VACUUM may have passed it.
    const checksRules = redrawCount < ruleRedrawCountMax &&
      clock.monotonicMs() - startMs >= slowClosingMsMin;
    if (version < replica.watermark || (checksRules && this.#isBelowHorizon(version, options))) {
      coverageMark("shared version vacuumed before its read");
      checkDeadline(clock.monotonicMs(), deadlineMs);
      return this.#shared(options, redrawCount + 1);
    }
    // A node without shards may have learned of a restore only now.
    checkKept(replica.abandoned, staleReadSessionOf(options));
    const { sessionVersion = 0 } = freshness ?? {};
    if (version >= sessionVersion) return version;
    await this.reach(sessionVersion, options);
    return sessionVersion;
  }

  /** Returns a new version that some shards have closed. */
  #close(shards: ReadonlySet<number>, deadlineMs: number): Promise<number> {
    const { gates } = this.#config;
    const isOneCall = shards.size < queuedShardCountMin &&
      shards.values().every((shard) => gates[shard].canSnapshot === true);
    return isOneCall ? this.#snapshot(shards, deadlineMs) : this.#drawAndClose(shards, deadlineMs);
  }

  #isBelowHorizon(version: number, options: GateOptions): boolean {
    const { horizons } = this.#config.replica;
    return treeRangesOf(options).some(({ start, end }) =>
      version < horizonOver(horizons, start, end)
    );
  }

  /** Returns the default retention, or that of a rule for some keys of a read if it is shorter. */
  #shortestRetentionMicros(options: GateOptions): number {
    const { horizons: { rules }, retentionMicros } = this.#config.replica;
    if (rules.length === 0) return retentionMicros;
    const applying = treeRangesOf(options).flatMap((range) => {
      const { covering, inside } = rulesIn({ rules }, range);
      return covering === undefined ? inside : [covering, ...inside];
    }).filter(({ isRetired }) => !isRetired);
    return Math.min(retentionMicros, ...applying.map((rule) => rule.retentionMicros ?? 0));
  }

  /** Returns a new version that some shards have closed, by one call to the oracle's node if that succeeds. */
  async #snapshot(shards: ReadonlySet<number>, deadlineMs: number): Promise<number> {
    const { gates } = this.#config;
    const options = { deadlineMs };
    const versions = await Promise.all(
      Array.from(shards, (shard) => gates[shard].snapshot?.(options)),
    );
    const [version] = versions;
    if (version !== undefined && versions.every((other) => other === version)) {
      return version;
    }
    return await this.#drawAndClose(shards, deadlineMs);
  }

  /** Returns a new version that some shards have closed, by a request to the oracle and then to their leaders. */
  #drawAndClose(shards: ReadonlySet<number>, deadlineMs: number): Promise<number> {
    const { gates } = this.#config;
    const isWide = shards.size === gates.length &&
      (gates.length >= queuedShardCountMin || buggify("closing_queued"));
    const gathering = isWide
      ? this.#queued ??= this.#queue(deadlineMs)
      : this.#gathering ??= this.#gather(deadlineMs);
    gathering.deadlineMs = Math.max(gathering.deadlineMs, deadlineMs);
    return isWide ? gathering.version : this.#closed(gathering, shards);
  }

  /** Returns the version of a gathering once some shards have closed it. */
  async #closed(gathering: Gathering, shards: Iterable<number>): Promise<number> {
    const { gates } = this.#config;
    const version = await gathering.version;
    const shared = { deadlineMs: gathering.deadlineMs };
    const close = (shard: number) =>
      gathering.closings[shard] ??= gates[shard].reach(version, shared);
    await allReached(shards, close);
    return version;
  }

  /** Gathers reads of all shards. Their version resolves once it is closed everywhere. */
  #queue(deadlineMs: number): Gathering {
    const { gates, oracle, clock } = this.#config;
    const before = this.#closing;
    const { promise: closing, resolve: release } = Promise.withResolvers<void>();
    this.#closing = closing;
    const close = async (): Promise<number> => {
      await before;
      await clock.yield();
      this.#queued = undefined;
      const shared = { deadlineMs: gathering.deadlineMs };
      const timer = clock.setTimer(queuedMsMax, release);
      try {
        const version = await oracle.draw(1, shared);
        await allReached(gates.keys(), (shard) => gates[shard].reach(version, shared));
        return version;
      } finally {
        timer.cancel();
        release();
      }
    };
    const gathering: Gathering = { deadlineMs, version: close(), closings: [] };
    return gathering;
  }

  #gather(deadlineMs: number): Gathering {
    const { oracle, clock } = this.#config;
    const { promise, resolve } = Promise.withResolvers<number>();
    const gathering: Gathering = { deadlineMs, version: promise, closings: [] };
    const draw = async () => await oracle.draw(1, { deadlineMs: gathering.deadlineMs });
    clock.defer(() => {
      this.#gathering = undefined;
      resolve(draw());
    });
    return gathering;
  }
}

function treeRangesOf({ keys, range = {} }: GateOptions): TreeRange[] {
  return (keys?.map((key) => ({ start: key, end: `${key}\0` })) ?? [range]).map(treeRange);
}

function allReached(
  shards: Iterable<number>,
  reach: (shard: number) => Promise<void>,
): Promise<unknown> {
  const pending: Promise<void>[] = [];
  for (const shard of shards) {
    const reaching = reach(shard);
    if (reaching !== reached) pending.push(reaching);
  }
  return Promise.all(pending);
}
