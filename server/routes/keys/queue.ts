/**
 * `/v1/queue/{queue}`: queues whose items go to one worker each.
 *
 * @module
 */
import type { Command } from "../../node/mod.ts";
import type { AppContext } from "../../http/context.ts";
import { RequestError } from "../../wire/errors.ts";
import type { Exchange } from "../../middleware/exchange.ts";
import { keyWriteProblems, type Route, route, tagged } from "../../middleware/route.ts";
import { traits } from "../../middleware/route_traits.ts";
import { contentJson, contentObject, type EntryShape } from "../../wire/entries.ts";
import { flag, time } from "../../wire/fields.ts";
import { checkKey } from "../../wire/keys.ts";
import { keySizeBytesMax, queueDelayMsMax, queueHoldMsMax, waitMsMax } from "../../wire/limits.ts";
import {
  deleted,
  described,
  objectSchema,
  valueProperties,
  versionstamp,
} from "../../wire/schemas.ts";
import { timeText, versionstampText } from "../../wire/times.ts";
import { percentDecode } from "../../wire/url.ts";
import { runCommand } from "./commands.ts";
import { identityOfWrite, readNewValue } from "./key.ts";
import { inTime } from "./key_wait.ts";
import { itemName, newSerial, parseItemName } from "../../wire/queue_item.ts";
import { explainOutage } from "./queue_outage.ts";
import { keepItem, presentVersion, QueueLine, type TakenItem, type Taker } from "./queue_line.ts";

const pathPrefix = "/v1/queue/";
const takeEnding = "/take";
/** The longest end that the key of an item has. */
const nameSizeBytesMax = "dead/".length +
  itemName({ due: 0, serial: "00000000", tryCount: 0 }).length;
const holdMsDefault = 30_000;
const lineCountMax = 1_000;

const id = described("string", "Item ID; changes with each lease");

