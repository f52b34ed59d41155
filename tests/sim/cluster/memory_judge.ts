/**
 * Checks at the end of a run that requests which wait for memory get their turn, and that all resources are returned.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import type { Scheduler } from "../time/scheduler.ts";
import { readingTransaction, statusOf } from "./faults/overload_faults.ts";
import type { SimMember } from "./sim_member.ts";
import { judgeLeaks } from "../checkers/leak_judge.ts";

/** Outlasts the requests that clients have abandoned. */
const returnedMsMax = 70_000;

/** Throws unless a cluster without clients and faults passes. */
export async function judgeMemory(
  members: readonly SimMember[],
  scheduler: Scheduler,
): Promise<void> {
  const limited = members.filter(({ world }) => Number.isFinite(world.common.memoryLimitBytes));
  const reads = limited.flatMap((member) =>
    [1, 2, 3].map(() => statusOf(member, "/v1/txn", readingTransaction([], "60s")))
  );
  const startMs = scheduler.nowMs;
  const statuses = await scheduler.until(Promise.all(reads), returnedMsMax);
  // Injected refusals come at once.
  ok(
    !statuses.includes(429) || scheduler.nowMs < startMs + 50_000,
    "A request never got its memory",
  );
  await scheduler.until(judgeLeaks(members, scheduler));
}
