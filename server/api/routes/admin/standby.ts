/**
 * `/v1/admin/standby`: monitors, pauses and promotes a standby, and restores into an empty cluster.
 *
 * @module
 */
import {
  endWarningsOf,
  type PromotionOptions,
  type PromotionPlan,
  type Standby,
  type StandbyView,
  versionMax,
} from "../../../node/mod.ts";
import { pastName } from "../../archive_tasks/archive_tasks.ts";
import type { NodeView } from "../../../requests/context/context.ts";
import { RequestError, withTimes } from "../../../formats/errors.ts";
import type { MainExchange } from "../../../requests/exchange/exchange.ts";
import { route, tagged } from "../../../requests/exchange/route.ts";
import { traits } from "../../../requests/exchange/route_traits.ts";
import {
  boolean,
  duration,
  type Field,
  givenMoment,
  moment,
  nonEmptyText,
  readFields,
  required,
  schemaOf,
} from "../../../formats/fields.ts";
import {
  described,
  durationSchema,
  listSchema,
  nullable,
  objectSchema,
  time,
} from "../../../formats/schemas.ts";
import { durationText, timeText } from "../../../formats/times.ts";
import { type Job, jobResponse, type Jobs } from "./jobs.ts";
import type { TypeOf } from "../../../formats/schema_types.ts";

const restoreFields = {
  from: required(nonEmptyText),
  past: pastName,
  to: givenMoment,
  renewTtl: boolean,
  withTokens: boolean,
  pendingLog: nonEmptyText,
  archiveAsOf: moment,
};

const promotionTarget: Field<NonNullable<PromotionOptions["to"]>> = {
  ...givenMoment,
  rule: `latest, ${givenMoment.rule}`,
  parse: (given) => given === "latest" ? given : givenMoment.parse(given),
};
const promotionFields = { force: boolean };
const targetFields = { to: required(promotionTarget), force: boolean };
const rehearsalFields = { to: promotionTarget, force: boolean, serveEtcd: boolean };
const checkFields = { ...rehearsalFields, rehearsal: boolean };
const resumeFields = { delay: duration() };

const standbySchema = objectSchema("Standby", {
  from: described("string", "URL of the archive"),
  past: described("string", "Source timeline; empty until the standby has found one"),
  time: described(
    nullable(time),
    "Point in time restored so far; null until there is data",
  ),
  lagMs: described("number", "Time since then"),
  delay: described(durationSchema, "Configured apply delay"),
  paused: described("boolean", "True while an operator has paused the replay"),
  until: described(nullable(time), "Recovery target; null for a standby"),
  ended: described("string|null", "Why the standby or restore ended"),
  warnings: described(
    listSchema({ type: "string" }),
    "Once it has ended: paused partition rules, failed indexes, a primary that was still writing",
  ),
  notRestored: described(
    listSchema({ type: "string" }),
    "What was not restored, such as writes that a promotion left behind; set at the end",
  ),
  waiting: described("string|null", "Why replay is stalled, if it is"),
});

export const checkSchema = objectSchema("PromotionCheck", {
  replayedUpTo: described(nullable(time), "Point in time replayed so far"),
  time: described(nullable(time), "Point in time at which the standby would be promoted"),
  archivedUpTo: described(nullable(time), "End of the archive; null if it cannot be read"),
  leftBehind: described(listSchema({ type: "string" }), "Writes that would not be replayed"),
  effects: described(listSchema({ type: "string" }), "What it fences, and where it archives"),
  fencing: objectSchema("PromotionFencing", {
    fenced: described(
      listSchema({ type: "string" }),
      "Timelines whose clusters, if they are down now, refuse writes once they read the archive",
    ),
    unfenced: described(
      listSchema(objectSchema("UnfencedCluster", {
        timeline: "string",
        reason: described("string", "running, ran_beside, old_release, unrecordable or unlisted"),
        detail: "string",
      })),
      "Clusters that may accept writes afterwards; any of them requires `force`",
    ),
  }),
  warnings: described(listSchema({ type: "string" }), "Such as backups that would be deleted"),
  refusal: described(
    nullable(objectSchema("PromotionRefusal", { reason: "string", detail: "string" })),
    "Set if the promotion would be refused",
  ),
});

