/**
 * The parameters and response headers of a route, with their descriptions.
 *
 * A name usually means the same on every route. `Route.parameters` describes the exceptions.
 *
 * @module
 */
import type { Route } from "../../requests/exchange/route.ts";
import type { ResponseHeader } from "../../requests/exchange/route_vocabulary.ts";
import { describedSchema, type JsonSchema } from "../../formats/fields.ts";

/** An OpenAPI parameter object. */
export interface Parameter {
  readonly name: string;
  readonly in: "path" | "query" | "header";
  readonly description: string | undefined;
  readonly required?: true;
  /** Set if each item of an array is sent as a parameter of its own. That is the default, but Orval 7 ignores it. */
  readonly explode?: true;
  readonly schema: JsonSchema;
}

const descriptions: Readonly<Record<string, string>> = {
  key: "The key, which may contain slashes. The client must percent-encode it in the URL",
  prefix: "Key prefix",
  start: "First key of the range, inclusive",
  end: "End of the range, exclusive",
  all: "Select all keys, in place of a prefix or a range",
  consistency: "Read consistency level; linearizable by default",
  max_staleness: "Maximum staleness of a bounded read; 5s by default",
  at: "Read as of this version or time",
  limit: "Maximum number of results",
  cursor: "The cursor returned by the previous page",
  exact:
    "Return the stored bytes wherever decoding a value would change them, or strict parsers would reject it",
  queue: "Queue name",
  for: "Lease duration; 30s by default",
  fields: "Indexed fields, separated by commas",
  force: "Change the policy even if another cluster is the home of the prefix",
  target: "Archive URL; required if the cluster has several archives",
  "If-Match": "Proceed only if the key has one of these ETags; * matches any value",
  "If-None-Match": "On a read, return 304 for these ETags; on a write, * requires an absent key",
  "Idempotency-Key": "A retry with the same key within ten minutes returns the first result",
  "Prefer": "return=representation responds with the new document",
  "Ankylo-Retry-Scope": "Execute the write only in this retry scope; needs an Idempotency-Key",
  "Last-Event-ID": "Resume after this event; overrides from and initial",
  "Ankylo-Session":
    "The same header of an earlier response, for read-your-writes and monotonic reads",
  "Ankylo-Timeout": "Time limit of the request, from 1ms to 10m; 5s by default",
  "Ankylo-Explain": "Set to 1 for the diagnostic response headers",
  "X-Request-Id": "Request ID for logs, 1 to 128 printable characters",
};

/** Request headers that every route accepts. */
export const commonHeaders: readonly string[] = [
  "Ankylo-Session",
  "Ankylo-Timeout",
  "Ankylo-Explain",
  "X-Request-Id",
];

/** Response headers that any route may send. */
export const commonResponseHeaders: readonly ResponseHeader[] = [
  "Ankylo-Session",
  "X-Request-Id",
  "Ankylo-Node",
  "Ankylo-Consistency",
  "Ankylo-Shard",
];

/** Returns the path, query and header parameters of a route. */
export function parametersOf(
  { path, query = {}, headers = [], parameters }: Pick<
    Route,
    "path" | "query" | "headers" | "parameters"
  >,
): readonly Parameter[] {
  const parameter = (name: string, place: Parameter["in"]): Parameter => ({
    name,
    in: place,
    description: parameters?.[name] ?? descriptions[name],
    ...place === "path" && { required: true },
    schema: { type: "string" },
  });
  return [
    ...[...path.matchAll(/\{(\w+)\}/g)].map(([, name]) => parameter(name, "path")),
    ...Object.entries(query === "any" ? {} : query).map(([name, field]) => ({
      ...parameter(name, "query"),
      required: field.isRequired,
      explode: field.isRepeated,
      schema: describedSchema(field),
    })),
    ...[...headers, ...commonHeaders].map((name) => parameter(name, "header")),
    ...headers.includes("Idempotency-Key") ? [parameter("Ankylo-Retry-Scope", "header")] : [],
  ];
}

/** Returns the headers that a response with this status may have. */
export function responseHeadersOf(route: Route, status: number): readonly ResponseHeader[] {
  if (status === 202) return ["Location", "Ankylo-Warning", ...commonResponseHeaders];
  if (status < 400) {
    return [
      ...route.responseHeaders ?? [],
      "Ankylo-Warning",
      "Ankylo-Role",
      ...commonResponseHeaders,
    ];
  }
  if (status === 428) return ["X-Request-Id", "Ankylo-Retry-Scope"];
  if (status === 401) return ["X-Request-Id", "WWW-Authenticate"];
  if (status === 503) return ["X-Request-Id", "Retry-After", "Ankylo-Role", "Ankylo-Retry-Scope"];
  return [429, 507].includes(status) ? ["X-Request-Id", "Retry-After"] : ["X-Request-Id"];
}
