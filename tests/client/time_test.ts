import { rejects } from "node:assert/strict";
import { memory } from "../../client/memory.ts";
import { connect } from "../../client/mod.ts";

Deno.test("a time without its unit is refused, and so is a call after the end", async () => {
  const db = connect("http://test", { fetch: memory() });
  const bare = { timeout: "30" } as unknown as { timeout: "30s" };
  await rejects(db.get("a", bare), { code: "invalid" });
  await rejects(db.lock("a", () => {}, { lease: "1x" as "1s" }), { code: "invalid" });
  await db[Symbol.asyncDispose]();
  await rejects(db.get("a"), { code: "invalid" });
});
