/**
 * Draws a request from the declaration of its route.
 *
 * @module
 */
import type { Declaration, Schema } from "./declarations.ts";
import type { Delivery } from "./results.ts";
import type { Fields, Repetition, Step } from "./step.ts";
import { usualInputs } from "./themes.ts";
import { type Place, vocabulary } from "./vocabulary.ts";

/** What a request is drawn with. */
export interface Sources extends Pick<Place, "dice" | "results" | "theme"> {
  /** An input to include wherever it is declared. */
  readonly wanted?: string;
}

interface Draft extends Place, Sources {
  readonly inputs: Set<string>;
}

/** Numbers of 1 MB values around the limits of 16, 40 and 64 MiB. */
const largeCounts: readonly number[] = [16, 17, 18, 24, 48, 70];

/** Returns a request, and the key or the queue in its path. */
export function drawRequest(
  route: Declaration,
  sources: Sources,
): { step: Omit<Step, "id">; subject: string } {
  const { operation, parameters } = route;
  const { dice, results } = sources;
  const draft: Draft = {
    ...sources,
    operation,
    action: operation,
    siblings: {},
    job: jobFor(operation, sources),
    // Mistakes come in groups, so that the order of validation shows.
    oddness: dice.chance(0.2) ? 0.35 : 0.02,
    inputs: new Set([operation]),
  };
  const values = drawObject({
    properties: Object.fromEntries(parameters.map(({ name, schema }) => [name, schema])),
    required: parameters.filter(({ required }) => required).map(({ name }) => name),
  }, draft);
  const valuesIn = (place: string): Fields =>
    Object.fromEntries(
      parameters.filter((one) => one.in === place && one.name in values)
        .map(({ name }) => [name, values[name]]),
    );
  const [query, headers] = [valuesIn("query"), valuesIn("header")];
  if (route.method === "DELETE" || route.method === "POST") {
    Object.assign(
      query,
      dice.recent(results.rules.filter(({ path }) => path === route.path))?.query,
    );
    // A release that does not declare one of the rule's parameters must not get it.
    for (const name in query) draft.inputs.add(`${operation} ${name}`);
  }
  if (operation === "watchKeys" && "key" in query) delete query.prefix;
  if (dice.chance(draft.oddness / 10)) query.unknown = 1;
  if (dice.chance(0.25)) headers.Accept = dice.pick([...route.responseTypes, "*/*"]);
  if (dice.chance(0.1)) headers["Accept-Encoding"] = "gzip";
  let body: unknown;
  const types = Object.keys(route.bodies);
  if (types.length > 0) {
    const usual = dice.chance(0.75) ? types.filter((type) => type.endsWith("json")) : [];
    const type = types.find((type) => type === sources.wanted) ??
      dice.pick(usual.length > 0 ? usual : types);
    headers["Content-Type"] = type;
    draft.inputs.add(`${operation} ${type}`);
    body = drawValue("body", route.bodies[type].schema, { ...draft, siblings: values });
  } else if (route.method !== "GET" && dice.chance(draft.oddness / 2)) {
    headers["Content-Type"] = "application/json";
    body = dice.pick([{ note: 1 }, { where: ["n>1"] }]);
    draft.inputs.add("undeclared body");
  }
  const path = route.path.replaceAll(/\{(\w+)\}/g, (_, name) => String(values[name]));
  const method = route.method === "GET" && dice.chance(0.04) ? "HEAD" : route.method;
  return {
    step: { operation, method, path, query, headers, body, inputs: [...draft.inputs] },
    subject: String(values.key ?? values.queue),
  };
}

/** Returns whether an optional input must be sent, because its default leaves the namespace or is a short time. */
function isEssential(name: string): boolean {
  return ["prefix", "for", "backoff", "progress"].includes(name);
}

function jobFor(action: string, { dice, results }: Sources): Partial<Delivery> {
  if (/^cancel|QueuedJob$/.test(action)) return dice.recent(results.jobs) ?? {};
  const isOptional = /^(putItem|enqueue|takeItem)$/.test(action);
  return isOptional && dice.chance(0.5) ? {} : dice.recent(results.deliveries) ?? {};
}

