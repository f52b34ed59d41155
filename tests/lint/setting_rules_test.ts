import { deepEqual } from "node:assert/strict";
import { unreadSettings } from "./setting_rules.ts";

Deno.test("unreadSettings() finds rows that no code follows", () => {
  const tree = new Map([
    ["server/a.ts", 'config.number("one");\n/** Reads "two" and config.cMs. */'],
    ["server/b.ts", 'use(config.aMs, "two");\nconst { bMs } = context.config;'],
    ["tests/a_test.ts", "use(config.cMs);"],
  ]);
  const apiSettings = { aMs: "a", bMs: "b", cMs: "c" };
  deepEqual(unreadSettings(tree, { apiSettings, startupSettings: { "a.ts": ["one", "two"] } }), [
    "server/config/readers.ts: nothing reads config.cMs",
    "server/config/readers.ts: a.ts does not read two",
  ]);
});
