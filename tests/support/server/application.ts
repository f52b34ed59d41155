/**
 * The application over a context, as a client meets it: directly, or through the fronts of `ANKYLO_HTTP_WORKERS`.
 *
 * @module
 */
import type { Hono } from "npm:hono@5.0.10";
import { buildApp } from "../../../server/app.ts";
import type { AppContext, WorkerContext } from "../../../server/requests/context/context.ts";
import type { Handler } from "../../../server/requests/exchange/page_access.ts";
import { RequestServer } from "../../../server/requests/pipeline/request_server.ts";
import type { RequestPipeline } from "../../../server/requests/pipeline/serve.ts";
import { commonMemory, Commons } from "../../../server/requests/context/commons.ts";
import { MemoryFronts } from "../../server/threads/memory_fronts.ts";
import "../leak_check.ts";

/** The number of HTTP workers that requests go through. */
export const ways = { frontCount: Number(Deno.env.get("ANKYLO_HTTP_WORKERS")) || 0 };

/** An application that listens nowhere. */
export interface Application {
  /** That of the main thread. */
  readonly server: RequestServer;
  /** Those of all threads. */
  readonly servers: readonly RequestPipeline<WorkerContext>[];
  readonly fronts: MemoryFronts | undefined;
  readonly app: Hono;
  readonly handle: Handler;
}

/** Returns a test with that many fronts. */
export function withFronts(count: number, test: () => Promise<void>): () => Promise<void> {
  return async () => {
    const before = ways.frontCount;
    ways.frontCount = count;
    await test().finally(() => ways.frontCount = before);
  };
}

/** Returns the number of threads that serve data. Requests go to them in turns, and each has its own cursors and turns. */
export function servingCount(): number {
  return Math.max(1, ways.frontCount);
}

/** Builds an application. */
export function application(context: AppContext): Application {
  const commons = ways.frontCount === 0 ? undefined : new Commons(commonMemory(ways.frontCount));
  const server = new RequestServer({ ...context, commons });
  const app = buildApp(server.context, server);
  const handle = app.fetch;
  if (commons === undefined) return { server, servers: [server], fronts: undefined, app, handle };
  const fronts = new MemoryFronts(server, commons, handle);
  const request = (given: string | Request, init?: RequestInit) =>
    fronts.handle(
      typeof given === "string" ? new Request(new URL(given, "http://localhost"), init) : given,
    );
  return {
    server,
    servers: [server, ...fronts.all.map(({ front }) => front.server)],
    fronts,
    app: Object.assign(Object.create(app), { fetch: fronts.handle, request }),
    handle: fronts.handle,
  };
}
