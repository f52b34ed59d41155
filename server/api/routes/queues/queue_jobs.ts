/**
 * `/v1/queues/{queue}/…`: inspecting, cancelling, purging and redriving jobs.
 *
 * @module
 */
import type { RightLevel } from "../../../node/mod.ts";
import type { Exchange } from "../../../requests/exchange/exchange.ts";
import { keyWriteProblems, readProblems, route } from "../../../requests/exchange/route.ts";
import { traits } from "../../../requests/exchange/route_traits.ts";
import { cancel, findJob, hasRerun, isCancellable, purge, redrive } from "../../../queues/mod.ts";
import type { QueueCounts } from "../../../telemetry/queue_counts.ts";
import { RequestError } from "../../../formats/errors.ts";
import { flag, integerText, moment, text, word } from "../../../formats/fields.ts";
import { keyShown } from "../../../formats/keys.ts";
import { jobIdSizeBytesMax, queueItemCountMax } from "../../../formats/limits.ts";
import { hasJobIds } from "../../../queues/formats/job_keys.ts";
import { triesOf } from "../../../queues/formats/queue_item.ts";
import { freshnessQuery } from "../../../formats/parameters.ts";
import { described, objectSchema, versionstamp } from "../../../formats/schemas.ts";
import { timeText, versionstampText } from "../../../formats/times.ts";
import { percentDecode } from "../../../formats/url.ts";
import { identityOf } from "../keys/commands.ts";
import { warnOfRemoteJobs } from "./queue_links.ts";
import { explainOutage } from "./queue_outage.ts";
import {
  answerItem,
  cluster,
  itemProperties,
  jobIdText,
  prefixInPath,
  refusals,
  rerun,
  state,
  tries,
} from "./queue_requests.ts";
import { buryForRead } from "./queue_stats.ts";
import { inspectionStoreOf, storeOf } from "./queue_store.ts";

const jobPath = "/v1/queues/{queue}/jobs/{jobId}";
const jobParameters = { jobId: "ID of the job, percent-encoded" };

/** Routes of jobs. */
export const queueJobRoutes = [
  route({
    method: "GET",
    path: jobPath,
    operation: "getQueuedJob",
    traits: traits.dataRead,
    workload: "scan",
    access: "token",
    summary: "Get a job by its ID",
    parameters: jobParameters,
    query: { exact: flag, ...freshnessQuery },
    answer: objectSchema("QueuedJob", {
      ...itemProperties,
      state,
      tries,
      due: described("string", "When the job becomes available, unless it is acknowledged"),
      "refusals?": refusals,
      "rerun?": rerun,
      "cluster?": cluster,
    }),
    problems: [...readProblems, "not_found", "key_too_large"],
    async handle(exchange, { exact: isExact, ...consistency }) {
      const store = inspectionStoreOf(exchange, consistency);
      const name = jobInPath(exchange, "read");
      await buryForRead(store, name.prefix);
      const found = await findJob(store, name).catch(explainOutage(exchange, name.prefix));
      if (found === undefined) throw noSuchJob("get", name.jobId);
      const { job: { entry, value, due, terms: { reason, jobId } }, state } = found;
      exchange.sawVersion(entry.version, entry.key);
      const fields = {
        jobId: jobIdText(jobId ?? name.jobId),
        state,
        tries: triesOf(found.job, found.job.terms),
        due: timeText(due),
        reason,
        refusals: found.job.terms.refusalCount,
        rerun: hasRerun(found.job) || undefined,
        cluster: entry.owner,
      };
      const id = entry.key.slice(name.prefix.length);
      return answerItem(exchange, { id, value, fields }, { isExact });
    },
  }),
  route({
    method: "DELETE",
    path: jobPath,
    operation: "cancelQueuedJob",
    traits: traits.dataWrite,
    workload: "write",
    access: "token",
    summary: "Cancel a job",
    parameters: {
      ...jobParameters,
      state: "waiting, to cancel the job only if it is ready or delayed",
    },
    query: { state: word("waiting") },
    headers: ["Idempotency-Key"],
    answer: objectSchema("CancelledJob", {
      cancelled: { const: true },
      state: described(state, "The state that the job had"),
      versionstamp,
    }),
    problems: [...keyWriteProblems, "not_found", "key_too_large", "job_not_waiting"],
    async handle(exchange, { state: wanted }) {
      const { prefix, jobId } = jobInPath(exchange, "write");
      const request = identityOf(
        exchange,
        () => ({
          scope: ["DELETE", jobPath, prefix, jobId],
          content: wanted === undefined ? [] : [wanted],
        }),
      );
      const cancellation = { prefix, jobId, isIfWaiting: wanted !== undefined };
      const cancelled = await cancel(storeOf(exchange), cancellation, request)
        .catch(explainOutage(exchange, prefix));
      if (cancelled === undefined) throw noSuchJob("cancel", jobId);
      const { state, version } = cancelled;
      if (!isCancellable(cancellation, state)) {
        const message = `Cannot cancel the job ${keyShown(jobId)}: it is ${state}`;
        throw new RequestError("job_not_waiting", message, { state });
      }
      exchange.wroteKey(version, prefix);
      const versionstamp = versionstampText(version);
      return exchange.answerObject({ cancelled: true, state, versionstamp });
    },
  }),
  route({
    method: "POST",
    path: "/v1/queues/{queue}/purge",
    operation: "purgeItems",
    traits: traits.dataWrite,
    workload: "batch",
    access: "token",
    summary: "Delete the dead or the waiting jobs of a queue, but none that is running",
    parameters: {
      state: "dead (the default), or waiting for those that are ready or delayed",
      limit: `Most jobs to delete; ${queueItemCountMax} by default`,
      before: "Delete only jobs that had that state by then",
    },
    query: {
      state: word("dead", "waiting"),
      limit: integerText(1, queueItemCountMax),
      before: moment,
    },
    headers: ["Idempotency-Key"],
    answer: objectSchema("Purged", {
      purged: "integer",
      more: described("boolean", "True if further jobs may match"),
      before: described(versionstamp, "Pass it back, to keep the jobs that arrive meanwhile"),
    }),
    problems: [...keyWriteProblems, "key_too_large"],
    async handle(exchange, { state = "dead", limit = queueItemCountMax, before }) {
      const prefix = prefixInPath(exchange, { ending: "/purge" });
      const request = identityOf(exchange, () => ({
        scope: ["POST", "/v1/queues/{queue}/purge", prefix],
        content: [exchange.query],
      }));
      const purged = await purge(storeOf(exchange), prefix, { state, limit, before, request })
        .catch(explainOutage(exchange, prefix));
      exchange.resources.chargeOperations(purged.count);
      if (purged.count > 0) exchange.wroteKey(purged.version, prefix);
      else warnOfRemoteJobs(exchange, prefix, purged.remoteOwner);
      if (purged.hasCopies) {
        exchange.warn(
          "copies_kept",
          "the purge has kept values that were written by key and not enqueued; cancel them, or delete their keys",
        );
      }
      return exchange.answerObject({
        purged: purged.count,
        more: purged.hasMore,
        before: versionstampText(purged.before),
      });
    },
  }),
];