/** Routes of queues. */
export function queueRoutes(context: AppContext): readonly Route[] {
  const lines = new Map<string, QueueLine>();
  let lastDue = 0;

  const lineOf = (prefix: string): QueueLine => {
    let line = lines.get(prefix);
    if (line !== undefined) return line;
    lines.set(prefix, line = new QueueLine(context, prefix));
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
      parameters: { delay: "Time before the item becomes available" },
      query: { delay: time(0, queueDelayMsMax) },
      headers: ["Idempotency-Key"],
      body: "bytes",
      answer: objectSchema("Queued", { id, versionstamp }),
      problems: [...keyWriteProblems, "key_too_large", "not_unique"],
      async handle(exchange, { delay: delayMs = 0 }) {
        const { deadlineMs, path } = exchange;
        const prefix = prefixOf(exchange, path.slice(pathPrefix.length));
        const value = await readNewValue(exchange);
        const { bytes: body, contentType } = value;
        const request = identityOfWrite(exchange, { pathPrefix, key: prefix, contentType, body });
        const now = await presentVersion(context.database, { prefix, deadlineMs })
          .catch(explainOutage(exchange, prefix));
        // Items of one moment keep their order.
        lastDue = Math.max(lastDue + 1, now);
        const due = lastDue + delayMs * 1_000;
        const serial = request?.id.subarray(0, 4).toHex() ?? newSerial();
        const name = itemName({ due, serial, tryCount: 0 });
        const key = prefix + name;
        if (request === undefined) {
          const command = { kind: "put", key, value, condition: { kind: "absent" } } as const;
          const { version } = await runCommand(exchange, command, { key });
          return exchange.answerObject({ id: name, versionstamp: versionstampText(version) });
        }
        const command = rememberedPut({ prefix, due, key, value });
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
      summary: "Lease the next available item",
      parameters: { wait: "Long-poll up to this long for an item" },
      query: { for: time(1, queueHoldMsMax), wait: time(0, waitMsMax), exact: flag },
      answer: objectSchema("Taken", {
        id,
        ...valueProperties,
        contentType: "string",
        tries: described("integer", "Delivery attempts, including this one"),
        until: described("string", "When the lease expires"),
      }),
      others: { 204: "No item is available" },
      problems: [...keyWriteProblems, "key_too_large"],
      async handle(exchange, { for: holdMs = holdMsDefault, wait: waitMs = 0, exact: isExact }) {
        const { path } = exchange;
        exchange.resources.admitAnswer();
        const prefix = prefixOf(exchange, path.slice(pathPrefix.length, -takeEnding.length));
        const line = lineOf(prefix);
        const { promise, resolve, reject } = Promise.withResolvers<TakenItem | undefined>();
        const heldMicros = holdMs * 1_000;
        const taker: Taker = { heldMicros, exchange, isPatient: waitMs > 0, resolve, reject };
        const take = () => {
          line.join(taker);
          return promise;
        };
        const item = await (waitMs === 0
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
        if (item === undefined) {
          return exchange.response.empty(204);
        }
        exchange.sawVersion(item.version, prefix + item.id);
        return answerItem(exchange, item, { isExact });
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
      answer: objectSchema("Kept", {
        id,
        until: described("string", "When the lease expires"),
        versionstamp,
      }),
      problems: [...keyWriteProblems, "not_found", "key_too_large"],
      async handle(exchange, { for: holdMs = holdMsDefault }) {
        const key = itemKeyOf(exchange);
        const kept = await keepItem(exchange, key, holdMs * 1_000)
          .catch(explainOutage(exchange, key.slice(0, key.lastIndexOf("/") + 1)));
        if (kept === undefined) {
          const message = "Cannot extend the lease: the item was acknowledged or redelivered";
          throw new RequestError("not_found", message);
        }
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
  ]);
}

/** Returns the key of the item that a path names. @throws {RequestError} `forbidden`, `not_found`, `key_too_large`. */
function itemKeyOf({ path, caller }: Exchange): string {
  const key = checkKey(percentDecode(path.slice(pathPrefix.length), "the item"));
  caller.rights.checkKey("write", key);
  if (parseItemName(key.slice(key.lastIndexOf("/") + 1)) !== undefined) return key;
  throw new RequestError("not_found", "Cannot find the item: the path does not end in an id");
}

/** Returns the beginning of the keys of a queue. @throws {RequestError} `invalid_request`, `forbidden`, `key_too_large`. */
function prefixOf({ caller }: Exchange, path: string): string {
  const name = percentDecode(path, "the queue").replace(/\/$/, "");
  if (name === "") throw new RequestError("invalid_request", "Cannot use a queue without a name");
  caller.rights.checkKey("write", `${name}/`);
  const sizeBytesMax = keySizeBytesMax - nameSizeBytesMax - 1;
  if (name.length <= sizeBytesMax) return `${name}/`;
  const message = `Cannot use a queue of ${name.length} bytes: the limit is ${sizeBytesMax}`;
  throw new RequestError("key_too_large", message, { limit: sizeBytesMax });
}

/**
 * Returns the command for a put that is remembered. A repeated request gets the answer of the first, and has to learn
 * which name the item got then. So the answer has a number: that of a key that is gone again with the same commit.
 */
function rememberedPut(
  { prefix, due, key, value }: {
    readonly prefix: string;
    readonly due: number;
    readonly key: string;
    readonly value: Extract<Command, { kind: "put" }>["value"];
  },
): Command {
  // The request is remembered beside its first key.
  const first = `${prefix}0-put`;
  return {
    kind: "transaction",
    checks: [{ key: first, version: null }],
    mutations: [
      { op: "max", key: first, operand: due },
      { op: "delete", key: first },
      { op: "set", key, value },
    ],
    reads: [],
  };
}

function answerItem(
  exchange: Exchange,
  { id, value, tryCount: tries, until }: TakenItem,
  shape: EntryShape,
): Response {
  if (exchange.form === "msgpack") {
    return exchange.answerObject({
      id,
      ...contentObject(value, shape),
      tries,
      until: timeText(until),
    });
  }
  const rest = `"tries":${tries},"until":"${timeText(until)}"`;
  return exchange.answerJson(`{"id":"${id}",${contentJson(value, shape)},${rest}}`);
}
