/**
 * `/v1/queue/{queue}`: queues whose items go to one worker each.
 *
 * @module
 */
import { submit } from "../../access/gate.ts";
import {
  type Delivery,
  extend,
  giveBack,
  isAcknowledged,
  planAcknowledgement,
  QueueLine,
  type QueueStore,
  redrive,
  release,
  type Taker,
} from "../../queues/mod.ts";
import { RequestError } from "../../wire/errors.ts";
import type { Exchange } from "../../middleware/exchange.ts";
import { readLargeMessage } from "../../middleware/large_messages.ts";
import { keyWriteProblems, type Route, route, tagged } from "../../middleware/route.ts";
import { traits } from "../../middleware/route_traits.ts";
import type { QueueCounts } from "../../telemetry/queue_counts.ts";
import {
  boolean,
  flag,
  integerText,
  moment,
  readFields,
  required,
  schemaOf,
  text,
  time,
  unreadable,
} from "../../wire/fields.ts";
import { checkKey } from "../../wire/keys.ts";
import {
  queueDelayMsMax,
  queueHoldMsMax,
  queueItemCountMax,
  waitMsMax,
} from "../../wire/limits.ts";
import { deleted, described, listSchema, objectSchema, versionstamp } from "../../wire/schemas.ts";
import { timeText, versionstampText } from "../../wire/times.ts";
import { percentDecode } from "../../wire/url.ts";
import { committedOf, runCommand } from "./commands.ts";
import { identityOfWrite, readNewValue } from "./key.ts";
import { inTime } from "./key_wait.ts";
import {
  answerEnqueueProblem,
  checkEnqueuePath,
  routeAdvice,
  warnOfMistypedPath,
} from "./mistyped_queues.ts";
import { deadFolder, parseItemName } from "../../wire/queue_item.ts";
import { enqueuedFields, itemFields, newJob, runEnqueue } from "./queue_enqueue.ts";
import { queueJobRoutes } from "./queue_jobs.ts";
import { adoptRoute, warnOfRemoteJobs } from "./queue_links.ts";
import { explainOutage, lateError } from "./queue_outage.ts";
import {
  answerItem,
  answerItems,
  id,
  itemProperties,
  jobId,
  jobIdText,
  prefixInPath,
} from "./queue_requests.ts";
import { queueStatsRoutes } from "./queue_stats.ts";
import { storeOf } from "./queue_store.ts";

const pathPrefix = "/v1/queue/";
const holdMsDefault = 30_000;
const lineCountMax = 1_000;

const taken = objectSchema("Taken", {
  ...itemProperties,
  tries: described("integer", "Delivery attempts, including this one"),
  until: described("string", "When the lease expires"),
});
const releaseFields = {
  id: required(text),
  reason: text,
  delay: time(0, queueDelayMsMax),
  dead: boolean,
  interrupted: boolean,
};
const releaseSizeBytesMax = 1_048_576;

