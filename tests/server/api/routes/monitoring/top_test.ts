import { deepEqual, equal, ok } from "node:assert/strict";
import { setImmediate } from "node:timers/promises";
import type { Top } from "../../../../../server/cli/support/responses.ts";
import { ShardError } from "../../../../../server/node/mod.ts";
import { PassedRequest } from "../../../../../server/requests/forwarding/passed_requests.ts";
import { rowCountMax } from "../../../../../server/telemetry/request_statistics.ts";
import { sumBy } from "../../../../../storage/env/mod.ts";
import { type Harness, harness, problem, put } from "../../../../support/server/harness.ts";
import { memberView } from "../../../../support/server/memory_cluster.ts";
import { grant } from "../../../requests/access/made_tokens.ts";

async function top(h: Harness, query = "", headers: Record<string, string> = {}): Promise<Top> {
  return await (await h.send("GET", `/v1/top${query}`, { headers })).json();
}

function lines({ requests }: Top): string[] {
  return requests.filter(({ operation }) => operation !== "getTop").map((row) =>
    `${row.operation} ${row.shape}: ${row.calls} calls, ${row.refusals} refused`
  ).sort();
}

Deno.test("GET /v1/top groups requests by shape, without values, and names silent members", async () => {
  const h = harness();
  h.cluster.shown = ["node1", "node2"].map((name) => memberView(name));
  for (const id of [1, 2]) await put(h, `user/secret${id}`, "x".repeat(500));
  for (const where of ["a=secret&where=b>1", "b>2&where=a=secret2"]) {
    await h.send("GET", `/v1/kv?prefix=user/&where=${where}&order=-b&mistake=secret`);
  }
  const { cursor } = await (await h.send("GET", "/v1/kv?prefix=user/&limit=1")).json();
  await h.send("GET", `/v1/kv?cursor=${cursor}`);
  await h.send("GET", "/v1/kv/%zz");
  await h.send("GET", "/livez");
  const post = (path: string, body: object) =>
    h.send("POST", path, {
      body: JSON.stringify(body),
      headers: { "content-type": "application/json" },
    });
  const set = (key: string) => ({ op: "set", key, value: "secret" });
  await post("/v1/txn", { mutations: [set("b/1"), set("a/1"), set("a/2")] });
  await post("/v1/batch", { operations: [set("a/1"), { op: "get", key: "b/9" }, set("a/2"), {}] });
  await post("/v1/batch", { operations: Array.from({ length: 101 }, (_, at) => set(`c/${at}`)) });
  const report = await top(h, "?sort=bytes");
  deepEqual(lines(report), [
    "getKey *: 1 calls, 1 refused",
    "listKeys user/* where a=? and b>? order -b: 2 calls, 2 refused",
    "listKeys user/*: 2 calls, 0 refused",
    "putKey user/*: 2 calls, 0 refused",
    "runBatch : 1 calls, 1 refused",
    "runBatch a/* set: 2 calls, 0 refused",
    "runBatch b/* get: 1 calls, 0 refused",
    "runBatch c/* set: 101 calls, 0 refused",
    "runTransaction a/*, b/*: 1 calls, 0 refused",
  ]);
  deepEqual(
    report.requests.filter(({ shape }) => shape === "user/*").map((
      { examined, bytes },
    ) => [examined, bytes > 1_000]),
    [[2, true], [2, true]],
  );
  deepEqual(report.missingNodes, ["node2"]);
  ok(!JSON.stringify(report).includes("secret"));
  for (const query of ["window=1h", "sort=size", "limit=0"]) {
    await problem(await h.send("GET", `/v1/top?${query}`), 400, "invalid_request");
  }
});

Deno.test("GET /v1/top ranks a count that timed out above a get that only took long", async () => {
  const h = harness();
  const get = h.database.get.bind(h.database);
  h.database.get = (key, options) => {
    h.clock.advance(900);
    return get(key, options);
  };
  h.database.count = (_range, { onStep }) => {
    for (let step = 0; step < 10; step++) onStep?.(0);
    return Promise.reject(new ShardError("deadline_exceeded", "Planned failure"));
  };
  await h.send("GET", "/v1/kv/user/1");
  await h.send("GET", "/v1/kv?prefix=order/&count_only");
  const [costliest] = (await top(h)).requests;
  deepEqual([costliest.shape, costliest.share > 0.99], ["order/* count_only", true]);
  const [longest] = (await top(h, "?sort=time")).requests;
  deepEqual([longest.shape, longest.timeMs], ["user/*", 900]);
});

Deno.test("GET /v1/top counts neither time nor cost while a long poll or a watch waits", async () => {
  const h = harness();
  const watch = await h.send("GET", "/v1/watch?prefix=idle/");
  const polling = h.send("GET", "/v1/kv/idle/1?wait=20s&after=");
  while (sumBy(h.servers, ({ timeouts }) => timeouts.countOf("watch")) < 2) await setImmediate();
  h.clock.advance(21_000);
  await polling;
  await watch.body?.cancel();
  const rows = (await top(h)).requests.filter(({ shape }) => shape === "idle/*");
  deepEqual(rows.map(({ timeMs, cost }) => [timeMs, cost < 50]), [[0, true], [0, true]]);
});

