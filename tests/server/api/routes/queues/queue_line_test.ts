/**
 * The line of those who wait for the items of a queue.
 *
 * @module
 */
import { Reservation } from "../../../../../storage/env/mod.ts";
import { afterWaiting, heldUp } from "../../../../support/server/held_calls.ts";
import { deepEqual, equal, ok } from "node:assert/strict";
import { hourMicros, TestNode } from "../../../../support/sharding/test_node.ts";
import { keysIn } from "../../../../sharding/router/placed_cluster.ts";
import { clientOf, withLostShard } from "../../../../support/server/cluster_client.ts";
import { application } from "../../../../support/server/application.ts";
import { type Harness, harness, problem } from "../../../../support/server/harness.ts";
import { ManualClock } from "../../../../support/manual_clock.ts";
import { itemName, newSerial, withTerms } from "../../../../../server/queues/formats/queue_item.ts";
import { add, end, json, settled, take } from "../../../../support/server/queue_client.ts";

Deno.test("an item that nobody ends goes to another worker, and no more to the first", async () => {
  const h = harness();
  await add(h, "a");
  const first = await take(h, "?for=10s");
  equal(first?.until, "2026-09-21T14:13:31.000001Z");
  h.clock.advance(10_050);
  equal(await take(h), undefined, "a short pause first");
  h.clock.advance(100);
  const second = await take(h, "?for=10s");
  deepEqual([second?.value, second?.tries], ["a", 2]);
  equal(await end(h, first?.id), false, "the first was too slow");
  equal(await end(h, second?.id), true);
});

Deno.test("a lease counts from its grant, though the read before it waited for a leader", async () => {
  const h = harness();
  await add(h, "a");
  const scan = h.database.scan.bind(h.database);
  h.database.scan = async (range, options) => {
    const page = await scan(range, options);
    h.clock.advance(300);
    return page;
  };
  const item = await take(h, "?for=1s");
  ok(Date.parse(item?.until ?? "") >= Math.floor(h.clock.wallMicros() / 1_000) + 1_000);
});

Deno.test("after the last try an item is in the queue of dead ones", async () => {
  const h = harness();
  await add(h, "bad");
  let tries = 0;
  while (await take(h, "?for=1s") !== undefined) {
    tries++;
    h.clock.advance(62_000);
  }
  equal(tries, 6);
  const { entries: [dead] } = await (await h.send("GET", "/v1/kv?prefix=jobs/")).json();
  equal(dead.value, "bad");
  const again = await h.send("POST", "/v1/queue/jobs/dead/take");
  const { id, value, tries: count } = await again.json();
  deepEqual([value, count], ["bad", 1]);
  equal((await (await h.send("DELETE", `/v1/queue/jobs/dead/${id}`)).json()).deleted, true);
});

Deno.test("a take passes many expired last attempts in a few reads", async () => {
  const h = harness();
  for (let count = 0; count < 100; count++) await add(h, "bad", "?attempts=1");
  for (let count = 0; count < 100; count++) await take(h, "?for=1s");
  h.clock.advance(2_000);
  for (const value of "ab") await add(h, value);
  const scan = h.database.scan.bind(h.database);
  let scanCount = 0;
  h.database.scan = (range, options) => (scanCount++, scan(range, options));
  const taken = await Promise.all([take(h), take(h)]);
  deepEqual(taken.map((item) => item?.value), ["a", "b"]);
  ok(scanCount < 15, `${scanCount} scans`);
  equal((await (await h.send("GET", "/v1/queue/jobs")).json()).dead, 100);
});

Deno.test("who waits gets the next item, first come, first served", async () => {
  const h = harness();
  const waiting = ["1", "2", "3"].map((at) => take(h, `?wait=${at}0s`));
  await settled();
  equal(h.database.watches.size, 1, "one watch for all");
  await add(h, "a");
  await settled();
  await add(h, "b");
  const late = take(h);
  deepEqual([(await waiting[0])?.value, (await waiting[1])?.value], ["a", "b"]);
  equal(await late, undefined);
  h.clock.advance(31_000);
  equal((await waiting[2])?.value, undefined);
  await settled();
  equal(h.database.watches.size, 0);
});

