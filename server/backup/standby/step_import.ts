/**
 * Imports one downloaded replay step into all shards: its catalog, writes, change records and retention rules.
 *
 * The _cut_ divides a step in two parts, either of which may be empty:
 *
 * ```
 * from ── each key's newest write ──┤ cut ── every write ──┤ reached
 * ```
 *
 * A current standby imports every write. A backup has only the newest ones, and a large backlog is reduced to them.
 * Reads and watches can then go back no further than the cut.
 *
 * A step may be interrupted at any point. The next attempt repeats it, perhaps by another route and to a later version.
 *
 * @module
 */
import {
  type Catalog,
  coversKey,
  emptyCatalog,
  type FetchedRoute,
  getTimelineRecord,
  isBaseBackup,
  isDeclared,
  type RetentionRule,
  timelineOf,
} from "../../../storage/mod.ts";
import {
  archivedDeclarations,
  catalogOf,
  claimWrites,
  enforcedIndexes,
  type ImportedWrite,
  linksOf,
  ReplayedChanges,
  replayOffer,
  type RetentionTerm,
  runWhenAdmitted,
  shardCallMsMax,
  shortened,
  termOf,
  treeKeyOf,
  userKeyOf,
} from "../../../sharding/backup/mod.ts";
import { importRecords } from "./record_import.ts";
import type { ReplayContext } from "./replay_context.ts";
import { catchUp, type ShardImports } from "./shard_imports.ts";
import { readWrites } from "./step_writes.ts";

/** Where a step begins. */
export interface StepStart {
  /** The step imports the writes above this version. */
  readonly from: number;
  /** True if an earlier attempt has imported a part of the step. */
  readonly isRepeated: boolean;
}

/** The longest step that shards without history import write by write. An idle primary's segments are shorter. */
const uncutMicrosMax = 150_000_000;

/** Imports the steps of one attempt. */
export class StepImport {
  readonly #context: ReplayContext;
  readonly #imports: ShardImports;
  /** By the folder of each timeline read so far: the version of the failover that began it, or 0. */
  readonly #failovers = new Map<string, number>();

  constructor(context: ReplayContext, imports: ShardImports) {
    this.#context = context;
    this.#imports = imports;
  }

