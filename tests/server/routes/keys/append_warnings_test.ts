import { equal } from "node:assert/strict";
import { application, servingCount } from "../../../support/server/application.ts";
import { harness } from "../../../support/server/harness.ts";
import { withNode } from "../../../support/server/real_node.ts";
import { SystemClock } from "../../../../storage/env/mod.ts";
import { PatchClient, withClient } from "./patch_client.ts";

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

Deno.test("Appends are examined at a bounded rate of keys and bytes", () =>
  withNode(async ({ node: { database }, clock: real }) => {
    // Ahead of the node's clock, so that no deadline passes.
    let nowMs = real.monotonicMs() + 600_000;
    const clock = Object.assign(new SystemClock(), { monotonicMs: () => nowMs });
    const closing = new AbortController();
    using _closer = { [Symbol.dispose]: () => closing.abort() };
    const context = { ...harness().server.context, database, clock, closing: closing.signal };
    const { app } = application(context);
    const client = new PatchClient((url, init) => app.request(url, init));
    const warnedCountOf = async (key: string, count: number) => {
      const append = () => client.mutate({ op: "append", key, value: [1] });
      const replies = await Promise.all(Array.from({ length: count }, append));
      nowMs += 1_000;
      equal(replies.filter(({ status }) => status === 200).length, count);
      return replies.filter(({ headers }) => headers.has("ankylo-warning")).length;
    };
    await client.put("large", JSON.stringify("x".repeat(300_000)));
    await client.put("small", "[]");
    // Each thread has its own budget.
    const threadCount = servingCount();
    equal(await warnedCountOf("large", 5 * threadCount), 2 * threadCount);
    equal(await warnedCountOf("small", 210 * threadCount), 200 * threadCount);
    equal(await warnedCountOf("large", 1), 1);
  }));