Deno.test("an item with a delay comes when it is due, also to those who wait", async () => {
  const h = harness();
  await add(h, "later", "?delay=5s");
  await add(h, "now");
  equal((await take(h))?.value, "now");
  const waiting = take(h, "?wait=20s");
  await settled();
  h.clock.advance(4_900);
  await settled();
  equal(h.database.watches.size, 1);
  h.clock.advance(200);
  equal((await waiting)?.value, "later");
});

Deno.test("workers that wait end with their clients and the server", async () => {
  const h = harness();
  const client = new AbortController();
  const left = h.send("POST", "/v1/queue/jobs/take?wait=5m", { signal: client.signal });
  const stopped = h.send("POST", "/v1/queue/jobs/take?wait=5m");
  await settled();
  client.abort();
  equal((await left).status, 204);
  await add(h, "a");
  equal(
    (await (await stopped).json()).value,
    "a",
    "nobody gets what a client that has gone asked for",
  );
  const last = h.send("POST", "/v1/queue/jobs/take?wait=5m");
  await settled();
  h.closing.abort();
  await problem(await last, 503, "stopping");
  await settled();
  equal(h.database.watches.size, 0);
});

// Guarantee: REQ-5
Deno.test("workers of several nodes get each item once", async () => {
  const h = harness();
  const { app } = application(h.server.context);
  const second = {
    send: async (method: string, path: string) =>
      await app.fetch(new Request(`http://127.0.0.1${path}`, { method })),
  };
  const waiting = Array.from(
    { length: 20 },
    (_, at) => take(at % 2 === 0 ? h : second, "?wait=10s"),
  );
  await settled();
  for (let at = 0; at < 20; at++) await add(h, String(at));
  const values = (await Promise.all(waiting)).map((item) => Number(item?.value));
  deepEqual(values.sort((left, right) => left - right), Array.from({ length: 20 }, (_, at) => at));
});

Deno.test("a failure is told to all who wait, and the queue goes on after it", async () => {
  const h = harness();
  const waiting = take(h, "?wait=10s");
  await settled();
  h.database.failure = new Error("planted");
  const failed = h.send("POST", "/v1/queue/jobs/take");
  await problem(await failed, 500, "internal_error");
  await waiting.then(() => equal("answered", "refused"), () => {});
  h.database.failure = undefined;
  await add(h, "a");
  equal((await take(h))?.value, "a");
});

Deno.test("an item with terms of its own goes to its keys after its last try", async () => {
  const h = harness();
  const value = { bytes: new TextEncoder().encode("bad"), contentType: "text/plain" };
  const item = withTerms(value, { pausesMs: [5_000], undelivered: ["lost/1", "lost/2"] });
  const name = itemName({ due: h.clock.wallMicros(), serial: newSerial(), tryCount: 0 });
  const headers = { "content-type": item.contentType };
  const body = item.bytes as Uint8Array<ArrayBuffer>;
  await h.send("PUT", `/v1/kv/jobs/${name}`, { body, headers });
  equal((await take(h, "?for=1s"))?.value, "bad");
  h.clock.advance(5_900);
  equal(await take(h), undefined);
  h.clock.advance(200);
  deepEqual((await take(h, "?for=1s"))?.tries, 2);
  h.clock.advance(2_000);
  equal(await take(h), undefined);
  const { entries } = await (await h.send("GET", "/v1/kv")).json();
  deepEqual(entries.map((entry: { key: string; value: string }) => [entry.key, entry.value]), [
    ["lost/1", "bad"],
    ["lost/2", "bad"],
  ]);
});

