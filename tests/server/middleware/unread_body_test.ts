/**
 * No route drops a body silently.
 *
 * @module
 */
import { deepEqual, equal, match, ok } from "node:assert/strict";
import { once } from "node:events";
import { request } from "node:http";
import { connect } from "node:http2";
import type { Route } from "../../../server/middleware/route.ts";
import { examples } from "../../../server/openapi/examples.ts";
import { packMessage } from "../../../server/wire/message_pack.ts";
import { harness, problem, put } from "../../support/server/harness.ts";
import { withNode } from "../cli/harness.ts";
import { Forwarding } from "../forwarding/forwarding_fixture.ts";

type Send = (path: string, init: RequestInit) => Response | Promise<Response>;

const json = { "content-type": "application/json" };
const stale = "00000000000000010000";

function bodilessRoutes(): Route[] {
  const routes = harness().server.routes.filter(({ body, query }) => !body && query !== "any");
  ok(routes.length > 50);
  return routes;
}

async function warningsOf(pending: Response | Promise<Response>): Promise<string[]> {
  const response = await pending;
  await response.body?.cancel();
  return response.headers.get("ankylo-warning")?.match(/body_ignored|empty_prefix/g) ?? [];
}

async function checkEveryRoute(send: Send): Promise<void> {
  for (const { method, path, operation, traits } of bodilessRoutes()) {
    const url = examples[operation]?.url ?? path;
    // The unknown parameter keeps the handler from running.
    const inert = `${url.split("?")[0]}?unknown`;
    const sendBody = (target: string, body: string): ReturnType<Send> =>
      send(target, {
        method,
        headers: { ...json, "content-length": `${body.length}` },
        body: method === "GET" ? null : body,
      });
    deepEqual(await warningsOf(sendBody(inert, '{"note":"x"}')), ["body_ignored"], operation);
    for (const body of ["", "{}", "null"]) {
      deepEqual(await warningsOf(sendBody(inert, body)), [], operation);
    }
    if (method === "GET" || traits.retry === "always") continue;
    for (const [field, value] of [["where", ["a=1"]], ["ifMatch", stale], ["preview", true]]) {
      const response = await sendBody(url, JSON.stringify({ [`${field}`]: value }));
      equal((await problem(response, 400, "invalid_request")).field, field, operation);
    }
  }
}

Deno.test("every route without a body refuses one that restricts it, and warns of others", async () => {
  await checkEveryRoute(harness().app.request);
});

for (const holdsData of [false, true]) {
  Deno.test(`a ${holdsData ? "follower" : "router"} examines the body itself, and forwards none`, async () => {
    await using given = await Forwarding.open(() => new Response("{}"), { holdsData });
    await checkEveryRoute(given.app.request);
    equal(given.sent.length > 0, !holdsData);
    deepEqual(given.sent.filter(({ target, body }) => body || !target.endsWith("?unknown")), []);
  });
}

Deno.test("a restriction is recognized in every format", async () => {
  const h = harness();
  await put(h, "s/1", "x");
  const form = new FormData();
  form.set("where", "user=1");
  const bodies: RequestInit[] = [
    ...[
      '{"keys":["s/2"]}',
      '{"keys":[]}',
      '["s/2"]',
      '{"limit":1}',
      '{"prefix":"s/2"}',
      '{"Dry-Run":1}',
      '{"params":{"end":"s/0"}}',
      '\ufeff{"where":"user=1"}',
      "{where: ['user=1']}",
      JSON.stringify('{"where":["user=1"]}'),
      "a=1&where=user%3D1",
      "dry_run",
      form,
    ].map((body) => ({ body })),
    { body: JSON.stringify({ note: "x".repeat(70_000), where: ["user=1"] }), headers: json },
    {
      body: new Uint8Array(packMessage({ where: ["user=1"] })),
      headers: { "content-type": "application/msgpack" },
    },
  ];
  for (const init of bodies) {
    await problem(await h.send("DELETE", "/v1/kv?prefix=s/", init), 400, "invalid_request");
  }
  const body = JSON.stringify({ versionstamp: stale });
  await problem(await h.send("DELETE", "/v1/kv/s/1", { body }), 400, "invalid_request");
  equal(await (await h.send("GET", "/v1/kv/s/1")).text(), "x");
  const purge = await h.post("/v1/queues/mail/purge", { state: "waiting" });
  match(`${(await problem(purge, 400, "invalid_request")).detail}`, /state in the query string/);
});

Deno.test("a body that restricts nothing keeps working", async () => {
  const h = harness();
  for (
    const [method, path, body] of [
      ["DELETE", "/v1/kv?prefix=s/", { reason: "cleanup", dryRun: false, where: [] }],
      ["DELETE", "/v1/kv?prefix=s%2F&limit=5", { prefix: "s/", limit: 5 }],
      ["DELETE", "/v1/kv/s/1", { id: 1, state: "open", version: 3, text: "x".repeat(70_000) }],
      ["POST", "/v1/queue/mail/take", { for: "10m", limit: 5 }],
    ] as const
  ) {
    await put(h, "s/1", "x");
    const response = await h.send(method, path, { body: JSON.stringify(body), headers: json });
    ok(response.ok, path);
    deepEqual(await warningsOf(response), ["body_ignored"]);
    equal((await h.send("HEAD", "/v1/kv/s/1")).status, method === "DELETE" ? 404 : 200);
  }
});

Deno.test("a delete with only an empty prefix warns", async () => {
  const { send } = harness();
  deepEqual(await warningsOf(send("DELETE", "/v1/kv?prefix=")), ["empty_prefix"]);
  deepEqual(await warningsOf(send("DELETE", "/v1/kv?prefix=&limit=10")), []);
});

Deno.test("a listener notices the body of a GET, and one without a length", async () => {
  await withNode(async (_run, { url }) => {
    const [path, body] = ["/v1/kv?prefix=s/", '{"where":["user=1"]}'];
    for (const [method, status] of [["GET", 200], ["DELETE", 400]] as const) {
      const headers = { "transfer-encoding": "chunked" };
      const sent = request(url + path, { method, headers, agent: false }).end(body);
      const [response] = await once(sent, "response");
      response.resume();
      await once(sent, "close");
      equal(response.statusCode, status);
      equal("ankylo-warning" in response.headers, method === "GET");
    }
    const session = connect(url);
    try {
      for (const [sent, status] of [[body, 400], ["", 200]] as const) {
        const stream = session.request({ ":method": "DELETE", ":path": path }, {
          endStream: false,
        });
        stream.end(sent);
        const [headers] = await once(stream, "response");
        await once(stream.resume(), "close");
        equal(headers[":status"], status);
      }
    } finally {
      session.destroy();
      await once(session, "close");
    }
  });
});

Deno.test("a delete accepts the fetched entry as its body", async () => {
  const h = harness();
  for (const type of ["application/json", "text/plain", "application/octet-stream"]) {
    await h.send("PUT", "/v1/kv/s/1", { body: "null", headers: { "content-type": type } });
    const { entries: [entry] } = await (await h.send("GET", "/v1/kv?prefix=s/")).json();
    const remove = (body: object): Promise<Response> =>
      h.send("DELETE", "/v1/kv/s/1", { body: JSON.stringify(body), headers: json });
    await problem(await remove({ key: entry.key, versionstamp: stale }), 400, "invalid_request");
    await problem(await remove({ ...entry, ifMatch: stale }), 400, "invalid_request");
    deepEqual(await warningsOf(remove(entry)), ["body_ignored"], type);
    equal((await h.send("HEAD", "/v1/kv/s/1")).status, 404);
  }
});
