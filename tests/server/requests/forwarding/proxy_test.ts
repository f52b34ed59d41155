/**
 * Requests that a node passes on to others, which a test answers.
 *
 * @module
 */
import { deepEqual, equal, match } from "node:assert/strict";
import { problem } from "../../../support/server/harness.ts";
import { memberView } from "../../../support/server/memory_cluster.ts";
import { type Answer, Forwarding } from "./forwarding_fixture.ts";

const ok = (text = "ok") =>
  new Response(text, { headers: { "ankylo-node": "node2", connection: "keep-alive" } });

Deno.test("a witness passes a request on to the leader, and its answer back", async () => {
  await using given = await Forwarding.open(() => ok("hello"));
  const headers = { "x-request-id": "r1", "ankylo-timeout": "2s", authorization: "Bearer t" };
  const response = await given.app.request("http://localhost/v1/kv/a%2Fb?at=1", { headers });
  equal(await response.text(), "hello");
  equal(response.headers.get("ankylo-node"), "node2");
  equal(response.headers.get("connection"), null);
  equal(response.headers.get("x-request-id"), "r1");
  const other = await given.app.request("http://localhost/v1/kv/a");
  equal(other.headers.get("x-request-id"), null);
  const [{ to, target, method, headers: passed }] = given.sent;
  deepEqual([to, target, method], ["node2", "/v1/kv/a%2Fb?at=1", "GET"]);
  equal(passed.get("ankylo-forwarded"), "node1");
  equal(passed.get("authorization"), "Bearer t");
  equal(Number.parseInt(passed.get("ankylo-timeout") ?? "") <= 2_000, true);
});

Deno.test("a write goes whole, with its body and its condition", async () => {
  await using given = await Forwarding.open(() => ok());
  const headers = { "if-match": '"1"', "content-type": "text/plain" };
  await given.app.request("/v1/kv/a", { method: "PUT", body: "value", headers });
  const [{ target, method, body, headers: passed }] = given.sent;
  deepEqual([target, method, body], ["/v1/kv/a", "PUT", "value"]);
  equal(passed.get("if-match"), '"1"');
});

Deno.test("a PATCH is forwarded with its type and its preference", async () => {
  await using given = await Forwarding.open(() => ok());
  const headers = {
    prefer: "return=representation",
    "content-type": "application/json-patch+json",
  };
  await given.app.request("/v1/kv/a", { method: "PATCH", body: "[]", headers });
  const [{ method, body, headers: passed }] = given.sent;
  deepEqual([method, body], ["PATCH", "[]"]);
  deepEqual(Object.keys(headers).map((name) => passed.get(name)), Object.values(headers));
});

Deno.test("every node answers questions about itself", async () => {
  await using given = await Forwarding.open(() => ok());
  for (const path of ["/livez", "/v1/status", "/v1/cluster", "/metrics", "/openapi.json"]) {
    const response = await given.app.request(path);
    equal(response.status, 200, path);
    await response.body?.cancel();
  }
  equal((await given.app.request("/nowhere")).status, 404);
  deepEqual(given.sent, []);
});

Deno.test("a request that was passed on already goes no further", async () => {
  await using given = await Forwarding.open(() => ok());
  const headers = { "ankylo-forwarded": "node2" };
  await problem(await given.app.request("/v1/kv/a", { headers }), 503, "no_leader");
  deepEqual(given.sent, []);
});

Deno.test("a node that is not connected is not asked, and another one gets the request", async () => {
  await using given = await Forwarding.open(() => ok("second"));
  await given.channels[1].close();
  const response = await given.app.request("/v1/kv/a", { method: "PUT", body: "1" });
  equal(await response.text(), "second");
  deepEqual(given.sent.map(({ to }) => to), ["node3"]);
});

Deno.test("a 503 says that nothing was done: the next node gets the request", async () => {
  const answer: Answer = (_sent, count) => count === 1 ? new Response("", { status: 503 }) : ok();
  await using given = await Forwarding.open(answer);
  equal((await given.app.request("/v1/kv/a", { method: "PUT", body: "1" })).status, 200);
  deepEqual(given.sent.map(({ to }) => to), ["node2", "node3"]);
});

