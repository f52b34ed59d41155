import { deepEqual, equal } from "node:assert/strict";
import { decodeCursor } from "../../../../server/wire/cursor_token.ts";
import { cursorLeaseMs } from "../../../../server/wire/limits.ts";
import { withFronts } from "../../../support/server/application.ts";
import { withNode } from "../../cli/harness.ts";
import { harness, idleNode } from "../../../support/server/harness.ts";

Deno.test("CursorLeases ends a token by the clocks of the cluster, not by that of its node", async () => {
  const agreedMs = 5_000;
  const h = harness({}, idleNode({ agreedMicros: () => agreedMs * 1_000 }));
  for (const key of ["a", "b"]) await h.send("PUT", `/v1/kv/${key}`, { body: "1" });
  const { cursor } = await (await h.send("GET", "/v1/kv?limit=1")).json();
  equal(decodeCursor(cursor).expiresAtMs, agreedMs + cursorLeaseMs);
});

Deno.test(
  "CursorLeases keeps its limit while holds take time, and the last lease holds all keys",
  // No fronts: the test delays holds in the database, and a data thread gives them at once.
  withFronts(0, async () => {
    const h = harness({ cursorCountMax: 2 });
    for (const key of ["a1", "a2", "b1", "b2", "c1", "c2"]) {
      await h.send("PUT", `/v1/kv/${key}`, { body: "1" });
    }
    const hold = h.database.hold.bind(h.database);
    const all = Promise.withResolvers<void>();
    let askedCount = 0;
    Object.assign(h.database, {
      async hold(...asked: Parameters<typeof hold>) {
        if (++askedCount === 3) all.resolve();
        await all.promise;
        return hold(...asked);
      },
    });
    const lists = await Promise.all(
      [..."abc"].map((prefix) => h.send("GET", `/v1/kv?limit=1&prefix=${prefix}`)),
    );
    deepEqual(lists.map(({ status }) => status), [200, 200, 200]);
    equal(h.database.holders().filter(({ kind }) => kind === "cursor").length, 2);
  }),
);

Deno.test("Lists inside partition keys that nobody ends cannot use up the leases", () =>
  withNode(async (_run, { url }) => {
    const prefixes = [..."abcdefgh"].map((tag) => encodeURIComponent(`{${tag}}`));
    const get = async (query: string) => await (await fetch(`${url}/v1/kv?${query}`)).json();
    const cursors = [];
    for (const prefix of prefixes) {
      for (const end of "12") {
        await (await fetch(`${url}/v1/kv/${prefix}${end}`, { method: "PUT", body: "1" })).text();
      }
      const { cursor, code } = await get(`prefix=${prefix}&limit=1`);
      equal(code, undefined);
      cursors.push(cursor);
    }
    for (const cursor of cursors) equal((await get(`cursor=${cursor}`)).entries.length, 1);
  }, { shards: 4, cursorsMax: 2 }));