/** Routes of queues. */
export function queueRoutes(counts: QueueCounts): readonly Route[] {
  const lines = new Map<string, QueueLine>();

  const lineOf = (store: QueueStore, prefix: string): QueueLine => {
    let line = lines.get(prefix);
    if (line !== undefined) return line;
    lines.set(prefix, line = new QueueLine(store, prefix, counts));
    for (const [oldest, { isIdle }] of lines) {
      if (lines.size <= lineCountMax) break;
      if (isIdle) lines.delete(oldest);
    }
    return line;
  };

  return tagged("Queues", [
    route({
      method: "POST",
      path: "/v1/queue/{queue}",
      operation: "putItem",
      traits: traits.dataWrite,
      workload: "write",
      access: "token",
      summary: "Enqueue an item",
      parameters: {
        delay: "Time before the item becomes available",
        attempts: "Deliveries before the item moves to the dead-letter queue; 6 by default",
        backoff: "Delays between attempts, separated by commas; the last one repeats",
        job_id: "ID of the job; nothing is added while a job with it is waiting or running",
      },
      query: itemFields,
      headers: ["Idempotency-Key"],
      body: "bytes",
      answer: objectSchema("Queued", {
        id,
        "jobId?": jobId,
        added: described("boolean", "False if a job with that ID is waiting or running"),
        versionstamp,
      }),
      problems: [...keyWriteProblems, "key_too_large", "not_unique"],
      answerProblem: answerEnqueueProblem,
      async handle(exchange, query) {
        const prefix = prefixInPath(exchange);
        const given = await readNewValue(exchange);
        const { bytes: body, contentType } = given;
        checkEnqueuePath(exchange, body);
        const request = identityOfWrite(exchange, { pathPrefix, key: prefix, contentType, body });
        const job = newJob(exchange, { prefix, value: given }, { ...query, jobId: query.job_id });
        const enqueued = await runEnqueue(exchange, job, request);
        const versionstamp = versionstampText(enqueued.version);
        return exchange.answerObject({ ...enqueuedFields(enqueued), versionstamp });
      },
    }),
    route({
      method: "POST",
      path: "/v1/queue/{queue}/take",
      operation: "takeItem",
      traits: { ...traits.dataWrite, isLongPoll: true },
      workload: "queue",
      access: "token",
      summary: "Lease the next available items",
      parameters: {
        wait: "Long-poll up to this long for an item",
        limit: "Most items to lease; the response is then a list",
      },
      query: {
        for: time(1, queueHoldMsMax),
        wait: time(0, waitMsMax),
        limit: integerText(1, queueItemCountMax),
        exact: flag,
      },
      answer: { anyOf: [taken, objectSchema("TakenItems", { items: listSchema(taken) })] },
      others: { 204: "No item is available" },
      problems: [...keyWriteProblems, "key_too_large"],
      async handle(exchange, query) {
        const { for: holdMs = holdMsDefault, wait: waitMs = 0, limit, exact: isExact } = query;
        exchange.resources.admitAnswer();
        const prefix = prefixInPath(exchange, { ending: "/take" });
        const countMax = limit ?? 1;
        const store = storeOf(exchange);
        const line = lineOf(store, prefix);
        const { promise, resolve, reject } = Promise.withResolvers<readonly Delivery[]>();
        const heldMicros = holdMs * 1_000;
        const isPatient = waitMs > 0;
        const taker: Taker = {
          ...{ heldMicros, countMax, store, isPatient, resolve, reject },
          startedAtMs: exchange.startedAtMs,
          expire: () => reject(lateError(exchange, prefix)),
        };
        const take = () => {
          line.join(taker);
          return promise;
        };
        const items = await (waitMs === 0
          ? line.untilDeadline(taker, take())
          : exchange.resources.wait(async () => {
            const endsAtMs = exchange.startedAtMs + waitMs;
            const failure = await inTime(exchange, endsAtMs, take()).then(
              () => {},
              (error) => ({ error }),
            );
            line.leave(taker);
            // It may have got an item just now.
            const items = await promise;
            if (failure === undefined && !exchange.request.signal.aborted) {
              return items;
            }
            await giveBack(store, prefix, items);
            if (failure !== undefined) {
              throw failure.error;
            }
            return [];
          })).catch(explainOutage(exchange, prefix));
        exchange.resources.chargeOperations(items.length);
        if (items.length === 0) {
          warnOfRemoteJobs(exchange, prefix, line.remoteOwner);
          return exchange.response.empty(204);
        }
        const shown = items.map(({ id, jobId, value, version, tryCount, until, reason }) => {
          exchange.sawVersion(version, prefix + id);
          const fields = {
            jobId: jobIdText(jobId),
            tries: tryCount,
            until: timeText(until),
            reason,
          };
          return { id, value, fields };
        });
        return limit === undefined
          ? answerItem(exchange, shown[0], { isExact })
          : answerItems(exchange, shown, { isExact });
      },
    }),
    route({
      method: "PUT",
      path: "/v1/queue/{queue}",
      operation: "keepItem",
      traits: traits.dataWrite,
      workload: "write",
      access: "token",
      summary: "Extend the lease on an item",
      parameters: { queue: "Queue name, a slash, and the item ID" },
      query: { for: time(1, queueHoldMsMax) },
      headers: ["Idempotency-Key"],
      answer: objectSchema("Kept", {
        id,
        until: described("string", "When the lease expires"),
        versionstamp,
      }),
      problems: [...keyWriteProblems, "not_found", "key_too_large"],
      async handle(exchange, { for: holdMs = holdMsDefault }) {
        const key = itemKeyOf(exchange);
        const request = identityOfWrite(exchange, { pathPrefix, key, contentType: "" });
        const prefix = queueOfKey(key);
        const held = { prefix, id: key.slice(prefix.length), request };
        const kept = await extend(storeOf(exchange), held, holdMs * 1_000)
          .catch(explainOutage(exchange, prefix));
        if (kept === undefined) throw lostItem("extend the lease");
        exchange.sawVersion(kept.version, key);
        return exchange.answerObject({
          id: kept.id,
          until: timeText(kept.until),
          versionstamp: versionstampText(kept.version),
        });
      },
    }),
    route({
      method: "DELETE",
      // The name in braces stands for the rest of the path.
      path: "/v1/queue/{queue}",
      operation: "endItem",
      traits: traits.dataWrite,
      workload: "write",
      access: "token",
      summary: "Acknowledge and delete an item",
      parameters: { queue: "Queue name, a slash, and the item ID" },
      headers: ["Idempotency-Key"],
      answer: deleted,
      problems: [...keyWriteProblems, "not_found", "key_too_large"],
      async handle(exchange) {
        const key = itemKeyOf(exchange);
        const request = identityOfWrite(exchange, { pathPrefix, key, contentType: "" });
        const { deadlineMs } = exchange;
        const command = await planAcknowledgement(storeOf(exchange), key, { deadlineMs }) ??
          { kind: "delete", key } as const;
        const result = await submit(exchange, command, { request });
        const committed = result.outcome === "check_failed"
          ? await runCommand(exchange, { kind: "delete", key }, { key })
          : committedOf(exchange, command, result, key);
        const isDeleted = isAcknowledged(committed);
        if (!isDeleted) warnOfMistypedPath(exchange);
        const versionstamp = versionstampText(committed.version);
        return exchange.answerObject({ deleted: isDeleted, versionstamp });
      },
    }),
    // Below `/v1/queue/`, these paths would be those that enqueue to `QUEUE/release` and `QUEUE/redrive`.
    route({
      method: "POST",
      path: "/v1/queues/{queue}/release",
      operation: "releaseItem",
      traits: traits.dataWrite,
      workload: "write",
      access: "token",
      summary: "End a failed attempt, so that the item is retried or dead-lettered",
      headers: ["Idempotency-Key"],
      body: { title: "ItemRelease", ...schemaOf(releaseFields) },
      answer: objectSchema("ReleasedItem", {
        id,
        dead: described("boolean", "True if the item is now in the dead-letter queue"),
        due: described("string", "When the item becomes available"),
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
        const write = { pathPrefix: "/v1/queues/", key: prefix, contentType: form, body: bytes };
        const held = { prefix, id, request: identityOfWrite(exchange, write) };
        const released = await release(storeOf(exchange), held, {
          reason,
          delayMs,
          isDead,
          isInterrupted,
        })
          .catch(explainOutage(exchange, prefix));
        if (released === undefined) throw lostItem("release the item");
        counts.releaseCount++;
        exchange.sawVersion(released.version, prefix + id);
        return exchange.answerObject({
          id: released.id,
          dead: released.id.startsWith(deadFolder),
          due: timeText(released.due),
          versionstamp: versionstampText(released.version),
        });
      },
    }),
    route({
      method: "POST",
      path: "/v1/queues/{queue}/redrive",
      operation: "redriveItems",
      traits: traits.dataWrite,
      workload: "batch",
      access: "token",
      summary: "Move items from the dead-letter queue back to their queue",
      parameters: {
        limit: `Most items to move, oldest first; ${queueItemCountMax} by default`,
        id: "Move only this item of the dead-letter queue",
        before: "Move only items that were dead by then",
      },
      query: { limit: integerText(1, queueItemCountMax), id: text, before: moment },
      answer: objectSchema("Redriven", {
        redriven: "integer",
        skipped: described("integer", "Jobs left dead because their ID is waiting or running"),
        more: described("boolean", "True if further dead items match"),
        before: described(versionstamp, "Pass it back, to leave out items that fail again"),
      }),
      problems: [...keyWriteProblems, "not_found", "key_too_large"],
      async handle(exchange, { limit = queueItemCountMax, id, before }) {
        const prefix = prefixInPath(exchange, { ending: "/redrive" });
        const moved = await redrive(storeOf(exchange), prefix, { limit, id, before, counts })
          .catch(explainOutage(exchange, prefix));
        exchange.resources.chargeOperations(moved.count);
        if (moved.count === 0) warnOfRemoteJobs(exchange, prefix, moved.remoteOwner);
        if (moved.count > 0) exchange.sawVersion(moved.version, prefix);
        if (id !== undefined && moved.count + moved.skippedCount === 0) {
          throw new RequestError("not_found", "Cannot redrive: no dead item has this ID");
        }
        return exchange.answerObject({
          redriven: moved.count,
          skipped: moved.skippedCount,
          more: moved.hasMore,
          before: versionstampText(moved.before),
        });
      },
    }),
    ...queueJobRoutes,
    adoptRoute,
    ...queueStatsRoutes(() => lines.keys()),
  ]);
}

function lostItem(action: string): RequestError {
  return new RequestError(
    "not_found",
    `Cannot ${action}: the item was acknowledged or redelivered`,
  );
}

/** Returns the prefix of a leased item's queue. Releases up to 0.2.0 keep a last attempt among the dead. */
function queueOfKey(key: string): string {
  const folder = key.slice(0, key.lastIndexOf("/") + 1);
  const isLastAttempt = folder.endsWith(`/${deadFolder}`) && key.endsWith("-00");
  return isLastAttempt ? folder.slice(0, -deadFolder.length) : folder;
}

/** Returns the key of the item that a path names. @throws {RequestError} `forbidden`, `not_found`, `key_too_large`. */
function itemKeyOf(exchange: Exchange): string {
  const { path, caller } = exchange;
  const key = checkKey(percentDecode(path.slice(pathPrefix.length), "the item"));
  caller.rights.checkKey("write", key);
  if (parseItemName(key.slice(key.lastIndexOf("/") + 1)) !== undefined) return key;
  const message = "Cannot find the item: the path does not end in an id";
  throw new RequestError("not_found", message + routeAdvice(exchange));
}
