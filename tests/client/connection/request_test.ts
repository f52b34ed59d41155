import { deepEqual } from "node:assert/strict";
import { traitsOfRoute } from "../../../client/connection/request.ts";

Deno.test("only the route and its own parameter determine the traits of a tool's request", () => {
  const cases = {
    "/v1/kv?prefix=watchlist/": { kind: "data" },
    "/v1/kv/cluster/a&consistency=eventual": { kind: "data" },
    "/v1/kv?prefix=?consistency=eventual": { kind: "data" },
    "/v1/kv/k?consistency=linearizable": { kind: "data" },
    "/v1/kv?prefix=a&consistency=bounded&max_staleness=1s": {
      kind: "data",
      consistency: "bounded",
    },
    "/v1/watch?prefix=a": { kind: "watch" },
    "/v1/admin/tokens/1": { kind: "admin" },
    "/v1/admin/standby/promote": { kind: "node" },
    "/v1/cluster?next=/v1/kv": { kind: "node" },
  };
  for (const [path, traits] of Object.entries(cases)) deepEqual(traitsOfRoute(path), traits, path);
});
