/**
 * Generates the forms of an HTTP request from the declaration and the example of its route.
 *
 * The plainest has the required inputs and those of the example. Each other form adds one parameter, header, field,
 * media type or kind of list item.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { memoryPlan } from "../../server/config/memory_plan.ts";
import type { RouteDescription } from "../../server/requests/exchange/route.ts";
import { examples } from "../../server/api/openapi/examples.ts";
import { parametersOf } from "../../server/api/openapi/parameters.ts";
import { mediaTypes } from "../../server/formats/forms.ts";
import { transactionSizeBytesMax } from "../../server/formats/limits.ts";
import type { Schema } from "../fuzz/differential/declarations.ts";
import { type Fields, isComposite, requestOf } from "../fuzz/differential/step.ts";
import type { GeneratedRequest } from "../server/every_route/vocabulary.ts";
import { type Draft, labelOf, listOf, memoryLimitBytes, type Variant } from "./case.ts";
import { companions, JsonText, omittedInputs, rivals, vocabulary } from "./vocabulary.ts";

/** Where a value is needed. */
interface Place {
  readonly route: RouteDescription;
  readonly action: string;
  /** The value that the route's example has there. */
  readonly example?: unknown;
}

/** Returns the forms of a route's requests. */
export function httpVariants(route: RouteDescription): Variant<GeneratedRequest>[] {
  const { operation, forms, bodyTypes } = route;
  const example = examples[operation];
  ok(example !== undefined, `${operation} has no example`);
  const url = new URL(example.url, "http://localhost");
  const hasData = route.workload !== undefined || forms.includes("events");
  const parameters = parametersOf(route).filter((one) => hasData || one.in !== "header");
  const pattern = new RegExp(`^${route.path.replaceAll(/\{(\w+)\}/g, "(?<$1>.+)")}$`);
  const inputs = objectVariants({
    properties: {
      ...Object.fromEntries(parameters.map(({ name, schema }) => [name, schema])),
      ...hasData && {
        "Prefer": { const: "return=representation" },
        "Accept": { enum: forms.slice(1).map((form) => mediaTypes[form][0]) },
        "Accept-Encoding": {},
      },
    },
    required: parameters.filter(({ required }) => required).map(({ name }) => name),
  }, {
    route,
    action: operation,
    example: { ...Object.fromEntries(url.searchParams), ...pattern.exec(url.pathname)?.groups },
  });
  const bodies: Variant<readonly [type: string, value: unknown] | undefined>[] =
    route.body === undefined
      ? [["", () => undefined]]
      : route.body === "bytes"
      ? Object.keys(bodyTypes ?? { "application/json": {} }).map((type, at) => {
        const word = route.method !== "PATCH"
          ? vocabulary.value
          : vocabulary[type.includes("json-patch") ? "patch value" : "merge value"];
        return [at === 0 ? "" : type, (draft) => [type, word(draft)]];
      })
      : valueVariants("", route.body, { route, action: operation, example: example.body })
        .map(([label, build]) => [label, (draft) => ["application/json", build(draft)]]);

  const combined = (
    [inputLabel, input]: typeof inputs[number],
    [bodyLabel, body]: typeof bodies[number],
  ): Variant<GeneratedRequest> => [bodyLabel + inputLabel, (draft) => {
    const values = input(draft);
    const [type, content] = body(draft) ?? [];
    const valuesIn = (place: string): Fields =>
      Object.fromEntries(
        Object.entries(values).filter(([name]) =>
          (parameters.find((one) => one.name === name)?.in ?? "header") === place
        ),
      );
    const { target, method, headers } = requestOf(
      {
        ...{ id: 0, operation, method: route.method, query: valuesIn("query") },
        path: route.path.replaceAll(/\{(\w+)\}/g, (_, name) => String(values[name])),
        headers: { ...valuesIn("header"), ...type && { "Content-Type": type } },
      },
      { namespace: "", replies: new Map() },
    );
    return {
      ...{ port: "api", method, target, headers: Object.fromEntries(headers) },
      body: type === undefined ? undefined : new TextEncoder().encode(jsonOf(content)),
    };
  }];
  // The last list of a transaction is its reads, which most of its parameters and headers are about.
  const bodyOfInputs = bodies[0][0] === "" ? bodies[0] : bodies[bodies.length - 1];
  return [
    ...bodies.map((body) => combined(inputs[0], body)),
    ...inputs.slice(1).map((input) => combined(input, bodyOfInputs)),
  ];
}