/** The time for which a request may wait for the archive. */
const archiveWaitMsMax = 60_000;

/** Routes of a standby. */
export function standbyRoutes(jobs: Jobs) {
  return tagged("Backup", [
    route({
      method: "GET",
      path: "/v1/admin/standby",
      operation: "getStandby",
      traits: traits.dataRead,
      summary: "Get the progress of a standby or a restore",
      answer: standbySchema,
      problems: ["not_found", "no_leader"],
      handle: answerStandby,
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
        const deadlineMs = exchange.startedAtMs + archiveWaitMsMax;
        const request = { from, past, ...target, renewsTtl, ...others };
        const outcome = await standby.follow(request, { deadlineMs });
        if (!outcome.isDone) throw refusalError(outcome);
        const missing = outcome.notRestored ?? [];
        return jobs.start(exchange, {
          kind: "restore",
          parameters: { from },
          async run(onProgress) {
            const result = standbyObject(await standby.ended(onProgress));
            return { ...result, notRestored: [...missing, ...result.notRestored] };
          },
        });
      },
    }),
    route({
      method: "POST",
      path: "/v1/admin/standby/promote",
      operation: "promoteStandby",
      traits: traits.dataAdmin,
      summary: "Promote a standby unless its primary is alive or archived writes would be lost",
      body: { title: "Promotion", ...schemaOf(promotionFields) },
      ...jobResponse,
      problems: ["refused", "no_leader"],
      async handle(exchange) {
        const { value } = await exchange.readMessage({ isOptional: true });
        const options = readFields(promotionFields, value);
        return await startPromotion(exchange, jobs, options);
      },
    }),
    route({
      method: "POST",
      path: "/v1/admin/standby/promote/to",
      operation: "promoteStandbyTo",
      traits: traits.dataAdmin,
      summary: "Replay up to a target despite a delay or a pause, and promote the standby there",
      body: { title: "TargetedPromotion", ...schemaOf(targetFields) },
      ...jobResponse,
      problems: ["refused", "no_leader"],
      async handle(exchange) {
        const { value } = await exchange.readMessage();
        return await startPromotion(exchange, jobs, readFields(targetFields, value));
      },
    }),
    route({
      method: "POST",
      path: "/v1/admin/standby/promote/rehearsal",
      operation: "rehearsePromotion",
      traits: traits.dataAdmin,
      summary: "Promote a spare standby without affecting the primary or the archive",
      body: { title: "RehearsedPromotion", ...schemaOf(rehearsalFields) },
      ...jobResponse,
      problems: ["refused", "no_leader"],
      async handle(exchange) {
        const { value } = await exchange.readMessage({ isOptional: true });
        const options = { ...readFields(rehearsalFields, value), rehearsal: true };
        return await startPromotion(exchange, jobs, options);
      },
    }),
    route({
      method: "POST",
      path: "/v1/admin/standby/promote/check",
      operation: "checkPromotion",
      traits: traits.dataRead,
      summary: "Check a promotion without changing anything",
      body: { title: "PlannedPromotion", ...schemaOf(checkFields) },
      answer: checkSchema,
      problems: ["refused", "no_leader"],
      async handle(exchange) {
        const { value } = await exchange.readMessage({ isOptional: true });
        const deadlineMs = exchange.startedAtMs + archiveWaitMsMax;
        const request = { ...readFields(checkFields, value), deadlineMs };
        const plan = await standbyOf(exchange).planPromotion(request);
        if ("code" in plan) throw refusalError(plan);
        return exchange.answerObject(checkObject(plan));
      },
    }),
    route({
      method: "POST",
      path: "/v1/admin/standby/pause",
      operation: "pauseStandby",
      traits: traits.dataAdmin,
      summary: "Pause the replay of a standby",
      answer: standbySchema,
      problems: ["refused", "no_leader"],
      async handle(exchange) {
        checkDone(await standbyOf(exchange).pause({ deadlineMs: exchange.deadlineMs }));
        return await answerStandby(exchange);
      },
    }),
    route({
      method: "POST",
      path: "/v1/admin/standby/resume",
      operation: "resumeStandby",
      traits: traits.dataAdmin,
      summary: "Resume the replay of a standby, optionally with another delay",
      body: { title: "StandbyResumption", ...schemaOf(resumeFields) },
      answer: standbySchema,
      problems: ["refused", "no_leader"],
      async handle(exchange) {
        const { value } = await exchange.readMessage({ isOptional: true });
        const { delay: delayMs } = readFields(resumeFields, value);
        checkDone(await standbyOf(exchange).resume({ delayMs, deadlineMs: exchange.deadlineMs }));
        return await answerStandby(exchange);
      },
    }),
  ]);
}

