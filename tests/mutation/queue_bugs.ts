/**
 * Mutants of the queue engine.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

const jobs = ["tests/server/api/routes/queues/queue_jobs_test.ts"];

/** Every one of them. */
export const queueBugs: readonly PlantedBug[] = [
  {
    name: "queues: a job that is replaced while it runs loses its retry policy",
    file: "server/queues/reruns.ts",
    find: "...termsOf(retry), jobId",
    replace: "...termsOf(undefined), jobId",
    tests: ["tests/fuzz/differential/differential_test.ts"],
  },
  {
    name: "queues: a take redelivers the expired job that it acknowledges",
    file: "server/api/routes/queues/queue_take_acks.ts",
    find: "?? 0) < soon",
    replace: "?? 0) < 0",
    tests: ["tests/server/api/routes/queues/queue_take_acks_test.ts"],
  },
  {
    name: "queues: a worker that stops ends the retries of a shared take",
    file: "client/queues/shared_takes.ts",
    find: "if (isCutShort && take.taker.mayRetry)",
    replace: "if (false)",
    tests: ["tests/client/queues/shared_takes_test.ts"],
  },
  {
    name: "queues: an acknowledgement drops the job that was to run once more",
    file: "server/queues/reruns.ts",
    find: "if (!hasRerun(job)) return removalOf(job);",
    replace: "if (job) return removalOf(job);",
    tests: ["tests/server/api/routes/queues/queue_replace_test.ts"],
  },
  {
    name: "queues: an ack commits its effects although its item is gone",
    file: "server/queues/transaction.ts",
    find: "version: version ?? versionNever }",
    replace: "version: version ?? null }",
    tests: jobs,
  },
  {
    name: "queues: an enqueue does not check that its job ID is free",
    file: "server/queues/enqueue.ts",
    find: "[...free, ...vacancyOf(prefix, jobId, { plainVersion })]",
    replace: "free",
    tests: jobs,
  },
  {
    name: "queues: a removed job leaves its record behind",
    file: "server/queues/moves.ts",
    find: 'if (key !== keptKey) mutations.push({ op: "delete", key });',
    replace: "",
    tests: jobs,
  },
  {
    name: "queues: an interrupted release uses an attempt",
    file: "server/queues/deliveries.ts",
    find: "isCounted ? usedCount : Math.max(0, usedCount - 1)",
    replace: "usedCount",
    tests: jobs,
  },
  {
    name: "queues: a result that is computed beside a job becomes a job",
    file: "sharding/shard/commands/transaction.ts",
    find: "mutation.role === undefined ? writer",
    replace: "true ? writer",
    tests: ["tests/server/queues/item_roles_test.ts"],
  },
  {
    name: "queues: a purge of waiting jobs removes running ones",
    file: "server/queues/removal.ts",
    find: " && !isLeased(prefix, job, now)",
    replace: "",
    tests: jobs,
    filter: "neither a purge",
  },
];