/** Returns an application over a real database, whose versions stand still while nobody writes. */
function harnessOver({ database, clock }: TestNode): Harness {
  const h = harness();
  // No deadline passes, however slow the machine is.
  const ahead = new ManualClock();
  ahead.advance(clock.monotonicMs() + 24 * hourMicros / 1_000);
  const { app } = application({ ...h.server.context, database, clock: ahead });
  const send: Harness["send"] = async (method, path, init) =>
    await app.fetch(new Request(`http://127.0.0.1${path}`, { ...init, method }));
  return { ...h, send };
}

// Guarantee: REQ-5
Deno.test("a worker has all of its time, though nobody has written for long", async () => {
  await using node = await TestNode.open();
  const h = harnessOver(node);
  await add(h, "a");
  node.clock.pass(hourMicros);
  const item = await take(h, "?for=30m");
  equal(await take(h), undefined);
  node.clock.pass(hourMicros / 3);
  equal((await h.send("PUT", `/v1/queue/jobs/${item?.id}?for=15m`)).status, 200);
  equal(await take(h), undefined);
});

Deno.test("a delay counts from now, though nobody has written for long", async () => {
  await using node = await TestNode.open();
  const h = harnessOver(node);
  await node.commit({ kind: "delete", key: "last write" });
  node.clock.pass(hourMicros);
  await add(h, "a", "?delay=30m");
  equal(await take(h), undefined);
});

Deno.test("an item gets due while nobody writes", async () => {
  await using node = await TestNode.open();
  const h = harnessOver(node);
  await add(h, "a");
  await take(h, "?for=30m");
  node.clock.pass(hourMicros);
  equal((await take(h))?.tries, 2);
});

Deno.test("the longest delay sets no timer that the host would fire at once", async () => {
  const h = harness();
  const delaysMs: number[] = [];
  const setTimer = h.clock.setTimer.bind(h.clock);
  h.clock.setTimer = (delayMs, fire) => {
    delaysMs.push(delayMs);
    return setTimer(delayMs, fire);
  };
  await add(h, "a", "?delay=30d");
  const waiting = take(h, "?wait=1s");
  await settled();
  h.clock.advance(2_000);
  equal(await waiting, undefined);
  ok(Math.max(...delaysMs) < 2 ** 31);
});

Deno.test("an item with made-up terms neither ends the node nor blocks its queue", async () => {
  await using node = await TestNode.open();
  const h = harnessOver(node);
  const value = { bytes: Uint8Array.of(1), contentType: "text/plain" };
  const { bytes, contentType } = withTerms(value, { pausesMs: [], undelivered: [""] });
  await add(h, new TextDecoder().decode(bytes), "", { "content-type": contentType });
  await take(h, "?for=30m");
  await node.passAnHour();
  const { status } = await h.send("POST", "/v1/queue/jobs/take");
  deepEqual([status, h.fatal], [200, []]);
});

Deno.test("many workers get the items of one scan before the next is read", async () => {
  const h = harness();
  for (const value of ["a", "b", "c"]) await add(h, value);
  const steps: string[] = [];
  const { database } = h;
  const [scan, run] = [database.scan.bind(database), database.run.bind(database)];
  database.scan = (range, options) => {
    steps.push("scan");
    // As if each item filled a page.
    return scan(range, { ...options, limit: 1 });
  };
  database.run = (command, options) => {
    steps.push("give");
    return run(command, options);
  };
  await Promise.all([take(h), take(h), take(h)]);
  // A page that is cut short is read again under a reservation.
  deepEqual(steps, Array(3).fill(["scan", "scan", "give"]).flat());
});

Deno.test("no large item is taken while too many answers wait to be read", async () => {
  const h = harness({ answerSizeBytesInFlightMax: 1_048_576 });
  await add(h, "a".repeat(600_000));
  const unread = new Reservation(h.server.memory.responses);
  unread.resize(1_048_577);
  await problem(await afterWaiting(h, h.send("POST", "/v1/queue/jobs/take")), 429, "overloaded");
  unread.resize(0);
  equal((await take(h))?.tries, 1);
});