async function answerStandby(
  exchange: MainExchange<TypeOf<typeof standbySchema>>,
): Promise<Response> {
  const view = await standbyOf(exchange).view({ deadlineMs: exchange.deadlineMs });
  if (view === undefined) throw new RequestError("not_found", "The cluster is not a standby");
  return exchange.answerObject(standbyObject(view));
}

async function startPromotion(
  exchange: MainExchange<Job>,
  jobs: Jobs,
  options: PromotionOptions,
): Promise<Response> {
  const standby = standbyOf(exchange);
  const deadlineMs = exchange.startedAtMs + archiveWaitMsMax;
  const { number, ...outcome } = await standby.promote({ ...options, deadlineMs });
  checkDone(outcome);
  return jobs.start(exchange, {
    kind: "promotion",
    parameters: {},
    async run(onProgress) {
      return standbyObject(await standby.ended(onProgress, number));
    },
  });
}

function standbyOf({ context: { node } }: MainExchange): NonNullable<NodeView["standby"]> {
  // Nodes without data forward these requests.
  if (node.standby !== undefined) return node.standby;
  throw new RequestError("not_found", "This operation requires a data node");
}

function checkDone(outcome: Awaited<ReturnType<Standby["follow"]>>): void {
  if (!outcome.isDone) throw refusalError(outcome);
}

/** Returns the error for a refused operation. */
export function refusalError({ code, reason }: { code: string; reason: string }): RequestError {
  return new RequestError("refused", `Operation refused: ${withTimes(reason)}`, { reason: code });
}

function checkObject(plan: PromotionPlan) {
  const { position, reaches, archiveEnd = 0, leftBehind, warnings, refusal, isVerified } = plan;
  const timeOrNull = (version: number) => version === 0 ? null : timeText(version);
  const unread = "not all segments could be read in time: the promotion verifies the rest";
  return {
    replayedUpTo: timeOrNull(position),
    time: timeOrNull(reaches),
    archivedUpTo: timeOrNull(archiveEnd),
    leftBehind,
    effects: plan.effects,
    fencing: plan.fencing,
    warnings: isVerified ? warnings : [...warnings, unread],
    refusal: refusal === undefined ? null : { reason: refusal.code, detail: refusal.reason },
  };
}

function standbyObject(view: StandbyView) {
  const { from, past, position, lagMs, delayMs, isPaused, until, end, waiting } = view;
  return {
    from,
    past,
    time: position === 0 ? null : timeText(position),
    lagMs: Math.round(lagMs),
    delay: durationText(delayMs),
    paused: isPaused,
    until: until === undefined ? null : timeText(until),
    ended: end ?? null,
    warnings: endWarningsOf(end),
    notRestored: view.notRestored ?? [],
    waiting: waiting === undefined ? null : withTimes(waiting),
  };
}
