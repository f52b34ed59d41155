/**
 * Mistakes that must not compile, each beside its correct form. This file never runs: the gate's type check fails
 * if an expected error is missing.
 *
 * @module
 */
import type { Client } from "../../client/mod.ts";
import type { Unread } from "../../server/config/readers.ts";
import type { None } from "../../server/formats/type_checks.ts";
import type { Unreported } from "../../server/telemetry/request_counts.ts";
import { route, type WorkerRoute, workerRoute } from "../../server/requests/exchange/route.ts";
import { traits } from "../../server/requests/exchange/route_traits.ts";
import { type deleted, listSchema, objectSchema, written } from "../../server/formats/schemas.ts";
import type { Exchange } from "../../server/requests/exchange/exchange.ts";
import type { TypeOf } from "../../server/formats/schema_types.ts";
import type { JsonSchema } from "../../server/formats/fields.ts";
import { jsonAnswer, packedAnswer } from "../../server/requests/exchange/large_messages.ts";
import {
  answerItem,
  answerItems,
  itemProperties,
  type ShownItem,
} from "../../server/api/routes/queues/queue_requests.ts";
import { segment } from "../../server/cli/support/api_paths.ts";
import type { ServerCalls } from "../../server/cli/support/server_calls.ts";
import { withQuery } from "../../server/cli/support/key_argument.ts";
import type { JobRequest } from "../../server/cli/support/job_follower.ts";

export type Settings = [
  None<Unread<{ name: "cursorsMax" | "retention" }>>,
  // @ts-expect-error: Nothing reads the setting.
  None<Unread<{ name: "unread" }>>,
];

export type Counters = [
  None<Unreported<{ http_rate_refused: ["counter", ""]; http_things: ["gauge", ""] }>>,
  // @ts-expect-error: The counter is not in `RequestCounts`, so HTTP workers would not report it.
  None<Unreported<{ http_things: ["counter", ""] }>>,
];

const plain = {
  method: "GET",
  path: "/",
  operation: "",
  summary: "",
  traits: traits.localRead,
} as const;

export const workerRoutes: readonly WorkerRoute[] = [
  workerRoute({
    ...plain,
    handle({ context, response }) {
      context.cluster.nowMicros();
      // @ts-expect-error: An HTTP worker does not know the members.
      context.cluster.members();
      // @ts-expect-error: It has no storage.
      context.node.statistics();
      // @ts-expect-error: It has no peer connections.
      context.peers;
      // @ts-expect-error: The main thread owns the snapshot pins.
      context.database.holders;
      return response.empty(204);
    },
  }),
  // @ts-expect-error: A route of the main thread may use all of those.
  route({ ...plain, handle: ({ response }) => response.empty(204) }),
];

const nodeSchema = objectSchema("Node", { name: "string", "zone?": "string" });
const members = [{ name: "a", secret: "b" }];

route({
  ...plain,
  answer: objectSchema("Nodes", { nodes: listSchema(nodeSchema) }),
  others: { 202: written, 304: "Not modified" },
  handle(exchange) {
    // @ts-expect-error: The field has another name.
    exchange.answerObject({ members: [] });
    // @ts-expect-error: The field has another type.
    exchange.answerObject({ nodes: [{ name: 1 }] });
    // @ts-expect-error: A variable has a further field.
    exchange.answerObject({ nodes: members });
    // @ts-expect-error: An optional field is misspelled.
    exchange.answerObject({ nodes: [{ name: "a", ...exchange.isRead && { zones: "b" } }] });
    // @ts-expect-error: The body mixes two schemas.
    exchange.answerObject({ nodes: [], versionstamp: "" });
    // @ts-expect-error: Text has no known fields.
    exchange.answerJson("{}");
    // @ts-expect-error: Nor has a raw body.
    exchange.answer(200, "application/json", "{}");
    // @ts-expect-error: Large responses are checked too.
    packedAnswer(exchange, { nodes: members }, true);
    // @ts-expect-error: So are the fields around a list of texts.
    jsonAnswer(exchange, { nodes: [], more: true }, { list: "nodes", texts: [] });
    // @ts-expect-error: A helper for a larger schema would send a further field.
    exchange satisfies Exchange<TypeOf<typeof deleted>>;
    exchange satisfies Exchange<TypeOf<typeof written>>;
    return exchange.answerObject({ nodes: [{ name: "a", ...exchange.isRead && { zone: "b" } }] });
  },
});

// @ts-expect-error: The route has no schema.
route({ ...plain, handle: (it) => it.answerObject({}) });
// @ts-expect-error: The schema has lost its type.
route({ ...plain, answer: written as JsonSchema, handle: (it) => it.answerObject({}) });

const itemSchema = objectSchema("Item", { ...itemProperties, tries: "integer" });
declare const item: ShownItem<{ tries: number }>;
declare const lateItem: ShownItem<{ tries: number; isLate: boolean }>;

route({
  ...plain,
  answer: { anyOf: [itemSchema, objectSchema("Items", { items: listSchema(itemSchema) })] },
  handle(exchange) {
    // @ts-expect-error: The item has a further field.
    answerItem(exchange, lateItem, {});
    // @ts-expect-error: So has the list.
    answerItems(exchange, [item], { head: { more: true } });
    return exchange.isRead ? answerItem(exchange, item, {}) : answerItems(exchange, [item], {});
  },
});

export async function commands(client: ServerCalls, name: string): Promise<JobRequest[]> {
  await client.json("/v1/admin/check", { method: "POST" });
  // @ts-expect-error: Without a method, this is a GET.
  await client.json<object>("/v1/admin/check");
  // @ts-expect-error: The route has another method.
  await client.send(withQuery("/v1/admin/check", { name }), { method: "PUT" });
  // @ts-expect-error: The path is misspelled.
  await client.json("/v1/admin/chek", { method: "POST" });
  // @ts-expect-error: The path is not known.
  await client.json(name);
  await client.json(`/v1/admin/links/${segment(name)}/pause`, { method: "POST" });
  // @ts-expect-error: Only the link itself has a GET.
  await client.json(`/v1/admin/links/${segment(name)}/pause`);
  await client.json("/v1/admin/cluster/drain", { method: "POST" });
  // @ts-expect-error: There is no such operation.
  await client.json("/v1/admin/cluster/empty", { method: "POST" });
  return [
    { name, path: "/v1/admin/indexes", method: "PUT" },
    // @ts-expect-error: Without a method, a job starts with a POST.
    { name, path: "/v1/admin/indexes" },
  ];
}

export async function clientCalls(db: Client, signal: AbortSignal): Promise<void> {
  const entry = await db.getEntry("k");
  await db.set("k", 1, { ifVersion: entry?.version ?? null, signal });
  // @ts-expect-error: The version may be undefined.
  await db.set("k", 1, { ifVersion: entry?.version });
  // @ts-expect-error: The version may be undefined.
  await db.merge("k", {}, { ifVersion: entry?.version });
  // @ts-expect-error: The condition is undefined.
  await db.delete("k", { where: undefined });
  const context = { signal, user: "ada" };
  // @ts-expect-error: `user` is no option.
  await db.set("k", 1, context);
  // @ts-expect-error: The prefix may be undefined.
  await db.deleteAll({ prefix: entry?.key });
  // @ts-expect-error: The operand is undefined.
  await db.add("k", undefined);
  // @ts-expect-error: A duration needs a unit.
  db.atomic().set("k", 1, { ttl: 60_000 });
}
