/**
 * Imports one replay step into all shards: its catalog, writes, change records and retention rules.
 *
 * A step may be interrupted at any point. The next worker repeats it, perhaps by another route and to a later version.
 *
 * @module
 */
import type { Feature } from "../../../consensus/mod.ts";
import {
  carriedKeys,
  type Catalog,
  type Drop,
  emptyCatalog,
  EntryKind,
  type FetchedRoute,
  hasArrayPathIndexes,
  hasCompoundUnique,
  hasExactIndexes,
  hasLinks,
  isBaseBackup,
  type RetentionRule,
  type Segment,
  SegmentMerge,
} from "../../../storage/mod.ts";
import {
  archivedDeclarations,
  catalogOf,
  claimWrites,
  type Command,
  encodeCommand,
  encodeTombstone,
  enforcedIndexes,
  type EntryBatch,
  type FollowingShard,
  importedName,
  type ImportedWrite,
  type Links,
  linksOf,
  mayRenew,
  noKeys,
  ReplayedChanges,
  type RetentionTerm,
  shardCallMsMax,
  ShardError,
  shortened,
  type StandbyState,
  TombstoneCause,
  treeKeyOf,
  userKeyOf,
  valueExpiry,
  withLaterExpiry,
} from "../../../sharding/backup/mod.ts";
import { importRecords } from "./record_import.ts";
import { runScratchJob } from "../scratch_job.ts";
import { historyStartOf, stepsWithin } from "./replay_history.ts";
import type { FollowerConfig } from "./follower_config.ts";
import type { ShardImports } from "./shard_imports.ts";

/**
 * Without change records, a longer step brings only the newest write of each key: its history begins at the step's end. An idle cluster
 * archives a piece a minute.
 */
const historyMicrosMax = 150_000_000;
const keysPerTurn = 1_024;
const buried = encodeTombstone(TombstoneCause.deleted, "");

/** Imports the steps of one worker. */
export class StepImport {
  readonly #config: FollowerConfig;
  readonly #imports: ShardImports;
  /** The retention rules that the shards have, as text. */
  #rules = "";

  constructor(config: FollowerConfig, imports: ShardImports) {
    this.#config = config;
    this.#imports = imports;
  }