/** @param place Its example names the optional fields of the plainest form. */
function objectVariants(
  { properties = {}, required = [] }: Schema,
  place: Place,
): Variant<Fields>[] {
  const { route, action } = place;
  const example = isComposite(place.example) ? place.example : {};
  const declared = (names: readonly string[] = []): string[] =>
    names.filter((name) => name in properties);
  const variantsOf = (name: string): Variant<unknown>[] =>
    valueVariants(name, properties[name], { ...place, example: example[name] });
  const isList = (name: string): boolean =>
    properties[name].items?.properties !== undefined ||
    alternativesOf(properties[name].items ?? {}).length > 1;
  const usual = declared([
    ...required,
    ...action === route.operation
      ? [...Object.keys(example), "limit", "peek", ...companions[action] ?? []].filter((name) =>
        name in properties && !isList(name)
      )
      : companions[action] ?? [],
  ]);
  const variant = (
    label: string,
    names: readonly string[],
    given: Record<string, Variant<unknown>> = {},
  ): Variant<Fields> => {
    const parts = names.map((name) => [name, (given[name] ?? variantsOf(name)[0])[1]] as const);
    return [label, (draft) => Object.fromEntries(parts.map(([name, one]) => [name, one(draft)]))];
  };
  // The options of an admin operation change the cluster that the later cases need.
  const isVaried = route.method === "GET" || route.access !== undefined;
  const further = Object.keys(isVaried ? properties : {}).flatMap((name) => {
    const isOmitted = Object.values(omittedInputs)
      .some((pattern) => pattern.test(`${route.operation} ${name}`));
    if (isOmitted || companions["* Prefer"].includes(name)) return [];
    const input = `${action} ${name}`;
    const names = new Set([
      ...usual,
      name,
      ...declared(companions[input] ?? companions[`* ${name}`]),
    ]);
    for (const rival of rivals[input] ?? []) names.delete(rival);
    return variantsOf(name).slice(usual.includes(name) ? 1 : 0).map((one) =>
      variant(labelOf(name, one[0], isList(name)), [...names], { [name]: one })
    );
  });
  // An object of optional lists asks for nothing without one.
  const isEmpty = usual.length === 0 && Object.keys(properties).some(isList) && isVaried;
  return isEmpty ? further : [variant("", usual), ...further];
}

function valueVariants(name: string, schema: Schema, place: Place): Variant<unknown>[] {
  const { route, action, example } = place;
  if (schema.items !== undefined) {
    const items = valueVariants(name, schema.items, {
      route,
      action: name,
      example: Array.isArray(example) ? example[0] : example,
    });
    const sizeBytesMax = route.operation === "runBatch"
      ? memoryPlan(memoryLimitBytes).resultBytes
      : transactionSizeBytesMax;
    const limits = {
      countMax: schema.maxItems ?? 10,
      sizeBytesMax: sizeBytesMax - 1_024,
      sizeOf: (item: unknown) => jsonOf(item).length + 1,
    };
    return items.map(([label, build]) => [label, (draft) => listOf(draft, build, limits)]);
  }
  const alternatives = alternativesOf(schema).filter(({ properties }) => properties);
  if (alternatives.length > 0) {
    // The example of an admin operation fits one alternative.
    const fitting = alternatives.filter(({ properties = {} }) =>
      Object.keys(example ?? {}).every((field) => field in properties)
    );
    return (name === "" ? fitting.slice(0, 1) : alternatives).flatMap((one) =>
      (one.properties?.op?.enum ?? [one.properties?.op?.const]).flatMap((op) => {
        if (op === undefined) return objectVariants(one, place);
        const properties = { ...one.properties, op: { const: op } };
        // The kinds of mutations share their optional fields, and each takes only some.
        const isVaried = op === "set" || op === "enqueue";
        return objectVariants({ ...one, properties }, { route, action: `${op}` })
          .slice(0, isVaried ? undefined : 1)
          .map(([label, build]): Variant<unknown> => [`${op}${label}`, build]);
      })
    );
  }
  const word = vocabulary[`${action} ${name}`] ?? vocabulary[name];
  if (word !== undefined) return [["", word]];
  if (schema.const !== undefined) return [["", () => schema.const]];
  if (schema.type === "integer" && schema.maximum !== undefined) {
    const { maximum } = schema;
    return [["", ({ count }: Draft) => Math.min(count, maximum)]];
  }
  if (example !== undefined) return [["", () => example]];
  if (schema.enum !== undefined) return schema.enum.map((value) => [`${value}`, () => value]);
  ok(schema.type === "boolean", `Add "${name}" of ${route.operation} to vocabulary.ts`);
  return [["", () => true]];
}

function alternativesOf(schema: Schema): readonly Schema[] {
  return schema.anyOf ?? schema.oneOf ?? [schema];
}

function jsonOf(value: unknown): string {
  if (value instanceof JsonText) return value.text;
  if (Array.isArray(value)) return `[${value.map(jsonOf).join()}]`;
  if (!isComposite(value)) return JSON.stringify(value);
  return `{${Object.entries(value).map(([name, one]) => `"${name}":${jsonOf(one)}`).join()}}`;
}
