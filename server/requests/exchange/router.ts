/**
 * Finds the route of a request, in the main thread and in HTTP workers.
 *
 * Hono's own routers match decoded text by segments, whereas a key is any bytes, slashes included. So Hono gets
 * a router that compares only the ends of the raw path.
 *
 * @module
 */
import { type Context, Hono } from "npm:hono@5.0.10";
import type { Result, Router } from "npm:hono@5.0.10/router";
import type { Logger } from "../../../storage/env/mod.ts";
import { splitUrl } from "../../formats/url.ts";
import type { Connection } from "./exchange.ts";
import type { Handler } from "./page_access.ts";

interface Pattern<Target> {
  readonly path: string;
  readonly prefix: string;
  /** The text after the name in braces. Undefined for an exact path. */
  readonly suffix: string | undefined;
  /** The text between two names in braces. */
  readonly infix: string | undefined;
  readonly methods: { readonly method: string; readonly result: Result<Target> }[];
}

/** Matches paths as `Route.path` describes. An exact path wins, then the longest prefix, then the longest suffix. */
export class PathRouter<Target> implements Router<Target> {
  readonly name = "PathRouter";
  /** In the order of their declaration, except that each precedes those that it wins over. */
  readonly #patterns: Pattern<Target>[] = [];

  /** @param paths Patterns that take part in matching even without a handler, the busiest first. */
  constructor(paths: readonly string[]) {
    for (const path of paths) this.#declare(path);
  }

  add(method: string, path: string, target: Target): void {
    this.#declare(path).methods.push({ method, result: [[[target, {}]]] });
  }

  match(method: string, path: string): Result<Target> {
    const resultOf = (pattern: Pattern<Target> | undefined): Result<Target> | undefined =>
      pattern?.methods.find((one) => one.method === method)?.result;
    return resultOf(this.find(path)) ?? resultOf(this.#findWithInfix(path)) ?? [[]];
  }

  /** Returns the pattern of a path. A map would be slower: it would hash each new path. */
  find(path: string): Pattern<Target> | undefined {
    return this.#patterns.find((pattern) => matches(pattern, path));
  }

  /** The second name of such a pattern may equal the suffix of another, as the job ID `release` does. */
  #findWithInfix(path: string): Pattern<Target> | undefined {
    return this.#patterns.find((pattern) => pattern.infix !== undefined && matches(pattern, path));
  }

  #declare(path: string): Pattern<Target> {
    const known = this.#patterns.find((pattern) => pattern.path === path);
    if (known !== undefined) return known;
    const [prefix, suffix] = path.split(/\{.*\}/) as [string, string?];
    const pattern = { path, prefix, suffix, infix: /\}(.+)\{/.exec(path)?.[1], methods: [] };
    const loser = this.#patterns.findIndex((other) =>
      other.suffix !== undefined && prefix.startsWith(other.prefix) &&
      (suffix === undefined || prefix !== other.prefix || suffix.length > other.suffix.length)
    );
    this.#patterns.splice(loser < 0 ? this.#patterns.length : loser, 0, pattern);
    return pattern;
  }
}

function matches({ prefix, suffix, infix }: Pattern<unknown>, path: string): boolean {
  if (suffix === undefined) return path === prefix;
  return path.startsWith(prefix) && (infix === undefined || path.includes(infix, prefix.length)) &&
    (suffix === "" || (path.length >= prefix.length + suffix.length && path.endsWith(suffix)));
}

/** The `env` of a Hono context. `c.req` would construct a wrapper for the request. */
type Call = readonly [request: Request, connection?: Connection];

/** Hides a route's promise from Hono, which would chain two more to it. Hono still awaits it for a `HEAD`. */
class Pending {
  constructor(readonly promise: Promise<Response>) {}

  then(resolve: (response: Response) => void, reject: (error: unknown) => void): void {
    this.promise.then(resolve, reject);
  }
}

/** Returns an application without routes. `fallback` answers the requests that match none. */
export function routedApp(router: Hono["router"], logger: Logger, fallback: Handler): Hono {
  const app = new Hono({ router, getPath: (request) => splitUrl(request.url).path })
    .notFound((c) => fallback(...c.env as Call))
    .onError((error) => {
      logger.log("error", "handler_failed", { error: String(error) });
      return new Response(null, { status: 500 });
    });
  const dispatch = app.fetch;
  app.fetch = (request, connection) => {
    const response = dispatch(request, [request, connection]);
    return response instanceof Pending ? response.promise : response;
  };
  return app;
}

/** Adapts a handler to a {@linkcode routedApp}. If its promise rejects, so does that of `fetch`. */
export function honoHandler(handle: Handler): (c: Context) => Response {
  return (c) => {
    const call = c.env as Call;
    const response = handle(call[0], call[1]);
    return response instanceof Promise ? new Pending(response) as unknown as Response : response;
  };
}
