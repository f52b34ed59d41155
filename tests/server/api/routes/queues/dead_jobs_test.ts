/**
 * The attempts of dead jobs, pages of jobs, and retries of redrives and purges.
 *
 * @module
 */
import { deepEqual, equal, match } from "node:assert/strict";
import { type Harness, harness } from "../../../../support/server/harness.ts";
import { add, depth, json, take } from "../../../../support/server/queue_client.ts";

const release = (h: Harness, body: object) => json(h, "POST /v1/queues/jobs/release", { body });
const deadJobs = async (h: Harness) => (await json(h, "GET /v1/queue/jobs%2Fdead?peek=9")).items;

/** Adds dead jobs with these IDs. */
async function bury(h: Harness, jobIds: Iterable<string>): Promise<void> {
  for (const jobId of jobIds) {
    await add(h, jobId, `?attempts=1&job_id=${jobId}`);
    await release(h, { id: (await take(h))?.id });
    h.clock.advance(1);
  }
}

const deaths: Record<string, (h: Harness, id?: string) => Promise<unknown>> = {
  "its last release": (h, id) => release(h, { id }),
  "an expired lease": (h) => Promise.resolve(h.clock.advance(60_000)),
  "a take after an expired lease": (h) => (h.clock.advance(60_000), take(h)),
};
for (const [cause, die] of Object.entries(deaths)) {
  Deno.test(`a job that died by ${cause} reports its attempts until it runs again`, async () => {
    const h = harness();
    await add(h, "a", "?attempts=3&backoff=0s&job_id=a");
    for (const _ of [1, 2]) await release(h, { id: (await take(h))?.id });
    await die(h, (await take(h))?.id);
    const lookUp = async () => {
      const { state, tries } = await json(h, "GET /v1/queues/jobs/jobs/a");
      return [state, tries];
    };
    deepEqual([await lookUp(), (await deadJobs(h))[0].tries], [["dead", 3], 3]);
    await json(h, "POST /v1/queues/jobs/redrive");
    deepEqual(await lookUp(), ["ready", 0]);
    await release(h, { id: (await take(h))?.id, dead: true });
    deepEqual(await lookUp(), ["dead", 1]);
    equal((await json(h, "POST /v1/queue/jobs%2Fdead/take")).tries, 1);
  });
}

Deno.test("a dead job reports its attempts in a queue without job IDs", async () => {
  const h = harness();
  const queue = "q".repeat(950);
  await json(h, `POST /v1/queue/${queue}`, { body: 1 });
  const { id } = await json(h, `POST /v1/queue/${queue}/take`);
  await json(h, `POST /v1/queues/${queue}/release`, { body: { id, dead: true } });
  const [{ value, tries }] = (await json(h, `GET /v1/queue/${queue}%2Fdead?peek=1`)).items;
  deepEqual([value, tries], [1, 1]);
});

Deno.test("a peek pages through all jobs, also if the last one of a page is gone", async () => {
  const h = harness();
  await bury(h, "abcde");
  const peek = (query: string) => json(h, `GET /v1/queue/jobs%2Fdead?peek=2${query}`);
  const pages: string[] = [];
  for (let page = await peek("");; page = await peek(`&cursor=${page.cursor}`)) {
    pages.push(page.items.map(({ jobId }: { jobId: string }) => jobId).join(""));
    if (page.cursor === undefined) break;
    await json(h, `POST /v1/queues/jobs/redrive?id=${page.items[1].id}`);
  }
  deepEqual(pages, ["ab", "cd", "e"]);
  const { cursor } = await peek("");
  for (const query of ["peek=1&cursor=x", `cursor=${cursor}`]) {
    equal((await h.send("GET", `/v1/queue/jobs?${query}`)).status, 400);
  }
});

for (const [action, field] of [["redrive", "redriven"], ["purge", "purged"]]) {
  const send = (h: Harness, query: string, key: string) =>
    json(h, `POST /v1/queues/jobs/${action}?${query}`, { key });

  Deno.test(`a retry of a ${action} repeats its response, and changes no further job`, async () => {
    const h = harness();
    const empty = await send(h, "", "empty");
    await bury(h, "abcde");
    deepEqual(await send(h, "", "empty"), empty);
    const first = await send(h, "limit=2", "first");
    deepEqual([first[field], first.more], [2, true]);
    deepEqual([await send(h, "limit=2", "first"), (await depth(h))[3]], [first, 3]);
    const rest = await send(h, "", "rest");
    deepEqual([rest[field], rest.more], [3, false]);
    await json(h, "POST /v1/queues/jobs/purge?state=waiting");
    await bury(h, "f");
    deepEqual([await send(h, "", "rest"), (await depth(h))[3]], [rest, 1]);
    const headers = { "idempotency-key": "rest" };
    equal((await h.send("POST", `/v1/queues/jobs/${action}?limit=1`, { headers })).status, 422);
  });

  Deno.test(`a ${action} whose before is an age can be retried`, async () => {
    const h = harness();
    await bury(h, "abc");
    h.clock.advance(120_000);
    const first = await send(h, "limit=1&before=1m", "key");
    h.clock.advance(1_000);
    deepEqual([await send(h, "limit=1&before=1m", "key"), (await depth(h))[3]], [first, 2]);
  });

  Deno.test(`concurrent attempts of a ${action} share its limit`, async () => {
    const h = harness();
    await bury(h, "abc");
    const answers = await Promise.all([1, 2].map(() => send(h, "limit=1", "key")));
    deepEqual([answers[1][field], (await depth(h))[3]], [1, 2]);
  });

  Deno.test(`a retry finishes a ${action} that has failed halfway`, async () => {
    const h = harness();
    await bury(h, "abc");
    const run = h.database.run.bind(h.database);
    let count = 0;
    h.database.run = (command, options) =>
      ++count === 3 ? Promise.reject(new Error("lost")) : run(command, options);
    equal((await send(h, "limit=2", "key"))[field], 1);
    deepEqual([(await send(h, "limit=2", "key"))[field], (await depth(h))[3]], [2, 1]);
  });
}

Deno.test("a retry of a redrive of one job reports it, even if it has died again", async () => {
  const h = harness();
  await bury(h, "a");
  const request = `POST /v1/queues/jobs/redrive?id=${(await deadJobs(h))[0].id}`;
  const first = await json(h, request, { key: "key" });
  await release(h, { id: (await take(h))?.id });
  deepEqual([await json(h, request, { key: "key" }), await depth(h)], [first, [0, 0, 0, 1]]);
  equal(first.redriven, 1);
});

Deno.test("a redrive says why a job stays dead", async () => {
  const h = harness();
  await bury(h, ["used", "b", "c"]);
  await add(h, "again", "?job_id=used");
  const one = await json(h, `POST /v1/queues/jobs/redrive?id=${(await deadJobs(h))[0].id}`);
  deepEqual([one.redriven, one.skipped], [0, 1]);
  match(one.reason, /"used" is in use/);
  const next = () => json(h, "POST /v1/queues/jobs/redrive?limit=1", { key: "key" });
  const first = await next();
  deepEqual([first.redriven, first.reason, await next()], [1, one.reason, first]);
  deepEqual(await depth(h), [2, 0, 0, 2]);
});