  /** Imports a route, and makes it visible to readers. */
  async run(route: FetchedRoute, start: StepStart): Promise<void> {
    const imports = this.#imports;
    const { from } = start;
    const span = { from, to: route.reached };
    const catalog = this.#catalogAfter(route, from);
    const abandoned = Math.min(await this.#lastFailover(route), span.to);
    // A shard accepts only writes below the version of the command that imports them. This node's time proves
    // nothing about that version, which may come from another node.
    await imports.advanceVersionsPast(span.to);
    const cut = this.#chooseCut(route, start);
    if (imports.historyFrom !== undefined && cut > from) imports.historyFrom = cut;
    imports.beginStep(span);

    // Shards index each write by the catalog that they have. The first load is faster with a backfill afterwards.
    const isIndexing = imports.historyFrom !== undefined && (from > 0 || start.isRepeated);
    if (isIndexing && catalog !== undefined) await imports.flush(catalog);
    const current = catalog ?? imports.catalogs[0];
    const writeCount = await this.#importWrites(route, { from, cut, catalog: current, isIndexing });
    if (!isIndexing && catalog !== undefined) await imports.flush(catalog);

    if (cut > from) {
      await imports.flush();
      imports.beginStep({ from, to: cut });
      await imports.cutHistory();
      imports.beginStep(span);
    }
    if (route.metadata !== undefined) await this.#setRetentionRules(route.metadata.rules);
    // A watch from before a failover may have seen lost writes, so a later switchover must not let it resume.
    if (imports.historyFrom !== undefined && abandoned > imports.historyFrom) {
      await imports.flush();
      imports.historyFrom = abandoned;
      imports.beginStep(span);
    }
    await imports.completeStep();
    imports.position = span.to;
    if (writeCount > 0 || catalog !== undefined) this.#context.pace.activate();
  }

  /** Returns the cut. It is never below that of an interrupted attempt: a key's writes must arrive in order. */
  #chooseCut({ steps, reached }: FetchedRoute, { from, isRepeated }: StepStart): number {
    const { historyFrom } = this.#imports;
    if (historyFrom === undefined) {
      // These shards do not store an earlier attempt's cut, so a repeated step assumes the highest.
      const isLog = steps.every(({ fetched }) => fetched.segment.job === undefined);
      return isLog && !isRepeated && reached - from <= uncutMicrosMax ? from : reached;
    }
    const logStart = startOfLogTail(steps, this.#context.historyBytesMax);
    return Math.min(reached, Math.max(from, historyFrom, logStart));
  }

  /** Adds the writes with their unique claims, idempotency records and change records. Returns the number of writes. */
  async #importWrites(
    route: FetchedRoute,
    part: { from: number; cut: number; catalog: Catalog; isIndexing: boolean },
  ): Promise<number> {
    const { from, cut, catalog, isIndexing } = part;
    const [context, imports] = [this.#context, this.#imports];
    const { historyFrom } = imports;
    const indexed = isIndexing ? catalog : emptyCatalog;
    const enforced = enforcedIndexes(indexed);
    using changes = historyFrom === undefined ? undefined : new ReplayedChanges(context);
    let writeCount = 0;
    const add = async (write: ImportedWrite): Promise<void> => {
      const treeKey = write.entry ?? treeKeyOf(write.key);
      const indexCount = indexed.indexes.filter((index) => coversKey(index, treeKey)).length;
      await imports.add(write, indexCount);
      for (const claim of claimWrites(enforced, write)) await imports.add(claim);
      if (write.version > cut) await changes?.add(write);
      writeCount++;
    };
    await readWrites(context, { route, from, cut, historyFrom, links: linksOf(catalog) }, add);
    await importRecords(context, route, { from, imports });
    for await (const record of changes?.records() ?? []) await imports.add(record);
    return writeCount;
  }

  /** Returns the version of the newest failover that the replay has crossed, including on this route; 0 for none. */
  async #lastFailover({ steps }: FetchedRoute): Promise<number> {
    const { store, source } = this.#context;
    for (const { fetched: { segment: { folder } } } of steps) {
      if (this.#failovers.has(folder)) continue;
      const parent = (await getTimelineRecord(store, timelineOf(folder)))?.parent;
      this.#failovers.set(folder, parent?.cause === "failover" ? parent.promotedAt : 0);
    }
    return Math.max(source.branch?.abandonedThrough ?? 0, ...this.#failovers.values());
  }

  /** Returns the catalog at the end of a route, with only its new drops; undefined if the catalog does not change. */
  #catalogAfter({ steps, changes }: FetchedRoute, from: number): Catalog | undefined {
    const { shards } = this.#context;
    const replacesAll = isBaseBackup(steps[0].fetched.segment);
    const hasCatalog = shards.some(({ replica }) => replica.horizons.catalog !== undefined);
    if (changes === undefined && !(replacesAll && hasCatalog)) return undefined;
    // An interrupted attempt may have imported declarations above `from`.
    const { declarations = [] } = this.#imports.catalogs[0];
    const before = replacesAll ? [] : declarations.filter(({ version }) => version <= from);
    const drops = changes?.drops.filter(({ version }) => version > from) ?? [];
    return { ...catalogOf(shortened([...before, ...archivedDeclarations(changes)], from)), drops };
  }

  /**
   * Gives all shards the retention rules of the archived cluster, and removes any others. Every step compares them,
   * because a cut removes the shards' rules, and a former worker's command may arrive late.
   */
  async #setRetentionRules(rules: readonly RetentionRule[]): Promise<void> {
    const { shards, clock, signal } = this.#context;
    await catchUp(this.#context, { deadlineMs: clock.monotonicMs() + shardCallMsMax });
    const wanted = activeTerms(rules);
    const isAbandoned = (): boolean => signal.aborted;
    for (const { replica, leader } of shards) {
      const current = activeTerms(replica.horizons.rules);
      // Removals precede additions, because the number of rules is limited.
      for (const prefix of new Set([...current.keys(), ...wanted.keys()])) {
        const rule = wanted.get(prefix);
        if (JSON.stringify(rule) === JSON.stringify(current.get(prefix))) continue;
        const offer = replayOffer({ kind: "retention", prefix: userKeyOf(prefix), rule });
        const deadlineMs = clock.monotonicMs() + shardCallMsMax;
        await runWhenAdmitted(leader, { ...offer, isAbandoned }, { clock, deadlineMs });
        signal.throwIfAborted();
      }
    }
  }
}

/** Returns the terms of the rules that are in force, by prefix. */
function activeTerms(rules: readonly RetentionRule[]): Map<string, RetentionTerm> {
  return new Map(rules.filter(isDeclared).map((rule) => [rule.prefix, termOf(rule)]));
}

/** Returns the version above which a route has only log segments, of about `sizeBytesMax` at most; 0 for all of it. */
function startOfLogTail(steps: FetchedRoute["steps"], sizeBytesMax: number): number {
  let sizeBytes = 0;
  for (const { fetched: { segment, runs }, to } of steps.toReversed()) {
    if (segment.job !== undefined || sizeBytes >= sizeBytesMax) return to;
    for (const table of runs.flat()) sizeBytes += table.sizeBytes;
  }
  return 0;
}
