/**
 * Starts a query: pins its version, and finds where its page begins.
 *
 * @module
 */
import { type Clock, runSteps } from "../../../storage/env/mod.ts";
import type { KeyRange, QueryOptions, QueryResult } from "../api/database.ts";
import { queriedValueOf } from "../documents/whole_value.ts";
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
    const pin = options.snapshot ? undefined : replica.hold(readHolder, { version: at, range });
    try {
      const after = afterKey === undefined
        ? options.after
        : await this.#rankOf(afterKey, { ...options, at });
      const request = { range, options: { ...options, at, after }, steps: this.#steps };
      return await dispatch(queryRead, request, context);
    } finally {
      pin?.release();
    }
  }

  /** Returns the sort position of the previous page's last key. Its sort values may be too long for a cursor. */
  async #rankOf(key: string, { query, at, deadlineMs }: QueryOptions): Promise<Rank> {
    const { reader, clock } = this.#config;
    const { value } = await reader.get(key, { at, deadlineMs });
    const document = value && queriedValueOf(value.bytes, value.contentType);
    return await runSteps(rankInSteps(query.order, key, document), clock);
  }
}
