/**
 * A batch of nothing but acknowledgements, as busy workers send it. It runs as one transaction if it can.
 *
 * @module
 */
import {
  type BatchOperationResult,
  type CommandResult,
  type RequestIdentity,
  ShardError,
} from "../../../node/mod.ts";
import type { Exchange } from "../../../requests/exchange/exchange.ts";
import { acknowledgeTogether, isAcknowledged, recallTogether } from "../../../queues/mod.ts";
import { queueItemCountMax } from "../../../formats/limits.ts";
import { isAcknowledgement } from "./queue_batch.ts";
import { storeOf } from "./queue_store.ts";

type Results = readonly BatchOperationResult[];

/** Returns the keys of a batch that acknowledges several distinct items and does nothing else. */
export function acknowledgedKeysOf(
  given: readonly Parameters<typeof isAcknowledgement>[0][],
): readonly string[] | undefined {
  if (given.length < 2 || given.length > queueItemCountMax || !given.every(isAcknowledgement)) {
    return undefined;
  }
  const keys = new Set(given.map(({ key }) => key));
  return keys.size === given.length ? [...keys] : undefined;
}

/** Returns the results of the batch; undefined if its operations have to run one by one. */
export function runTogether(
  exchange: Exchange,
  keys: readonly string[],
  request: RequestIdentity | undefined,
): Promise<Results | undefined> {
  return resultsOf(exchange, keys, acknowledgeTogether(storeOf(exchange), keys, request));
}

/** Returns the results of operations that ran one by one, unless an earlier attempt has run them together. */
export async function orEarlierResults(
  exchange: Exchange,
  keys: readonly string[],
  { request, results }: {
    readonly request: RequestIdentity | undefined;
    readonly results: Results;
  },
): Promise<Results> {
  const hasDeleted = results.some((one) =>
    one.kind === "write" && one.result.outcome === "committed" && isAcknowledged(one.result)
  );
  // Outside its retry scope, a request that ran as one transaction finds no record of the single operations.
  const hasFailed = results.every((one) =>
    one.kind === "failed" &&
    !(one.error instanceof ShardError && one.error.code === "retry_scope_changed")
  );
  if (request === undefined || hasDeleted || hasFailed) return results;
  return await resultsOf(exchange, keys, recallTogether(storeOf(exchange), keys, request)) ??
    results;
}

async function resultsOf(
  exchange: Exchange,
  keys: readonly string[],
  running: Promise<CommandResult | undefined>,
): Promise<Results | undefined> {
  try {
    const shared = await running;
    const result = shared?.outcome === "committed" ? { ...shared, deletedCount: 1 } : shared;
    return result && keys.map(() => ({ kind: "write", result }));
  } catch (error) {
    if (error instanceof ShardError) return keys.map(() => ({ kind: "failed", error }));
    throw error;
  } finally {
    exchange.touched = { asked: keys.map((key) => ({ op: "delete", key })) };
  }
}
