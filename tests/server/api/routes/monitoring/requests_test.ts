import { deepEqual, equal } from "node:assert/strict";
import { RequestError } from "../../../../../server/formats/errors.ts";
import { type Harness, harness, put } from "../../../../support/server/harness.ts";
import { memberView } from "../../../../support/server/memory_cluster.ts";

const read = async (h: Harness, path = "/v1/admin/requests") =>
  await (await h.send("GET", path)).json();

Deno.test("failed requests are listed and charted, but normal outcomes and health checks are not", async () => {
  const h = harness();
  h.cluster.shown = ["node1", "node2"].map((name) => memberView(name));
  await put(h, "a", "1");
  const create = { body: "2", headers: { "if-none-match": "*" } };
  equal((await h.send("PUT", "/v1/kv/a", create)).status, 412);
  equal((await h.send("GET", "/v1/kv/none")).status, 404);
  equal((await h.send("GET", "/replica?max_lag=soon")).status, 400);
  equal((await h.send("GET", "/v1/kv/a?mistake")).status, 400);
  for (const code of ["no_leader", "no_leader", "overloaded"] as const) {
    h.database.get = () => Promise.reject(new RequestError(code, "Planned failure"));
    await h.send("GET", "/v1/kv/a");
  }
  const { failures, missingNodes } = await read(h);
  deepEqual(
    failures.map(({ status, code, operation, count, nodes }: Record<string, unknown>) =>
      `${status} ${code} ${operation} ${count} ${nodes}`
    ).sort(),
    [
      "400 invalid_request getKey 1 node1",
      "429 overloaded getKey 1 node1",
      "503 no_leader getKey 2 node1",
    ],
  );
  deepEqual(missingNodes, ["node2"]);
  h.clock.advance(4_000);
  const { columns } = await read(h, "/v1/series");
  const total = (name: string) => columns[name].reduce((sum: number, one: number) => sum + one, 0);
  deepEqual(["serverErrors", "rejections", "clientErrors"].map(total), [2, 1, 1]);
  equal(columns.serverErrors.at(-1), 0);
});

Deno.test("slow requests are listed, with the path of their route", async () => {
  const h = harness({ slowRequestMs: 0 });
  for (const path of ["/v1/kv/a?consistency=eventual", "/v1/kv?prefix=a", "/livez"]) {
    await (await h.send("GET", path, { headers: { "x-request-id": "r1" } })).text();
    h.clock.advance(10);
  }
  const { slow, slowRequestMs } = await read(h);
  deepEqual(
    slow.map(({ node, requestId, path, status }: Record<string, unknown>) =>
      `${node} ${requestId} ${path} ${status}`
    ),
    ["node1 r1 /v1/kv 200", "node1 r1 /v1/kv/{key} 404"],
  );
  equal(slowRequestMs, 0);
});

Deno.test("a slow query is listed without its operands, its cursor or unknown parameters", async () => {
  const h = harness({ slowRequestMs: 0 });
  const where = ["pin=secret", '"a=b".c>=secret', "a:secret,secret", "!gone", "=secret"]
    .map((condition) => `where=${encodeURIComponent(condition)}`).join("&");
  await (await h.send("GET", `/v1/kv?prefix=a&${where}&cursor=secret&token=secret&secret`)).text();
  await (await h.send("PUT", "/v1/kv/a?token=secret", { body: "secret" })).text();
  const log = await read(h);
  deepEqual(log.slow.map(({ shape }: { shape: string }) => shape).sort(), [
    "*",
    '* where !gone and "a=b".c>=? and ? and a:? and pin=?',
  ]);
  equal(JSON.stringify(log).includes("secret"), false);
});

Deno.test("no part of a key is logged, even if it looks like a name", async () => {
  const h = harness({ slowRequestMs: 0 });
  const keys = ["ada", "ada/x", "sess_ada/x", "ada.lovelace:cart", "ada@example.org:cart"];
  for (const key of [...keys, "/ada/x", "db/ada/x", "db/app/\x02ada\0"].map(encodeURIComponent)) {
    await (await h.send("GET", `/v1/kv/${key}`)).text();
    await (await h.send("GET", `/v1/kv?prefix=${key}`)).text();
  }
  const shapes = h.lines.filter(({ event }) => event === "slow_request").map((l) => l.fields.shape);
  deepEqual(shapes, Array(16).fill("*"));
});
