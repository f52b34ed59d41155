/**
 * Starts a query: pins its version, and selects the comparison rules that all members and indexes support.
 *
 * @module
 */
import { type Clock, runSteps } from "../../../storage/env/mod.ts";
import { hasExactIndexes } from "../../../storage/mod.ts";
import type { KeyRange, QueryOptions, QueryResult } from "../api/database.ts";
import type { ClusterFeatures } from "../api/features.ts";
import { type Query, roundedCondition } from "../documents/language.ts";
import { withoutPositions } from "../documents/positions.ts";
import { queriedValueOf } from "../documents/whole_value.ts";
import { ShardError } from "../model/errors.ts";
import { sortedDocument } from "../query/examiner.ts";
import { mapQueryFields, queryHasPositions, queryHasWholeValue } from "../query/query_fields.ts";
import { type Rank, rankInSteps } from "../query/ranking.ts";
import { StepQueue } from "../query/run.ts";
import { type DatabaseContext, dispatch, type ShardReader } from "./dispatcher.ts";
import { queryRead } from "./query.ts";
import { readHolder } from "./range_read.ts";

/** Dependencies of a {@linkcode QueryReader}. */
export interface QueryReaderConfig {
  readonly reader: Pick<ShardReader, "get" | "atVersion">;
  readonly features: ClusterFeatures;
  readonly clock: Clock;
}

/** Runs the queries of one database. */
export class QueryReader {
  readonly #config: QueryReaderConfig;
  readonly #steps: StepQueue;

  constructor(config: QueryReaderConfig) {
    this.#config = config;
    this.#steps = new StepQueue(config.clock);
  }

  /** See `Database.query`. */
  query(range: KeyRange, options: QueryOptions): Promise<QueryResult> {
    const { reader, features } = this.#config;
    const refusal = this.#upgradeRefusal(options.query);
    if (refusal !== undefined) return Promise.reject(new ShardError("upgrading", refusal));
    if (queryHasPositions(options.query) && features.olderMember("arrayPaths") !== undefined) {
      return this.#queryWithoutPositions(range, options);
    }
    return reader.atVersion(
      { ...options, range },
      (at, context) => this.#queryAt(range, options, { at, context }),
    );
  }

  /** Returns the reason if an older member could not evaluate a query. */
  #upgradeRefusal(query: Query): string | undefined {
    const { features } = this.#config;
    const refusal = query.totals === undefined ? undefined : features.refusal("totals");
    if (refusal !== undefined) return refusal;
    const older = queryHasWholeValue(query) ? features.olderMember("wholeValues") : undefined;
    if (older === undefined) return undefined;
    return `Cannot use the path . in a query: ${older} runs an older version; upgrade it first`;
  }

  async #queryAt(
    range: KeyRange,
    options: QueryOptions,
    { at, context }: { readonly at: number; readonly context: DatabaseContext },
  ): Promise<QueryResult> {
    const { replica } = context;
    const { afterKey } = options;
    const run = async (query: Query): Promise<QueryResult> => {
      const after = afterKey === undefined
        ? undefined
        : await this.#rankOf(afterKey, { ...options, query, at });
      const request = { range, options: { ...options, query, at, after }, steps: this.#steps };
      return await dispatch(queryRead, request, context);
    };
    const pin = options.snapshot ? undefined : replica.hold(readHolder, { version: at, range });
    try {
      const { query } = options;
      // Older members round numbers, so all members do until the upgrade is complete.
      const isLegacy = this.#config.features.olderMember("exactJson") !== undefined &&
        !hasExactIndexes(replica.horizons.catalog);
      if (isLegacy) return await run({ ...query, where: query.where.map(roundedCondition) });
      const found = await run({ ...query, rules: "exact" });
      if (!found.needsLegacyIndex) return found;
      // The query needs an index that an older release has built, and must follow the rules of that index.
      if (found.needsNamesOnly) return await this.#queryWithoutPositions(range, options);
      return { ...await run({ ...query, rules: "transitional" }), isTransitional: true };
    } finally {
      pin?.release();
    }
  }

  /** Treats the numbers in paths only as field names, and not as array positions, as older releases do. */
  async #queryWithoutPositions(range: KeyRange, options: QueryOptions): Promise<QueryResult> {
    const query = mapQueryFields(options.query, withoutPositions);
    return { ...await this.query(range, { ...options, query }), ignoresPositions: true };
  }

  /** Returns the sort position of the previous page's last key. Its sort values may be too long for a cursor. */
  async #rankOf(key: string, { query, at, deadlineMs }: QueryOptions): Promise<Rank> {
    const { reader, clock } = this.#config;
    const { value } = await reader.get(key, { at, deadlineMs });
    const document = value && queriedValueOf(value.bytes, value.contentType);
    return await runSteps(rankInSteps(query.order, key, sortedDocument(query, document)), clock);
  }
}
