/**
 * `/v1/running` lists what is running or open on all nodes, and `/v1/admin/running/cancel` stops it.
 *
 * Neither waits for admission or is shed, because they are needed most on a saturated node.
 *
 * @module
 */
import { waitReasons } from "../../../requests/access/activity.ts";
import type { MainExchange } from "../../../requests/exchange/exchange.ts";
import { route } from "../../../requests/exchange/route.ts";
import { traits } from "../../../requests/exchange/route_traits.ts";
import { json } from "../../../requests/pipeline/audit_subject.ts";
import type { RunningList } from "../../../requests/pipeline/cluster_requests.ts";
import type { RequestServer } from "../../../requests/pipeline/request_server.ts";
import { runningKinds, runningPorts } from "../../../requests/pipeline/running_view.ts";
import { ipAddress } from "../../../formats/addresses.ts";
import { RequestError } from "../../../formats/errors.ts";
import {
  duration,
  integerText,
  readFields,
  schemaOf,
  textField,
  unreadable,
  type ValuesOf,
  word,
} from "../../../formats/fields.ts";
import {
  described,
  listSchema,
  nullable,
  objectSchema,
  time,
  wordSchema,
} from "../../../formats/schemas.ts";
import { identityOf } from "../keys/commands.ts";
import { missingNodesSchema } from "./requests.ts";

const limitDefault = 100;
const limitMax = 1_000;
/** Lists that one limited tenant may have in progress on a node. Nothing else sheds them. */
const tenantListCountMax = 4;

const kind = word(...runningKinds);
const name = textField(
  "a text of 1 to 255 characters",
  (given) => given.length > 0 && given.length <= 255 ? given : undefined,
);
const selectorFields = { id: name, token: name, address: ipAddress };

export const runningRequestSchema = objectSchema("RunningRequest", {
  id: described("string", "Identifies it in the cluster until it ends"),
  node: described("string", "The node that runs it"),
  thread: described("string", "main, or an HTTP worker such as front1"),
  port: wordSchema(word(...runningPorts)),
  kind: wordSchema(kind),
  operation: "string",
  shape: described("string", "The pattern of its keys, and its query without values"),
  token: described("string|null", "ID of the token"),
  tokenName: "string|null",
  address: described("string|null", "IP address of the client"),
  ageMs: "integer",
  memoryBytes: described("integer", "Memory that is reserved for it"),
  waitsFor: described(nullable(wordSchema(word(...waitReasons))), "Null while it is working"),
  holdsBack: nullable(wordSchema(word("vacuum"))),
  pinnedVersion: described(nullable(time), "The version that it keeps readable"),
  isWrite: "boolean",
});

export const runningSchema = objectSchema("Running", {
  requests: described(
    listSchema(runningRequestSchema),
    "Oldest first, but idle watches and waiters last",
  ),
  count: described("integer", "All that match, including those beyond the limit"),
  missingNodes: missingNodesSchema,
});

export const cancelledSchema = objectSchema("CancelledRequests", {
  cancelled: described(listSchema(runningRequestSchema), "The first 100, as they were before"),
  count: "integer",
  missingNodes: missingNodesSchema,
});

/** The routes of running requests. */
export function runningRoutes({ allRunning }: RequestServer) {
  const listCounts = new Map<string, number>();
  return [
    route({
      method: "GET",
      path: "/v1/running",
      operation: "listRunning",
      traits: traits.localRead,
      access: "token",
      isNeverShed: true,
      isAboutNode: true,
      tag: "Monitoring",
      summary: "List the requests, streams, watches and cursors that are open on all nodes",
      parameters: {
        token: "Only those of the token with this ID or name",
        address: "Only those of this client",
        node: "Only those on this node",
        kind: "Only those of this kind",
        min_age: "Only those that are at least this old",
        limit: `Most requests to return; ${limitDefault} by default`,
      },
      query: {
        token: name,
        address: ipAddress,
        node: name,
        kind,
        min_age: duration(),
        limit: integerText(1, limitMax),
      },
      answer: runningSchema,
      async handle(exchange, { min_age: ageMsMin, limit = limitDefault, ...filter }) {
        const { caller, deadlineMs } = exchange;
        checkNode(exchange, filter.node);
        const callerId = caller.rights.isAll ? undefined : caller.id;
        using _counted = callerId === undefined ? undefined : countList(listCounts, caller.tenant);
        return exchange.answerObject(
          await allRunning.list({ ...filter, callerId, ageMsMin, limit }, deadlineMs),
        );
      },
    }),
    route({
      method: "POST",
      path: "/v1/admin/running/cancel",
      operation: "cancelRunning",
      traits: { ...traits.localAdmin, isRateLimited: false },
      isNeverShed: true,
      isAboutNode: true,
      tag: "Monitoring",
      summary: "Cancel one running request, or all of a token or an address",
      headers: ["Idempotency-Key"],
      body: { title: "RunningSelector", ...schemaOf(selectorFields) },
      answer: cancelledSchema,
      async handle(exchange) {
        const selector = readSelector((await exchange.readMessage()).value);
        const list = await allRunning.cancel(selector, {
          name: repeatNameOf(exchange),
          deadlineMs: exchange.deadlineMs,
        });
        exchange.subject = { fields: `,"about":${json(auditTermsOf(selector, list))}` };
        const { requests: cancelled, count, missingNodes } = list;
        return exchange.answerObject({ cancelled, count, missingNodes });
      },
    }),
  ];
}

type Selector = ValuesOf<typeof selectorFields>;

function readSelector(body: unknown): Selector {
  const selector = readFields(selectorFields, body);
  if (Object.values(selector).filter((value) => value !== undefined).length === 1) return selector;
  throw new RequestError(
    "invalid_request",
    "Cannot cancel: the body must have exactly one of id, token and address",
  );
}

function checkNode({ context: { cluster, config } }: MainExchange, node: string | undefined): void {
  if (node === undefined || node === config.nodeName) return;
  if (cluster.members().some(({ name }) => name === node)) return;
  throw unreadable({ parameter: "node" }, "no member has this name");
}

/** Counts a list of a tenant until it is disposed of. @throws {RequestError} `overloaded`. */
function countList(counts: Map<string, number>, tenant: string): Disposable {
  const add = (change: number): void => {
    const count = (counts.get(tenant) ?? 0) + change;
    if (count === 0) counts.delete(tenant);
    else counts.set(tenant, count);
  };
  if ((counts.get(tenant) ?? 0) >= tenantListCountMax) {
    throw new RequestError("overloaded", "Too many lists of running requests are in progress");
  }
  add(1);
  return { [Symbol.dispose]: () => add(-1) };
}

/** Returns what a cancellation has in common with its repeats, if it has an `Idempotency-Key`. */
function repeatNameOf(exchange: MainExchange): string | undefined {
  // This validates the header.
  if (identityOf(exchange, () => ({ scope: [], content: [] })) === undefined) return undefined;
  return JSON.stringify([exchange.caller.id, exchange.header("idempotency-key")]);
}

/** An ID or a token that matches nothing is left out: it may be a secret that was pasted by mistake. */
function auditTermsOf(selector: Selector, { requests, count, missingNodes }: RunningList): object {
  const { id, token } = selector;
  const unmatched = count === 0 && { id: id && "?", token: token && "?" };
  const target = id !== undefined && count > 0 &&
    { token: requests[0].token, address: requests[0].address, operation: requests[0].operation };
  return { ...selector, ...unmatched, ...target, count, missingNodes };
}
