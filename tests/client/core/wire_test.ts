import { deepEqual, rejects } from "node:assert/strict";
import { memory } from "../../../client/memory.ts";
import { connect } from "../../../client/mod.ts";

Deno.test("a value is judged by its class, not by a field with the name constructor", async () => {
  await using db = connect("http://test", { fetch: memory() });
  const car = { constructor: { name: "Lotus" } };
  await db.set("car", car);
  deepEqual(await db.get("car"), car);
  await db.set("bare", Object.create(null));
  await rejects(db.set("map", Object.assign(new Map(), { constructor: 1 })), { code: "invalid" });
});
