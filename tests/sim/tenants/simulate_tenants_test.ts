import { deepEqual, throws } from "node:assert/strict";
import { simulateTenants } from "./simulate_tenants.ts";
import { checkOwn } from "./tenant.ts";

Deno.test("tenants: nobody reads a neighbor's or a predecessor's data, under faults", async () => {
  const reached = new Set<string>();
  for (const seed of [5, 8]) {
    for (const name of (await simulateTenants(seed)).keys()) reached.add(name);
  }
  const wanted = [
    "sign-up",
    "reused name",
    "removal",
    "erasure done",
    "not unique",
    "failover",
    "restore",
  ];
  deepEqual(wanted.filter((name) => !reached.has(name)), []);
});

Deno.test("tenants: the checker finds a foreign value and a foreign key", () => {
  const own = { prefix: "t/a/", mark: "<a_2>" };
  checkOwn([{ key: "t/a/user/1", value: { mark: "<a_2>" } }], own);
  throws(() => checkOwn([{ key: "t/a/user/1", value: { mark: "<a_1>" } }], own));
  throws(() => checkOwn({ detail: 'The key "t/a2/user/1" has that value' }, own));
});
