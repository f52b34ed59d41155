import { deepEqual, equal, rejects } from "node:assert/strict";
import { honoHandler, PathRouter, routedApp } from "../../../../server/requests/exchange/router.ts";
import { silentLogger } from "../../../../storage/env/mod.ts";

const patterns = [
  "/v1/kv",
  "/v1/kv/{key}",
  "/v1/admin/{verb}",
  "/v1/admin/check",
  "/v1/admin/jobs/{id}",
  "/db/{name}",
  "/db/{name}/v2/watch",
  "/v1/queue/{queue}",
  "/v1/queue/{queue}/take",
  "/",
];
const cases: [string, string | undefined][] = [
  ["/v1/kv/a/b", "/v1/kv/{key}"],
  ["/v1/kv/", "/v1/kv/{key}"],
  ["/v1/kv/../admin/check", "/v1/kv/{key}"],
  ["/v1/kv/%zz%00\xff\n", "/v1/kv/{key}"],
  ["/v1/kv", "/v1/kv"],
  ["/v1/%6bv/a", undefined],
  ["/v1/kv%2Fa", undefined],
  ["//v1/kv/a", undefined],
  ["/v1/admin/check", "/v1/admin/check"],
  ["/v1/admin/check/x", "/v1/admin/{verb}"],
  ["/v1/admin/jobs/7", "/v1/admin/jobs/{id}"],
  ["/v1/kvx", undefined],
  ["/db/shop", "/db/{name}"],
  ["/db/shop/v2/watch", "/db/{name}/v2/watch"],
  ["/db/shop/v2/other", "/db/{name}"],
  ["/v1/queue/a/b", "/v1/queue/{queue}"],
  ["/v1/queue/take", "/v1/queue/{queue}"],
  ["/v1/queue/a/b/take", "/v1/queue/{queue}/take"],
  ["/", "/"],
];

Deno.test("PathRouter finds the most specific pattern, in any order of declaration", () => {
  for (const at of patterns.keys()) {
    const rotated = [...patterns.slice(at), ...patterns.slice(0, at)];
    for (const router of [new PathRouter(rotated), new PathRouter(rotated.toReversed())]) {
      for (const [path, pattern] of cases) equal(router.find(path)?.path, pattern, path);
    }
  }
});

Deno.test("routedApp() responds synchronously, and never falls back to a wider pattern", async () => {
  const app = routedApp(new PathRouter(patterns), silentLogger, () => new Response("fallback"));
  app.on("GET", "/db/{name}", honoHandler(() => new Response("route")));
  equal(app.request("/db/a") instanceof Response, true);
  const responses = [
    app.request("/db/a?b=/v2/watch"),
    app.request("/db/a/v2/watch"),
    app.request("/db/a", { method: "PUT" }),
  ];
  const texts = await Promise.all(responses.map(async (response) => (await response).text()));
  deepEqual(texts, ["route", "fallback", "fallback"]);
});

Deno.test("routedApp() logs a handler that throws, and responds with 500", async () => {
  const events: string[] = [];
  const app = routedApp(new PathRouter([]), { log: (_, event) => events.push(event) }, () => {
    throw new Error("A bug");
  });
  deepEqual([(await app.request("/")).status, events], [500, ["handler_failed"]]);
});

Deno.test("routedApp() returns the promise of a route itself, and passes the connection on", async () => {
  const app = routedApp(new PathRouter(patterns), silentLogger, (_, connection) => {
    return Promise.resolve(new Response(`fallback for ${connection?.remoteAddr.hostname}`));
  });
  const promise = Promise.resolve(new Response("route"));
  const seen: unknown[] = [];
  app.on("PUT", "/db/{name}", honoHandler((...given) => (seen.push(...given), promise)));
  const request = new Request("http://node/db/a", { method: "PUT" });
  const connection = { remoteAddr: { hostname: "192.0.2.1" } };
  equal(app.fetch(request, connection), promise);
  equal(seen[0], request);
  equal(seen[1], connection);
  const other = await app.fetch(new Request("http://node/other"), connection);
  equal(await other.text(), "fallback for 192.0.2.1");
});

Deno.test("routedApp() waits for an asynchronous route on a HEAD request, and drops its body", async () => {
  const app = routedApp(new PathRouter(patterns), silentLogger, () => new Response("fallback"));
  const init = { status: 404, headers: { etag: '"1"' } };
  app.on("GET", "/db/{name}", honoHandler(() => Promise.resolve(new Response("route", init))));
  const { status, headers, body } = await app.request("/db/a", { method: "HEAD" });
  deepEqual([status, headers.get("etag"), body], [404, '"1"', null]);
});

Deno.test("routedApp() rejects if an asynchronous route does, for the listener to respond", async () => {
  const app = routedApp(new PathRouter(patterns), silentLogger, () => new Response("fallback"));
  app.on("GET", "/db/{name}", honoHandler(() => Promise.reject(new Error("A bug"))));
  for (const method of ["GET", "HEAD"]) {
    await rejects(async () => await app.request("/db/a", { method }), /A bug/);
  }
});
