import { equal } from "node:assert/strict";
import { decodeCursor } from "../../../server/wire/cursor_token.ts";
import { cursorLeaseMs } from "../../../server/wire/limits.ts";
import { harness, idleNode } from "../harness.ts";

Deno.test("CursorLeases ends a token by the clocks of the cluster, not by that of its node", async () => {
  const agreedMs = 5_000;
  const h = harness({}, idleNode({ agreedMicros: () => agreedMs * 1_000 }));
  for (const key of ["a", "b"]) await h.send("PUT", `/v1/kv/${key}`, { body: "1" });
  const { cursor } = await (await h.send("GET", "/v1/kv?limit=1")).json();
  equal(decodeCursor(cursor).expiresAtMs, agreedMs + cursorLeaseMs);
});
