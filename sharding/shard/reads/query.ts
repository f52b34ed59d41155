/**
 * Runs a query in steps. Each replica evaluates the conditions on its own entries.
 *
 * @module
 */
import type { Clock } from "../../../storage/env/mod.ts";
import type { KeyRange, QueryResult } from "../api/database.ts";
import { resharding } from "../model/failures.ts";
import { runQuery, StepQueue, type Suspend, type VersionedQuery } from "../query/run.ts";
import {
  askForStep,
  receivedStep,
  type SentResult,
  sentResult,
  type SentStep,
} from "../query/sent_steps.ts";
import { walkStep } from "../query/step.ts";
import type { QueryStep, StepResult } from "../query/step_messages.ts";
import { waitForDisk } from "./cold_reads.ts";
import {
  dispatch,
  isPlaced,
  type ReadContext,
  type ShardCall,
  type ShardRead,
} from "./dispatcher.ts";
import { walkOf } from "./range_read.ts";
import { withRemoteTimeout } from "./remote_timeout.ts";

/** A query at a version that the caller has pinned. */
export interface QueryRequest {
  readonly range: KeyRange;
  readonly options: VersionedQuery;
  /** The queue for local steps. */
  readonly steps: StepQueue;
}

/** Runs a query. Its call is the executor's `queryCall`. */
export const queryRead: Omit<ShardRead<QueryRequest, QueryResult>, "call"> = {
  read(request, context) {
    const { range, options, steps } = request;
    const { clock, deadlineMs, placed } = context;
    const isUnordered = options.limit === 0 && options.isSample !== true;
    const lane = (step: QueryStep) =>
      steps.run(deadlineMs, (suspend) => readStep(step, context, { suspend, isUnordered }));
    return runQuery(range, options, { lanes: [lane], clock }).catch((error) =>
      // The shards may have been placed between two steps.
      isPlaced(placed) ? dispatch(queryRead, request, context) : Promise.reject(error)
    );
  },
  gather({ range, options }, placed, { clock, deadlineMs }) {
    const lanes = placed.shardsOf(range).map((shard) => (step: QueryStep) =>
      askForStep(step, (sent) => shard.ask(placed.queryCall, sent, { deadlineMs }))
    );
    return withRemoteTimeout(runQuery(range, options, { lanes, clock }), { clock, deadlineMs });
  },
};

/** Creates the call for query steps, with one queue for all shards that it serves. */
export function createQueryCall(clock: Clock): ShardCall<SentStep, SentResult> {
  const steps = new StepQueue(clock);
  return {
    name: "query",
    returnsValues: true,
    async answer(sent, { shard, deadlineMs }) {
      const step = receivedStep(sent);
      // Outside the queue: a shard without a leader would keep the others waiting.
      await shard.reads.reach(step.at, { deadlineMs });
      const result = await steps.run(deadlineMs, (suspend) => {
        // It may have left this node meanwhile.
        if (!shard.replica.isServing) throw resharding();
        return shard.reads.atVersion(
          { at: step.at, deadlineMs },
          (_, context) => readStep(step, context, { suspend }),
        );
      });
      return sentResult(result, sent);
    },
  };
}

function readStep(
  step: QueryStep,
  context: ReadContext,
  { suspend, isUnordered }: { readonly suspend: Suspend; readonly isUnordered?: boolean },
): Promise<StepResult> {
  const { replica, clock, deadlineMs, placed } = context;
  if (isPlaced(placed)) throw resharding();
  const { hold } = walkOf(step, context);
  const limitWait = (wait: Promise<unknown>) => suspend(waitForDisk(wait, context));
  return walkStep({ replica, clock, deadlineMs, hold, limitWait, isUnordered }, step);
}
