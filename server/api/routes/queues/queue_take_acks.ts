/**
 * The acknowledgements that a take carries. Each succeeds or fails by itself, as in a batch.
 *
 * @module
 */
import type { Exchange } from "../../../requests/exchange/exchange.ts";
import { type CommandResult, ShardError } from "../../../node/mod.ts";
import {
  acknowledgeChanged,
  acknowledgeTogether,
  type Delivery,
  giveBack,
  isAcknowledged,
  type QueueStore,
} from "../../../queues/mod.ts";
import { isFailure } from "../../../telemetry/request_log.ts";
import { type ProblemBody, problemOf, RequestError } from "../../../formats/errors.ts";
import type { Field } from "../../../formats/fields.ts";
import { parseDeliveryId } from "../../../queues/formats/queue_item.ts";
import { described, listSchema, objectSchema, problem } from "../../../formats/schemas.ts";
import { isOutOfSpace } from "./queue_enqueue.ts";
import type { QueueReclaimer } from "./queue_reclaimer.ts";
import { reserveValues } from "../../../requests/exchange/measured_reads.ts";

type AckResult = { readonly status: 200; readonly deleted: boolean } | ProblemBody;

/** A take with `ack`. */
export interface AcknowledgingTake {
  readonly store: QueueStore;
  readonly reclaimer: QueueReclaimer;
  readonly prefix: string;
  readonly ids: readonly string[];
  readonly isLongPoll: boolean;
  take(): Promise<readonly Delivery[]>;
}

/** Keeps the request line within the 4 kB that common proxies accept. */
const ackCountMax = 100;
/** A job that is due this soon could be redelivered by the very take that acknowledges it. */
const expiryMarginMicros = 5_000_000;

/** The parameter `ack`. */
export const ackIds: Field<readonly string[]> = {
  rule:
    `up to ${ackCountMax} different ids, each from a job's last take or extension, not its jobId`,
  schema: { type: "array", items: { type: "string" }, maxItems: ackCountMax },
  isRepeated: true,
  parse(given) {
    const texts = [given].flat().map(String);
    const ids = texts.flatMap((text) => text.split(","));
    const isValid = ids.length <= ackCountMax && new Set(ids).size === ids.length &&
      ids.every(parseDeliveryId);
    return isValid ? ids : undefined;
  },
};

/** Schema of the results. */
export const ackResults = listSchema({
  anyOf: [
    objectSchema("AckResult", {
      status: { const: 200 },
      deleted: described("boolean", "False if the delivery had already ended"),
    }),
    problem,
  ],
});

/** Acknowledges and takes; if possible at the same time, so that both share a sync of the log. */
export async function acknowledgeAndTake(
  exchange: Exchange,
  request: AcknowledgingTake,
): Promise<{ readonly acks: readonly AckResult[]; readonly items: readonly Delivery[] }> {
  const { store, prefix, ids, isLongPoll, take } = request;
  const { signal } = exchange.request;
  const soon = store.database.versionNow + expiryMarginMicros;
  const isSequential = isLongPoll || ids.some((id) => (parseDeliveryId(id)?.due ?? 0) < soon);
  await reserveValues(exchange, { examined: ids.map((id) => prefix + id) });
  // The take may have to wait for this memory.
  const acknowledging = acknowledgeAll(exchange, request)
    .finally(() => exchange.resources.memory.work.resize(0));
  const taking = isSequential
    ? acknowledging.then((acks) => acks.every(isSuccess) ? take() : [])
    : take();
  const [acks, [taken]] = await Promise.all([acknowledging, Promise.allSettled([taking])]);
  if (taken.status === "fulfilled") {
    if (!signal.aborted) return { acks, items: taken.value };
    await giveBack(store, prefix, taken.value);
    return { acks, items: [] };
  }
  // A refusal would claim that nothing was applied. The next take reports it.
  const { code, retryable } = problemOf(taken.reason).problem;
  const isRefused = isOutOfSpace(taken.reason) || retryable || code === "cancelled";
  if (isRefused && acks.some(mayBeApplied)) return { acks, items: [] };
  throw taken.reason;
}

function isSuccess({ status }: AckResult): boolean {
  return status === 200;
}

function mayBeApplied(result: AckResult): boolean {
  return !("code" in result) || result.code === "outcome_unknown";
}

async function acknowledgeAll(
  exchange: Exchange,
  { store, reclaimer, prefix, ids }: AcknowledgingTake,
): Promise<AckResult[]> {
  const keys = ids.map((id) => prefix + id);
  const results = new Map<string, AckResult>();
  const note = (key: string, result: CommandResult, isShared: boolean): void => {
    if (result.outcome !== "committed") throw store.errorOf(result, key);
    exchange.wroteKey(result.version, key);
    results.set(key, { status: 200, deleted: isShared || isAcknowledged(result) });
  };
  const failing = (group: readonly string[]) => (error: unknown): void => {
    if (!(error instanceof ShardError || error instanceof RequestError)) throw error;
    const { problem } = problemOf(error);
    for (const key of group) {
      results.set(key, problem);
      if (isFailure(problem.status)) (exchange.failedOperations ??= []).push(problem);
    }
  };
  const runOne = async (key: string): Promise<void> => {
    const result = await reclaimer.observe(prefix, acknowledgeChanged(store, key), () => false);
    note(key, result, false);
  };
  const runGroup = async (group: readonly string[]): Promise<void> => {
    const shared = group.length > 1 && await acknowledgeTogether(store, group, undefined);
    if (shared) group.forEach((key) => note(key, shared, true));
    else await Promise.all(group.map((key) => runOne(key).catch(failing([key]))));
  };
  const groups = Map.groupBy(keys, (key) => store.shardMap.shardOf(key)).values();
  await Promise.all(groups.map((group) => runGroup(group).catch(failing(group))));
  return keys.map((key) => results.get(key) as AckResult);
}
