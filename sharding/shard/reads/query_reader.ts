/**
 * Starts a query: pins its version, and selects the comparison rules that its indexes support.
 *
 * @module
 */
import { type Clock, runSteps } from "../../../storage/env/mod.ts";
import type { KeyRange, QueryOptions, QueryResult } from "../api/database.ts";
import { type Query } from "../documents/language.ts";
import { withoutPositions } from "../documents/positions.ts";
import { queriedValueOf } from "../documents/whole_value.ts";
import { sortedDocument } from "../query/examiner.ts";
import { mapQueryFields } from "../query/query_fields.ts";
import { type Rank, rankInSteps } from "../query/ranking.ts";
import { StepQueue } from "../query/run.ts";
import { type DatabaseContext, dispatch, type ShardReader } from "./dispatcher.ts";
import { queryRead } from "./query.ts";
import { readHolder } from "./range_read.ts";

/** Dependencies of a {@linkcode QueryReader}. */
export interface QueryReaderConfig {
  readonly reader: Pick<ShardReader, "get" | "atVersion">;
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
    return this.#config.reader.atVersion(
      { ...options, range },
      (at, context) => this.#queryAt(range, options, { at, context }),
    );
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
