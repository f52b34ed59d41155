import { equal, rejects } from "node:assert/strict";
import { memory } from "../../client/memory.ts";
import { connect } from "../../client/mod.ts";
import { patient, recorded, steppedTime } from "./stand_ins.ts";

Deno.test("a lock whose answer comes late runs only once it is surely held", async () => {
  for (const isLost of [false, true]) {
    using _ = steppedTime();
    const { now } = performance;
    const inner = memory();
    await using other = connect("http://test", { fetch: inner });
    const { asked, fetch } = recorded(async (input, init) => {
      const answer = await inner(input, init);
      if (asked.findIndex(({ body }) => body.includes("held")) !== asked.length - 1) return answer;
      performance.now = () => now() + 40_000;
      // As if the lease were over.
      if (isLost) await other.delete("lock/a");
      return answer;
    });
    await using db = connect("http://test", { fetch, ...patient });
    await db.lock("a", async ({ token }) => {
      equal((await other.getEntry("lock/a"))?.version, token);
      equal(asked.filter(({ body }) => body.includes("held")).length, isLost ? 3 : 2);
    });
  }
});

Deno.test("a lock is given up if every answer takes longer than its lease", async () => {
  using _ = steppedTime();
  await using db = connect("http://test", { fetch: memory(), ...patient });
  await rejects(db.lock("a", () => {}, { lease: "1ms" }), { code: "unavailable" });
});
