/**
 * The routes with which a worker extends, acknowledges or releases a delivery.
 *
 * @module
 */
import { submit } from "../../../requests/access/gate.ts";
import {
  acknowledgeChanged,
  extend,
  isAcknowledged,
  planAcknowledgement,
  release,
} from "../../../queues/mod.ts";
import { RequestError } from "../../../formats/errors.ts";
import type { Exchange } from "../../../requests/exchange/exchange.ts";
import { readLargeMessage } from "../../../requests/exchange/large_messages.ts";
import { keyWriteProblems, route } from "../../../requests/exchange/route.ts";
import { traits } from "../../../requests/exchange/route_traits.ts";
import type { QueueCounts } from "../../../telemetry/queue_counts.ts";
import {
  boolean,
  duration,
  omittedIfNull,
  readFields,
  required,
  schemaOf,
  text,
  unreadable,
} from "../../../formats/fields.ts";
import { checkKey } from "../../../formats/keys.ts";
import { queueDelayMsMax, queueHoldMsMax } from "../../../formats/limits.ts";
import { deleted, described, objectSchema, versionstamp } from "../../../formats/schemas.ts";
import { timeText, versionstampText } from "../../../formats/times.ts";
import { percentDecode } from "../../../formats/url.ts";
import { committedOf } from "../keys/commands.ts";
import { identityOfWrite } from "../keys/key.ts";
import { answerExtendProblem, routeAdvice } from "./mistyped_queues.ts";
import { queueOfLeased } from "../../../legacy/queues/last_attempts.ts";
import { deadFolder, parseItemName } from "../../../queues/formats/queue_item.ts";
import { explainOutage } from "./queue_outage.ts";
import { holdMsDefault, id, pathPrefix, prefixInPath } from "./queue_requests.ts";
import { storeOf } from "./queue_store.ts";
import type { QueueReclaimer } from "./queue_reclaimer.ts";
import { reserveValues } from "../../../requests/exchange/measured_reads.ts";

const releaseFields = omittedIfNull({
  id: required(text),
  reason: text,
  delay: duration(0, queueDelayMsMax),
  dead: boolean,
  interrupted: boolean,
  refused: boolean,
});
const releaseSizeBytesMax = 1_048_576;
const deliveryAlias = {
  path: "/v1/queue/{queue}/{id}",
  parameters: { id: "The id from the last take or extension" },
};

/** Returns the route that extends a job lease. */
export function extendRoute(reclaimer: QueueReclaimer) {
  return route({
    method: "PUT",
    path: "/v1/queue/{queue}",
    operation: "keepItem",
    alias: { ...deliveryAlias, operation: "extendJob" },
    traits: traits.dataWrite,
    workload: "write",
    access: "token",
    summary: "Extend the lease on a job",
    parameters: { queue: "Queue name, a slash, and the id from the last take or extension" },
    query: { for: duration(1, queueHoldMsMax) },
    headers: ["Idempotency-Key"],
    answer: objectSchema("Kept", {
      id,
      until: described("string", "When the lease expires"),
      versionstamp,
    }),
    problems: [...keyWriteProblems, "not_found", "key_too_large"],
    answerProblem: answerExtendProblem,
    async handle(exchange, { for: holdMs = holdMsDefault }) {
      const key = itemKeyOf(exchange);
      const request = identityOfWrite(exchange, { pathPrefix, key, contentType: "" });
      const prefix = queueOfLeased(key);
      const held = { prefix, id: key.slice(prefix.length), request };
      const kept = await reclaimer.observe(prefix, extend(storeOf(exchange), held, holdMs * 1_000))
        .catch(explainOutage(exchange, prefix));
      if (kept === undefined) throw lostItem("extend the lease");
      exchange.sawVersion(kept.version, key);
      return exchange.answerObject({
        id: kept.id,
        until: timeText(kept.until),
        versionstamp: versionstampText(kept.version),
      });
    },
  });
}

