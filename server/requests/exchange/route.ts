/**
 * Routes: one declaration has the handler, and all that the OpenAPI document says about it.
 *
 * @module
 */
import type { Workload } from "../admission/controller.ts";
import type { ProblemBody, ProblemCode } from "../../formats/errors.ts";
import type { Exchange } from "./exchange.ts";
import type { Fields, JsonSchema, ValuesOf } from "../../formats/fields.ts";
import type { BodyForm } from "../../formats/forms.ts";
import type { RouteTraits } from "./route_traits.ts";
import type { ResponseHeader, Tag } from "./route_vocabulary.ts";
import type { AppContext, WorkerContext } from "../context/context.ts";
import type { TypeOf } from "../../formats/schema_types.ts";

/** A route without its handler. */
export interface RouteDescription {
  /** `HEAD` comes with `GET`. */
  readonly method: "GET" | "PUT" | "PATCH" | "DELETE" | "POST";
  /** Exact, or with a name in braces that stands for the rest of the path, up to what follows it. */
  readonly path: string;
  /** Name in metrics, logs and the OpenAPI document. */
  readonly operation: string;
  /** A second operation in the OpenAPI document for the same URLs, whose path has a parameter for each part. */
  readonly alias?: Pick<RouteDescription, "path" | "operation" | "parameters">;
  readonly traits: RouteTraits;
  /** Its group in the OpenAPI document. Only undocumented routes have none. */
  readonly tag?: Tag;
  /** One line for the OpenAPI document. */
  readonly summary: string;
  /**
   * Left out, the route needs `admin` on all keys. `token` lets every token in, and the handler checks its
   * rights. `open` needs no token; `metrics` needs none unless the operator wants it.
   */
  readonly access?: "token" | "open" | "metrics";
  /**
   * Its admission queue, or a function of the query string that chooses one. Left out, it never waits. A
   * route with a `body` waits when it reads that, so it must do no work before.
   */
  readonly workload?: Workload | ((query: string) => Workload);
  /** Set if it is admitted even while the node has its limit of requests in flight. It must be cheap. */
  readonly isNeverShed?: boolean;
  /** Set if a node answers even after it was removed from its cluster. */
  readonly isAboutNode?: boolean;
  /** Set if its clients cannot see `Ankylo-Role`. A standby then refuses their linearizable reads. */
  readonly hidesRole?: boolean;
  /** Parameters allowed in the query. Left out, there are none; `any` ignores them, and any unread body. */
  readonly query?: Fields | "any";
  /** Headers with a meaning for this route only. */
  readonly headers?: readonly string[];
  /** Descriptions of parameters, adding to or overriding those in `api/openapi/parameters.ts`. */
  readonly parameters?: Readonly<Record<string, string>>;
  /** Headers of a successful response, besides the common ones. */
  readonly responseHeaders?: readonly ResponseHeader[];
  /** Body of the request. `bytes` are taken as they are. Left out, a write refuses one (`unread_body.ts`). */
  readonly body?: JsonSchema | "bytes";
  /** The media types that a body of `bytes` must have, with their schemas. The example is of the first. */
  readonly bodyTypes?: Readonly<Record<string, JsonSchema>>;
  /** Forms of the answer. The client chooses one by `Accept` if there are several. */
  readonly forms: readonly BodyForm[];
  /** Body of the answer. Left out, it is bytes or text. */
  readonly answer?: JsonSchema;
  /** One line of the answer in the form `ndjson`. */
  readonly line?: JsonSchema;
  /** Status of the answer; 200 by default. */
  readonly status?: number;
  /** Other answers that are no error, by status; a text describes one without a body. */
  readonly others?: Readonly<Record<number, JsonSchema | string>>;
  /** Errors beside those that follow from the rest of the declaration. */
  readonly problems?: readonly ProblemCode[];
  /** Returns what replaces the `Authorization` header: `Bearer SECRET`, or null for none. Must not throw. */
  authorizationOf?(request: Request): string | null;
  /** Set if `--etcd-default-token` applies. */
  readonly hasDefaultToken?: boolean;
  /** Answers a problem in the form of another protocol, or with advice. */
  answerProblem?(exchange: Exchange, problem: ProblemBody): Response;
}

/** A route whose handler needs `Context`. */
export interface Route<Context extends WorkerContext = AppContext> extends RouteDescription {
  readonly handle: (
    exchange: Exchange<never, Context>,
    query: ValuesOf<Fields>,
  ) => Response | Promise<Response>;
}

/** A route that can also run in an HTTP worker. */
export type WorkerRoute = Route<WorkerContext>;

/** Forms of most answers. */
export const jsonOrMsgpack: readonly BodyForm[] = ["json", "msgpack"];

/** Errors of routes that read data. */
export const readProblems: readonly ProblemCode[] = [
  "no_leader",
  "contended",
  "repairing",
  "standby",
  "read_only",
  "version_abandoned",
  "stopping",
  "storage_failed",
  "deadline_exceeded",
];

/** Errors of routes that write data. */
export const writeProblems: readonly ProblemCode[] = [
  ...readProblems,
  "outcome_unknown",
  "upgrading",
  "disk_full",
];

/** Errors of routes that write keys. */
export const keyWriteProblems: readonly ProblemCode[] = [
  ...writeProblems,
  "not_home",
  "conflicts_open",
  "quota_exceeded",
];

/** A route whose type keeps its method and path, against which the requests of the CLI are checked. */
export type Endpoint<
  Context extends WorkerContext = AppContext,
  Method = Route["method"],
  Path = `/${string}`,
> =
  & Route<Context>
  & { readonly method: Method; readonly path: Path };

/** Returns the route, with `jsonOrMsgpack` as its default forms. Its fields and schemas give the handler its types. */
type Declare<Context extends WorkerContext> = <
  Method extends Route["method"],
  Path extends `/${string}`,
  Query extends Fields,
  const Answer extends JsonSchema = never,
  const Other extends JsonSchema | string = never,
>(
  declared: Omit<RouteDescription, "method" | "path" | "forms" | "query" | "answer" | "others"> & {
    readonly method: Method;
    readonly path: Path;
    readonly forms?: Route["forms"];
    readonly query?: Query | "any";
    readonly answer?: Answer;
    readonly others?: Readonly<Record<number, Other>>;
    readonly handle: NoInfer<
      (
        exchange: Exchange<TypeOf<Answer | Other>, Context>,
        query: ValuesOf<Query>,
      ) => Response | Promise<Response>
    >;
  },
) => NoInfer<Endpoint<Context, Method, Path>>;

/** Declares a route of the main thread. */
export const route: Declare<AppContext> = declareIn<AppContext>();

/** Declares a route that can also run in an HTTP worker, and so cannot use the rest of the node. */
export const workerRoute: Declare<WorkerContext> = declareIn<WorkerContext>();

/** Puts routes in one group of the OpenAPI document. */
export function tagged<Routes extends readonly RouteDescription[]>(
  tag: Tag,
  routes: Routes,
): readonly Routes[number][] {
  return routes.map((route) => ({ ...route, tag }));
}

function declareIn<Context extends WorkerContext>(): Declare<Context> {
  // The pipeline parses the query with the route's own fields, and any exchange can send the route's response.
  return ((declared: object) => ({ forms: jsonOrMsgpack, ...declared })) as Declare<Context>;
}
