/**
 * `/v1/admin/tenant`: the removal of a tenant, its preview, and erasure.
 *
 * @module
 */
import { type MadeToken, prefixRange } from "../../../node/mod.ts";
import type { MainExchange } from "../../../requests/exchange/exchange.ts";
import { readProblems, route, tagged, writeProblems } from "../../../requests/exchange/route.ts";
import { traits } from "../../../requests/exchange/route_traits.ts";
import type { RequestServer } from "../../../requests/pipeline/request_server.ts";
import { required, text, textField } from "../../../formats/fields.ts";
import { keyText, prefixDetails } from "../../../formats/keys.ts";
import {
  described,
  listSchema,
  objectSchema,
  prefixProperties,
  versionstamp,
} from "../../../formats/schemas.ts";
import { parseVersionstamp, versionstampText } from "../../../formats/times.ts";
import { RequestError } from "../../../formats/errors.ts";
import type { ClusterHolders } from "../admin/cluster_holders.ts";
import { jobResponse, type Jobs } from "../admin/jobs.ts";
import type { LogPurge } from "../admin/log_purge.ts";
import { readableUntil, TenantEraser } from "./erasure.ts";
import { type Removal, TenantRemover } from "./removal.ts";
import {
  checkEarlierRemoval,
  mayName,
  planRemoval,
  type RemovalPlan,
  ruleKinds,
} from "./removal_plan.ts";

const path = "/v1/admin/tenant";
const tokenList = listSchema(objectSchema("TenantToken", { id: "string", name: "string" }));
const planProperties = {
  ...prefixProperties,
  tokens: described(tokenList, "The tokens whose permissions all lie within the prefix"),
  sharedTokens: described(
    tokenList,
    "The tokens that stay valid with a permission within the prefix, if the caller administers them",
  ),
  sharedTokenCount: described("integer", "All such tokens"),
  rules: listSchema(objectSchema("TenantRule", {
    kind: { type: "string", enum: ruleKinds },
    ...prefixProperties,
    "fields?": described("string", "Of an index"),
  })),
};

export const tenantSchema = objectSchema("Tenant", planProperties);
export const removedTenantSchema = objectSchema("RemovedTenant", {
  ...planProperties,
  versionstamp: described(versionstamp, "The version of the drop"),
  leaseCount: described("integer", "Revoked leases"),
  missingNodes: described(
    listSchema({ type: "string" }),
    "Members that did not confirm that the writes of the revoked tokens have ended",
  ),
});

/** Routes of tenants. */
export function tenantRoutes(
  server: RequestServer,
  { jobs, ...parts }: {
    readonly jobs: Jobs;
    readonly purge: LogPurge;
    readonly holders: ClusterHolders;
  },
) {
  const eraser = new TenantEraser(server, parts);
  const remover = new TenantRemover(server);
  const common = {
    path,
    access: "token",
    query: { prefix: required(text) },
    forms: ["json"],
  } as const;
  return tagged("Security", [
    route({
      ...common,
      method: "GET",
      operation: "getTenant",
      traits: traits.dataRead,
      summary: "List the tokens and rules that the removal of a tenant would delete",
      answer: tenantSchema,
      problems: [...readProblems, "refused"],
      async handle(exchange, { prefix }) {
        return exchange.answerObject(planObject(exchange, await planRemoval(exchange, prefix)));
      },
    }),
    route({
      ...common,
      method: "DELETE",
      operation: "removeTenant",
      traits: traits.declaration,
      summary: "Remove a tenant's keys, tokens, leases and rules",
      answer: removedTenantSchema,
      problems: [...writeProblems, "refused"],
      async handle(exchange, { prefix }) {
        const plan = await planRemoval(exchange, prefix);
        const removal = await remover.remove(exchange, plan);
        return exchange.answerObject(removalObject(exchange, { ...plan, ...removal }));
      },
    }),
    route({
      ...jobResponse,
      method: "POST",
      path: `${path}/erase`,
      operation: "eraseTenant",
      traits: traits.declaration,
      summary: "Remove a tenant, and start to erase its data from all nodes",
      query: common.query,
      problems: [...writeProblems, "refused", "upgrading"],
      async handle(exchange, { prefix }) {
        const { context: { database }, deadlineMs } = exchange;
        const plan = await planRemoval(exchange, prefix);
        await checkFinalized(exchange);
        const catalog = await database.catalog({ deadlineMs });
        const first = { deadlineMs, limit: 1, keysOnly: true };
        const hadKeys = (await database.scan(prefixRange(prefix), first)).entries.length > 0;
        const removal = await remover.remove(exchange, plan);
        const removed = removalObject(exchange, { ...plan, ...removal });
        const drop = { prefix, version: removal.version };
        const erasure = { ...drop, readableUntil: readableUntil({ ...drop, hadKeys }, catalog) };
        return jobs.start(exchange, {
          kind: "erasure",
          parameters: { ...prefixDetails(prefix), versionstamp: removed.versionstamp },
          run: async () => ({
            ...removed,
            remnants: await eraser.erase(erasure, removal.missingNodes),
          }),
        });
      },
    }),
    route({
      ...jobResponse,
      method: "POST",
      path: `${path}/erase-removed`,
      operation: "eraseRemovedTenant",
      traits: traits.declaration,
      summary: "Start to erase what an earlier removal has dropped, and keep all later data",
      parameters: { removal: "The versionstamp of the removal" },
      query: { ...common.query, removal: required(textField("a versionstamp", parseVersionstamp)) },
      problems: [...writeProblems, "upgrading"],
      async handle(exchange, { prefix = "", removal: version }) {
        const drop = { prefix, version };
        await checkEarlierRemoval(exchange, drop);
        await checkFinalized(exchange);
        const parameters = { ...prefixDetails(prefix), versionstamp: versionstampText(version) };
        return jobs.start(exchange, {
          kind: "erasure",
          parameters,
          run: async () => ({
            ...parameters,
            remnants: await eraser.erase({ ...drop, readableUntil: version }, []),
          }),
        });
      },
    }),
  ]);
}

async function checkFinalized({ context: { node }, deadlineMs }: MainExchange): Promise<void> {
  const upgrade = await node.upgrade.status({ deadlineMs, ignoresStandbys: true });
  if (upgrade.downgradeProtocol === null) return;
  const message = "Cannot erase a tenant until the upgrade of the cluster is finalized";
  throw new RequestError("upgrading", message);
}

function planObject(
  { caller: { rights } }: Pick<MainExchange, "caller">,
  { prefix, tokens, sharedTokens, rules }: RemovalPlan,
) {
  const named = ({ id, name }: MadeToken) => ({ id, name });
  return {
    ...prefixDetails(prefix),
    tokens: tokens.map(named),
    sharedTokens: sharedTokens.filter((token) => mayName(rights, token)).map(named),
    sharedTokenCount: sharedTokens.length,
    rules: rules.map(({ kind, prefix, fields }) => ({
      kind,
      ...prefixDetails(prefix),
      ...fields !== undefined && { fields: keyText(fields) ?? fields },
    })),
  };
}

function removalObject(exchange: Pick<MainExchange, "caller">, removal: RemovalPlan & Removal) {
  return {
    ...planObject(exchange, removal),
    versionstamp: versionstampText(removal.version),
    leaseCount: removal.leaseCount,
    missingNodes: [...removal.missingNodes],
  };
}
