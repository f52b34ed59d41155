/**
 * The OpenAPI 3.1 document, made from the declarations of the routes.
 *
 * Generators make one function of an operation. Given a choice of request bodies, Orval sends no `Content-Type`, and
 * given NDJSON as one of several responses, it parses none. So by default the document offers no such choices.
 *
 * @module
 */
import { type ProblemCode, problemKinds } from "../../formats/errors.ts";
import { bodyKindOf } from "../../requests/exchange/body_end.ts";
import type { Route } from "../../requests/exchange/route.ts";
import type { JsonSchema } from "../../formats/fields.ts";
import { mediaTypes } from "../../formats/forms.ts";
import { problem } from "../../formats/schemas.ts";
import { examples, problemExample } from "./examples.ts";
import { parametersOf, responseHeadersOf } from "./parameters.ts";
import { responseHeaders, tags } from "../../requests/exchange/route_vocabulary.ts";
import { flattenedUnion } from "./unions.ts";

/** An OpenAPI document, as plain data. */
export interface OpenApiDocument {
  readonly openapi: string;
  readonly info: { readonly title: string; readonly version: string };
  readonly servers: readonly { readonly url: string }[];
  readonly tags: readonly object[];
  readonly security: readonly object[];
  readonly paths: Readonly<Record<string, Readonly<Record<string, unknown>>>>;
  readonly components: Readonly<Record<string, object>>;
}

const anyJson: JsonSchema = {
  description: "Any JSON value; queries and indexes see the fields of an object",
};

/** Operations that may be sent without their body. */
const optionalBodies: readonly string[] = [
  "createIndex",
  "startAnalyze",
  "startVacuum",
  "promoteStandby",
  "checkPromotion",
  "resumeStandby",
  "rotateToken",
  "runClusterVerb",
];

/** The variants of the document. */
export interface DocumentOptions {
  /** Lists every media type. */
  readonly hasAllTypes?: boolean;
  /** Merges the shapes of a response. It is not the default, because programs narrow their union. */
  readonly isFlat?: boolean;
}

/** Returns the document of some routes. */
export function openApiDocument(
  routes: readonly Route[],
  options: DocumentOptions = {},
): OpenApiDocument {
  const schemas: Record<string, object> = {};
  const paths: Record<string, Record<string, unknown>> = {};
  for (const declared of routes) {
    const { alias, operation } = declared;
    // Programs use the names of alternatives, such as Page, even if their union is flattened.
    withReferences(declared.answer, schemas);
    for (const route of alias === undefined ? [declared] : [declared, { ...declared, ...alias }]) {
      paths[route.path] ??= {};
      paths[route.path][route.method.toLowerCase()] = withReferences(
        operationOf(route, { ...options, example: examples[operation] }),
        schemas,
      );
    }
  }
  return {
    openapi: "3.1.0",
    info: { title: "Ankylo", version: "1" },
    servers: [{ url: "/" }],
    tags: Object.entries(tags).map(([name, description]) => ({ name, description })),
    // The empty requirement is for a node without access tokens.
    security: [{ accessToken: [] }, {}],
    paths,
    components: {
      schemas,
      headers: Object.fromEntries(
        Object.entries(responseHeaders).map((
          [name, description],
        ) => [name, { description, schema: { type: "string" } }]),
      ),
      securitySchemes: { accessToken: { type: "http", scheme: "bearer" } },
    },
  };
}

/** Returns the codes of a route's errors: its own, and those that follow from its declaration. */
export function problemsOf(route: Route): readonly ProblemCode[] {
  const { path, access, headers = [], body, forms, problems = [] } = route;
  const derived: readonly (readonly [ProblemCode, boolean])[] = [
    ["invalid_request", true],
    ["key_too_large", path.endsWith("{key}")],
    ["unauthorized", needsToken(route)],
    ["forbidden", needsToken(route)],
    ["not_acceptable", forms.length > 1],
    ["precondition_failed", headers.includes("If-Match")],
    ["request_timeout", body !== undefined],
    ["length_required", bodyKindOf(route) !== undefined],
    ["request_too_large", body !== undefined && body !== "bytes"],
    ["value_too_large", body === "bytes" && !problems.includes("request_too_large")],
    ["unsupported_media_type", body !== undefined],
    ["idempotency_mismatch", headers.includes("Idempotency-Key")],
    ["retry_scope_required", headers.includes("Idempotency-Key")],
    ["retry_scope_changed", headers.includes("Idempotency-Key")],
    ["overloaded", access !== "open"],
    ["cancelled", access !== "open"],
    ["internal_error", true],
  ];
  const codes = derived.filter(([, applies]) => applies).map(([code]) => code);
  return [...new Set([...codes, ...problems])];
}

function needsToken({ access }: Route): boolean {
  return access === undefined || access === "token";
}

