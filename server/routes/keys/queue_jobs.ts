/**
 * `/v1/queues/{queue}/…`: inspecting, cancelling and purging jobs.
 *
 * @module
 */
import type { RightLevel } from "../../node/mod.ts";
import type { Exchange } from "../../middleware/exchange.ts";
import { keyWriteProblems, readProblems, type Route, route } from "../../middleware/route.ts";
import { traits } from "../../middleware/route_traits.ts";
import { cancel, findJob, purge } from "../../queues/mod.ts";
import { RequestError } from "../../wire/errors.ts";
import { flag, integerText, moment, word } from "../../wire/fields.ts";
import { keyShown } from "../../wire/keys.ts";
import { jobIdSizeBytesMax, queueItemCountMax } from "../../wire/limits.ts";
import { trackedPrefixLengthMax } from "../../wire/job_keys.ts";
import { described, objectSchema, versionstamp } from "../../wire/schemas.ts";
import { timeText, versionstampText } from "../../wire/times.ts";
import { percentDecode } from "../../wire/url.ts";
import { identityOf } from "./commands.ts";
import { warnOfRemoteJobs } from "./queue_links.ts";
import { explainOutage } from "./queue_outage.ts";
import { answerItem, cluster, itemProperties, jobIdText, prefixInPath } from "./queue_requests.ts";
import { buryForRead } from "./queue_stats.ts";
import { storeOf } from "./queue_store.ts";

const jobPath = "/v1/queues/{queue}/jobs/{jobId}";
const jobParameters = { jobId: "ID of the job, percent-encoded" };
const state = { enum: ["ready", "delayed", "running", "dead"] };

/** Routes of jobs. */
export const queueJobRoutes: readonly Route[] = [
  route({
    method: "GET",
    path: jobPath,
    operation: "getQueuedJob",
    traits: traits.dataRead,
    workload: "scan",
    access: "token",
    summary: "Get a job by its ID",
    parameters: jobParameters,
    query: { exact: flag },
    answer: objectSchema("QueuedJob", {
      ...itemProperties,
      state,
      tries: described("integer", "Delivery attempts so far"),
      due: described("string", "When the job becomes available, unless it is acknowledged"),
      "cluster?": cluster,
    }),
    problems: [...readProblems, "not_found", "key_too_large"],
    async handle(exchange, { exact: isExact }) {
      const name = jobInPath(exchange, "read");
      const store = storeOf(exchange);
      exchange.resources.admitAnswer();
      await buryForRead(store, name.prefix);
      const found = await findJob(store, name).catch(explainOutage(exchange, name.prefix));
      if (found === undefined) throw noSuchJob("get", name.jobId);
      const { job: { entry, value, tryCount, due, terms: { reason, jobId } }, state } = found;
      exchange.sawVersion(entry.version, entry.key);
      const fields = {
        jobId: jobIdText(jobId ?? name.jobId),
        state,
        tries: tryCount,
        due: timeText(due),
        reason,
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
    summary: "Cancel a job in any state",
    parameters: jobParameters,
    headers: ["Idempotency-Key"],
    answer: objectSchema("CancelledJob", {
      cancelled: { const: true },
      state: described(state, "The state that the job had"),
      versionstamp,
    }),
    problems: [...keyWriteProblems, "not_found", "key_too_large"],
    async handle(exchange) {
      const { prefix, jobId } = jobInPath(exchange, "write");
      const request = identityOf(
        exchange,
        () => ({ scope: ["DELETE", jobPath, prefix, jobId], content: [] }),
      );
      const cancelled = await cancel(storeOf(exchange), { prefix, jobId, request })
        .catch(explainOutage(exchange, prefix));
      if (cancelled === undefined) throw noSuchJob("cancel", jobId);
      const { state, version } = cancelled;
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
    answer: objectSchema("Purged", {
      purged: "integer",
      more: described("boolean", "True if further jobs may match"),
      before: described(versionstamp, "Pass it back, to keep the jobs that arrive meanwhile"),
    }),
    problems: [...keyWriteProblems, "key_too_large"],
    async handle(exchange, { state = "dead", limit = queueItemCountMax, before }) {
      const prefix = prefixInPath(exchange, { ending: "/purge" });
      const purged = await purge(storeOf(exchange), prefix, { state, limit, before })
        .catch(explainOutage(exchange, prefix));
      exchange.resources.chargeOperations(purged.count);
      if (purged.count > 0) exchange.wroteKey(purged.version, prefix);
      else warnOfRemoteJobs(exchange, prefix, purged.remoteOwner);
      return exchange.answerObject({
        purged: purged.count,
        more: purged.hasMore,
        before: versionstampText(purged.before),
      });
    },
  }),
];

/** Returns the queue and the ID in a path. The ID follows the last `/jobs/`. */
function jobInPath(
  exchange: Exchange,
  level: RightLevel,
): { readonly prefix: string; readonly jobId: string } {
  const ending = exchange.path.slice(exchange.path.lastIndexOf("/jobs/"));
  const prefix = prefixInPath(exchange, { ending, level });
  const jobId = percentDecode(ending.slice("/jobs/".length), "the job ID");
  if (prefix.length > trackedPrefixLengthMax) throw noSuchJob("find", jobId);
  if (jobId.length >= 1 && jobId.length <= jobIdSizeBytesMax) return { prefix, jobId };
  const message = `Cannot read the job ID: it must have 1 to ${jobIdSizeBytesMax} bytes`;
  throw new RequestError("invalid_request", message, { limit: jobIdSizeBytesMax });
}

function noSuchJob(action: string, jobId: string): RequestError {
  const message = `Cannot ${action} the job ${keyShown(jobId)}: it is not waiting, running or dead`;
  return new RequestError("not_found", message);
}
