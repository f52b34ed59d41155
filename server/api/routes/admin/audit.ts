/**
 * `/v1/admin/audit`: the seals that the cluster keeps, and the check of this node's trail.
 *
 * @module
 */
import { verifyTrail } from "../../../requests/access/audit_seals.ts";
import { RequestError } from "../../../formats/errors.ts";
import { route, tagged } from "../../../requests/exchange/route.ts";
import { traits } from "../../../requests/exchange/route_traits.ts";
import { described, listSchema, objectSchema } from "../../../formats/schemas.ts";
import { jobResponse, type Jobs } from "./jobs.ts";

export const auditSealsSchema = objectSchema("AuditSeals", {
  clusterId: "string",
  seals: listSchema(objectSchema("AuditSeal", {
    node: "string",
    nodeId: "integer",
    trail: described("string", "Random ID of the audit log"),
    line: described("integer", "Line number of the seal in the audit log"),
    digest: "string",
    broken: described("boolean", "True if the seal is missing from the node's audit log"),
  })),
});

/** Routes of the audit. */
export function auditRoutes(jobs: Jobs) {
  return tagged("Security", [
    route({
      method: "GET",
      path: "/v1/admin/audit",
      operation: "getAuditSeals",
      traits: traits.localRead,
      summary: "List the audit log seals stored in the cluster",
      forms: ["json"],
      answer: auditSealsSchema,
      async handle(exchange) {
        const { deadlineMs, context: { cluster } } = exchange;
        const { clusterId } = await cluster.view({ deadlineMs });
        const seals = cluster.access.seals.map((
          { isBroken: broken = false, endedAtMicros: _, ...seal },
        ) => ({ ...seal, broken }));
        return exchange.answerObject({ clusterId, seals });
      },
    }),
    route({
      method: "POST",
      path: "/v1/admin/audit/verify",
      operation: "startAuditCheck",
      traits: traits.localAdmin,
      summary: "Start verifying this node's audit log against its seals",
      isAboutNode: true,
      ...jobResponse,
      problems: ["not_found"],
      handle(exchange) {
        const { trailPlace, cluster, clock } = exchange.context;
        if (trailPlace === undefined) {
          throw new RequestError(
            "not_found",
            "Cannot verify the audit log: this node has no data directory",
          );
        }
        const run = () => verifyTrail(trailPlace, { seals: cluster.access.seals, clock });
        return jobs.start(exchange, { kind: "auditCheck", parameters: {}, run });
      },
    }),
  ]);
}