// Guarantee: AVL-4
Deno.test("a queue in one shard needs no other", () =>
  withLostShard(async (cluster) => {
    const send = clientOf(cluster);
    const path = `/v1/queue/{${keysIn(cluster, 0)[0]}}`;
    const waiting = send.start("POST", `${path}/take?wait=20s`);
    await cluster.run(500);
    equal(
      (await send("POST", path, { body: "a", headers: { "idempotency-key": "1" } })).status,
      200,
    );
    const { body: item } = await cluster.world.scheduler.until(waiting);
    equal(item?.value, "a");
    await cluster.run(500);
    const { body: kept } = await send("PUT", `${path}/${item.id}?for=1m`);
    equal((await send("DELETE", `${path}/${kept.id}`)).body.deleted, true);
  }));

Deno.test("an item whose keys a unique index refuses goes to the dead ones", async () => {
  const h = harness();
  const value = { bytes: new TextEncoder().encode("bad"), contentType: "text/plain" };
  const item = withTerms(value, { pausesMs: [], undelivered: ["lost"] });
  const name = itemName({ due: h.clock.wallMicros(), serial: newSerial(), tryCount: 1 });
  const init = {
    body: item.bytes as Uint8Array<ArrayBuffer>,
    headers: { "content-type": item.contentType },
  };
  await h.send("PUT", `/v1/kv/jobs/${name}`, init);
  const run = h.database.run.bind(h.database);
  h.database.run = (command, options) =>
    command.kind === "transaction" && command.mutations.some(({ key }) => key === "lost")
      ? Promise.resolve({ outcome: "not_unique", key: "other", field: "v" })
      : run(command, options);
  equal(await take(h), undefined);
  const { entries } = await (await h.send("GET", "/v1/kv")).json();
  deepEqual(entries.map(({ key }: { key: string }) => key.slice(0, 12)), [
    "jobs/dead/00",
    "jobs/dead/0~",
  ]);
});

Deno.test("a worker that is still in line at its deadline gets 429 and takes nothing", async () => {
  const h = harness();
  for (const value of ["a", "b", "c"]) await add(h, value);
  const stall = Promise.withResolvers<void>();
  const run = h.database.run.bind(h.database);
  h.database.run = (command, options) => stall.promise.then(() => run(command, options));
  const within = (timeout: string) =>
    h.send("POST", "/v1/queue/jobs/take", { headers: { "ankylo-timeout": timeout } });
  const committing = within("1s");
  await settled();
  const [late, almostLate, patient] = [within("2s"), within("4s"), take(h, "?wait=1m")];
  await settled();
  h.clock.advance(2_100);
  await problem(await late, 429, "overloaded");
  h.clock.advance(1_800);
  stall.resolve();
  await problem(await almostLate, 429, "overloaded");
  equal((await (await committing).json()).value, "a");
  equal((await patient)?.value, "b");
  const next = await take(h);
  deepEqual([next?.value, next?.tries], ["c", 1]);
});

Deno.test("a take whose wait ends before its first read still gets a ready item", async () => {
  const h = harness();
  await add(h, "a");
  const scans = heldUp(h, "scan");
  const taking = take(h, "?wait=20ms");
  await settled();
  h.clock.advance(1_500);
  await settled();
  scans.open();
  equal((await taking)?.value, "a");
});

Deno.test("a redrive leaves a job alone that has died just after its before", async () => {
  const h = harness();
  await add(h, "a");
  const body = { id: (await take(h))?.id, dead: true };
  const { before } = await json(h, "POST /v1/queues/jobs/redrive");
  await json(h, "POST /v1/queues/jobs/release", { body });
  equal((await json(h, `POST /v1/queues/jobs/redrive?before=${before}`)).redriven, 0);
  equal((await json(h, "POST /v1/queues/jobs/redrive")).redriven, 1);
});
