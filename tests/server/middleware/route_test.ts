/**
 * @module
 */
import { equal } from "node:assert/strict";
import { patternFinder, route } from "../../../server/middleware/route.ts";
import { traits } from "../../../server/middleware/route_traits.ts";

const patternOf = patternFinder(
  [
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
  ].map((path) =>
    route({
      method: "GET",
      path,
      operation: "test",
      traits: traits.dataRead,
      summary: "",
      forms: ["json"],
      handle: () => new Response(),
    })
  ),
);
const cases: [string, string][] = [
  ["/v1/kv/a/b", "/v1/kv/{key}"],
  ["/v1/kv/", "/v1/kv/{key}"],
  ["/v1/kv", "/v1/kv"],
  ["/v1/admin/check", "/v1/admin/check"],
  ["/v1/admin/check/x", "/v1/admin/{verb}"],
  ["/v1/admin/jobs/7", "/v1/admin/jobs/{id}"],
  ["/v1/kvx", "/v1/kvx"],
  ["/db/shop", "/db/{name}"],
  ["/db/shop/v2/watch", "/db/{name}/v2/watch"],
  ["/db/shop/v2/other", "/db/{name}"],
  ["/v1/queue/a/b", "/v1/queue/{queue}"],
  ["/v1/queue/a/b/take", "/v1/queue/{queue}/take"],
  ["/", "/"],
];
for (const [path, pattern] of cases) {
  Deno.test(`patternFinder() finds ${pattern} for ${path}`, () => equal(patternOf(path), pattern));
}
