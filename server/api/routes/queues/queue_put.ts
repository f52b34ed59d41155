/**
 * `POST /v1/queue/{queue}`: enqueues the request body.
 *
 * @module
 */
import { keyWriteProblems, route } from "../../../requests/exchange/route.ts";
import { traits } from "../../../requests/exchange/route_traits.ts";
import { described, objectSchema, versionstamp } from "../../../formats/schemas.ts";
import { versionstampText } from "../../../formats/times.ts";
import { identityOfWrite, readNewValue } from "../keys/key.ts";
import { answerEnqueueProblem, checkQueuePath } from "./mistyped_queues.ts";
import { enqueuedFields, itemFields, newJob, runEnqueue } from "./queue_enqueue.ts";
import { id, jobId, outcome, pathPrefix, prefixInPath } from "./queue_requests.ts";

/** The route of single enqueues. */
export const enqueueRoute = route({
  method: "POST",
  path: "/v1/queue/{queue}",
  operation: "putItem",
  traits: traits.dataWrite,
  workload: "write",
  access: "token",
  summary: "Enqueue a job",
  parameters: {
    delay: "Time before the job becomes available",
    due: "When the job becomes available, instead of a delay",
    attempts: "Deliveries before the job moves to the dead-letter queue; 6 by default",
    backoff: "Delays between attempts, separated by commas; the last one repeats",
    job_id: "ID of the job; nothing is added while a job with it is waiting or running",
    replace: "Replace a waiting job with that ID instead, or have a running one run once more",
  },
  query: itemFields,
  headers: ["Idempotency-Key"],
  body: "bytes",
  answer: objectSchema("Queued", {
    id,
    "jobId?": jobId,
    added: described("boolean", "False if a job with that ID is waiting or running"),
    "outcome?": outcome,
    versionstamp,
  }),
  problems: [...keyWriteProblems, "key_too_large", "not_unique", "invalid_json"],
  answerProblem: answerEnqueueProblem,
  async handle(exchange, query) {
    const prefix = prefixInPath(exchange);
    const given = await readNewValue(exchange);
    const { bytes: body, contentType } = given;
    checkQueuePath(exchange, { isEmpty: body.length === 0 });
    const request = identityOfWrite(exchange, { pathPrefix, key: prefix, contentType, body });
    const job = newJob(exchange, { prefix, value: given }, { ...query, jobId: query.job_id });
    const enqueued = await runEnqueue(exchange, job, request);
    const versionstamp = versionstampText(enqueued.version);
    return exchange.answerObject({ ...enqueuedFields(enqueued), versionstamp });
  },
});
