/**
 * A queue that several tenants share. One of them is over its quota, and one job can never succeed.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import type { Client } from "../../../client/mod.ts";
import type { Clock } from "../../../storage/env/mod.ts";
import type { Operator } from "./operator.ts";

const refusedJobCount = 8;
/** The longest time from an enqueue to the result, for the other tenant. */
const delayMsMax = 2_000;

/** Checks that the poison job dies, that the refused jobs wait without using attempts, and that the others are on time. */
export async function serveTenants(
  db: Client,
  { operator, clock }: { readonly operator: Operator; readonly clock: Clock },
): Promise<void> {
  const queue = db.queue<{ tenant: string; addedAt: number }>("reports", { attempts: 2 });
  const add = (tenant: string, jobId?: string) =>
    queue.add({ tenant, addedAt: clock.monotonicMs() }, { jobId });
  const runCounts: Record<string, number> = { full: 0, poison: 0, other: 0 };
  const delaysMs: number[] = [];
  await using _worker = queue.work(async (job) => {
    const { tenant, addedAt } = job.value;
    runCounts[tenant]++;
    await db.transaction(async (tx) => {
      if (tenant === "poison") await clock.sleep(2_500);
      tx.set(`tenant/${tenant}/${job.jobId}`, job.tries).ack(job);
    }, { timeout: "2s" });
    if (tenant === "other") delaysMs.push(clock.monotonicMs() - addedAt);
  }, { concurrency: 2, onError() {} });

  await operator.withQuota("tenant/full/", async () => {
    const isFull = (at: number) =>
      db.set(`tenant/full/x${at}`, "x".repeat(2_000)).then(
        () => false,
        ({ code }) => code === "quota_exceeded",
      );
    for (let at = 0; !await isFull(at); at++) await clock.sleep(1_000).then(() => ok(at < 60));
    await Promise.all([
      add("poison", "poison"),
      ...Array.from({ length: refusedJobCount }, () => add("full")),
    ]);
    for (let count = 0; count < 10; count++) await add("other").then(() => clock.sleep(delayMsMax));
    ok(delaysMs.length === 10 && Math.max(...delaysMs) <= delayMsMax, `jobs are late: ${delaysMs}`);
    const runsPerJob = runCounts.full / refusedJobCount;
    ok(runsPerJob > 2 && runsPerJob <= 8, `refused jobs ran ${runsPerJob} times`);
  });

  const results = () => db.list({ start: "tenant/full/", end: "tenant/full/x" }).toArray();
  for (let count = 0; (await results()).length < refusedJobCount; count++) {
    ok(count < 60, "the refused jobs do not finish");
    await clock.sleep(2_000);
  }
  deepEqual((await results()).map(({ value }) => value), Array(refusedJobCount).fill(1));
  equal(runCounts.poison, 2);
  deepEqual((await queue.dead.peek()).map(({ jobId }) => jobId), ["poison"]);
  await Promise.all([queue.purge(), db.deleteAll({ prefix: "tenant/" })]);
}
