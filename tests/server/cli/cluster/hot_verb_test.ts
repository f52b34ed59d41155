import { deepEqual, equal, match } from "node:assert/strict";
import { withStub } from "../harness.ts";

Deno.test("hot shows keys and prefixes, most first", async () => {
  const answer = {
    keys: [
      { key: "user/1", shard: 3, perSecond: 1_204.4 },
      { keyBase64: "/w==", shard: 1, perSecond: 2 },
    ],
    prefixes: [{ prefix: "user/", perSecond: 1_300 }],
    contended: [],
  };
  await withStub(() => Response.json(answer), async (run, sent) => {
    const { stdout } = await run(["hot", "--limit", "5"]);
    match(stdout, /user\/1 +│ 3 +│ 1,204 /);
    match(stdout, /base64 \/w== │ 1 +│ 2 /);
    match(stdout, /user\/ +│ 1,300 /);
    equal(sent[0].path, "/v1/hot?limit=5");
    deepEqual(JSON.parse((await run(["hot", "-o", "json"])).stdout), answer);
  });
});

Deno.test("hot says that nothing is asked for often", async () => {
  await withStub(() => Response.json({ keys: [], prefixes: [], contended: [] }), async (run) => {
    equal((await run(["hot"])).stdout, "no hot keys or prefixes\n");
  });
});

Deno.test("hot shows contended keys", async () => {
  const contended = [{
    key: "stock",
    shard: 2,
    failedChecksPerSecond: 0.4,
    lockWaitsPerSecond: 1_500,
  }];
  await withStub(() => Response.json({ keys: [], prefixes: [], contended }), async (run) => {
    match((await run(["hot"])).stdout, /stock +│ 2 +│ 0\.4 +│ 1,500 /);
  });
});
