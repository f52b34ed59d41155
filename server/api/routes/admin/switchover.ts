/**
 * `/v1/admin/switchover`: the steps of a planned switchover, on the primary and on its standby.
 *
 * @module
 */
import { SwitchoverError, switchoverPhases, type SwitchoverStep } from "../../../node/mod.ts";
import type { MainExchange } from "../../../requests/exchange/exchange.ts";
import { route, tagged } from "../../../requests/exchange/route.ts";
import { traits } from "../../../requests/exchange/route_traits.ts";
import { RequestError, withTimes } from "../../../formats/errors.ts";
import {
  boolean,
  type Field,
  type Fields,
  integer,
  nonEmptyText,
  readFields,
  required,
  schemaOf,
  text,
  textField,
  word,
} from "../../../formats/fields.ts";
import { described, listSchema, nullable, objectSchema } from "../../../formats/schemas.ts";

/** IDs and versions are times in microseconds. The bound leaves later IDs exact. */
const microsMax = 2 ** 52;

const id: Field<number> = integer(1, microsMax);
const version: Field<number> = integer(0, microsMax);
const successor: Field<string> = textField(
  "an HTTP URL in ASCII, without credentials",
  (given) => /^https?:\/\/[!-?A-~]{1,1000}$/.test(given) ? given : undefined,
);

const fieldsOfStep: Record<SwitchoverStep["step"], Fields> = {
  check: { timeline: required(text) },
  fence: {
    id: required(id),
    successor: required(successor),
    standbyId: required(nonEmptyText),
    timeline: required(text),
    archive: text,
  },
  commit: { id: required(id) },
  finish: { id: required(id) },
  abort: { id: required(id), force: required(boolean) },
  rejoin: {},
  probe: { archive: text },
  prepare: {},
  wait: { version: required(version) },
  promote: {
    version: required(version),
    id: required(id),
    timeline: text,
    versionCeiling: version,
  },
  cancel: { id: required(id) },
};

const step = required(word(...Object.keys(fieldsOfStep) as SwitchoverStep["step"][]));
const clusterId = required(nonEmptyText);
const allFields = {
  step,
  clusterId,
  id,
  version,
  successor,
  standbyId: text,
  timeline: text,
  archive: text,
  versionCeiling: version,
  force: boolean,
};

const statusFields = {
  clusterId: "string",
  nextId: described("integer", "ID for a new switchover"),
  switchover: described(
    nullable(objectSchema("Switchover", {
      id: "integer",
      phase: { type: "string", enum: switchoverPhases },
      lastVersion: described("integer", "No write has a higher version; 0 until it is archived"),
      successor: described("string", "URL of the standby"),
      standbyId: described("string", "Its cluster ID"),
      timeline: described("string", "The timeline that it follows"),
      "archive?": described("string", "URL of its own archive"),
    })),
    "The last switchover away from this cluster",
  ),
  standby: described(
    nullable(objectSchema("SwitchoverStandby", {
      timeline: "string",
      state: { type: "string", enum: ["following", "promoting", "promoted"] },
      warnings: listSchema({ type: "string" }),
      notRestored: listSchema({ type: "string" }),
    })),
    "Set if the cluster is or was a standby",
  ),
  requiresToken: "boolean",
  hasArchive: described("boolean", "As a primary, the node would archive"),
  indexCount: "integer",
  keepsHistory: described("boolean", "Always true; the CLI of release 0.6.0 reads it"),
  hasLinks: "boolean",
  archivedVersion: described("integer|null", "After `check`, the version that is archived"),
  archives: described(listSchema({ type: "string" }), "URLs of the node's archives"),
  lastId: described("integer", "Highest ID of a switchover in which it has taken part"),
  followsTimelines: described("boolean", "Always true; the CLI of release 0.6.0 reads it"),
  versionCeiling: described("integer|null", "After `commit`, a bound on all versions issued"),
  readiness: described(
    nullable(objectSchema("SwitchoverReadiness", {
      failures: listSchema({ type: "string" }),
      warnings: listSchema({ type: "string" }),
      "unfenced?": described(
        listSchema({ type: "string" }),
        "Related clusters that are not fenced",
      ),
    })),
    "After `probe`, the missing permissions for the next role, and all warnings",
  ),
  isRehearsal: "boolean",
} as const;

export const statusSchema = objectSchema("SwitchoverStatus", statusFields);

/** Routes of a switchover. */
export function switchoverRoutes() {
  return tagged("Backup", [
    route({
      method: "GET",
      path: "/v1/admin/switchover",
      operation: "getSwitchover",
      traits: traits.dataRead,
      summary: "Get the state of a planned switchover",
      answer: statusSchema,
      problems: ["no_leader"],
      async handle(exchange) {
        const status = await peerOf(exchange).status({ deadlineMs: exchange.deadlineMs });
        return exchange.answerObject({ ...status });
      },
    }),
    route({
      method: "POST",
      path: "/v1/admin/switchover",
      operation: "runSwitchoverStep",
      traits: { ...traits.dataAdmin, spansAllShards: true },
      summary: "Run one step of a planned switchover, as `ankylo switchover` does",
      body: { title: "SwitchoverStep", ...schemaOf(allFields) },
      answer: statusSchema,
      problems: ["refused", "no_leader", "outcome_unknown"],
      async handle(exchange) {
        const { value } = await exchange.readMessage();
        const fields = { step, clusterId, ...fieldsOfStep[readFields(allFields, value).step] };
        const asked = readFields(fields, value) as SwitchoverStep;
        try {
          const status = await peerOf(exchange).run(asked, { deadlineMs: exchange.deadlineMs });
          return exchange.answerObject({ ...status });
        } catch (error) {
          if (!(error instanceof SwitchoverError)) throw error;
          throw new RequestError("refused", withTimes(error.message), { reason: error.code });
        }
      },
    }),
  ]);
}

function peerOf({ context: { node } }: MainExchange): NonNullable<typeof node.switchover> {
  // Nodes without data forward these requests.
  if (node.switchover !== undefined) return node.switchover;
  throw new RequestError("not_found", "This operation requires a data node");
}
