import { equal } from "node:assert/strict";
import { decodeCursor } from "../../../server/wire/cursor_token.ts";
import { cursorLeaseMs } from "../../../server/wire/limits.ts";
import { withNode } from "../cli/harness.ts";
import { harness, idleNode } from "../harness.ts";

Deno.test("CursorLeases ends a token by the clocks of the cluster, not by that of its node", async () => {
  const agreedMs = 5_000;
  const h = harness({}, idleNode({ agreedMicros: () => agreedMs * 1_000 }));
  for (const key of ["a", "b"]) await h.send("PUT", `/v1/kv/${key}`, { body: "1" });
  const { cursor } = await (await h.send("GET", "/v1/kv?limit=1")).json();
  equal(decodeCursor(cursor).expiresAtMs, agreedMs + cursorLeaseMs);
});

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
