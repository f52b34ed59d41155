import { deepEqual, equal, match } from "node:assert/strict";
import { trackedPrefixLengthMax } from "../../../../../server/queues/formats/job_keys.ts";
import { itemName, withTerms } from "../../../../../server/queues/formats/queue_item.ts";
import { unplacedCluster } from "../../../../sharding/router/placed_cluster.ts";
import { ServedCluster } from "../../../requests/access/served_cluster.ts";
import { application } from "../../../../support/server/application.ts";
import { type Harness, harness, problem, put } from "../../../../support/server/harness.ts";
import { add, depth, end, json, take, takeAll } from "../../../../support/server/queue_client.ts";

const release = (h: Harness, body: object, key?: string) =>
  json(h, "POST /v1/queues/jobs/release", { body, key });

/** Returns another node over the same data. */
function otherNode(h: Harness, given: object = {}): Pick<Harness, "send"> {
  const { app } = application({ ...h.server.context, ...given });
  return {
    send: async (method, path, init) =>
      await app.fetch(new Request(`http://127.0.0.1${path}`, { ...init, method })),
  };
}

Deno.test("a released item returns after its backoff with the reason, and is dead after its attempts", async () => {
  const h = harness();
  await add(h, "a", "?attempts=13&backoff=1s,2h");
  let item = await take(h);
  for (let tries = 1; tries < 13; tries++) {
    equal((await release(h, { id: item?.id, reason: `fehlt ${tries} \u00fc` })).dead, false);
    deepEqual(await depth(h), [0, 1, 0, 0]);
    h.clock.advance((tries === 1 ? 1_000 : 7_200_000) - 10);
    equal(await take(h), undefined);
    h.clock.advance(20);
    item = await take(h);
    deepEqual([item?.value, item?.tries, item?.reason], ["a", tries + 1, `fehlt ${tries} \u00fc`]);
  }
  equal((await release(h, { id: item?.id, reason: "last" })).dead, true);
  deepEqual(await depth(h), [0, 0, 0, 1]);
  const [dead] = await takeAll(h, "jobs/dead");
  deepEqual([dead.value, dead.reason, dead.tries], ["a", "last", 1]);
});

Deno.test("a release can set the delay or give up, and needs the current ID", async () => {
  const h = harness();
  await add(h, "a");
  const first = await take(h);
  await release(h, { id: first?.id, delay: 0 });
  const second = await take(h);
  for (const id of [first?.id, "x", `dead/${second?.id}`, `../${second?.id}`]) {
    await problem(await h.post("/v1/queues/jobs/release", { id }), 404, "not_found");
  }
  await release(h, { id: second?.id, dead: true, reason: "x".repeat(5_000) });
  const { items: [dead] } = await json(h, "GET /v1/queue/jobs/dead?peek=5");
  deepEqual([dead.value, dead.reason.length], ["a", 1_000]);
});

/** Makes each later choice of a read version return late, as it does while a new leader waits. */
function delayReadVersions(h: Harness, delayMs: number): void {
  const fresh = h.database.fresh.bind(h.database);
  h.database.fresh = async (options) => {
    const version = await fresh(options);
    h.clock.advance(delayMs);
    return version;
  };
}

Deno.test("an extension counts from the leader's time, and its retry reports the same end", async () => {
  const h = harness();
  await add(h, "a");
  const request = `PUT /v1/queue/jobs/${(await take(h))?.id}?for=1s`;
  // The first two reads wait for a leader, and return the version from before that wait.
  const fresh = h.database.fresh.bind(h.database);
  let lateCount = 2;
  h.database.fresh = async (options) => {
    const version = await fresh(options);
    if (lateCount-- > 0) h.clock.advance(300);
    return version;
  };
  const extended = await json(h, request, { key: "extension" });
  equal(Date.parse(extended.until), Math.floor(h.clock.wallMicros() / 1_000) + 1_000);
  h.clock.advance(500);
  deepEqual(await json(h, request, { key: "extension" }), extended);
});

Deno.test("a node whose clock is ahead grants no longer lease", async () => {
  const h = harness();
  await add(h, "a");
  Object.defineProperty(h.database, "versionNow", { get: () => h.clock.wallMicros() + 400_000 });
  const item = await take(h, "?for=1s");
  const extended = await json(h, `PUT /v1/queue/jobs/${item?.id}?for=1s`);
  const endMs = Math.floor(h.clock.wallMicros() / 1_000) + 1_000;
  deepEqual([Date.parse(`${item?.until}`), Date.parse(extended.until)], [endMs, endMs]);
});

