/**
 * `/v1/admin/fencing`: a primary whose standby was promoted, and other primaries of the same data.
 *
 * @module
 */
import type { DivergedWrite } from "../../../node/mod.ts";
import type { NodeView } from "../../../requests/context/context.ts";
import type { MainExchange } from "../../../requests/exchange/exchange.ts";
import { route, tagged } from "../../../requests/exchange/route.ts";
import { traits } from "../../../requests/exchange/route_traits.ts";
import { keyJson, storedJson } from "../../../formats/entries.ts";
import { RequestError } from "../../../formats/errors.ts";
import { givenMoment, nonEmptyText } from "../../../formats/fields.ts";
import { withRoleType } from "../../../queues/formats/role_type.ts";
import { described, listSchema, nullable, objectSchema, time } from "../../../formats/schemas.ts";
import { timeText, versionstampText } from "../../../formats/times.ts";
import { refusalError } from "./standby.ts";
import type { TypeOf } from "../../../formats/schema_types.ts";

const fencingSchema = objectSchema("Fencing", {
  state: described("string", "none, fenced, overridden, or concurrent if it kept archiving"),
  successor: described("string|null", "URL of the promoted standby, or of the recovered node"),
  promotedAt: nullable(time),
  branchedAt: described(nullable(time), "The successor has this cluster's writes up to this time"),
  "orderUnknown?": described(
    "boolean",
    "True if the takeover may have preceded the restore of this cluster",
  ),
  otherPrimaries: described(listSchema({ type: "string" }), "Clusters that accept writes too"),
});

export const pageSchema = objectSchema("DivergedWrites", {
  lines: described(listSchema({ type: "string" }), "One line of NDJSON per write, oldest first"),
  declarationCount: described("integer", "Changes of indexes, partition rules and links"),
  gap: described(
    nullable(objectSchema("DivergedGap", { from: time, to: time })),
    "Set if the log of this page was discarded",
  ),
  next: described("string|null", "`after` for the next page"),
});

/** Routes for the time after a failover. */
export function fencingRoutes() {
  return tagged("Backup", [
    route({
      method: "GET",
      path: "/v1/admin/fencing",
      operation: "getFencing",
      traits: traits.dataRead,
      summary: "Get the successor of a fenced cluster, and any other primaries",
      answer: fencingSchema,
      problems: ["no_leader"],
      handle: answerFencing,
    }),
    route({
      method: "POST",
      path: "/v1/admin/fencing/override",
      operation: "overrideFencing",
      traits: traits.dataAdmin,
      summary: "Make a fenced cluster accept writes again",
      answer: fencingSchema,
      problems: ["refused", "no_leader"],
      async handle(exchange) {
        const outcome = await fencingOf(exchange).override({ deadlineMs: exchange.deadlineMs });
        if (!outcome.isDone) throw refusalError(outcome);
        return await answerFencing(exchange);
      },
    }),
    route({
      method: "POST",
      path: "/v1/admin/fencing/dismiss",
      operation: "dismissFencing",
      traits: traits.dataAdmin,
      summary: "Stop reporting the other primaries that are known now",
      parameters: {
        cluster:
          "Instead, stop naming the cluster with this ID, which has no timeline in the archive",
      },
      query: { cluster: nonEmptyText },
      answer: fencingSchema,
      problems: ["refused", "no_leader"],
      async handle(exchange, { cluster }) {
        const fencing = fencingOf(exchange);
        const outcome = cluster === undefined
          ? await fencing.dismiss({ deadlineMs: exchange.deadlineMs })
          : await fencing.dismissCluster(cluster);
        if (!outcome.isDone) throw refusalError(outcome);
        return await answerFencing(exchange);
      },
    }),
    route({
      method: "GET",
      path: "/v1/admin/fencing/writes",
      operation: "listDivergedWrites",
      traits: traits.dataRead,
      summary: "Get a page of the writes that the successor never received",
      parameters: {
        after: "Start after this commit time or versionstamp; by default, at the branch",
      },
      query: { after: givenMoment },
      answer: pageSchema,
      problems: ["refused", "no_leader"],
      async handle(exchange, { after }) {
        const options = { after: after?.micros, deadlineMs: exchange.deadlineMs };
        const page = await fencingOf(exchange).divergedWrites(options);
        if ("code" in page) throw refusalError(page);
        const { writes, declarationCount, gap, next } = page;
        return exchange.answerObject({
          lines: writes.map(lineOf),
          declarationCount,
          gap: gap === undefined ? null : { from: timeText(gap.from), to: timeText(gap.to) },
          next: next === undefined ? null : versionstampText(next),
        });
      },
    }),
  ]);
}

/** Lines travel as strings, so that no parser on the way rounds a number in a value. */
function lineOf(write: DivergedWrite): string {
  const { op, key, version } = write;
  const rest = write.op === "put"
    ? storedJson(withRoleType({ ...write.value, key }), { isExact: true })
    : `"versionstamp":"${versionstampText(version)}"`;
  return `{"op":"${op}",${keyJson(key)},${rest},"time":"${timeText(version)}"}`;
}

async function answerFencing(
  exchange: MainExchange<TypeOf<typeof fencingSchema>>,
): Promise<Response> {
  const options = { deadlineMs: exchange.deadlineMs };
  const { failover, rivals } = await fencingOf(exchange).currentView(options);
  const timeOrNull = (version = 0): string | null => version === 0 ? null : timeText(version);
  return exchange.answerObject({
    state: failover?.outcome ?? "none",
    successor: failover?.successor ?? null,
    promotedAt: timeOrNull(failover?.promotedAt),
    branchedAt: timeOrNull(failover?.version),
    ...failover?.isOrderUnknown && { orderUnknown: true },
    otherPrimaries: rivals.map(({ name }) => name),
  });
}

function fencingOf({ context: { node } }: MainExchange): NonNullable<NodeView["fencing"]> {
  if (node.fencing !== undefined) return node.fencing;
  throw new RequestError("not_found", "This operation requires a data node");
}