Deno.test("a 503 of the only node with data is no reason to wait for long", async () => {
  const answer: Answer = (_sent, count) => count < 3 ? new Response("", { status: 503 }) : ok();
  await using given = await Forwarding.open(answer);
  given.cluster.shown = [memberView("node1", { role: "witness" }), memberView("node2")];
  const headers = { "ankylo-timeout": "500ms" };
  equal((await given.app.request("/v1/kv/a", { headers })).status, 200);
});

Deno.test("a write whose connection broke is not sent again, but for an Idempotency-Key", async () => {
  const open = () => {
    const given = Forwarding.open(async (_sent, count) => {
      if (count === 1) await (await given).reconnect();
      return ok();
    });
    return given;
  };
  const init = { method: "PUT", body: "1" };
  {
    await using given = await open();
    await problem(await given.app.request("/v1/kv/a", init), 504, "outcome_unknown");
    equal(given.sent.length, 1);
  }
  {
    await using given = await open();
    const headers = { "idempotency-key": "k" };
    equal((await given.app.request("/v1/kv/a", { ...init, headers })).status, 200);
    equal(given.sent.length, 2);
  }
  await using given = await open();
  equal((await given.app.request("/v1/kv/a")).status, 200);
  equal(given.sent.length, 2);
});

// Guarantee: REQ-1
Deno.test("a write that may have been applied is never called refused by a later attempt", async () => {
  for (const status of [401, 429, 503, 504, 507]) {
    const opening: Promise<Forwarding> = Forwarding.open(async ({ headers }, count) => {
      const given = await opening;
      if (count === 1) await given.reconnect();
      // A node without a leader waits for one until the deadline.
      else if (status === 503) {
        await given.clock.sleep(parseInt(`${headers.get("ankylo-timeout")}`));
      }
      return new Response("", { status });
    });
    await using given = await opening;
    const headers = { "idempotency-key": "k", "ankylo-timeout": "300ms" };
    const response = await given.app.request("/v1/kv/a", { method: "PUT", body: "1", headers });
    await problem(response, 504, "outcome_unknown");
    const told = given.sent.slice(0, 2).map(({ headers }) => headers.get("ankylo-in-doubt"));
    deepEqual(told, [null, "1"]);
  }
});

Deno.test("a frame that the network doubles is one request", async () => {
  await using given = await Forwarding.open(() => ok());
  const own = given.hub.nodes.get("n1");
  if (own === undefined) throw new Error("The first node is there");
  const send = own.send.bind(own);
  own.send = (...frame) => send(...frame) && send(...frame);
  equal((await given.app.request("/v1/kv/a", { method: "PUT", body: "1" })).status, 200);
  await given.clock.sleep(5);
  equal(given.sent.length, 1);
});

// Guarantee: REQ-1
Deno.test("where nobody holds data a request waits for its deadline: 503 with Retry-After", async () => {
  await using given = await Forwarding.open(() => ok());
  given.cluster.shown = [memberView("node1", { role: "witness" })];
  const headers = { "ankylo-timeout": "100ms" };
  const response = await given.app.request("/v1/kv/a", { headers });
  equal(response.headers.get("retry-after"), "1");
  await problem(response, 503, "no_leader");
});

Deno.test("bounded and eventual reads are spread by a witness, others go to the leader", async () => {
  await using given = await Forwarding.open(() => ok());
  for (const query of ["?consistency=eventual", "?consistency=bounded", "", "?at=1"]) {
    await given.app.request(`/v1/kv/a${query}`);
  }
  const nodes = given.sent.map(({ to }) => to);
  deepEqual(nodes.slice(0, 2).sort(), ["node2", "node3"]);
  deepEqual(nodes.slice(2), ["node2", "node2"]);
});