/** Returns the route of acknowledgements. */
export function ackRoute(reclaimer: QueueReclaimer) {
  return route({
    method: "DELETE",
    // The name in braces stands for the rest of the path.
    path: "/v1/queue/{queue}",
    operation: "endItem",
    alias: { ...deliveryAlias, operation: "acknowledgeJob" },
    traits: traits.dataWrite,
    workload: "write",
    access: "token",
    summary: "Acknowledge and delete a job",
    parameters: { queue: "Queue name, a slash, and the id from the last take or extension" },
    headers: ["Idempotency-Key"],
    answer: deleted,
    problems: [...keyWriteProblems, "not_found", "key_too_large"],
    async handle(exchange) {
      const key = itemKeyOf(exchange);
      const request = identityOfWrite(exchange, { pathPrefix, key, contentType: "" });
      const { deadlineMs } = exchange;
      await reserveValues(exchange, { examined: [key] });
      const command = await planAcknowledgement(storeOf(exchange), key, { deadlineMs }) ??
        { kind: "delete", key } as const;
      const submitting = submit(exchange, command, { request, roleOf: () => "job" });
      const isMove = command.kind === "transaction" && command.isMove;
      const first = await (isMove ? reclaimer.observe(queueOfLeased(key), submitting) : submitting);
      const result = first.outcome === "check_failed"
        ? await acknowledgeChanged(storeOf(exchange), key, request)
        : first;
      const committed = committedOf(exchange, command, result, key);
      const isDeleted = isAcknowledged(committed);
      const versionstamp = versionstampText(committed.version);
      return exchange.answerObject({ deleted: isDeleted, versionstamp });
    },
  });
}

/** Returns the route of releases. Below `/v1/queue/`, its path would enqueue to `QUEUE/release`. */
export function releaseRoute(counts: QueueCounts, reclaimer: QueueReclaimer) {
  return route({
    method: "POST",
    path: "/v1/queues/{queue}/release",
    operation: "releaseItem",
    traits: traits.dataWrite,
    workload: "write",
    access: "token",
    summary: "End a failed attempt, so that the job is retried or dead-lettered",
    headers: ["Idempotency-Key"],
    body: { title: "ItemRelease", ...schemaOf(releaseFields) },
    answer: objectSchema("ReleasedItem", {
      id,
      dead: described("boolean", "True if the job is now in the dead-letter queue"),
      due: described("string", "When the job becomes available"),
      versionstamp,
    }),
    problems: [...keyWriteProblems, "not_found", "key_too_large"],
    async handle(exchange) {
      const prefix = prefixInPath(exchange, { ending: "/release" });
      const { form, bytes, value } = await readLargeMessage(exchange, releaseSizeBytesMax);
      const fields = readFields(releaseFields, value);
      const { id, reason, delay: delayMs, dead: isDead, interrupted: isInterrupted } = fields;
      if (isDead && isInterrupted) {
        throw unreadable({ field: "interrupted" }, "it cannot be combined with dead");
      }
      const { refused: isRefused } = fields;
      if (isRefused && (isDead || isInterrupted)) {
        throw unreadable({ field: "refused" }, "it cannot be combined with dead or interrupted");
      }
      const write = { pathPrefix: "/v1/queues/", key: prefix, contentType: form, body: bytes };
      const held = { prefix, id, request: identityOfWrite(exchange, write) };
      // The job may have to wait for memory from the same pool.
      exchange.resources.memory.work.resize(0);
      const released = await reclaimer.observe(
        prefix,
        release(storeOf(exchange), held, { reason, delayMs, isDead, isInterrupted, isRefused }),
      )
        .catch(explainOutage(exchange, prefix));
      if (released === undefined) throw lostItem("release the job");
      counts.releaseCount++;
      exchange.sawVersion(released.version, prefix + id);
      return exchange.answerObject({
        id: released.id,
        dead: released.id.startsWith(deadFolder),
        due: timeText(released.due),
        versionstamp: versionstampText(released.version),
      });
    },
  });
}

function lostItem(action: string): RequestError {
  return new RequestError(
    "not_found",
    `Cannot ${action}: the job was acknowledged or redelivered`,
  );
}

/** Returns the key of the item that a path names. @throws {RequestError} `forbidden`, `not_found`, `key_too_large`. */
function itemKeyOf(exchange: Exchange): string {
  const { path, caller } = exchange;
  const key = checkKey(percentDecode(path.slice(pathPrefix.length), "the job"));
  caller.rights.checkKey("write", key);
  if (parseItemName(key.slice(key.lastIndexOf("/") + 1)) !== undefined) return key;
  const message = "Cannot find the job: the path does not end in an id";
  throw new RequestError("not_found", message + routeAdvice(exchange));
}