  /** Brings what a route has above `from` into all shards. */
  async run(
    route: FetchedRoute,
    { from, isBegun }: { readonly from: number; readonly isBegun: boolean },
  ): Promise<void> {
    const { steps, reached, metadata, changes } = route;
    const catalog = this.#catalogAfter(route, from);
    // What is imported lies below the versions of its commands.
    if (reached >= this.#imports.versionNow) await this.#imports.drawAbove(reached);
    const cut = this.#cutOf(route, { from, isBegun });
    const isWhole = cut === from;
    const keepsHistory = this.#imports.historyFrom !== undefined;
    if (keepsHistory && !isWhole) this.#imports.historyFrom = cut;
    this.#imports.beginStep({ from, to: reached });
    // The first load leaves the indexes to a backfill. Later writes must see the drops that precede them.
    const isIndexing = keepsHistory && (from > 0 || isBegun);
    if (isIndexing && catalog !== undefined) await this.#imports.end("none", { catalog });
    const current = catalog ?? this.#config.shards[0].replica.horizons.catalog ?? emptyCatalog;
    const add = this.#adderFor(isIndexing ? current : emptyCatalog);
    const links = linksOf(current);
    if (!isWhole) {
      const { segment } = steps[0].fetched;
      await this.#importWrites(stepsWithin(steps, { after: 0, to: cut }), {
        from,
        first: isBaseBackup(segment) ? segment : undefined,
        keeps: "newest",
        // History shows what was dropped later.
        drops: changes?.drops.filter(({ version }) => version <= cut),
        links,
        add,
      });
    }
    using replayed = keepsHistory ? new ReplayedChanges(this.#config) : undefined;
    await this.#importWrites(stepsWithin(steps, { after: cut, to: reached }), {
      from,
      keeps: "all",
      drops: undefined,
      links,
      add: async (write) => {
        await add(write);
        await replayed?.add(write);
      },
    });
    await importRecords(this.#config, route, { from, add: (write) => this.#imports.add(write) });
    for await (const record of replayed?.records() ?? []) await this.#imports.add(record);
    if (!isIndexing && catalog !== undefined) await this.#imports.end("none", { catalog });
    if (!isWhole) {
      if (cut < reached) await this.#imports.end("none");
      await this.#imports.end("cut", cut < reached ? { span: { from, to: cut } } : {});
      this.#imports.beginStep({ from, to: reached });
    }
    if (metadata !== undefined) await this.#setRules(metadata.rules, isWhole);
    const abandoned = Math.min(this.#config.standby()?.branch?.abandonedThrough ?? 0, reached);
    // A watch from before a failover may have seen lost writes, so a later switchover must not revive it.
    if (this.#imports.historyFrom !== undefined && abandoned > this.#imports.historyFrom) {
      await this.#imports.end("none");
      this.#imports.historyFrom = abandoned;
      this.#imports.beginStep({ from, to: reached });
    }
    await this.#imports.end("step");
    this.#config.onStep();
  }

  /**
   * Returns the version up to which a step brings only the newest write of each key; `from` if it brings all. Where the
   * worker before has brought only the newest write, older ones cannot follow it.
   */
  #cutOf(
    { steps, reached }: FetchedRoute,
    { from, isBegun }: { readonly from: number; readonly isBegun: boolean },
  ): number {
    if (this.#imports.historyFrom !== undefined) {
      const start = historyStartOf(steps, this.#config.historyBytesMax);
      return Math.min(reached, Math.max(from, this.#imports.historyFrom, start));
    }
    const isWhole = !isBegun && steps.every(({ fetched }) => fetched.segment.job === undefined) &&
      reached - from <= historyMicrosMax;
    return isWhole ? from : reached;
  }

  /** Returns a function that adds an archived write, with its claims in the unique indexes of a catalog. */
  #adderFor(catalog: Catalog): (write: ImportedWrite) => Promise<void> {
    const enforced = enforcedIndexes(catalog);
    return async (write) => {
      const treeKey = write.entry ?? treeKeyOf(write.key);
      await this.#imports.add(
        write,
        catalog.indexes.filter(({ prefix }) => treeKey.startsWith(prefix)).length,
      );
      for (const claim of claimWrites(enforced, write)) await this.#imports.add(claim);
    };
  }

  /** Returns the catalog at the end of a route, with its new drops; undefined if the shards have that. */
  #catalogAfter({ steps, changes }: FetchedRoute, from: number): Catalog | undefined {
    const isAnew = isBaseBackup(steps[0].fetched.segment);
    const hasAny = this.#config.shards.some(({ replica }) =>
      replica.horizons.catalog !== undefined
    );
    if (changes === undefined && !(isAnew && hasAny)) return undefined;
    const [feature, lack]: [Feature, string] = hasArrayPathIndexes(changes)
      ? ["arrayPaths", "indexes with array positions or paired fields"]
      : hasCompoundUnique(changes)
      ? ["compoundUnique", "unique indexes with several fields"]
      : hasExactIndexes(changes)
      ? ["exactJson", "links or indexes with exact numbers"]
      : hasLinks(changes)
      ? ["links", "links"]
      : ["catalog", "indexes and partitions"];
    const older = this.#config.knownOlderMember?.(feature);
    if (older !== undefined) {
      const found = `${older} runs an older version, which does not support ${lack}`;
      throw new ShardError("upgrading", `Cannot continue: ${found}`);
    }
    // The worker before may have brought later ones.
    const { journal } = this.#imports;
    const before = isAnew ? [] : journal.filter(({ version }) => version <= from);
    const drops = changes?.drops.filter(({ version }) => version > from) ?? [];
    return { ...catalogOf(shortened([...before, ...archivedDeclarations(changes)], from)), drops };
  }

  async #importWrites(
    steps: FetchedRoute["steps"],
    { from, first, keeps, drops, links, add }: {
      readonly from: number;
      /** Set if the steps begin with a full backup, which replaces what is here. */
      readonly first?: Segment;
      readonly keeps: "newest" | "all";
      readonly drops: readonly Drop[] | undefined;
      readonly links: Links | undefined;
      add(write: ImportedWrite): Promise<void>;
    },
  ): Promise<void> {
    const { scratch, clock, signal } = this.#config;
    const standby = this.#config.standby();
    const merge = await runScratchJob(() =>
      SegmentMerge.open(steps, { scratch, clock, keeps, drops })
    );
    const own = first && this.#ownKeys();
    const bury = (treeKey: string): Promise<void> => add(tombstoneOf(treeKey, first?.to ?? 0));
    try {
      for (let keyCount = 1; merge.cursor !== undefined; keyCount++) {
        if (keyCount % keysPerTurn === 0) {
          signal.throwIfAborted();
          await clock.yield();
        }
        if (merge.isDropped) {
          merge.next();
          continue;
        }
        const treeKey = merge.cursor.key;
        const name = importedName(treeKey);
        const writes: ImportedWrite[] = [];
        while (merge.cursor?.key === treeKey) {
          const { version, kind, source, valueStart, valueEnd } = merge.cursor;
          const value = source.subarray(valueStart, valueEnd);
          if (version > from) writes.push({ ...name, version, kind, value });
          merge.next();
        }
        for await (const key of own?.before(treeKey) ?? []) await bury(key);
        const isHere = own?.take(treeKey) ?? true;
        // The newest comes first, and a tombstone of what is not here says nothing.
        if (!isHere && writes.at(0)?.kind === EntryKind.tombstone) continue;
        const renewing = name.entry === undefined && mayRenew(links, name.key)
          ? standby
          : undefined;
        for (const write of writes.reverse()) await add(renewed(write, renewing));
      }
      for await (const key of own?.before(carriedKeys.end) ?? []) await bury(key);
    } finally {
      merge.close();
    }
  }

  /** Returns all living keys and entries of links, also those of a step that was not ended. */
  #ownKeys(): OwnKeys {
    const { data, shards } = this.#config;
    const { historyFrom } = this.#imports;
    const version = Math.max(
      ...shards.map(({ replica: { following, horizons } }) =>
        Math.max(horizons.userVersion, historyFrom ?? following?.target ?? 0)
      ),
    );
    return new OwnKeys((start) => data.batch({ start, end: carriedKeys.end, version }));
  }

  /** Gives all shards the retention rules of the archived cluster. */
  async #setRules(rules: readonly RetentionRule[], hasOld: boolean): Promise<void> {
    const wanted = rules.filter(({ isRetired }) => !isRetired);
    const text = JSON.stringify(
      wanted.map(({ prefix, retentionMicros, versionCount }) => [
        prefix,
        retentionMicros,
        versionCount,
      ]),
    );
    if (hasOld && text === this.#rules) return;
    for (const { replica, leader } of this.#config.shards) {
      const isWanted = (prefix: string) => wanted.some((rule) => rule.prefix === prefix);
      for (const { prefix, isRetired } of replica.horizons.rules) {
        if (!isRetired && !isWanted(prefix)) await this.#setRule(leader, prefix, undefined);
      }
      for (const rule of wanted) await this.#setRule(leader, rule.prefix, retentionTermOf(rule));
    }
    this.#rules = text;
  }

  async #setRule(
    leader: FollowingShard["leader"],
    treePrefix: string,
    rule: RetentionTerm | undefined,
  ): Promise<void> {
    const command: Command = { kind: "retention", prefix: userKeyOf(treePrefix), rule };
    await leader.run({
      encode: (out) => encodeCommand(out, command, { valueSizeBytesMax: 0 }),
      touched: { reads: noKeys, writes: noKeys },
      probe: () => {},
      // The same rule twice is one.
      isRemembered: true,
    }, { deadlineMs: this.#config.clock.monotonicMs() + shardCallMsMax });
  }
}

/** Returns the term of a rule. */
export function retentionTermOf({ retentionMicros, versionCount }: RetentionRule): RetentionTerm {
  return retentionMicros === undefined
    ? { kind: "versions", versionCount }
    : { kind: "duration", retentionMicros };
}

/** The living keys that are here, in order. */
class OwnKeys {
  readonly #read: (start: string) => Promise<EntryBatch>;
  #batch: EntryBatch = { entries: [], nextKey: carriedKeys.start };
  #index = 0;

  constructor(read: (start: string) => Promise<EntryBatch>) {
    this.#read = read;
  }

  /** Yields the keys before another one. */
  async *before(treeKey: string): AsyncGenerator<string, void, undefined> {
    for (;; this.#index++) {
      while (this.#index === this.#batch.entries.length) {
        if (this.#batch.nextKey === undefined) return;
        this.#batch = await this.#read(this.#batch.nextKey);
        this.#index = 0;
      }
      const { key } = this.#batch.entries[this.#index];
      if (key >= treeKey) return;
      yield key;
    }
  }

  /** Passes a key after `before`. Returns whether it is here. */
  take(treeKey: string): boolean {
    if (this.#batch.entries.at(this.#index)?.key !== treeKey) return false;
    this.#index++;
    return true;
  }
}

/** Returns the deletion of a key that a full backup lacks. */
function tombstoneOf(treeKey: string, version: number): ImportedWrite {
  return { ...importedName(treeKey), version, kind: EntryKind.tombstone, value: buried };
}

/** Returns a write with the expiry that a restore gives it. What had run out by its moment stays out. */
function renewed(write: ImportedWrite, standby: StandbyState | undefined): ImportedWrite {
  if (standby?.renewMicros === undefined || write.kind !== EntryKind.value) return write;
  const { renewMicros, until = Infinity } = standby;
  const due = valueExpiry(write.value, 0, write.value.length);
  if (due === Infinity || due <= until) return write;
  return { ...write, value: withLaterExpiry(write.value, renewMicros) };
}