function drawObject({ properties = {}, required = [] }: Schema, outer: Draft): Fields {
  const { dice, operation, oddness, inputs, wanted } = outer;
  const fields: Fields = {};
  let draft: Draft = { ...outer, siblings: fields };
  if ("op" in properties) {
    const action = fields.op = String(drawValue("op", properties.op, draft));
    draft = { ...draft, action, job: jobFor(action, draft) };
  }
  const usual = dice.pick((usualInputs[draft.action] ?? "").split("|")).split(" ");
  const share = Math.min(0.2, (0.2 + 2 * oddness) / Object.keys(properties).length);
  for (const [name, schema] of Object.entries(properties)) {
    const isNeeded = required.includes(name) || isEssential(name) && draft.action !== "checks";
    const isUsual = usual.includes(name) || name === wanted;
    if (!isNeeded && !isUsual && !dice.chance(name === "Idempotency-Key" ? 0.3 : share)) continue;
    inputs.add(`${operation} ${name}`);
    const isMistyped = !isNeeded && !/^(key|start|end|prefix)/.test(name) &&
      dice.chance(oddness / 8);
    fields[name] ??= isMistyped ? dice.pick([-1, "?", [{}]]) : drawValue(name, schema, draft);
  }
  // These releases have short delays by default.
  if ("refused" in properties && (fields.refused || draft.job.queue?.endsWith("/dead"))) {
    fields.delay ??= "0s";
  }
  return fields;
}

function drawValue(name: string, schema: Schema, draft: Draft): unknown {
  const { dice, action, operation, oddness } = draft;
  if (schema.items !== undefined) return drawArray(name, schema, draft);
  const known = vocabulary[`${action} ${name}`] ?? vocabulary[`${operation} ${name}`] ??
    vocabulary[name];
  if (known !== undefined) return known(draft);
  const variants = schema.anyOf ?? schema.oneOf;
  if (variants !== undefined) {
    const weighted = variants.flatMap((one) => Array<Schema>(weightOf(one, draft)).fill(one));
    return drawValue(name, dice.pick(weighted), draft);
  }
  if (schema.properties !== undefined) return drawObject(schema, draft);
  if (name === "body") return vocabulary.value(draft);
  if (schema.const !== undefined) return schema.const;
  if (schema.enum !== undefined) return dice.pick(schema.enum);
  const { minimum = 0, maximum = Number.MAX_SAFE_INTEGER, maxLength = 300 } = schema;
  const isOdd = dice.chance(oddness);
  switch (dice.pick([schema.type].flat())) {
    case "boolean":
      return dice.chance(0.85);
    case "integer":
    case "number":
      return isOdd ? dice.around(dice.pick([minimum, maximum])) : minimum + dice.below(3);
    case "string":
      return isOdd ? `«x${dice.around(maxLength)}»` : dice.pick(["a", "n", "1h"]);
    default:
      return vocabulary.value(draft);
  }
}

function weightOf({ properties = {} }: Schema, { theme, wanted = "" }: Draft): number {
  const isFavored = wanted in properties || "queue" in properties === (theme.name === "queues");
  return (properties.op?.enum?.length ?? 1) * (isFavored ? 6 : 1);
}

function drawArray(name: string, schema: Schema, draft: Draft): unknown[] | Repetition {
  const { dice, theme: { size }, oddness } = draft;
  const { items = {}, maxItems = 20 } = schema;
  const cycle = Array.from(
    { length: 1 + dice.below(maxItems > 100 && name !== "checks" ? 5 : 2) },
    () => drawValue(name, items, { ...draft, action: name }),
  );
  // Operations on different keys run in any order, so it is unspecified which one gets a unique value.
  if (name === "operations" && draft.results.hasUniqueIndex) return cycle.slice(0, 1);
  if (size === "large" && maxItems > 100 && dice.chance(name === "reads" ? 0.7 : 0.1)) {
    return { cycle, length: dice.pick(largeCounts) };
  }
  const isLong = maxItems > 100 ? size === "many" && dice.chance(0.4) : dice.chance(oddness / 2);
  if (!isLong) return cycle;
  return { cycle, length: dice.around(dice.pick([maxItems, Math.min(maxItems, 100)])) };
}
