/**
 * All that links read, on any data node: of one shard, of several, or of placed ones.
 *
 * Each call lets requests in between, holds what it reads, and has damage mended. It rejects with a `ShardError`:
 * `version_vacuumed` if VACUUM was there before. Between two calls only a position (`holds.ts`) keeps
 * a version. Prefixes do not overlap.
 *
 * @module
 */
import { sumOfSizes } from "../../storage/mod.ts";
import type { Links } from "../../sharding/shard/conflicts/settings.ts";
import type { Seen } from "../../sharding/shard/conflicts/write.ts";
import type { StoreValue } from "../../sharding/shard/model/replica_store.ts";
import type { Knowledge } from "./knowledge.ts";
import {
  addedSums,
  type ChangesAt,
  changesRead,
  commitRead,
  dueRead,
  type KeysAt,
  type KeyState,
  lostRead,
  packKnowledge,
  type PageBounds,
  type Part,
  recordsRead,
  settingsRead,
  sizeRead,
  stateRead,
  sumsRead,
  treeReads,
  unpackKey,
  waitingRead,
} from "./tree_reads.ts";
import { Trees, type TreesConfig } from "./trees.ts";
import type { Deadline } from "../../storage/env/mod.ts";

export type { ChangesAt, KeysAt, KeyState, PageBounds };

/** Dependencies of {@linkcode LinkReads}. */
export interface LinkReadsConfig extends TreesConfig {
  /** Returns the newest version that any shard is known to have applied. */
  newestVersion(): number;
}

/** The keys that have changed up to a commit. */
export interface ChangedKeys {
  /** In order, as of `version`. They pass the bounds only if they are those of one commit. */
  readonly keys: readonly KeyState[];
  /** That of a commit, of any keys or states; `after` if there was none. */
  readonly version: number;
  /** Set if more commits may follow up to `at`. */
  readonly hasMore: boolean;
}

/** The keys from the end of the bucket before. */
export interface Bucket {
  /** The first key behind it; undefined if it goes to the end of the ranges. */
  readonly end: string | undefined;
  readonly count: number;
  /** Over its keys and the names of their writes: 0 to 2^52. */
  readonly sum: number;
}

/** A count of lost writes counts for so long for each step that it took: 10 s for 100,000. */
const countedMsPerStep = 0.1;
const exactStepCountMax = 1_000;

/** See the module. */
export class LinkReads {
  readonly #config: LinkReadsConfig;
  readonly #trees: Trees;
  /** By their prefixes. */
  readonly #lostCounts = new Map<string, { count: number; untilMs: number }>();

  constructor(config: LinkReadsConfig) {
    this.#config = config;
    this.#trees = new Trees(config, treeReads);
  }

  /** The newest version that this node knows any shard to have applied. It costs nothing. */
  get newestVersion(): number {
    return this.#config.newestVersion();
  }

  /** The time as versions have it. */
  get versionNow(): number {
    return this.#config.router.replica.versionNow;
  }

  /** Returns a closed version that has all that was acknowledged until now. */
  async present(options: Deadline): Promise<number> {
    return await this.#config.database.fresh(options);
  }

  /** Returns a closed version that has all up to `newestVersion`. While nothing is written it asks nobody. */
  async closed(options: Deadline): Promise<number> {
    const { closedVersion } = this.#config.router.replica;
    return this.newestVersion > closedVersion ? await this.present(options) : closedVersion;
  }

