/**
 * Generates requests from the declaration of a route, so that a new route, parameter or format is covered.
 *
 * @module
 */
import type { RouteDescription } from "../../../server/requests/exchange/route.ts";
import { examples } from "../../../server/api/openapi/examples.ts";
import { type Parameter, parametersOf } from "../../../server/api/openapi/parameters.ts";
import { mediaTypes } from "../../../server/formats/forms.ts";
import type { Json } from "../../conformance/caller.ts";
import { etcdRequests, kvConnectRequests } from "./protobuf_requests.ts";
import { type GeneratedRequest, preferValues, type Vocabulary } from "./vocabulary.ts";

/** Values by the names of their parameters. */
type Choice = Readonly<Record<string, unknown>>;

/** Parameters that are invalid without others. */
const companions: Readonly<Record<string, Choice>> = {
  "max_staleness": { consistency: "bounded" },
  "tuples": { delimiter: "/" },
  "colons": { delimiter: "/" },
  "paged": { count_only: true },
  "at": { initial: true },
  "replace": { job_id: "job" },
  "Ankylo-Retry-Scope": { "Idempotency-Key": "request" },
};

/** Valid sets of fields, for objects whose schemas declare them all optional. */
const fieldSets: readonly (readonly string[])[] = [
  ["key", "versionstamp"],
  ["key", "where"],
  ["prefix", "unchangedSince"],
  ["start", "end", "unchangedSince"],
  ["key", "value"],
  ["queue", "value"],
  ["prefix", "can"],
  ["key"],
];

/** Tells whether a request may last until its client leaves. */
export function isEndless({ operation, forms }: RouteDescription): boolean {
  return forms.includes("events") || /[wW]atch|Observe|KeepAlive|Lock$|Campaign/.test(operation);
}

/** Returns requests with each value of each parameter in each format, and with random combinations. */
export function requestsOf(route: RouteDescription, words: Vocabulary): GeneratedRequest[] {
  if (route.hasDefaultToken === true) return etcdRequests(route, words);
  if (route.operation.endsWith("Kv")) return kvConnectRequests(route, words);
  const hasData = route.workload !== undefined || isEndless(route);
  const headers = [...new Set([...route.headers ?? [], "Prefer", "Accept-Encoding"])];
  const parameters = parametersOf({ ...route, headers });
  const valuesOf = ({ name, schema }: Parameter): readonly unknown[] =>
    words.valuesOf(name, schema);
  const choices: Choice[] = [{}];
  if (route.access !== undefined) {
    choices.push({ "Prefer": preferValues.join(", "), "Ankylo-Explain": "1" });
    const varied = parameters.filter((one) => hasData || one.in !== "header");
    for (const one of varied) {
      choices.push(...valuesOf(one).map((value) => ({ [one.name]: value })));
    }
    const bodyCount = Math.min(100, JSON.stringify(route.body ?? "").length >> 5);
    for (let left = bodyCount + (varied.length ** 2 >> 3); left > 0; left--) {
      const some = varied.filter((one) =>
        one.in === "path" || words.oneIn(one.in === "header" ? 16 : 2 + (varied.length >> 3))
      );
      choices.push({
        ...words.oneIn(2) && { Prefer: preferValues.join(", ") },
        ...Object.fromEntries(some.map((one) => [one.name, words.draw(valuesOf(one))])),
      });
    }
  }
  const required = parameters.filter((one) => one.required);
  const base = Object.fromEntries(required.map((one) => [one.name, valuesOf(one)[0]]));
  const requests = route.forms.flatMap((form) =>
    choices.map((choice) => {
      const accept = words.draw(mediaTypes[form]);
      const needed = Object.keys(choice).map((name) => companions[name]);
      const whole = Object.assign({}, base, ...needed, choice);
      return requestOf(route, { parameters, choice: whole, accept, words });
    })
  );
  return route.method === "GET" ? [...requests, { ...requests[0], method: "HEAD" }] : requests;
}

function requestOf(
  route: RouteDescription,
  { parameters, choice, accept, words }: {
    parameters: readonly Parameter[];
    choice: Choice;
    accept: string;
    words: Vocabulary;
  },
): GeneratedRequest {
  let { path } = route;
  const query: string[] = [];
  const headers: Record<string, string> = { accept, "Ankylo-Timeout": "2m" };
  for (const { name, in: place } of parameters.filter(({ name }) => name in choice)) {
    const text = String(choice[name]);
    if (place === "header") headers[name] = text;
    else if (place === "path") path = path.replace(`{${name}}`, encodeURIComponent(text));
    else query.push(`${name}=${encodeURIComponent(text)}`);
  }
  // The parameter of these routes ends with the ID of an item.
  if (/^(keep|end)Item$/.test(route.operation)) path += `/${words.draw(words.valuesOf("ack"))}`;
  const target = query.length === 0 ? path : `${path}?${query.join("&")}`;
  const request = { port: "api", method: route.method, target, headers } as const;
  if (route.body === undefined) return request;
  headers["content-type"] = words.draw(Object.keys(route.bodyTypes ?? { "application/json": {} }));
  return { ...request, body: new TextEncoder().encode(JSON.stringify(bodyOf(route, words))) };
}

function bodyOf({ body, access, operation }: RouteDescription, words: Vocabulary): unknown {
  if (body === "bytes") return words.draw(words.valuesOf("value"));
  const example = examples[operation]?.body;
  // An example with a URL would make the node contact a host or open an archive.
  const isUsable = example !== undefined && !JSON.stringify(example).includes("://");
  return access === undefined && isUsable ? example : drawJson(body, { name: "", words });
}

function drawJson(schema: Json, { name, words }: { name: string; words: Vocabulary }): unknown {
  const choices = schema.anyOf ?? schema.oneOf;
  if (choices !== undefined) return drawJson(words.draw(choices), { name, words });
  if (schema.type === "array") {
    const length = words.draw([1, 2, 3]);
    return Array.from({ length }, () => drawJson(schema.items ?? {}, { name, words }));
  }
  if (schema.properties === undefined) return words.draw(words.valuesOf(name, schema));
  const names = Object.keys(schema.properties);
  const sets = fieldSets.filter((set) => set.every((field) => names.includes(field)));
  const chosen = [...schema.required ?? [], ...sets.length > 0 ? words.draw(sets) : []];
  const present = names.filter((field) =>
    chosen.includes(field) || words.oneIn(name === "" ? 2 : 4 * names.length)
  );
  return Object.fromEntries(
    present.map((name) => [name, drawJson(schema.properties[name], { name, words })]),
  );
}
