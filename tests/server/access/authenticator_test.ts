/**
 * @module
 */
import { equal, throws } from "node:assert/strict";
import { checkReach } from "../../../server/access/authenticator.ts";
import { harness } from "../harness.ts";

Deno.test("callerOf() knows every token, and returns no name without tokens", () => {
  const tokens = [{ name: "a", token: "one" }, { name: "b", token: "two" }];
  const { authenticator } = harness({ tokens }).server;
  equal(authenticator.isOpen, false);
  equal(authenticator.callerOf("Bearer one").id, "a");
  equal(authenticator.callerOf("Bearer two").id, "b");
  equal(harness().server.authenticator.callerOf(null).id, "");
});

for (const header of [null, "", "Bearer ", "Bearer on", "Bearer onee", "Bearer ONE", "Token one"]) {
  Deno.test(`callerOf() refuses ${header}`, () => {
    const { authenticator } = harness({ tokens: [{ name: "a", token: "one" }] }).server;
    throws(() => authenticator.callerOf(header), { code: "unauthorized" });
  });
}

Deno.test("checkReach() lets a token of a database into that one only", () => {
  for (const path of ["/db/shop", "/db/shop/v2/watch"]) checkReach("db.shop", path);
  for (const name of ["", "shop", "db"]) checkReach(name, "/v1/kv/a");
  for (const path of ["/", "/db/", "/db/shopping", "/v1/kv/db/shop/a", "/v2/watch"]) {
    throws(() => checkReach("db.shop", path), { code: "forbidden" }, path);
  }
});

Deno.test("checkReach() makes no operator of a token whose database has no name", () => {
  for (const path of ["/", "/v1/kv/a", "/db/shop"]) {
    throws(() => checkReach("db.", path), { code: "forbidden" }, path);
  }
});