/** Returns the route of redrives. */
export function redriveRoute(counts: QueueCounts) {
  return route({
    method: "POST",
    path: "/v1/queues/{queue}/redrive",
    operation: "redriveItems",
    traits: traits.dataWrite,
    workload: "batch",
    access: "token",
    summary: "Move jobs from the dead-letter queue back to their queue",
    parameters: {
      limit: `Most jobs to move, oldest first; ${queueItemCountMax} by default`,
      id: "Move only this job of the dead-letter queue",
      before: "Move only jobs that were dead by then",
    },
    query: { limit: integerText(1, queueItemCountMax), id: text, before: moment },
    headers: ["Idempotency-Key"],
    answer: objectSchema("Redriven", {
      redriven: "integer",
      skipped: described("integer", "Jobs left dead because their ID is waiting or running"),
      "reason?": described("string", "Why jobs were skipped, and what to do about it"),
      more: described("boolean", "True if further dead jobs match"),
      before: described(versionstamp, "Pass it back, to leave out jobs that fail again"),
    }),
    problems: [...keyWriteProblems, "not_found", "key_too_large"],
    async handle(exchange, { limit = queueItemCountMax, id, before }) {
      const prefix = prefixInPath(exchange, { ending: "/redrive" });
      const request = identityOf(exchange, () => ({
        scope: ["POST", "/v1/queues/{queue}/redrive", prefix],
        content: [exchange.query],
      }));
      const moved = await redrive(storeOf(exchange), prefix, { limit, id, before, request, counts })
        .catch(explainOutage(exchange, prefix));
      exchange.resources.chargeOperations(moved.count);
      if (moved.count === 0) warnOfRemoteJobs(exchange, prefix, moved.remoteOwner);
      if (moved.count > 0) exchange.sawVersion(moved.version, prefix);
      if (id !== undefined && moved.count + moved.skippedCount === 0) {
        throw new RequestError("not_found", "Cannot redrive: no dead job has this ID");
      }
      return exchange.answerObject({
        redriven: moved.count,
        skipped: moved.skippedCount,
        ...moved.usedJobId !== undefined &&
          { reason: skipReason(moved.skippedCount, moved.usedJobId) },
        more: moved.hasMore,
        before: versionstampText(moved.before),
      });
    },
  });
}

/** Returns the queue and the ID in a path. The ID follows the last `/jobs/`. */
function jobInPath(
  exchange: Exchange,
  level: RightLevel,
): { readonly prefix: string; readonly jobId: string } {
  const ending = exchange.path.slice(exchange.path.lastIndexOf("/jobs/"));
  const prefix = prefixInPath(exchange, { ending, level });
  const jobId = percentDecode(ending.slice("/jobs/".length), "the job ID");
  if (!hasJobIds(prefix)) throw noSuchJob("find", jobId);
  if (jobId.length >= 1 && jobId.length <= jobIdSizeBytesMax) return { prefix, jobId };
  const message = `Cannot read the job ID: it must have 1 to ${jobIdSizeBytesMax} bytes`;
  throw new RequestError("invalid_request", message, { limit: jobIdSizeBytesMax });
}

function skipReason(count: number, jobId: string): string {
  return count === 1
    ? `1 job stays dead: its ID ${keyShown(jobId)} is in use by a waiting or running job; ` +
      "cancel that job or let it finish first"
    : `${count} jobs stay dead: their IDs, such as ${keyShown(jobId)}, are in use by waiting or ` +
      "running jobs; cancel those jobs or let them finish first";
}

function noSuchJob(action: string, jobId: string): RequestError {
  const message = `Cannot ${action} the job ${keyShown(jobId)}: it is not waiting, running or dead`;
  return new RequestError("not_found", message);
}
