import { deepEqual, equal, ok } from "node:assert/strict";
import { harness } from "../../../../support/server/harness.ts";

const id = "000661f0a0000000-0123abcd-01";
const take = "POST /v1/queue/mail/take";
const release = "POST /v1/queues/mail/release";
const acknowledge = "DELETE /v1/queue/mail/{id}";
const extend = "PUT /v1/queue/mail/{id}";
const inspect = "GET /v1/queues/mail/jobs/{jobId}";
const cancel = "DELETE /v1/queues/mail/jobs/{jobId}";

type Case = readonly [request: string, advice: string, body?: string];

Deno.test("a request that fits no queue route is refused with the right one, and writes nothing", async () => {
  const h = harness();
  const cases: readonly Case[] = [
    ["POST /v1/queue/mail/release", release, JSON.stringify({ id, reason: "full" })],
    ["POST /v1/queue/mail/ack", acknowledge, "job"],
    ["POST /v1/queue/mail/redrive", "POST /v1/queues/mail/redrive"],
    ["POST /v1/queue/mail/purge/", "POST /v1/queues/mail/purge"],
    ["POST /v1/queue/mail/jobs/7/cancel", cancel],
    [`POST /v1/queue/mail/${id}`, extend, "a reply"],
    ["POST /v1/queue/mail/Take", take, '{"wait":"5s"}'],
    ["POST /v1/queue/mail/tkae", "%2F"],
    ["POST /v1/queue/mail/take", "query string", '{"for":"5m"}'],
    [`GET /v1/queue/mail/jobs/${id}`, inspect],
    ["GET /v1/queue/mail/peek", "GET /v1/queue/mail?peek"],
    ["POST /v1/queue/mail/ack", acknowledge, JSON.stringify({ id })],
    [`POST /v1/queue/mail/${id}/ack`, acknowledge],
    [`POST /v1/queue/mail/ack/${id}`, acknowledge],
    [`POST /v1/queue/mail/${id}`, extend],
    [`POST /v1/queue/mail/${id}/extend?for=1m`, extend],
    [`PUT /v1/queue/mail/${id}/extend`, extend],
    ["POST /v1/queue/mail?wait=5s", take],
    ["GET /v1/queue/mail/take", take],
    ["POST /v1/queues/mail/take", take],
    ["POST /v1/queues/mail", "POST /v1/queue/mail", "job"],
    ["PUT /v1/queue/mail", "POST /v1/queue/mail", "job"],
    ["GET /v1/queues/mail", "GET /v1/queue/mail"],
    [`DELETE /v1/queues/mail/${id}`, acknowledge],
    ["DELETE /v1/queue/mail/jobs/7", cancel],
  ];
  for (const [request, advice, body] of cases) {
    const [method, path] = request.split(" ");
    const { status, detail } = await (await h.send(method, path, { body })).json();
    ok(status >= 400 && status < 500 && detail.includes(advice), `${request} ${detail}`);
  }
  deepEqual((await (await h.send("GET", "/v1/kv")).json()).entries, []);
});

Deno.test("an ordinary or escaped queue name is accepted", async () => {
  const h = harness();
  for (
    const name of [
      "mail",
      "release",
      "shop/mail/",
      "shop/jobs",
      "shop/jobs/mail",
      "mail%2Frelease",
      "purge/cdn",
    ]
  ) {
    equal((await h.send("POST", `/v1/queue/${name}`, { body: "job" })).status, 200, name);
    equal((await (await h.send("GET", `/v1/queue/${name}`)).json()).ready, 1, name);
  }
});
