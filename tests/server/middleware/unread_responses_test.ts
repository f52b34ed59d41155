import { throws } from "node:assert/strict";
import { UnreadResponses } from "../../../server/middleware/unread_responses.ts";

Deno.test("UnreadResponses refuses only reads, and only on connections that hold memory", async () => {
  const unread = new UnreadResponses(100);
  const { promise: completed, resolve } = Promise.withResolvers<void>();
  const add = (port: number, isRefusable = true) =>
    unread.add({ remoteAddr: { hostname: "a", port }, completed }, 60, isRefusable);
  add(1);
  throws(() => add(1), { code: "overloaded" });
  add(1, false);
  add(2);
  throws(() => add(2), { code: "overloaded" });
  resolve();
  await completed;
  add(1);
});