Deno.test("a node with data spreads them where it is told to, and answers its own share", async () => {
  await using given = await Forwarding.open(() => ok("there"), {
    holdsData: true,
    config: { readPolicy: "round-robin" },
  });
  const served: (string | null)[] = [];
  for (let index = 0; index < 6; index++) {
    const headers = { "ankylo-explain": "1" };
    const response = await given.app.request("/v1/kv?consistency=eventual", { headers });
    served.push(response.headers.get("ankylo-node"));
    await response.body?.cancel();
  }
  equal(served.filter((name) => name === "node1").length, 2);
  equal(given.sent.length, 4);
  await given.app.request("/v1/kv?consistency=linearizable");
  await given.app.request("/v1/kv/a", { method: "PUT", body: "1" });
  const headers = { "ankylo-forwarded": "n" };
  await given.app.request("/v1/kv?consistency=eventual", { headers });
  equal(given.sent.length, 4);
});

Deno.test("reads that a data node has forwarded leave its admission window to other nodes", async () => {
  const answered = Promise.withResolvers<void>();
  await using given = await Forwarding.open(() => answered.promise.then(() => ok()), {
    holdsData: true,
    config: { readPolicy: "round-robin" },
  });
  const get = async (headers = {}) => {
    const response = await given.app.request("/v1/kv/a?consistency=eventual", { headers });
    await response.body?.cancel();
    return response.status;
  };
  const own = Array.from({ length: 600 }, () => get());
  await given.clock.sleep(200);
  equal(given.sent.length, 400);
  equal(await get({ "ankylo-forwarded": "node2" }), 404);
  answered.resolve();
  deepEqual(new Set(await Promise.all(own)), new Set([200, 404]));
});

Deno.test("a witness with least-latency leaves a node alone that has answered slowly", async () => {
  await using given: Forwarding = await Forwarding.open(async ({ to }) => {
    await given.clock.sleep(to === "node2" ? 100 : 1);
    return ok(to);
  }, { config: { readPolicy: "least-latency" } });
  const get = async () => await (await given.app.request("/v1/kv/a?consistency=eventual")).text();
  deepEqual([await get(), await get()].sort(), ["node2", "node3"]);
  deepEqual([await get(), await get(), await get()], ["node3", "node3", "node3"]);
});

Deno.test("a job is asked for at the node that its id names, with or without data here", async () => {
  for (const holdsData of [true, false]) {
    await using given = await Forwarding.open(() => ok("job"), { holdsData });
    const { app, sent, channels } = given;
    equal(await (await app.request("/v1/admin/jobs/node3-5")).text(), "job");
    deepEqual(sent.map(({ to, target }) => [to, target]), [["node3", "/v1/admin/jobs/node3-5"]]);
    const headers = { "ankylo-forwarded": "node2" };
    await problem(await app.request("/v1/admin/jobs/node3-5", { headers }), 404, "not_found");
    await channels[2].close();
    await problem(await app.request("/v1/admin/jobs/node3-5"), 404, "not_found");
    equal(sent.length, 1);
  }
});

Deno.test("a job's node that does not answer is 503, with the reason", async () => {
  const given: Promise<Forwarding> = Forwarding.open(async () => {
    await (await given).reconnect();
    return ok();
  });
  await using forwarding = await given;
  const response = await forwarding.app.request("/v1/admin/jobs/node3-5");
  const { detail } = await problem(response, 503, "no_leader");
  match(String(detail), /forward the request to node3: .*lost$/);
});

Deno.test("a request that no node has answered says why", async () => {
  const given: Promise<Forwarding> = Forwarding.open(async () => {
    await (await given).reconnect();
    return ok();
  });
  await using forwarding = await given;
  const headers = { "ankylo-timeout": "100ms" };
  const response = await forwarding.app.request("/v1/kv/a", { headers });
  const { detail } = await problem(response, 503, "no_leader");
  match(String(detail), /\(node2: .*lost; node3: .*lost\)$/);
});

Deno.test("a read does not wait for a silent leader once another node leads", async () => {
  const silent = new Promise<Response>(() => {});
  await using given = await Forwarding.open(({ to }) => to === "node2" ? silent : ok("three"));
  const { app, cluster, sent } = given;
  const reading = app.request("/v1/kv/a");
  const headers = { "ankylo-timeout": "300ms" };
  const writing = app.request("/v1/kv/a", { method: "PUT", body: "1", headers });
  while (sent.length < 2) await given.clock.sleep(1);
  cluster.lead(3);
  equal(await (await reading).text(), "three");
  // The silent node may have applied it.
  await problem(await writing, 504, "outcome_unknown");
  equal(sent.length, 3);
});

