/**
 * All that the batch route does for queues: one step before its database call, and one after it.
 *
 * @module
 */
import type {
  BatchOperation,
  BatchOperationResult,
  Command,
  ItemRoles,
  RequestIdentity,
} from "../../../node/mod.ts";
import type { Exchange } from "../../../requests/exchange/exchange.ts";
import { isItemKey } from "../../../queues/formats/queue_item.ts";
import { type Asked, type BatchPart, type Given, isOperation } from "../keys/batch_items.ts";
import {
  isOfQueue,
  planQueueOperations,
  refusingUnplanned,
  refusingUnread,
  rolesOfBatch,
  settleQueueResults,
} from "./queue_batch.ts";
import { acknowledgedKeysOf, orEarlierResults, runTogether } from "./queue_batch_acks.ts";
import { isEnqueue } from "./queue_enqueue.ts";
import { isItemEdit, refusingJobEdits } from "./queue_links.ts";

type Results = readonly BatchOperationResult[];
type Refusal = (command: Command) => Error | undefined;

/** The queue work of a batch that has yet to run. */
export interface QueuePlan {
  /** The batch's items, with enqueues and acknowledgements turned into operations of the database. */
  readonly asked: Asked;
  /** The `roles` option of the database call. */
  readonly roles: ItemRoles | undefined;
  /** Returns the `refusalOf` option of the database call. It includes the quotas. */
  refusalFor(operations: readonly BatchOperation[]): Refusal | undefined;
  /** Returns `asked` for some of the items under another request identity, as `legacy_numbering.ts` needs it. */
  replan(request: RequestIdentity, some: readonly Given[]): Promise<Asked> | Asked;
  /** The step after the database call: completes what the call has left open, and returns the final results. */
  settle(part: BatchPart, results: Results): Promise<Results>;
}

/** A batch of nothing but acknowledgements, which has run as one transaction. */
export interface AcknowledgedBatch {
  readonly results: Results;
}

/** Tells whether an item enqueues a job, or writes a key that may hold one. Its batch needs a plan. */
export function needsQueuePlan(item: Given): boolean {
  if (!isOperation(item) || item.op === "get") return false;
  return isEnqueue(item) || isItemKey(item.key) || isItemEdit(item);
}

/** The step before the database call. */
export async function planQueueWork(
  exchange: Exchange,
  given: readonly Given[],
  request: RequestIdentity | undefined,
): Promise<QueuePlan | AcknowledgedBatch> {
  const ackedKeys = acknowledgedKeysOf(given);
  const together = ackedKeys && await runTogether(exchange, ackedKeys, request);
  if (together !== undefined) return { results: together };

  // Enqueues and acknowledgements become transactions.
  const hasCommands = given.some(isOfQueue);
  const asked = hasCommands ? await planQueueOperations(exchange, given, request) : given as Asked;
  // Other writes must not edit the job of another site, and need a role for their value.
  const operations = asked.filter(isOperation);
  const editRefusal = await refusingJobEdits(exchange, operations);
  const found = await rolesOfBatch(exchange, operations);

  return {
    asked,
    roles: found?.roles,
    refusalFor: (some) =>
      refusingUnplanned(some, refusingUnread(found, editRefusal ?? exchange.quotas.refusalOf)),
    replan: (other, some) => hasCommands ? planQueueOperations(exchange, some, other) : asked,
    async settle(part, unsettled) {
      const results = await settleQueueResults(exchange, part, unsettled);
      // A batch of acknowledgements has no refused item and no payload, so it always runs as one part.
      return ackedKeys
        ? await orEarlierResults(exchange, ackedKeys, { request, results })
        : results;
    },
  };
}
