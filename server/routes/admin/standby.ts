/**
 * `/v1/admin/standby`: a cluster that takes its data from an archive, to stand by or to be restored.
 *
 * @module
 */
import { endWarningsOf, type Standby, type StandbyView, versionMax } from "../../node/mod.ts";
import { pastName } from "../../archive/archive_tasks.ts";
import { RequestError, withTimes } from "../../wire/errors.ts";
import type { Exchange } from "../../middleware/exchange.ts";
import { type Route, route, tagged } from "../../middleware/route.ts";
import { traits } from "../../middleware/route_traits.ts";
import { boolean, givenMoment, readFields, required, schemaOf, text } from "../../wire/fields.ts";
import {
  described,
  durationSchema,
  listSchema,
  nullable,
  objectSchema,
  time,
} from "../../wire/schemas.ts";
import { durationText, timeText } from "../../wire/times.ts";
import { jobResponse, type Jobs } from "./jobs.ts";

const restoreFields = {
  from: required(text),
  past: pastName,
  to: givenMoment,
  renewTtl: boolean,
  withTokens: boolean,
  pendingLog: text,
};

/** Time for which an order may wait for the archive. */
const orderMsMax = 60_000;

/** Routes of a standby. */
export function standbyRoutes(jobs: Jobs): readonly Route[] {
  return tagged("Backup", [
    route({
      method: "GET",
      path: "/v1/admin/standby",
      operation: "getStandby",
      traits: traits.dataRead,
      summary: "Get the progress of a standby or a restore",
      answer: objectSchema("Standby", {
        from: described("string", "URL of the archive"),
        past: described("string", "Source timeline"),
        time: described(
          nullable(time),
          "Point in time restored so far; null until there is data",
        ),
        lagMs: described("number", "Time since then"),
        delay: described(durationSchema, "Configured apply delay"),
        until: described(nullable(time), "Recovery target; null for a standby"),
        ended: described("string|null", "Why the standby or restore ended"),
        warnings: described(
          listSchema({ type: "string" }),
          "Paused partition rules and failed indexes, once it has ended",
        ),
        notRestored: described(
          listSchema({ type: "string" }),
          "What could not be restored; set at the end",
        ),
        waiting: described("string|null", "Why replay is stalled, if it is"),
      }),
      problems: ["not_found", "no_leader"],
      async handle(exchange) {
        const view = await standbyOf(exchange).view({ deadlineMs: exchange.deadlineMs });
        if (view === undefined) {
          throw new RequestError("not_found", "The cluster is not a standby");
        }
        return exchange.answerObject(standbyObject(view));
      },
    }),
    route({
      method: "POST",
      path: "/v1/admin/standby",
      operation: "startRestore",
      traits: traits.dataAdmin,
      summary: "Start a point-in-time restore into an empty cluster",
      body: { title: "Restore", ...schemaOf(restoreFields) },
      ...jobResponse,
      problems: ["refused", "no_leader"],
      async handle(exchange) {
        const { value } = await exchange.readMessage();
        const { from, past, to, renewTtl: renewsTtl, ...others } = readFields(
          restoreFields,
          value,
        );
        const target = {
          until: to?.micros ?? versionMax,
          ...to?.isTime && { isWallTime: true, mayBeCommitTime: to.mayBeCommitTime },
        };
        const standby = standbyOf(exchange);
        // The archive may take its time.
        const deadlineMs = exchange.startedAtMs + orderMsMax;
        checkDone(
          await standby.follow({ from, past, ...target, renewsTtl, ...others }, { deadlineMs }),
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
      summary: "Promote a standby to a writable cluster",
      ...jobResponse,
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
  ]);
}

function standbyOf({ context: { node } }: Exchange): Pick<
  Standby,
  "view" | "follow" | "promote" | "ended"
> {
  // Nodes without data pass these requests on.
  if (node.standby !== undefined) return node.standby;
  throw new RequestError("not_found", "This operation requires a data node");
}

function checkDone(outcome: Awaited<ReturnType<Standby["promote"]>>): void {
  if (outcome.isDone) return;
  const { code, reason } = outcome;
  throw new RequestError("refused", `Operation refused: ${withTimes(reason)}`, { reason: code });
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
    warnings: endWarningsOf(end),
    notRestored: view.notRestored ?? [],
    waiting: waiting === undefined ? null : withTimes(waiting),
  };
}
