import { equal } from "node:assert/strict";
import { withClient } from "./patch_client.ts";

Deno.test("An append that leaves JSON invalid keeps its result, and warns", () =>
  withClient(async (client) => {
    const cases = [
      ["application/json", "[1]", [2], "[1][2]", true],
      ["application/geo+json", "{}", "x", "{}x", true],
      ["application/json", "[1", "]", "[1]", false],
      ["application/json", "1", 2, "12", false],
      ["text/plain", "[1]", [2], "[1][2]", false],
      ["text/plain", "a", "b", "ab", false],
    ] as const;
    for (const [type, before, value, after, isBroken] of cases) {
      await client.put("k", before, type);
      const { headers } = await client.mutate({ op: "append", key: "k", value });
      equal(
        headers.get("ankylo-warning")?.split(":")[0],
        isBroken ? "append_breaks_json" : undefined,
      );
      equal((await client.get("k")).text, after);
    }
  }, 2));