  /** Returns a state; undefined if there is none. */
  async state(name: string, at: number, options: Deadline): Promise<StoreValue | undefined> {
    return (await this.#trees.read(stateRead, { name, at }, options)).find(Boolean);
  }

  /** Returns the settings; undefined if no link was made by then. */
  async settings(at: number, options: Deadline): Promise<Links | undefined> {
    return (await this.#trees.read(settingsRead, { at }, options))[0];
  }

  /** Tells whether a commit has exactly a version, which may be any. Undefined if the log was let go there. */
  async hasCommit(version: number, options: Deadline): Promise<boolean | undefined> {
    const { found, horizon } = await this.#commitUpTo(version, options);
    return found === version || (version > horizon ? false : undefined);
  }

  /** Returns the last commit up to a version, which may be any. Undefined if the log has none any more. */
  async lastCommit(version: number, options: Deadline): Promise<number | undefined> {
    const { found, horizon } = await this.#commitUpTo(version, options);
    return found >= Math.max(horizon, 1) || found === version ? found : undefined;
  }

  /**
   * Returns the first changes. A key is left out if the taker knows all its writes, unless it was told above `after`
   * or has none; and if only its record was removed.
   */
  async changes(
    { known, doubted = new Map(), ...asked }: ChangesAt & PageBounds & {
      readonly known: Knowledge;
      /** Writes that are no reason to leave a key out, though they are known. */
      readonly doubted?: Seen;
    },
    options: Deadline,
  ): Promise<ChangedKeys> {
    let question = { ...asked, known: packKnowledge(known), doubted: [...doubted] };
    for (;;) {
      const parts = await this.#trees.read(changesRead, question, options);
      const version = Math.max(...parts.map((part) => part.version));
      const stop = Math.min(...parts.map((part) => part.stop));
      if (version < stop) {
        const hasMore = stop < Infinity || question.at < asked.at;
        return { keys: merged(parts).rows.map(unpackKey), version, hasMore };
      }
      // If the commit that does not fit comes first, it goes alone.
      const { found } = await this.#commitAt(stop - 1, options);
      question = { ...question, ...found > asked.after ? { at: found } : { at: stop, ...all } };
    }
  }

  /** Estimates what `changes` would give up to `at`. `oldest` is the first change of it, or below that. */
  async waiting(
    { known, ...asked }: ChangesAt & { readonly known: Knowledge },
    options: Deadline,
  ): Promise<{ keyCount: number; sizeBytes: number; oldest: number | undefined }> {
    const question = { ...asked, known: packKnowledge(known) };
    const parts = await this.#trees.read(waitingRead, question, options);
    const oldest = Math.min(...parts.map((part) => part.oldest));
    return {
      keyCount: Math.round(parts.reduce((sum, part) => sum + part.keyCount, 0)),
      sizeBytes: Math.round(parts.reduce((sum, part) => sum + part.sizeBytes, 0)),
      oldest: oldest === Infinity ? undefined : oldest,
    };
  }

  /**
   * Returns the first keys in order, one at least, and the key behind them; none at the end of the ranges.
   *
   * @param asked.known Without it all writes count as known: then only their names are read.
   */
  async records(
    { known, ...asked }: KeysAt & PageBounds & { readonly known?: Knowledge },
    options: Deadline,
  ): Promise<{ keys: readonly KeyState[]; next: string | undefined }> {
    const question = { ...asked, known: known && packKnowledge(known) };
    const { rows, next } = merged(await this.#trees.read(recordsRead, question, options));
    return { keys: rows.map(unpackKey), next };
  }

  /**
   * Returns buckets over the first `keyCountMax` keys, about.
   *
   * @param asked.cut The number of keys in a bucket: then there is one at least. Or the ends of the buckets of
   * another cluster: then those are left out that lie behind the keys that were read, in whole or in part.
   */
  async sums(
    { cut, ...asked }: KeysAt & {
      readonly keyCountMax: number;
      readonly cut: number | readonly Bucket["end"][];
    },
    options: Deadline,
  ): Promise<Bucket[]> {
    const { rows, next } = merged(await this.#trees.read(sumsRead, asked, options));
    const ends = typeof cut === "number"
      ? [...rows.filter((_, at) => at > 0 && at % cut === 0).map(([key]) => key), next]
      : cut.filter((end) => next === undefined || (end !== undefined && end <= next));
    let at = 0;
    return ends.map((end) => {
      const bucket = { end, count: 0, sum: 0 };
      for (; at < rows.length && (end === undefined || rows[at][0] < end); at++) {
        bucket.count++;
        bucket.sum = addedSums(bucket.sum, rows[at][1]);
      }
      return bucket;
    });
  }

  /** Estimates the values in some ranges. */
  async size(
    { ranges, at }: Pick<KeysAt, "ranges" | "at">,
    options: Deadline,
  ): Promise<{ keyCount: number; sizeBytes: number }> {
    const plain = ranges.map(({ start, end }) => ({ start, end }));
    const parts = await this.#trees.read(sizeRead, { ranges: plain, at }, options);
    const { count, sizeBytes } = sumOfSizes(parts.flat());
    return { keyCount: Math.round(count), sizeBytes: Math.round(sizeBytes) };
  }

  /** Returns the number of lost writes. Above 1,000 it may be of a moment ago: 10 s for 100,000. */
  async lostCount(prefixes: readonly string[], options: Deadline): Promise<number> {
    const nowMs = this.#config.clock.monotonicMs();
    const counts = this.#lostCounts;
    for (const [name, { untilMs }] of counts) if (untilMs <= nowMs) counts.delete(name);
    const name = JSON.stringify(prefixes);
    const known = counts.get(name);
    if (known !== undefined) return known.count;
    const at = await this.closed(options);
    const parts = await this.#trees.read(lostRead, { prefixes, at }, options);
    const count = parts.reduce((sum, part) => sum + part.count, 0);
    const stepCount = parts.reduce((sum, part) => sum + part.stepCount, 0);
    const untilMs = nowMs + stepCount * countedMsPerStep;
    if (stepCount > exactStepCountMax) counts.set(name, { count, untilMs });
    return count;
  }

  /** Returns the first due entries, for the sweep. */
  async due(
    question: Parameters<typeof dueRead.read>[0],
    options: Deadline,
  ): Promise<Part<[entry: string, droppedCount: number]>> {
    return merged(await this.#trees.read(dueRead, question, options));
  }

  async #commitUpTo(version: number, options: Deadline): Promise<Found> {
    const isClosed = version <= this.#config.router.replica.closedVersion;
    const at = isClosed ? version : Math.min(version, await this.present(options));
    return await this.#commitAt(at, options);
  }

  async #commitAt(at: number, options: Deadline): Promise<Found> {
    const parts = await this.#trees.read(commitRead, { at }, options);
    return {
      found: Math.max(...parts.map(({ version }) => version)),
      horizon: Math.max(...parts.map(({ horizon }) => horizon)),
    };
  }
}

type Found = { readonly found: number; readonly horizon: number };

const all: PageBounds = { keyCountMax: Infinity, sizeBytesMax: Infinity };

/** Returns the rows of all trees in the order of keys, as far as all have come. */
function merged<Row extends readonly [string, ...unknown[]]>(
  parts: readonly Part<Row>[],
): Part<Row> {
  const next = parts.flatMap((part) => part.next ?? []).sort().at(0);
  const rows = ([] as Row[]).concat(...parts.map((part) => part.rows))
    .filter((row) => next === undefined || row[0] < next);
  return { rows: rows.sort((left, right) => left[0] < right[0] ? -1 : 1), next };
}
