/**
 * Reads of placed shards: each holder reads its own tree, and this node puts the answers together.
 *
 * | read                   | goes to                                                                     |
 * | ---------------------- | --------------------------------------------------------------------------- |
 * | one key, its history   | one holder, which also chooses the version: one hop at most                 |
 * | several keys, a count  | a holder of each shard at once                                              |
 * | a page of a list       | the same, for a share of the page each; more of a shard whose keys run out  |
 * | a query                | the same, step by step: each holder tries the conditions on its own entries |
 *
 * If one holder fails, or the shards change, the read begins again at the same version.
 *
 * @module
 */
import { PeerCallError } from "../../consensus/mod.ts";
import type { Clock } from "../../storage/env/mod.ts";
import { type Catalog, emptyCatalog } from "../../storage/mod.ts";
import { ShardError } from "../shard/model/errors.ts";
import type {
  GetResult,
  HistoryOptions,
  KeyHistory,
  KeyRange,
  QueryResult,
  ReadOptions,
  ScanOptions,
  ScanResult,
  StoredEntry,
} from "../shard/api/database.ts";
import type { DistantReads, ValuesQuestion } from "../shard/database_local.ts";
import { joinedCatalog } from "../shard/model/declarations.ts";
import { resharding } from "../shard/model/failures.ts";
import type { GroupCalls } from "../shard/rpc/group_calls.ts";
import { spanOf, type StoredSpan } from "../shard/maintenance/claim_check.ts";
import { treeKeyOf } from "../shard/model/key_codec.ts";
import {
  type ConflictPage,
  type ConflictQuestion,
  joinedPages,
} from "../shard/conflicts/conflicts.ts";
import { runQuery, StepQueue, type VersionedQuery } from "../shard/query/run.ts";
import type { QueryStep, StepResult } from "../shard/query/step.ts";
import type { StoreValue } from "../shard/model/replica_store.ts";
import type { HolderKind } from "./holder_calls.ts";
import { type PlacedShard, reachHere } from "./placed_shard.ts";

/** Dependencies of {@linkcode PlacedReads}. */
export interface PlacedReadsConfig {
  readonly calls: Pick<GroupCalls, "retry">;
  readonly clock: Clock;
  shardOf(key: string): PlacedShard;
  /** Returns the shards that may have keys of a range. */
  shardsOf(range: KeyRange): readonly PlacedShard[];
}

type Asked<Options> = Omit<Options, "deadlineMs" | "snapshot">;
type AtVersion = { readonly at: number; readonly deadlineMs: number };

const getKind: HolderKind<Asked<ReadOptions> & { readonly key: string }, GetResult> = {
  name: "get",
  answer: ({ key, ...options }, { shard, deadlineMs }) =>
    shard.reads.get(key, { ...options, deadlineMs }),
};

const historyKind: HolderKind<Asked<HistoryOptions> & { readonly key: string }, KeyHistory> = {
  name: "history",
  answer: ({ key, ...options }, { shard, deadlineMs }) =>
    shard.reads.history(key, { ...options, deadlineMs }),
};

const remembersKind: HolderKind<{ readonly key: string; readonly id: Uint8Array }, boolean> = {
  name: "remembers",
  answer: ({ key, id }, { shard, deadlineMs }) => shard.reads.remembers(key, { id, deadlineMs }),
};

const scanKind: HolderKind<Asked<ScanOptions> & { readonly range: KeyRange }, ScanResult> = {
  name: "scan",
  answer: ({ range, ...options }, { shard, deadlineMs, onStep }) =>
    shard.reads.scan(range, { ...options, deadlineMs, onStep }),
};

const countKind: HolderKind<{ readonly range: KeyRange; readonly at: number }, number> = {
  name: "count",
  answer: async ({ range, at }, { shard, deadlineMs, onStep }) =>
    (await shard.reads.count(range, { at, deadlineMs, onStep })).count,
};

const conflictsKind: HolderKind<ConflictQuestion & { readonly at: number }, ConflictPage> = {
  name: "conflicts",
  answer: (question, { shard, deadlineMs }) =>
    shard.reads.conflicts(question, { at: question.at, deadlineMs }),
};

const catalogKind: HolderKind<{ readonly at: number }, Catalog> = {
  name: "catalog",
  async answer({ at }, { shard, deadlineMs }) {
    await reachHere(shard, at, { deadlineMs });
    return shard.replica.catalog;
  },
};

const spanKind: HolderKind<{ readonly treeKey: string; readonly at: number }, StoredSpan> = {
  name: "span",
  async answer({ treeKey, at }, { shard, deadlineMs }) {
    await reachHere(shard, at, { deadlineMs });
    return spanOf(shard.replica, treeKey);
  },
};

const noBytes = new Uint8Array(0);

