import { equal, match } from "node:assert/strict";
import { withNode } from "../harness.ts";

Deno.test("ankylo analyze draws samples, and ankylo stats shows their fields", async () => {
  await withNode(async (run, { url }) => {
    match((await run(["stats"])).stdout, /^0 entries, 0 B; 0 sampled .* 0 % changed since\n$/);
    for (const [key, zip] of [["ü/a", "1010"], ["ü/b", "1010"], ["ü/c", 8010], ["z", 1]]) {
      const headers = { "content-type": "application/json" };
      const body = JSON.stringify({ zip });
      await (await fetch(`${url}/v1/kv/${key}`, { method: "PUT", headers, body })).body?.cancel();
    }
    match((await run(["analyze", "ü/"])).stdout, /│ 1 +│ 3 +│/);
    const { stdout } = await run(["stats", "ü/"]);
    match(stdout, /^3 entries, 52 B; 3 sampled /);
    match(stdout, /│ zip +│ number, text │ 100 % +│ 2 +│ "1010" 66.7 % +│ 8010 +│ "1010" +│/);
    const json = await run(["stats", "w7wv", "--key-base64", "--output", "json"]);
    equal(JSON.parse(json.stdout).entries, 3);
  });
});
