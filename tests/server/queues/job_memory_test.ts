import { deepEqual, equal, ok } from "node:assert/strict";
import { readItem } from "../../../server/queues/acknowledgement.ts";
import type { QueueStore } from "../../../server/queues/store.ts";
import { Reservation } from "../../../storage/env/mod.ts";
import { type Harness, harness, problem } from "../../support/server/harness.ts";
import { afterWaiting } from "../../support/server/held_calls.ts";
import { add, json, settled, take } from "../../support/server/queue_client.ts";

const large = "x".repeat(600_000);
const queue = "/v1/queue/jobs";
const post = (h: Harness, path: string, body?: object) =>
  body === undefined ? h.send("POST", path) : h.post(path, body);

async function bury(h: Harness): Promise<void> {
  await post(h, "/v1/queues/jobs/release", { id: (await take(h))?.id, dead: true });
}

/** Each prepares a queue with one job, and returns a request that reads its payload. */
const operations: Record<string, (h: Harness) => Promise<() => Promise<Response> | Response>> = {
  take: (h) => Promise.resolve(() => post(h, `${queue}/take?limit=10`)),
  "long poll": (h) => Promise.resolve(() => post(h, `${queue}/take?wait=30s`)),
  async extension(h) {
    const job = await take(h);
    return () => h.send("PUT", `${queue}/${job?.id}?for=1m`);
  },
  async release(h) {
    const job = await take(h);
    return () => post(h, "/v1/queues/jobs/release", { id: job?.id });
  },
  async acknowledgement(h) {
    const job = await take(h);
    return () => h.send("DELETE", `${queue}/${job?.id}`);
  },
  async "acknowledgement in a take"(h) {
    const job = await take(h);
    return () => post(h, `${queue}/take?ack=${job?.id}`);
  },
  async "acknowledgement in a batch"(h) {
    const operations = [{ op: "delete", key: `jobs/${(await take(h))?.id}` }];
    return () => post(h, "/v1/batch", { operations });
  },
  async "acknowledgement in a transaction"(h) {
    const mutations = [{ op: "ack", queue: "jobs", id: (await take(h))?.id }];
    return () => post(h, "/v1/txn", { mutations });
  },
  async purge(h) {
    await bury(h);
    return () => post(h, "/v1/queues/jobs/purge");
  },
  async redrive(h) {
    await bury(h);
    return () => post(h, "/v1/queues/jobs/redrive");
  },
};

function takeAllMemory(h: Harness): Reservation {
  const reservation = new Reservation(h.server.memory.work);
  reservation.resize(2 ** 52);
  return reservation;
}

for (const [name, prepare] of Object.entries(operations)) {
  Deno.test(`the ${name} of a large job waits for memory, and that of a small one does not`, async () => {
    for (const value of [large, "small"]) {
      const h = harness();
      await add(h, value);
      const send = await prepare(h);
      const others = takeAllMemory(h);
      const sent = Promise.resolve(send());
      let hasEnded = false;
      sent.finally(() => hasEnded = true);
      while (!hasEnded && !h.server.memory.work.hasWaiters) {
        await settled().then(() => h.clock.advance(1));
      }
      equal(hasEnded, value !== large);
      others.resize(0);
      while (!hasEnded) await settled().then(() => h.clock.advance(1));
      const response = await sent;
      equal(response.status, 200, await response.text());
      await settled();
      equal(h.server.memory.work.usedBytes, 0);
    }
  });
}

Deno.test("a take that waits too long for memory gets 429, and leaves its job available", async () => {
  const h = harness();
  await add(h, large);
  const others = takeAllMemory(h);
  const sent = post(h, `${queue}/take`);
  while (!h.server.memory.work.hasWaiters) await settled();
  await problem(await afterWaiting(h, sent), 429, "overloaded");
  others.resize(0);
  equal((await take(h))?.tries, 1);
});

Deno.test("a take returns more jobs than it may read without a reservation", async () => {
  const h = harness();
  for (let count = 0; count < 4; count++) await add(h, large);
  equal((await json(h, `POST ${queue}/take?limit=20`)).items.length, 4);
});

Deno.test("an acknowledgement keeps no payload in memory", async () => {
  const h = harness();
  await add(h, large);
  const key = `jobs/${(await take(h))?.id}`;
  const store = { database: h.database } as unknown as QueueStore;
  const job = await readItem(store, key, { deadlineMs: Infinity });
  deepEqual([job?.entry.key, job?.tryCount], [key, 1]);
  ok(JSON.stringify(job).length < 1_000);
});

Deno.test("small jobs and empty queues need no memory beside large jobs that are not due", async () => {
  const h = harness();
  for (let count = 0; count < 100; count++) await add(h, "x".repeat(1_000));
  await add(h, large, "?delay=1h");
  using _ = takeAllMemory(h);
  equal((await json(h, `POST ${queue}/take?limit=200`)).items.length, 100);
  equal(await take(h, "?limit=200"), undefined);
});

Deno.test("a job whose extension was refused for memory stays with its worker", async () => {
  const h = harness();
  await add(h, large);
  const path = `${queue}/${(await take(h, "?for=3s"))?.id}?for=1m`;
  const others = takeAllMemory(h);
  const extending = h.send("PUT", path);
  while (!h.server.memory.work.hasWaiters) await settled();
  await problem(await afterWaiting(h, extending), 429, "overloaded");
  others.resize(0);
  const rival = take(h);
  for (let count = 0; count < 5; count++) await settled();
  // Its response is small, so unread responses do not delay it.
  using unread = new Reservation(h.server.memory.responses);
  unread.resize(2 ** 52);
  equal((await h.send("PUT", path)).status, 200);
  h.clock.advance(1_000);
  equal(await rival, undefined);
});

Deno.test("a release with a large body does not wait for its own memory", async () => {
  const h = harness({ workSizeBytesInFlightMax: 5_000_000 });
  await add(h, large);
  const body = { id: (await take(h))?.id, reason: "x".repeat(100_000) };
  equal((await post(h, "/v1/queues/jobs/release", body)).status, 200);
});