const valuesKind: HolderKind<ValuesQuestion, readonly (StoreValue | undefined)[]> = {
  name: "values",
  async answer({ keys, at, sizeBytesMax, keysOnly }, { shard, deadlineMs }) {
    await reachHere(shard, at, { deadlineMs });
    const values: (StoreValue | undefined)[] = [];
    let sizeBytes = 0;
    for (const key of keys) {
      let found: StoreValue | undefined;
      try {
        found = sizeBytes > sizeBytesMax ? undefined : shard.engine.get(treeKeyOf(key), at);
      } catch {
        // This meets the same failure, and has its cause mended.
        await shard.reads.get(key, { at, deadlineMs });
        await reachHere(shard, at, { deadlineMs });
        found = shard.engine.get(treeKeyOf(key), at);
      }
      const bytes = keysOnly === true ? noBytes : found?.bytes ?? noBytes;
      sizeBytes += bytes.length;
      values.push(found && { version: found.version, bytes });
    }
    return values;
  },
};

/** The calls that holders answer for reads. */
export const readKinds: readonly HolderKind<never, unknown>[] = [
  getKind,
  historyKind,
  remembersKind,
  scanKind,
  countKind,
  valuesKind,
  catalogKind,
  spanKind,
  conflictsKind,
];

/** Each shard is asked for so much more than its share of a page: then few are asked again. */
const shareFactor = 1.25;
const spareCount = 8;

/** The entries of one shard for a page. */
interface Lane {
  readonly shard: PlacedShard;
  entries: readonly StoredEntry[];
  place: number;
  hasMore: boolean;
}

/** {@linkcode DistantReads} over placed shards. */
export class PlacedReads implements DistantReads {
  /** The call for a step of a query. The steps on all shards of this node share one queue. */
  readonly queryKind: HolderKind<QueryStep, StepResult>;
  readonly #config: PlacedReadsConfig;

  constructor(config: PlacedReadsConfig) {
    this.#config = config;
    const steps = new StepQueue(config.clock);
    this.queryKind = {
      name: "query",
      async answer(step, { shard, deadlineMs }) {
        // Not in its turn: a shard without a leader would keep the others waiting.
        await shard.reads.reach(step.at, { deadlineMs });
        return await steps.run(deadlineMs, () => {
          // It may have left this node meanwhile.
          if (!shard.replica.isServing) throw resharding();
          return shard.reads.queryStep(step, { deadlineMs });
        });
      },
    };
  }

