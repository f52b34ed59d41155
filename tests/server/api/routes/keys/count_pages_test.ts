import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { connect } from "../../../../../client/mod.ts";
import { cursorLeaseMs } from "../../../../../server/formats/limits.ts";
import { countRead } from "../../../../../sharding/shard/reads/scan.ts";
import { placedCluster } from "../../../../sharding/router/placed_cluster.ts";
import { servingCount } from "../../../../support/server/application.ts";
import { clientOf } from "../../../../support/server/cluster_client.ts";
import { fetchOf, slowKeyCount, slowRange } from "../../../../support/server/slow_range.ts";

Deno.test("a count that times out names a header with which it succeeds", async () => {
  const h = await slowRange();
  const { status, detail } = await (await h.send("GET", "/v1/kv?count_only")).json();
  equal(status, 504);
  const [, name, value] = /(Ankylo-\w+): (\w+)/.exec(detail) ?? [];
  const again = await h.send("GET", "/v1/kv?count_only", { headers: { [name]: value } });
  equal((await again.json()).count, slowKeyCount);
});

// Guarantee: CON-3
Deno.test("the pages of a count add up to the keys at one version", async () => {
  for (const order of ["", "&reverse"]) {
    const h = await slowRange();
    const pages = [];
    for (let query = `prefix=k${order}`; query !== "cursor=null";) {
      const response = await h.send("GET", `/v1/kv?count_only&paged&${query}`);
      equal(response.status, 200);
      pages.push(await response.json());
      query = `cursor=${pages.at(-1).cursor}`;
      await h.send("DELETE", "/v1/kv?prefix=k");
    }
    ok(pages.length > 2);
    equal(pages.reduce((sum, { count }) => sum + count, 0), slowKeyCount);
    equal(new Set(pages.map(({ versionstamp }) => versionstamp)).size, 1);
    // HTTP workers that served earlier pages keep their leases until these expire.
    if (servingCount() > 1) h.clock.advance(2 * cursorLeaseMs);
    equal(h.database.holds.size, 0);
  }
});

Deno.test("paged is rejected unless it counts a plain range", async () => {
  const h = await slowRange();
  const { cursor } = await (await h.send("GET", "/v1/kv?where=!a&limit=1")).json();
  ok(cursor);
  const others = ["where=a", "limit=1", "explain", "delimiter=/", `cursor=${cursor}`];
  for (const query of ["prefix=k", ...others.map((other) => `count_only&${other}`)]) {
    const { code } = await (await h.send("GET", `/v1/kv?paged&${query}`)).json();
    equal(code, "invalid_request", query);
  }
});

Deno.test("the client completes a long count", async () => {
  const h = await slowRange();
  await using db = connect("http://127.0.0.1", { fetch: fetchOf(h) });
  equal(await db.count({ prefix: "k", start: "k1001" }), slowKeyCount - 1);
});

Deno.test("a timeout in the call limits all pages of a count", async () => {
  const fetch = (url: unknown) =>
    Promise.resolve(
      `${url}`.includes("paged")
        ? Response.json({ count: 1, cursor: "endless" })
        : Response.json({ code: "deadline_exceeded" }, { status: 504 }),
    );
  await using db = connect("http://127.0.0.1", { fetch });
  await rejects(db.count({ prefix: "k" }, { timeout: "5ms" }), { code: "unavailable" });
});

Deno.test("a slow count on another node is a timeout, and its pages succeed", async () => {
  await using cluster = await placedCluster();
  const send = clientOf(cluster);
  const operations = Array.from(
    { length: 150 },
    (_, key) => ({ op: "set", key: `k${key}`, value: 1 }),
  );
  const headers = { "content-type": "application/json" };
  await send("POST", "/v1/batch", { headers, body: JSON.stringify({ operations }) });
  const { call } = countRead;
  const { answer } = call;
  using stack = new DisposableStack();
  stack.defer(() => void (call.answer = answer));
  call.answer = (_, { clock }) => clock.sleep(1_000).then(() => 0);
  const late = await send("GET", "/v1/kv?count_only", { headers: { "ankylo-timeout": "500ms" } });
  equal(late.body.code, "deadline_exceeded");
  await cluster.run(1_000);
  const first = await send("GET", "/v1/kv?prefix=k&count_only&paged");
  const rest = await send("GET", `/v1/kv?count_only&paged&cursor=${first.body.cursor}`);
  deepEqual([first.body.count + rest.body.count, rest.body.cursor], [150, null]);
});
