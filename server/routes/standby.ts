/**
 * `/v1/admin/standby`: a cluster that takes its data from an archive, to stand by or to be restored.
 *
 * @module
 */
import { type Standby, type StandbyView, versionMax } from "../node/mod.ts";
import { pastName } from "../archive/archive_tasks.ts";
import { RequestError, withTimes } from "../wire/errors.ts";
import type { Exchange } from "../middleware/exchange.ts";
import { jsonOrMsgpack, type Route, route } from "../middleware/route.ts";
import { traits } from "../middleware/route_traits.ts";
import { boolean, moment, readFields, required, schemaOf, text } from "../wire/fields.ts";
import {
  described,
  durationSchema,
  listSchema,
  nullable,
  objectSchema,
  time,
} from "../wire/schemas.ts";
import { durationText, timeText } from "../wire/times.ts";
import { type Jobs, jobSchema } from "./jobs.ts";

const restoreFields = {
  from: required(text),
  past: pastName,
  to: moment,
  renewTtl: boolean,
  withTokens: boolean,
  pendingLog: text,
};

/** Time for which an order may wait for the archive. */
const orderMsMax = 60_000;

/** Routes of a standby. */
export function standbyRoutes(jobs: Jobs): readonly Route[] {
  return [
    route({
      method: "GET",
      path: "/v1/admin/standby",
      operation: "getStandby",
      traits: traits.dataRead,
      summary: "Shows the archive that the cluster takes its data from, and how far it is",
      forms: jsonOrMsgpack,
      answer: objectSchema("Standby", {
        from: described("string", "URL of the archive"),
        past: described("string", "Folder of the archived cluster in it"),
        time: described(
          nullable(time),
          "Clients see the data of then, or the cluster has begun with it; null while there is none",
        ),
        lagMs: described("number", "Time since then"),
        delay: described(durationSchema, "Time by which the cluster stays behind on purpose"),
        until: described(nullable(time), "Moment at which a restore ends; null for a standby"),
        ended: described("string|null", "Reason why the cluster does not follow any more"),
        notRestored: described(
          listSchema({ type: "string" }),
          "Things that did not come back, once it has ended",
        ),
        waiting: described("string|null", "Reason why nothing goes on, if it does not"),
      }),
      problems: ["not_found", "no_leader"],
      async handle(exchange) {
        const view = await standbyOf(exchange).view({ deadlineMs: exchange.deadlineMs });
        if (view === undefined) {
          throw new RequestError("not_found", "Cannot show it: the cluster follows no archive");
        }
        return exchange.answerObject(standbyObject(view));
      },
    }),
    route({
      method: "POST",
      path: "/v1/admin/standby",
      operation: "startRestore",
      traits: traits.dataAdmin,
      summary: "Restores an empty cluster from an archive, to a moment or to the newest there is",
      body: { title: "Restore", ...schemaOf(restoreFields) },
      forms: ["json"],
      status: 202,
      answer: jobSchema,
      problems: ["refused", "no_leader"],
      async handle(exchange) {
        const { value } = await exchange.readMessage();
        const { from, past, to: until = versionMax, renewTtl: renewsTtl, ...others } = readFields(
          restoreFields,
          value,
        );
        const standby = standbyOf(exchange);
        // The archive may take its time.
        const deadlineMs = exchange.startedAtMs + orderMsMax;
        checkDone(
          await standby.follow({ from, past, until, renewsTtl, ...others }, { deadlineMs }),
        );
        return jobs.start(exchange, {
          kind: "restore",
          parameters: { from },
          run: async (onProgress) => standbyObject(await standby.ended(onProgress)),
        });
      },
    }),
    route({
      method: "POST",
      path: "/v1/admin/standby/promote",
      operation: "promoteStandby",
      traits: traits.dataAdmin,
      summary: "Has a cluster that follows an archive go on by itself, with the data it has",
      forms: ["json"],
      status: 202,
      answer: jobSchema,
      problems: ["refused", "no_leader"],
      async handle(exchange) {
        const standby = standbyOf(exchange);
        checkDone(await standby.promote({ deadlineMs: exchange.deadlineMs }));
        return jobs.start(exchange, {
          kind: "promotion",
          parameters: {},
          run: async (onProgress) => standbyObject(await standby.ended(onProgress)),
        });
      },
    }),
  ];
}

function standbyOf({ context: { node } }: Exchange): Pick<
  Standby,
  "view" | "follow" | "promote" | "ended"
> {
  // Nodes without data pass these requests on.
  if (node.standby !== undefined) return node.standby;
  throw new RequestError("not_found", "Cannot do it here: this node holds no data");
}

function checkDone(outcome: Awaited<ReturnType<Standby["promote"]>>): void {
  if (outcome.isDone) return;
  const { code, reason } = outcome;
  throw new RequestError("refused", `Cannot do it: ${withTimes(reason)}`, { reason: code });
}

function standbyObject(view: StandbyView): Record<string, unknown> {
  const { from, past, position, lagMs, delayMs, until, end, waiting } = view;
  return {
    from,
    past,
    time: position === 0 ? null : timeText(position),
    lagMs: Math.round(lagMs),
    delay: durationText(delayMs),
    until: until === undefined ? null : timeText(until),
    ended: end ?? null,
    notRestored: view.notRestored ?? [],
    waiting: waiting === undefined ? null : withTimes(waiting),
  };
}