  get(key: string, { at, freshness, deadlineMs }: ReadOptions): Promise<GetResult> {
    const options = { freshness, deadlineMs };
    return this.#retry(
      options,
      () => this.#config.shardOf(key).ask(getKind, { key, at, freshness }, options),
    );
  }

  getNow(key: string): GetResult | undefined {
    return this.#config.shardOf(key).local?.reads.getNow(key);
  }

  history(key: string, options: HistoryOptions): Promise<KeyHistory> {
    const { freshness, limit, before, withoutValues } = options;
    const question = { key, freshness, limit, before, withoutValues };
    return this.#retry(
      options,
      () => this.#config.shardOf(key).ask(historyKind, question, options),
    );
  }

  remembers(
    key: string,
    { id, deadlineMs }: { readonly id: Uint8Array; readonly deadlineMs: number },
  ): Promise<boolean> {
    const ask = () => this.#config.shardOf(key).ask(remembersKind, { key, id }, { deadlineMs });
    return this.#retry({ deadlineMs }, ask);
  }

  values(
    question: ValuesQuestion,
    options: { readonly deadlineMs: number },
  ): Promise<ReadonlyMap<string, StoreValue | undefined>> {
    const { deadlineMs } = options;
    return this.#retry(options, async () => {
      const byShard = Map.groupBy(question.keys, (key) => this.#config.shardOf(key));
      const found = await Promise.all([...byShard].map(async ([shard, keys]) => {
        const values = await shard.ask(valuesKind, { ...question, keys }, { deadlineMs });
        return keys.map((key, place) => [key, values[place]] as const);
      }));
      // A key that comes twice may be left out the second time.
      return new Map(found.flat().reverse());
    });
  }

  count(range: KeyRange, { at, deadlineMs, onStep }: ReadOptions & AtVersion): Promise<number> {
    return this.#retry({ deadlineMs }, async () => {
      const counts = await Promise.all(
        this.#config.shardsOf(range).map((shard) =>
          shard.ask(countKind, { range, at }, { deadlineMs, onStep })
        ),
      );
      return counts.reduce((sum, count) => sum + count, 0);
    });
  }

  scan(
    range: KeyRange,
    options: ScanOptions & AtVersion & { readonly sizeBytesMax: number },
  ): Promise<ScanResult> {
    return this.#retry(options, () => this.#page(range, options));
  }

  query(range: KeyRange, options: VersionedQuery): Promise<QueryResult> {
    const { deadlineMs } = options;
    const { clock } = this.#config;
    return this.#retry(options, () => {
      const lanes = this.#config.shardsOf(range).map((shard) => (step: QueryStep) =>
        shard.ask(this.queryKind, step, { deadlineMs }).catch(refuseOlderHolder)
      );
      return runQuery(range, options, { lanes, clock });
    });
  }

  catalog({ at, deadlineMs }: AtVersion): Promise<Catalog> {
    return this.#retry({ deadlineMs }, async () => {
      const asked = this.#config.shardsOf({}).map((shard) =>
        shard.ask(catalogKind, { at }, { deadlineMs }).catch((error) => {
          // Nothing is declared while an older program is a member.
          if (isUnknownCall(error)) return emptyCatalog;
          throw error;
        })
      );
      return joinedCatalog(await Promise.all(asked)) ?? emptyCatalog;
    });
  }

  conflicts(question: ConflictQuestion, { at, deadlineMs }: AtVersion): Promise<ConflictPage> {
    return this.#retry({ deadlineMs }, async () => {
      const shards = this.#config.shardsOf(question.range);
      const asked = { ...question, at, sizeBytesMax: question.sizeBytesMax / shards.length };
      const pages = await Promise.all(
        shards.map((shard) =>
          shard.ask(conflictsKind, asked, { deadlineMs }).catch(refuseOlderHolder)
        ),
      );
      return { ...joinedPages(pages, question.limit), version: at };
    });
  }

  /** Returns the span of a key or a claim, through `at` at least. */
  span(treeKey: string, { at, deadlineMs }: AtVersion): Promise<StoredSpan> {
    const ask = () =>
      this.#config.shardOf(treeKey.slice(1)).ask(spanKind, { treeKey, at }, { deadlineMs });
    return this.#retry({ deadlineMs }, ask);
  }

  async #page(
    range: KeyRange,
    options: ScanOptions & AtVersion & { readonly sizeBytesMax: number },
  ): Promise<ScanResult> {
    const { at, limit, sizeBytesMax, reverse, keysOnly, deadlineMs, onStep } = options;
    const shards = this.#config.shardsOf(range);
    const share = (all: number) => Math.min(all, Math.ceil(shareFactor * all / shards.length));
    const asked = {
      at,
      reverse,
      keysOnly,
      limit: Math.min(limit, share(limit) + spareCount),
      sizeBytesMax: share(sizeBytesMax),
    };
    const fill = async (lane: Lane, rest: KeyRange) => {
      const part = await lane.shard.ask(scanKind, { ...asked, range: rest }, {
        deadlineMs,
        onStep,
      });
      return Object.assign(lane, { entries: part.entries, place: 0, hasMore: part.hasMore });
    };
    const lanes = await Promise.all(
      shards.map((shard) => fill({ shard, entries: [], place: 0, hasMore: false }, range)),
    );
    if (lanes.length === 1) {
      return { entries: lanes[0].entries, hasMore: lanes[0].hasMore, version: at };
    }
    const entries: StoredEntry[] = [];
    let sizeBytes = 0;
    for (let lane = firstOf(lanes, reverse); lane !== undefined; lane = firstOf(lanes, reverse)) {
      const entry = lane.entries[lane.place++];
      sizeBytes += entry.key.length + entry.bytes.length;
      const isFull = entries.length === limit || (sizeBytes > sizeBytesMax && entries.length > 0);
      if (isFull) return { entries, hasMore: true, version: at };
      entries.push(entry);
      if (lane.place < lane.entries.length || !lane.hasMore) continue;
      if (entries.length === limit) return { entries, hasMore: true, version: at };
      const rest = reverse === true ? { end: entry.key } : { start: `${entry.key}\0` };
      await fill(lane, { ...range, ...rest });
    }
    return { entries, hasMore: false, version: at };
  }

  #retry<Answer>(
    { deadlineMs }: { readonly deadlineMs: number },
    attempt: () => Promise<Answer>,
  ): Promise<Answer> {
    return this.#config.calls.retry(attempt, { deadlineMs, effect: "read" });
  }
}

/** An older program does not know the call. So it cannot answer without the conditions. */
export function refuseOlderHolder(error: unknown): never {
  if (!isUnknownCall(error)) throw error;
  const message = "Cannot answer: a node that holds a shard runs an older version; " +
    "upgrade it first";
  throw new ShardError("upgrading", message);
}

function isUnknownCall(error: unknown): boolean {
  return error instanceof PeerCallError && error.code === "not_implemented";
}

/** Returns the lane whose next key comes first; undefined if all are at their ends. */
function firstOf(lanes: readonly Lane[], isReverse = false): Lane | undefined {
  let first: Lane | undefined;
  let firstKey = "";
  for (const lane of lanes) {
    if (lane.place === lane.entries.length) continue;
    const { key } = lane.entries[lane.place];
    if (first !== undefined && (isReverse ? key < firstKey : key > firstKey)) continue;
    [first, firstKey] = [lane, key];
  }
  return first;
}
