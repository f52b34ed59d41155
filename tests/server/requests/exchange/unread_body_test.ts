/**
 * No route drops a body silently.
 *
 * @module
 */
import { deepEqual, doesNotMatch, equal, match, ok } from "node:assert/strict";
import { once } from "node:events";
import { request } from "node:http";
import { connect } from "node:http2";
import type { Route } from "../../../../server/requests/exchange/route.ts";
import { examples } from "../../../../server/api/openapi/examples.ts";
import { packMessage } from "../../../../server/formats/message_pack.ts";
import { harness, problem, put } from "../../../support/server/harness.ts";
import { withNode } from "../../cli/harness.ts";
import { Forwarding } from "../forwarding/forwarding_fixture.ts";

type Send = (path: string, init: RequestInit) => Response | Promise<Response>;

const json = { "content-type": "application/json" };
const packed = { "content-type": "application/msgpack" };
const refusal = /this route takes none/;

function bodilessRoutes(): Route[] {
  const routes = harness().server.routes.filter(({ body, query }) => !body && query !== "any");
  ok(routes.length > 50);
  return routes;
}

async function checkEveryRoute(send: Send): Promise<void> {
  for (const { method, path, operation } of bodilessRoutes()) {
    const url = examples[operation]?.url ?? path;
    // The unknown parameter keeps the handler from running.
    const inert = `${url.split("?")[0]}?unknown`;
    const sendBody = (target: string, body: string): ReturnType<Send> =>
      send(target, {
        method,
        headers: { ...json, "content-length": `${body.length}` },
        body: method === "GET" ? null : body,
      });
    for (const body of ["", "{}", "null"]) {
      const response = await sendBody(inert, body);
      doesNotMatch(await response.text(), refusal, operation);
    }
    await checkRefused(await sendBody(url, '{"note":"x"}'));
  }
}

async function checkRefused(response: Response): Promise<void> {
  match(`${(await problem(response, 400, "invalid_request")).detail}`, refusal);
}

Deno.test("every route without a body refuses one", async () => {
  await checkEveryRoute(harness().app.request);
});

Deno.test("every write with a JSON body refuses a field that it does not read", async () => {
  const h = harness();
  for (const { method, operation, body } of h.server.routes) {
    // A node without a root token refuses to create one, whatever the body is.
    if (body === undefined || body === "bytes" || operation === "createToken") continue;
    const { url, body: example } = examples[operation];
    const init = { body: JSON.stringify({ ...Object(example), olderThanDays: 30 }), headers: json };
    const found = await problem(await h.send(method, url, init), 400, "invalid_request");
    match(`${found.detail}`, /olderThanDays/, operation);
  }
});

for (const holdsData of [false, true]) {
  Deno.test(`a ${holdsData ? "follower" : "router"} examines the body itself, and forwards none`, async () => {
    await using given = await Forwarding.open(() => new Response("{}"), { holdsData });
    await checkEveryRoute(given.app.request);
    equal(given.sent.length > 0, !holdsData);
    deepEqual(given.sent.filter(({ target, body }) => body || !target.endsWith("?unknown")), []);
  });
}

Deno.test("a delete with a body of any format deletes nothing", async () => {
  const h = harness();
  await put(h, "s/1", "x");
  const form = new FormData();
  form.set("where", "user=1");
  const bodies: RequestInit[] = [
    ...['{"olderThanDays":30}', "[]", "0", '""', "{}{}", "null,", "a=1", form]
      .map((body) => ({ body })),
    { body: `{${" ".repeat(70_000)}"a":1}`, headers: json },
    { body: new Uint8Array(packMessage({ a: 1 })), headers: packed },
    { body: new Uint8Array(packMessage([])), headers: packed },
  ];
  for (const init of bodies) {
    for (const path of ["/v1/kv?prefix=s/", "/v1/kv/s/1"]) {
      await checkRefused(await h.send("DELETE", path, init));
    }
  }
  equal(await (await h.send("GET", "/v1/kv/s/1")).text(), "x");
  const purge = await h.post("/v1/queues/mail/purge", { state: "waiting" });
  match(`${(await problem(purge, 400, "invalid_request")).detail}`, /query string \(state,/);
});

Deno.test("a delete accepts a body without content", async () => {
  const h = harness();
  const bodies: RequestInit[] = [
    ...["", "{ }\r\n", " null\n"].map((body) => ({ body })),
    ...[{}, null].map((value) => ({ body: new Uint8Array(packMessage(value)), headers: packed })),
  ];
  for (const init of bodies) {
    await put(h, "s/1", "x");
    equal((await h.send("DELETE", "/v1/kv/s/1", init)).status, 200);
    equal((await h.send("HEAD", "/v1/kv/s/1")).status, 404);
  }
});

Deno.test("a listener notices the body of a GET, and one without a length", async () => {
  await withNode(async (_run, { url }) => {
    const [path, body] = ["/v1/kv?prefix=s/", '{"where":["user=1"]}'];
    for (const method of ["GET", "DELETE"]) {
      const headers = { "transfer-encoding": "chunked" };
      const sent = request(url + path, { method, headers, agent: false }).end(body);
      const [response] = await once(sent, "response");
      response.resume();
      await once(sent, "close");
      equal(response.statusCode, 400);
    }
    const session = connect(url);
    try {
      const { host } = new URL(url);
      for (const [sent, status, more] of [[body, 400], [body, 400, { host }], ["", 200]] as const) {
        const stream = session.request(
          { ":method": "DELETE", ":path": path, ...more },
          { endStream: false },
        );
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
