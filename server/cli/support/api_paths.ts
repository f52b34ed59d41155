/**
 * The methods and paths that commands may request, derived from the routes. Only types are imported, so no route is
 * loaded.
 *
 * @module
 */
import type { ApiRoute } from "../../app.ts";
import type { ClusterVerb } from "../../api/routes/admin/cluster.ts";

export type { ClusterVerb };

declare const isEncoded: unique symbol;

/** The encoded value of a path parameter. A plain string would also match the longer paths of other routes. */
export type Segment = string & { readonly [isEncoded]: true };

/** A path with or without a query. */
export type WithQuery<Path extends string> = Path | `${Path}?${string}`;

export type Method = ApiRoute["method"];

/** The paths that have a route for a method. If a route has lost its type, only `app.ts` reports an error. */
export type PathFor<Given extends Method> = string extends ApiRoute["path"] ? string : WithQuery<
  Filled<Extract<ApiRoute, { method: Given }>["path"]>
>;

type Filled<Path> = Path extends `${infer Head}{${infer Name}}${infer Tail}`
  ? `${Head}${Name extends "verb" ? ClusterVerb : Segment}${Filled<Tail>}`
  : Path;

/** Encodes a path parameter. */
export function segment(text: string): Segment {
  return encodeURIComponent(text) as Segment;
}