Deno.test("a request in flight is answered though the server begins to stop", async () => {
  const answer = Promise.withResolvers<Response>();
  await using given = await Forwarding.open(() => answer.promise);
  const writing = given.app.request("/v1/kv/a", { method: "PUT", body: "1" });
  while (given.sent.length === 0) await given.clock.sleep(1);
  given.stop();
  answer.resolve(ok("done"));
  equal(await (await writing).text(), "done");
});

Deno.test("a commit of Deno KV gets a name, so that another node can be asked again", async () => {
  const answer: Answer = (_sent, count) => count === 1 ? new Response("", { status: 503 }) : ok();
  await using given = await Forwarding.open(answer);
  const write = () => given.app.request("/v2/atomic_write", { method: "POST", body: "commit" });
  equal(await (await write()).text(), "ok");
  await write();
  const names = given.sent.map(({ headers }) => headers.get("idempotency-key"));
  equal(names.length, 3);
  match(names[0] ?? "", /^[0-9a-f-]{36}$/);
  deepEqual([names[1] === names[0], names[2] === names[0]], [true, false]);
  await given.app.request("/v2/snapshot_read", { method: "POST", body: "read" });
  equal(given.sent[3].headers.get("idempotency-key"), null);
});

Deno.test("a watch of Deno KV is passed on piece by piece", async () => {
  const pieces = ["one", "two"].map((text) => new TextEncoder().encode(text));
  const headers = { "content-type": "application/octet-stream", "x-accel-buffering": "no" };
  const endless = new ReadableStream({
    pull: (controller) => {
      const piece = pieces.shift();
      return piece === undefined ? new Promise(() => {}) : controller.enqueue(piece);
    },
  });
  await using given = await Forwarding.open(() => new Response(endless, { headers }));
  const response = await given.app.request("/v2/watch", { method: "POST", body: "keys" });
  const reader = response.body?.getReader();
  equal(new TextDecoder().decode((await reader?.read())?.value), "one");
  await reader?.cancel();
});

Deno.test("a read that waits has its time on another node too, and takes no place on this one", async () => {
  await using given = await Forwarding.open(() => ok());
  const headers = { "ankylo-timeout": "2s" };
  const paths = ["/v1/kv/a?wait=30s&after=", "/v1/queue/a/take?wait=30s", "/v1/kv/a?wait=soon"];
  const timesMs: number[] = [];
  for (const path of paths) {
    const method = path.includes("take") ? "POST" : "GET";
    await (await given.app.request(path, { method, headers })).text();
    timesMs.push(Number.parseInt(given.sent.at(-1)?.headers.get("ankylo-timeout") ?? ""));
  }
  deepEqual(timesMs.map((timeMs) => Math.ceil(timeMs / 1_000)), [32, 32, 2]);
});

Deno.test("a long poll moves on from a stopping node, but reports a node that was stale", async () => {
  for (const [code, status] of [["stopping", 200], ["no_leader", 503]] as const) {
    await using given: Forwarding = await Forwarding.open(async (_sent, count) => {
      if (count > 1) return ok();
      await given.clock.sleep(9_000);
      return Response.json({ code }, { status: 503 });
    });
    equal((await given.app.request("/v1/kv/a?wait=5m")).status, status);
  }
});

Deno.test("a long poll fails long before its deadline if no data node is reachable", async () => {
  await using given = await Forwarding.open(() => ok());
  given.cluster.shown = [memberView("node1", { role: "router" })];
  const response = await given.app.request("/v1/kv/a?wait=5m");
  equal(response.status, 503);
  match((await response.json()).detail, /^Cannot wait: no node has current data/);
});

Deno.test("a refusal for the retry scope reaches the client, and no other node is asked", async () => {
  const refusal = { code: "retry_scope_changed" };
  await using given = await Forwarding.open(() =>
    given.sent.length > 1 ? ok() : Response.json(refusal, { status: 503 })
  );
  const response = await given.app.request("/v1/kv/a", { method: "PUT", body: "1" });
  equal(response.status, 503);
  deepEqual(await response.json(), refusal);
});
