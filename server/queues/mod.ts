/**
 * The queue engine. It works on a {@linkcode QueueStore}, and knows nothing of HTTP. `docs/internals/queues.md` has the
 * states of a job and the keys that store them.
 *
 * @module
 */
export {
  acknowledgeChanged,
  acknowledgeTogether,
  isAcknowledged,
  planAcknowledgement,
  recallTogether,
} from "./acknowledgement.ts";
export { adopt, isItemId } from "./adoption.ts";
export { buryAround, redrive } from "./dead_letters.ts";
export { type Delivery, extend, giveBack, release } from "./deliveries.ts";
export { oldestAgeMs, peek, QueueDepths } from "./depth.ts";
export {
  clearStaleRecord,
  dueAfter,
  type Enqueued,
  type EnqueuePlan,
  firstSerialOf,
  type NewJob,
  nextDue,
  planEnqueue,
  serialAt,
  serialStride,
  storedJob,
} from "./enqueue.ts";
export { LeaseGrace } from "./grace.ts";
export { findJob, jobIdOf, type JobState, stateOf } from "./jobs.ts";
export { QueueLine, type Taker } from "./line.ts";
export { releaseLost } from "./lost_takes.ts";
export { readWithOwner, requireLocal } from "./ownership.ts";
export {
  findRoles,
  type FoundRoles,
  type RoleOptions,
  unmarkedWritesIn,
  unmarkedWritesOf,
} from "./item_roles.ts";
export { cancel, type Cancellation, isCancellable, purge } from "./removal.ts";
export { hasRerun } from "./reruns.ts";
export { findQueues, queueOf } from "./search.ts";
export { anchorOf, type Committed, type QueueStore, type Transaction } from "./store.ts";
export { itemsOf, presentVersion } from "./time.ts";
export { runWithJobs } from "./transaction.ts";
