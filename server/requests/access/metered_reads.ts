/**
 * Counts the entries that the range reads of a request examine, and stops those of a cancelled request.
 *
 * @module
 */
import type { AppDatabase } from "../context/context.ts";
import type { Database, QueryOptions } from "../../node/mod.ts";
import { isWasteful, type WastefulQuery } from "../../telemetry/request_usage.ts";
import type { RequestView } from "./request_view.ts";

/** The reads of a database that take a range. */
export type RangeReads =
  & Pick<AppDatabase, "scan" | "count" | "query" | "watch">
  & Pick<Database, "read">;

/** Returns reads that add to the usage of a request. They check no permission. */
export function meteredReads(request: RequestView): RangeReads {
  const { context, usage } = request;
  const { clock } = context;
  const database = context.database as Omit<AppDatabase, "read"> & RangeReads;
  async function timed<Options extends Pick<QueryOptions, "onStep">, Found>(
    options: Options,
    read: (options: Options) => Promise<Found>,
    asked?: WastefulQuery,
  ): Promise<Found> {
    request.checkInterrupted();
    const startMs = clock.monotonicMs();
    let stepCount = 0;
    const onStep = (sizeBytes: number): void => {
      stepCount++;
      request.checkInterrupted();
      options.onStep?.(sizeBytes);
    };
    try {
      return await read({ ...options, onStep });
    } catch (error) {
      // Even the smallest read may have one step.
      if (stepCount > 1) {
        usage.wasteful ??= asked;
        usage.interrupted(stepCount);
      }
      throw error;
    } finally {
      usage.readMs += clock.monotonicMs() - startMs;
    }
  }
  return {
    async scan(range, options) {
      const page = await timed(options, (given) => database.scan(range, given));
      usage.scanned(page.entries.length);
      return page;
    },
    async count(range, options) {
      const result = await timed(options, (given) => database.count(range, given));
      usage.scanned(result.count);
      return result;
    },
    async query(range, options) {
      // Any later query of the request only explains the first, or continues it.
      const isFirst = !usage.hasQueried;
      usage.hasQueried = true;
      const asked = isFirst ? { query: options.query, range, index: options.index } : undefined;
      const found = await timed(options, (given) => database.query(range, given), asked);
      if (isWasteful(found)) usage.wasteful ??= asked;
      usage.scanned(found.examinedCount, found.examinedBytes);
      return found;
    },
    read(name, asked, options) {
      const onStep = (sizeBytes: number): void => {
        request.checkInterrupted();
        options.onStep?.(sizeBytes);
      };
      return database.read(name, asked, { ...options, onStep });
    },
    watch: (asked) => database.watch(asked),
  };
}