function operationOf(
  route: Route,
  { hasAllTypes = false, isFlat, example }: DocumentOptions & {
    readonly example?: typeof examples[string];
  },
): object {
  const { operation, tag, summary, body, forms, answer, line, status = 200, others = {} } = route;
  const values = exampleValues(route, example?.url ?? "");
  const responses: Record<string, object> = {
    [status]: {
      description: status === 202 ? "The job has started, or was already running" : "Success",
      content: forms[0] === "bytes"
        ? storedContent(example?.response, hasAllTypes)
        : contentOf(forms.filter((form) => hasAllTypes || form !== "ndjson"), {
          schema: isFlat && answer ? flattenedUnion(answer) : answer,
          line,
          example: example?.response,
        }),
    },
    ...Object.fromEntries(
      Object.entries(others).map(([status, other]) => [
        status,
        typeof other === "string"
          ? { description: other }
          : { description: "Success", content: contentOf(["json"], { schema: other }) },
      ]),
    ),
    ...problemResponsesOf(route),
  };
  return {
    operationId: operation,
    tags: [tag],
    summary,
    ...route.access === undefined && { description: "Requires the admin permission on all keys" },
    ...(needsToken(route) ? {} : { security: [] }),
    parameters: parametersOf(route).map((one) => ({
      ...one,
      example: typedExample(values.get(one.name), one.schema),
    })),
    ...(body === undefined ? {} : {
      requestBody: {
        ...!optionalBodies.includes(operation) && { required: true },
        content: body === "bytes"
          ? Object.fromEntries(
            Object.entries(valueContent(route, example?.body)).slice(
              0,
              hasAllTypes ? undefined : 1,
            ),
          )
          : contentOf(["json", "msgpack"], { schema: body, example: example?.body }),
      },
    }),
    responses: Object.fromEntries(
      Object.entries(responses).map((
        [status, response],
      ) => [status, { ...response, headers: headersOf(route, Number(status)) }]),
    ),
  };
}

/** A stored value has the type that it was written with. */
function storedContent(example: unknown, hasAllTypes: boolean): object {
  if (hasAllTypes) return { "*/*": { schema: { type: "string", format: "binary" }, example } };
  return {
    "application/json": { schema: anyJson, example },
    "text/plain": { schema: { type: "string" }, example },
  };
}

/** Generators send the first type, so JSON comes first: queries and indexes see no other. */
function valueContent({ access, bodyTypes }: Route, example: unknown): object {
  if (bodyTypes !== undefined) {
    return Object.fromEntries(
      Object.entries(bodyTypes).map((
        [type, schema],
        at,
      ) => [type, { schema, ...at === 0 && { example } }]),
    );
  }
  const binary = { "application/octet-stream": { schema: { type: "string", format: "binary" } } };
  // Messages between clusters are no values.
  if (access !== "token") return binary;
  return {
    "application/json": { schema: anyJson, example: { name: "Ada", born: 1815 } },
    "text/plain": { schema: { type: "string" }, example },
    ...binary,
  };
}

/** Returns the parameter values in the URL of an example. */
function exampleValues({ path }: Route, url: string): ReadonlyMap<string, string> {
  const [given, query] = url.split("?");
  const values = new Map(new URLSearchParams(query));
  const pattern = new RegExp(`^${path.replaceAll(/\{(\w+)\}/g, "(?<$1>.+)")}$`);
  for (const [name, value] of Object.entries(pattern.exec(given)?.groups ?? {})) {
    values.set(name, value);
  }
  return values;
}

/** A URL spells every value as text, but an example must have the type of its schema. */
function typedExample(text: string | undefined, { type }: JsonSchema): unknown {
  if (text === undefined || typeof type !== "string" || type === "string") return text;
  if (type === "array") return [text];
  return type === "boolean" ? text !== "false" : Number(text);
}

function headersOf(route: Route, status: number): object {
  return Object.fromEntries(
    responseHeadersOf(route, status).map((
      name,
    ) => [name, { $ref: `#/components/headers/${name}` }]),
  );
}

/** The example belongs to the first form, which is the default. */
function contentOf(
  forms: Route["forms"],
  { schema, line, example }: { schema?: JsonSchema; line?: JsonSchema; example?: unknown },
): object {
  // Without a schema, Orval parses text as JSON.
  if (forms[0] === "text" || forms[0] === "html") schema ??= { type: "string" };
  return Object.fromEntries(forms.map((form, index) => [
    mediaTypes[form][0],
    { schema: form === "ndjson" ? line : schema, ...index === 0 && { example } },
  ]));
}

function problemResponsesOf(route: Route): object {
  const content = {
    "application/problem+json": { schema: { ...problem, examples: [problemExample] } },
  };
  const byStatus = Map.groupBy(problemsOf(route), (code) => problemKinds[code].status);
  return Object.fromEntries(
    [...byStatus].map(([status, codes]) => [status, { description: codes.join(", "), content }]),
  );
}

/** Moves schemas with a title into `schemas`, and puts references in their places. */
function withReferences(value: unknown, schemas: Record<string, object>): unknown {
  if (Array.isArray(value)) return value.map((item) => withReferences(item, schemas));
  if (typeof value !== "object" || value === null) return value;
  const copy: Record<string, unknown> = Object.fromEntries(
    Object.entries(value).map((
      [name, field],
    ) => [
      name,
      name === "example" || name === "examples" ? field : withReferences(field, schemas),
    ]),
  );
  if (typeof copy.title !== "string") return copy;
  schemas[copy.title] = copy;
  return { $ref: `#/components/schemas/${copy.title}` };
}
