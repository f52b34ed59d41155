/**
 * The OpenAPI 3.1 document, made from the declarations of the routes.
 *
 * @module
 */
import { type ProblemCode, problemKinds } from "../wire/errors.ts";
import type { Route } from "../middleware/route.ts";
import { describedSchema, type JsonSchema } from "../wire/fields.ts";
import { mediaTypes } from "../wire/forms.ts";
import { problem } from "../wire/schemas.ts";

/** An OpenAPI document, as plain data. */
export interface OpenApiDocument {
  readonly openapi: string;
  readonly info: { readonly title: string; readonly version: string };
  readonly security: readonly object[];
  readonly paths: Readonly<Record<string, Readonly<Record<string, unknown>>>>;
  readonly components: Readonly<Record<string, object>>;
}

/** Headers that every route takes. */
const commonHeaders = ["Ankylo-Session", "Ankylo-Timeout", "Ankylo-Explain", "X-Request-Id"];

/** Returns the document of some routes. */
export function openApiDocument(routes: readonly Route[]): OpenApiDocument {
  const schemas: Record<string, object> = {};
  const paths: Record<string, Record<string, unknown>> = {};
  for (const route of routes) {
    paths[route.path] ??= {};
    paths[route.path][route.method.toLowerCase()] = withReferences(operationOf(route), schemas);
  }
  return {
    openapi: "3.1.0",
    info: { title: "Ankylo", version: "1" },
    // The empty requirement is for a node without access tokens.
    security: [{ accessToken: [] }, {}],
    paths,
    components: {
      schemas,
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
    ["request_too_large", body !== undefined && body !== "bytes"],
    ["value_too_large", body === "bytes" && !problems.includes("request_too_large")],
    ["unsupported_media_type", body !== undefined],
    ["idempotency_mismatch", headers.includes("Idempotency-Key")],
    ["overloaded", access !== "open"],
    ["internal_error", true],
  ];
  const codes = derived.filter(([, applies]) => applies).map(([code]) => code);
  return [...new Set([...codes, ...problems])];
}

function needsToken({ access }: Route): boolean {
  return access === undefined || access === "token";
}

function operationOf(route: Route): object {
  const { operation, summary, body, forms, answer, line, status = 200, others = {} } = route;
  return {
    operationId: operation,
    summary,
    ...route.access === undefined && { description: "Needs the right admin on all keys" },
    ...(needsToken(route) ? {} : { security: [] }),
    parameters: parametersOf(route),
    ...(body === undefined ? {} : {
      requestBody: {
        content: body === "bytes" ? { "*/*": {} } : contentOf(["json", "msgpack"], body),
      },
    }),
    responses: {
      [status]: { description: "Done", content: contentOf(forms, answer, line) },
      ...Object.fromEntries(
        Object.entries(others).map(([status, other]) => [
          status,
          typeof other === "string"
            ? { description: other }
            : { description: "Done", content: contentOf(["json"], other) },
        ]),
      ),
      ...problemResponsesOf(route),
    },
  };
}

function parametersOf({ path, query = {}, headers = [] }: Route): readonly object[] {
  const text = { type: "string" };
  const fields = query === "any" ? [] : Object.entries(query);
  return [
    ...[...path.matchAll(/\{(\w+)\}/g)]
      .map(([, name]) => ({ name, in: "path", required: true, schema: text })),
    ...fields.map(([name, field]) => ({ name, in: "query", schema: describedSchema(field) })),
    ...[...headers, ...commonHeaders].map((name) => ({ name, in: "header", schema: text })),
  ];
}

function contentOf(forms: Route["forms"], schema?: JsonSchema, line?: JsonSchema): object {
  return Object.fromEntries(forms.map((form) => {
    const shown = form === "ndjson" ? line : schema;
    return [mediaTypes[form][0], shown === undefined ? {} : { schema: shown }];
  }));
}

function problemResponsesOf(route: Route): object {
  const content = { "application/problem+json": { schema: problem } };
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
    Object.entries(value).map(([name, field]) => [name, withReferences(field, schemas)]),
  );
  if (typeof copy.title !== "string") return copy;
  schemas[copy.title] = copy;
  return { $ref: `#/components/schemas/${copy.title}` };
}
