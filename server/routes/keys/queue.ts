/**
 * `/v1/queue/{queue}`: queues whose items go to one worker each.
 *
 * @module
 */
import type { AppContext } from "../../http/context.ts";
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
import { runCommand } from "./commands.ts";
import { identityOfWrite, readNewValue } from "./key.ts";
import { inTime } from "./key_wait.ts";
import { deadFolder, itemName, newSerial, parseItemName } from "../../wire/queue_item.ts";
import { itemFields, newItem, nextDue, rememberedPut } from "./queue_enqueue.ts";
import { explainOutage } from "./queue_outage.ts";
import { QueueLine, type Taker } from "./queue_line.ts";
import { extendItem, redriveItems, releaseItem, type TakenItem } from "./queue_moves.ts";
import { answerItem, answerItems, id, itemProperties, prefixInPath } from "./queue_requests.ts";
import { queueStatsRoutes } from "./queue_stats.ts";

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
};
const releaseSizeBytesMax = 1_048_576;

/** Routes of queues. */
export function queueRoutes(context: AppContext, counts: QueueCounts): readonly Route[] {
  const lines = new Map<string, QueueLine>();

  const lineOf = (prefix: string): QueueLine => {
    let line = lines.get(prefix);
    if (line !== undefined) return line;
    lines.set(prefix, line = new QueueLine(context, prefix, counts));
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
      },
      query: itemFields,
      headers: ["Idempotency-Key"],
      body: "bytes",
      answer: objectSchema("Queued", { id, versionstamp }),
      problems: [...keyWriteProblems, "key_too_large", "not_unique"],
      async handle(exchange, query) {
        const prefix = prefixInPath(exchange);
        const given = await readNewValue(exchange);
        const { bytes: body, contentType } = given;
        const request = identityOfWrite(exchange, { pathPrefix, key: prefix, contentType, body });
        const { value, delayMicros } = newItem(exchange, given, query);
        const due = await nextDue(exchange, [prefix]) + delayMicros;
        const serial = request?.id.subarray(0, 4).toHex() ?? newSerial();
        const name = itemName({ due, serial, tryCount: 0 });
        const key = prefix + name;
        if (request === undefined) {
          const command = { kind: "put", key, value, condition: { kind: "absent" } } as const;
          const { version } = await runCommand(exchange, command, { key });
          return exchange.answerObject({ id: name, versionstamp: versionstampText(version) });
        }
        // Older releases look for the request beside this key.
        const command = rememberedPut({ anchor: `${prefix}0-put`, due, key, value });
        const { version, numbers = [due] } = await runCommand(exchange, command, { request });
        return exchange.answerObject({
          id: itemName({ due: Number(numbers[0]), serial, tryCount: 0 }),
          versionstamp: versionstampText(version),
        });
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
        const line = lineOf(prefix);
        const { promise, resolve, reject } = Promise.withResolvers<readonly TakenItem[]>();
        const heldMicros = holdMs * 1_000;
        const isPatient = waitMs > 0;
        const taker: Taker = { heldMicros, countMax, exchange, isPatient, resolve, reject };
        const take = () => {
          line.join(taker);
          return promise;
        };
        const items = await (waitMs === 0
          ? line.untilDeadline(taker, take())
          : exchange.resources.wait(async () => {
            const endsAtMs = exchange.startedAtMs + waitMs;
            try {
              await inTime(exchange, endsAtMs, take());
            } finally {
              line.leave(taker);
            }
            // It may have got an item just now.
            return await promise;
          })).catch(explainOutage(exchange, prefix));
        exchange.resources.chargeOperations(items.length);
        if (items.length === 0) {
          return exchange.response.empty(204);
        }
        const shown = items.map(({ id, value, version, tryCount, until, reason }) => {
          exchange.sawVersion(version, prefix + id);
          return { id, value, fields: { tries: tryCount, until: timeText(until), reason } };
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
        const kept = await extendItem(exchange, held, holdMs * 1_000)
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
        const command = { kind: "delete", key } as const;
        const { version, deletedCount } = await runCommand(exchange, command, { key, request });
        const versionstamp = versionstampText(version);
        return exchange.answerObject({ deleted: deletedCount > 0, versionstamp });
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
        const { id, reason, delay: delayMs, dead: isDead } = readFields(releaseFields, value);
        const write = { pathPrefix: "/v1/queues/", key: prefix, contentType: form, body: bytes };
        const held = { prefix, id, request: identityOfWrite(exchange, write) };
        const released = await releaseItem(exchange, held, { reason, delayMs, isDead })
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
        more: described("boolean", "True if further dead items match"),
        before: described(versionstamp, "Pass it back, to leave out items that fail again"),
      }),
      problems: [...keyWriteProblems, "not_found", "key_too_large"],
      async handle(exchange, { limit = queueItemCountMax, id, before }) {
        const prefix = prefixInPath(exchange, { ending: "/redrive" });
        const moved = await redriveItems(exchange, prefix, { limit, id, before, counts })
          .catch(explainOutage(exchange, prefix));
        exchange.resources.chargeOperations(moved.count);
        if (id !== undefined && moved.count === 0) {
          throw new RequestError("not_found", "Cannot redrive: no dead item has this ID");
        }
        return exchange.answerObject({
          redriven: moved.count,
          more: moved.hasMore,
          before: versionstampText(moved.before),
        });
      },
    }),
    ...queueStatsRoutes(() => lines.keys()),
  ]);
}

function lostItem(action: string): RequestError {
  return new RequestError(
    "not_found",
    `Cannot ${action}: the item was acknowledged or redelivered`,
  );
}

/** Returns the prefix of a leased item's queue. A dead item that was never taken is on its last attempt. */
function queueOfKey(key: string): string {
  const folder = key.slice(0, key.lastIndexOf("/") + 1);
  const isLastAttempt = folder.endsWith(`/${deadFolder}`) && key.endsWith("-00");
  return isLastAttempt ? folder.slice(0, -deadFolder.length) : folder;
}

/** Returns the key of the item that a path names. @throws {RequestError} `forbidden`, `not_found`, `key_too_large`. */
function itemKeyOf({ path, caller }: Exchange): string {
  const key = checkKey(percentDecode(path.slice(pathPrefix.length), "the item"));
  caller.rights.checkKey("write", key);
  if (parseItemName(key.slice(key.lastIndexOf("/") + 1)) !== undefined) return key;
  throw new RequestError("not_found", "Cannot find the item: the path does not end in an id");
}
