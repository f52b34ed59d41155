/**
 * `/v1/admin/upgrade`: the progress of a rolling upgrade, and finalizing it.
 *
 * @module
 */
import type { MainExchange } from "../../../requests/exchange/exchange.ts";
import { route, tagged } from "../../../requests/exchange/route.ts";
import { traits } from "../../../requests/exchange/route_traits.ts";
import type { UpgradeStatus } from "../../../node/mod.ts";
import { RequestError } from "../../../formats/errors.ts";
import { boolean, readFields, schemaOf } from "../../../formats/fields.ts";
import { described, listSchema, objectSchema } from "../../../formats/schemas.ts";
import { timeText } from "../../../formats/times.ts";
import { fetchMemberVersions, memberVersionProperties } from "./member_versions.ts";

const finalizeFields = { ignoreStandbys: boolean };

export const upgradeSchema = objectSchema("Upgrade", {
  state: { type: "string", enum: ["blocked", "ready", "finalized"] },
  protocol: described("integer", "Lowest peer protocol that a reachable member offers"),
  targetProtocol: described("integer", "Peer protocol of the newest release among the members"),
  downgradeProtocol: described("integer|null", "Oldest protocol for a downgrade; null for none"),
  blockers: described(listSchema({ type: "string" }), "What to do before finalizing"),
  nextStep: "string",
  members: listSchema(objectSchema("UpgradeMember", {
    name: "string",
    ...memberVersionProperties,
    protocolMax: described("integer|null", "Highest protocol of its release; null if not reported"),
  })),
  standbys: listSchema(objectSchema("UpgradeStandby", {
    clusterId: "string",
    protocol: described("integer|null", "Peer protocol that it uses; null before release 0.5.0"),
    registeredAt: "string",
  })),
});

/** Routes of a rolling upgrade. */
export const upgradeRoutes = tagged("Cluster", [
  route({
    method: "GET",
    path: "/v1/admin/upgrade",
    operation: "getUpgrade",
    traits: traits.localRead,
    summary: "Get the progress of a rolling upgrade, and whether a downgrade is possible",
    answer: upgradeSchema,
    problems: ["no_leader"],
    handle: async (exchange) => exchange.answerObject(await toJson(exchange)),
  }),
  route({
    method: "POST",
    path: "/v1/admin/upgrade/finalize",
    operation: "finalizeUpgrade",
    traits: traits.localAdmin,
    summary: "Raise the peer protocol of the running cluster, which rules out a downgrade",
    body: { title: "UpgradeFinalization", ...schemaOf(finalizeFields) },
    answer: upgradeSchema,
    problems: ["refused", "no_leader", "outcome_unknown"],
    async handle(exchange) {
      const { context, deadlineMs } = exchange;
      const { value } = await exchange.readMessage({ isOptional: true });
      const ignoresStandbys = readFields(finalizeFields, value).ignoreStandbys;
      const outcome = await context.node.upgrade.finalize({ deadlineMs, ignoresStandbys });
      if (outcome.isDone) return exchange.answerObject(await toJson(exchange, outcome.status));
      const message = `Cannot finalize the upgrade: ${outcome.reason}`;
      throw new RequestError("refused", message, { reason: outcome.code });
    },
  }),
]);

/** Describes a known status, or else the current one. */
async function toJson({ context, deadlineMs }: MainExchange, known?: UpgradeStatus) {
  const { upgrade } = context.node;
  const { members, standbys, ...status } = known ?? await upgrade.status({ deadlineMs });
  const waitMs = (deadlineMs - context.clock.monotonicMs()) / 2;
  const versionOf = await fetchMemberVersions(context, deadlineMs, { waitMs });
  const isStandby = context.database.role.name === "standby";
  const steps = {
    blocked: status.blockers[0],
    ready: "run ankylo upgrade finalize, which cannot be undone",
    finalized: isStandby ? "none on this standby; its primary is finalized separately" : "none",
  };
  return {
    ...status,
    nextStep: steps[status.state],
    members: members.map((member) => ({
      name: member.name,
      version: versionOf(member).version,
      protocol: member.protocol ?? null,
      protocolMax: member.protocolMax ?? null,
    })),
    standbys: standbys.map(({ clusterId, protocol, publishedAt }) => (
      { clusterId, protocol, registeredAt: timeText(publishedAt) }
    )),
  };
}