Deno.test("the delay of a release counts from the release, though its read version is older", async () => {
  for (const ageMs of [0, 40]) {
    const h = harness();
    await add(h, "a");
    const item = await take(h);
    const { fresh } = h.database;
    delayReadVersions(h, ageMs);
    await release(h, { id: item?.id, delay: "1s" });
    h.database.fresh = fresh;
    h.clock.advance(990);
    equal(await take(h), undefined, `with a version that is ${ageMs} ms old`);
    h.clock.advance(20);
    equal((await take(h))?.value, "a");
  }
});

// Guarantee: QUE-2
Deno.test("an item whose last lease expires is dead without a take, also for a new process", async () => {
  const h = harness();
  await add(h, "a", "?attempts=1");
  const item = await take(h, "?for=10s");
  deepEqual([item?.tries, await depth(h), await takeAll(h, "jobs/dead")], [1, [0, 0, 1, 0], []]);
  equal((await json(h, "POST /v1/queues/jobs/redrive")).redriven, 0);
  h.clock.advance(10_001);
  const restarted = otherNode(h);
  deepEqual(await depth(restarted), [0, 0, 0, 1]);
  equal((await takeAll(restarted, "jobs/dead"))[0].value, "a");
  deepEqual(await depth(h), [0, 0, 0, 1], "its one attempt does not apply there");
  equal(await end(h, item?.id), false);
});

Deno.test("the last attempt can be extended and acknowledged", async () => {
  const h = harness();
  await add(h, "a", "?attempts=1");
  let id = (await take(h, "?for=10s"))?.id;
  for (let round = 0; round < 3; round++) {
    h.clock.advance(9_000);
    ({ id } = await json(h, `PUT /v1/queue/jobs/${encodeURIComponent(`${id}`)}?for=10s`));
    deepEqual(await depth(h), [0, 0, 1, 0]);
  }
  equal(await end(h, id), true);
  equal((await json(h, "GET /v1/kv?count_only")).count, 0);
});

Deno.test("a repeated extension or release gets the first response", async () => {
  for (const query of ["", "?attempts=1"]) {
    const h = harness();
    const other = otherNode(h);
    await add(h, "a", query);
    const extension = `PUT /v1/queue/jobs/${(await take(h))?.id}?for=1m`;
    const kept = await json(h, extension, { key: "k" });
    h.clock.advance(1_000);
    deepEqual(await json(other, extension, { key: "k" }), kept);
    const headers = { "idempotency-key": "another" };
    await problem(await h.send("PUT", extension.slice(4), { headers }), 404, "not_found");
    const released = await release(h, { id: kept.id }, "k");
    h.clock.advance(1_000);
    deepEqual(await release(h, { id: kept.id }, "k"), released);
  }
});

Deno.test("one take leases several items in order, and the workers behind it get the rest", async () => {
  const h = harness();
  for (const value of "abcdef") await add(h, value);
  const several = (limit: number) => json(h, `POST /v1/queue/jobs/take?limit=${limit}`);
  const [{ items: first }, one, { items: rest }] = await Promise.all([
    several(3),
    take(h),
    several(9),
  ]);
  deepEqual([...first, one, ...rest].map(({ value }) => value).join(""), "abcdef");
  equal((await h.send("POST", "/v1/queue/jobs/take?limit=2")).status, 204);
});

Deno.test("items that are leased together keep their order when their leases expire", async () => {
  const h = harness();
  for (const [due, serial] of ["0000000b", "0000000a", "0000000a"].entries()) {
    await put(h, `jobs/${itemName({ due, serial, tryCount: 0 })}`, `${due}`);
  }
  for (let round = 0; round < 2; round++, h.clock.advance(60_000)) {
    deepEqual((await takeAll(h)).map(({ value }) => value), ["0", "1", "2"]);
  }
});

Deno.test("a lease does not overwrite an item that has its new name", async () => {
  const h = harness();
  await add(h, "a");
  const run = h.database.run.bind(h.database);
  h.database.run = async (command, options) => {
    h.database.run = run;
    const last = command.kind === "transaction" ? command.mutations[1] : undefined;
    await put(h, last?.key ?? "", "other");
    h.clock.advance(1);
    return run(command, options);
  };
  deepEqual([(await take(h))?.value, await depth(h)], ["a", [0, 0, 2, 0]]);
});

