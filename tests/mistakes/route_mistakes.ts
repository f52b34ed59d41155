/**
 * Derives mistaken requests from the declaration of a route and one correct request.
 *
 * @module
 */
import type { RouteDescription } from "../../server/requests/exchange/route.ts";
import type { Example } from "../../server/api/openapi/example_parts.ts";
import type { Json } from "../conformance/caller.ts";

/** A request. `text` replaces the serialized body. */
export interface Call extends Pick<Example, "url" | "body"> {
  readonly headers?: Readonly<Record<string, string>>;
  readonly text?: string;
}

type Mistake = readonly [name: string, call: Call];

/** The names of parameters and fields that say what a write applies to. */
const selectorPattern = /^(prefix(es)?|start|end|key|queue|id|jobId|name|target|from|drop|fields)$/;
const conditionHeaders: readonly string[] = ["If-Match", "If-None-Match", "If-Unmodified-Since"];
const otherTag = '"00000000000000010000"';

/** Returns the mistakes. Each differs from the call in one place. */
export function* mistakesOf(route: RouteDescription, call: Call): Generator<Mistake> {
  const [path, query = ""] = call.url.split("?");
  const parts = query.split("&").filter(Boolean);
  const withParts = (changed: readonly string[]): Call => (
    { ...call, url: `${path}?${changed.join("&")}` }
  );
  const without = (name: string): string[] => parts.filter((one) => one.split("=")[0] !== name);
  yield ["unknown parameter", withParts([...parts, "unknown=1"])];
  yield ["other If-Match", { ...call, headers: { "If-Match": otherTag } }];
  for (const part of parts) {
    yield [`repeated ?${part.split("=")[0]}`, withParts([...parts, part])];
  }
  if (route.method === "GET") return;

  for (const name of conditionHeaders) {
    yield [`empty ${name}`, { ...call, headers: { [name]: "" } }];
  }
  for (const name of Object.keys(route.query ?? {})) {
    yield [`empty ?${name}`, withParts([...without(name), `${name}=`])];
    if (selectorPattern.test(name) && without(name).length < parts.length) {
      yield [`missing ?${name}`, withParts(without(name))];
    }
  }
  const [start, ...rest] = route.path.split(/\{\w+\}/);
  if (rest.length > 0) {
    yield ["empty path", { ...call, url: `${start}${rest.join("")}?${query}` }];
  }
  if (route.body === undefined) yield ["unread body", { ...call, body: { where: ["user=1"] } }];
  if (typeof route.body !== "object") return;
  const body = call.body ?? {};
  for (const [name, changed] of bodyMistakes(route.body, body, "")) {
    yield [name, { ...call, body: changed }];
  }
  const [first] = Object.entries(body);
  if (first !== undefined) {
    const member = `${JSON.stringify(first[0])}:${JSON.stringify(first[1])}`;
    yield ["repeated field", { ...call, text: `{${member},${JSON.stringify(body).slice(1)}` }];
  }
}

function* bodyMistakes(schema: Json, object: Json, path: string): Generator<[string, Json]> {
  const fields = fieldsOf(schema);
  yield [`unknown field in ${path || "body"}`, { ...object, unknown: 1 }];
  for (const [name, field] of Object.entries(fields)) {
    // The value of a write is data, which may be null or empty.
    if (name === "value") continue;
    const empties: readonly unknown[] = field.type === "array" ? [null, [], [""]] : [null, ""];
    for (const empty of empties) {
      if (JSON.stringify(object[name]) === JSON.stringify(empty)) continue;
      yield [`${path}${name}: ${JSON.stringify(empty)}`, { ...object, [name]: empty }];
    }
    if (selectorPattern.test(name) && name in object) {
      yield [`missing ${path}${name}`, { ...object, [name]: undefined }];
    }
    const items = object[name];
    if (!Array.isArray(items) || typeof items[0] !== "object") continue;
    for (const [mistake, item] of bodyMistakes(field.items, items[0], `${path}${name}.`)) {
      yield [mistake, { ...object, [name]: items.with(0, item) }];
    }
  }
}

/** Returns the fields of all alternatives of a schema. */
function fieldsOf(schema: Json): Record<string, Json> {
  const alternatives = schema.anyOf ?? schema.oneOf ?? [];
  return Object.assign({}, schema.properties, ...alternatives.map(fieldsOf));
}