Deno.test("GET /v1/top shows a limited token only its own requests", async () => {
  const h = harness({ tokens: [{ name: "root", token: "root" }], slowRequestMs: 0 });
  const root = { authorization: "Bearer root" };
  const reader = await grant(h.cluster, { name: "reader" }, { "": "read" });
  await h.send("GET", "/v1/kv/theirs/1", { headers: root });
  await h.send("GET", "/v1/kv/theirs/1");
  await h.send("PUT", "/v1/kv/mine/1", { headers: reader });
  const own = await top(h, "", reader);
  deepEqual(lines(own), ["putKey mine/*: 1 calls, 1 refused"]);
  deepEqual([own.isOwnOnly, own.tokens[0].share, own.slow.length], [true, 1, 1]);
  ok(!/theirs|root/.test(JSON.stringify(own)));
  deepEqual((await top(h, "", root)).tokens.map(({ token }) => token).sort(), [
    null,
    "reader",
    "root",
  ]);
});

Deno.test("a slow request is logged and listed with its shape and a well-formed traceparent", async () => {
  const h = harness({ slowRequestMs: 0 });
  const valid = `00-${"a1".repeat(16)}-${"b2".repeat(8)}-01`;
  for (const traceparent of ["secret", valid]) {
    await h.send("GET", "/v1/kv?prefix=order/&where=pin=secret&limit=0", {
      headers: { traceparent },
    });
    h.clock.advance(10);
  }
  const { slow } = await top(h);
  const shape = "* where pin=?";
  deepEqual(slow.map((one) => [one.shape, one.traceparent]), [[shape, valid], [shape, null]]);
  const logged = h.lines.filter(({ event, fields }) =>
    event === "slow_request" && fields.shape === shape
  );
  deepEqual(logged.map(({ fields }) => fields.traceparent), [undefined, valid]);
  equal(JSON.stringify(logged).includes("secret"), false);
});

Deno.test("a traceparent that W3C declares invalid is not logged", async () => {
  const h = harness({ slowRequestMs: 0 });
  const [trace, span] = ["a1".repeat(16), "b2".repeat(8)];
  const cases = {
    [`ff-${trace}-${span}-01`]: undefined,
    [`00-${"0".repeat(32)}-${span}-01`]: undefined,
    [`00-${trace}-${"0".repeat(16)}-01`]: undefined,
    [`00-${trace}-${span}-01-more`]: undefined,
    [`01-${trace}-${span}-01-more`]: `01-${trace}-${span}-01`,
  };
  for (const traceparent of Object.keys(cases)) {
    await h.send("GET", "/v1/kv", { headers: { traceparent } });
    h.clock.advance(1_000);
  }
  const logged = h.lines.filter(({ event }) => event === "slow_request");
  deepEqual(logged.map(({ fields }) => fields.traceparent), Object.values(cases));
});

Deno.test("GET /v1/top groups by the client's address, within a bound, and only a limited token's own", async () => {
  const h = harness({ tokens: [{ name: "root", token: "root" }] });
  const root = { authorization: "Bearer root" };
  const shop = await grant(h.cluster, { name: "shop", requestsPerSecond: 1e6 }, { "": "read" });
  const forward = async (address: string, headers: Record<string, string>): Promise<void> => {
    const request = Object.assign(new PassedRequest("/v1/kv/a", { headers }), { address });
    await (await h.server.answer(request)).text();
    h.clock.advance(10);
  };
  for (const headers of [shop, shop, root]) await forward("192.0.2.7", headers);
  await forward("192.0.2.8", root);
  const rowsOf = ({ addresses }: Top) =>
    addresses.filter(({ address }) => address !== "10.0.0.7")
      .map(({ address, tokens, calls }) => [address, tokens, calls]);
  const all = await top(h, "", root);
  deepEqual(rowsOf(all), [["192.0.2.7", ["shop", "root"], 3], ["192.0.2.8", ["root"], 1]]);
  deepEqual(all.tokens.map(({ requestsPerSecond }) => requestsPerSecond).sort(), [1e6, undefined]);
  deepEqual(rowsOf(await top(h, "", shop)), [["192.0.2.7", ["shop"], 2]]);

  for (let at = 0; at < 1_500; at++) await forward(`2001:db8::${at}`, root);
  const crowded = await top(h, "?limit=2", root);
  deepEqual([crowded.addresses[0].address, crowded.isTruncated], ["(other)", true]);
  deepEqual(rowsOf(crowded)[1], ["192.0.2.7", ["shop", "root"], 3]);
  ok(h.server.recorder.usage.addresses.take().length <= rowCountMax);
});

Deno.test("GET /v1/top knows the address of a scanner that has disconnected before the response", async () => {
  const h = harness();
  let isConnected = true;
  const connection = {
    get remoteAddr(): { hostname: string } {
      if (!isConnected) throw new TypeError("Request closed");
      return { hostname: "::ffff:192.0.2.7" };
    },
  };
  h.database.count = () => {
    isConnected = false;
    return Promise.reject(new ShardError("deadline_exceeded", "Planned failure"));
  };
  const [route] = h.server.routes.filter(({ operation }) => operation === "listKeys");
  await h.server.serve(
    route,
    new Request("http://localhost/v1/kv?prefix=a/&count_only"),
    connection,
  );
  deepEqual([isConnected, (await top(h)).addresses[0].address], [false, "192.0.2.7"]);
});
