/**
 * Long work over HTTP.
 *
 * @module
 */
import { deepEqual, equal } from "node:assert/strict";
import type { NodeView } from "../../../../../server/requests/context/context.ts";
import { harness, idleNode, problem } from "../../../../support/server/harness.ts";

/** Of the first job: numbers begin with the clock's seconds. */
const first = 1_790_000_001;
const idOf = (place: number) => `node1-${first + place - 1}`;

Deno.test("a request that is repeated with its idempotency key starts no second job", async () => {
  let runCount = 0;
  const h = harness({}, idleNode({ check: () => Promise.resolve({ runCount: ++runCount }) }));
  const start = async (key: string) =>
    await (await h.send("POST", "/v1/admin/check", { headers: { "idempotency-key": key } })).json();
  const { id } = await start("one");
  const repeated = await start("one");
  deepEqual([repeated.id, repeated.state, runCount], [id, "done", 1]);
  deepEqual([(await start("two")).id, runCount], [idOf(2), 2]);
});

Deno.test("an idempotency key starts a new job ten minutes after its first use", async () => {
  let runCount = 0;
  const h = harness({}, idleNode({ check: () => Promise.resolve({ runCount: ++runCount }) }));
  const ids = [];
  for (const pauseMs of [0, 599_000, 2_000, 599_000, 86_400_000]) {
    h.clock.advance(pauseMs);
    const headers = { "idempotency-key": "nightly" };
    ids.push((await (await h.send("POST", "/v1/admin/check", { headers })).json()).id);
  }
  deepEqual([ids, runCount], [[1, 1, 2, 2, 3].map(idOf), 3]);
});

Deno.test("a check is a job that can be followed to its end", async () => {
  const work = Promise.withResolvers<object>();
  const check: NodeView["check"] = (onProgress) => {
    onProgress?.({ checkedBytes: 1, totalBytes: 2 });
    return work.promise;
  };
  const h = harness({}, idleNode({ check }));
  const started = await h.send("POST", "/v1/admin/check");
  equal(started.status, 202);
  const location = started.headers.get("location") ?? "";
  equal(location, `/v1/admin/jobs/${idOf(1)}`);
  equal((await started.json()).state, "running");
  equal((await (await h.send("POST", "/v1/admin/check")).json()).id, idOf(1), "one at a time");
  work.resolve({ filesRead: 2 });
  await work.promise;
  const done = await (await h.send("GET", location)).json();
  deepEqual([done.state, done.result, done.reason], ["done", { filesRead: 2 }, null]);
  deepEqual(done.progress, { doneBytes: 1, totalBytes: 2 });
  await problem(await h.send("GET", `/v1/admin/jobs/${idOf(2)}`), 404, "not_found");
  equal((await (await h.send("POST", "/v1/admin/check")).json()).id, idOf(2));
});

Deno.test("listJobs has running jobs first, then the newest, and no results", async () => {
  const h = harness(
    {},
    idleNode({
      vacuum: () => Promise.withResolvers<object>().promise,
      check: () => Promise.resolve({ filesRead: 2 }),
    }),
  );
  for (const kind of ["vacuum", "check", "check"]) {
    await (await h.send("POST", `/v1/admin/${kind}`)).text();
    h.clock.advance(1_000);
  }
  const { jobs } = await (await h.send("GET", "/v1/admin/jobs")).json();
  deepEqual(jobs.map(({ id, state, result }: Record<string, unknown>) => [id, state, result]), [
    [idOf(1), "running", null],
    [idOf(3), "done", null],
    [idOf(2), "done", null],
  ]);
});

Deno.test("a check that fails says why, and is logged", async () => {
  const check = () => Promise.reject(new Error("Cannot read block 7"));
  const h = harness({}, idleNode({ check }));
  const { id } = await (await h.send("POST", "/v1/admin/check")).json();
  const job = await (await h.send("GET", `/v1/admin/jobs/${id}`)).json();
  deepEqual([job.state, job.reason], ["failed", "Cannot read block 7"]);
  equal(h.lines[0].event, "job_failed");
});

Deno.test("the last 100 jobs are remembered, and running ones always", async () => {
  const h = harness({}, idleNode({ vacuum: () => Promise.withResolvers<object>().promise }));
  equal((await (await h.send("POST", "/v1/admin/vacuum")).json()).id, idOf(1));
  for (let count = 0; count < 101; count++) {
    await (await h.send("POST", "/v1/admin/check")).text();
  }
  equal((await (await h.send("GET", `/v1/admin/jobs/${idOf(1)}`)).json()).state, "running");
  await problem(await h.send("GET", `/v1/admin/jobs/${idOf(3)}`), 404, "not_found");
  equal((await h.send("GET", `/v1/admin/jobs/${idOf(4)}`)).status, 200);
});

Deno.test("a job's id says which node knows it, and never names the job of another run", async () => {
  const h = harness({ nodeName: "a-1.b" });
  equal((await (await h.send("POST", "/v1/admin/check")).json()).id, `a-1.b-${first}`);
  const lost = await problem(await h.send("GET", "/v1/admin/jobs/a-1.b-7"), 404, "not_found");
  equal(/do not survive a restart$/.test(String(lost.detail)), true);
  const gone = await problem(await h.send("GET", "/v1/admin/jobs/node9-7"), 404, "not_found");
  equal(/node9 is no longer available/.test(String(gone.detail)), true);
  await problem(await h.send("GET", "/v1/admin/jobs/7"), 404, "not_found");
});