Deno.test("a redrive restores the attempts and the order, and stops at items that fail again", async () => {
  const h = harness();
  const failAll = async () => {
    const items = await takeAll(h);
    for (const { id } of items) {
      h.clock.advance(1);
      equal((await release(h, { id, reason: "no" })).dead, true);
    }
    return items.map(({ value, tries }) => value + tries).join(" ");
  };
  for (const value of "abcd") await add(h, value, "?attempts=1");
  await failAll();
  const { redriven, more, before } = await json(h, "POST /v1/queues/jobs/redrive?limit=2");
  deepEqual([redriven, more, await failAll()], [2, true, "a1 b1"]);
  const rest = await json(h, `POST /v1/queues/jobs/redrive?before=${before}`);
  deepEqual([rest.redriven, rest.more, await depth(h)], [2, false, [2, 0, 0, 2]]);
  const { items } = await json(h, "GET /v1/queue/jobs/dead?peek=2");
  const one = `/v1/queues/jobs/redrive?id=${items[1].id}`;
  await json(h, `POST ${one}`);
  await problem(await h.send("POST", one), 404, "not_found");
  equal(await failAll(), "c1 d1 b1");
  const metrics = await (await h.send("GET", "/metrics")).text();
  match(metrics, /^ankylo_queue_redrives_total 5$/m);
  match(metrics, /^ankylo_queue_releases_total 9$/m);
});

// Guarantee: REQ-5
Deno.test("no redrive takes an item during its last attempt", async () => {
  const h = harness();
  await add(h, "a", "?attempts=1");
  const id = (await take(h, "?for=10s"))?.id ?? "";
  const redrive = "/v1/queues/jobs/redrive";
  h.clock.advance(9_000);
  for (const form of [id, id.replace("dead/", "")]) {
    await problem(await h.send("POST", `${redrive}?id=${form}`), 404, "not_found");
  }
  equal((await json(h, `POST ${redrive}?before=2100-01-01T00:00:00Z`)).redriven, 0);
  deepEqual([await take(h), await depth(h)], [undefined, [0, 0, 1, 0]]);
  h.clock.advance(1_001);
  equal((await json(h, `POST ${redrive}`)).redriven, 1);
  deepEqual([(await take(h))?.tries, await end(h, id)], [1, false]);
});

Deno.test("a reason that does not fit beside the value is dropped, and the item goes on", async () => {
  const h = harness({ valueSizeBytesMax: 200 });
  // In a queue with job IDs, the record has the reason.
  const queue = "q".repeat(trackedPrefixLengthMax);
  await h.send("POST", `/v1/queue/${queue}`, { body: "x".repeat(200) });
  const next = async () => await json(h, `POST /v1/queue/${queue}/take`);
  const body = { id: (await next()).id, delay: 0, reason: "no" };
  await json(h, `POST /v1/queues/${queue}/release`, { body });
  const item = await next();
  deepEqual([item?.value.length, item?.reason], [200, undefined]);
});

Deno.test("a message of Deno KV reaches its undelivered keys when its last attempt is released", async () => {
  const h = harness();
  const value = { bytes: new TextEncoder().encode("bad"), contentType: "text/plain" };
  const { bytes, contentType } = withTerms(value, { pausesMs: [], undelivered: ["lost"] });
  await add(h, new TextDecoder().decode(bytes), "", { "content-type": contentType });
  await release(h, { id: (await take(h))?.id });
  const { entries } = await json(h, "GET /v1/kv");
  deepEqual([entries.length, entries[0].key, entries[0].value], [1, "lost", "bad"]);
});

Deno.test("queues named release and redrive still take items", async () => {
  const h = harness();
  for (const name of ["app%2Frelease", "app%2Fredrive"]) {
    await json(h, `POST /v1/queue/${name}`, { body: 1 });
    equal((await takeAll(h, name)).length, 1);
  }
});

// Guarantee: QUE-2
Deno.test("an exhausted item is dead after the loss of the node that leased it", async () => {
  await using served = new ServedCluster(await unplacedCluster());
  const send = async (node: string, request: string, body?: unknown) => {
    const [method, path] = request.split(" ");
    return (await served.send("root", { node, method, path, body })).body;
  };
  await send("a", "POST /v1/queue/jobs?attempts=1", "job");
  equal((await send("a", "POST /v1/queue/jobs/take?for=20s")).tries, 1);
  served.cluster.kill("a");
  await served.cluster.run(10_000);
  equal((await send("b", "GET /v1/queue/jobs")).leased, 1);
  await served.cluster.run(11_000);
  equal((await send("b", "GET /v1/queue/jobs")).dead, 1);
  equal((await send("c", "POST /v1/queue/jobs/dead/take")).value, "job");
});
