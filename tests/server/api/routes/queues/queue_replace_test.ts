/**
 * Replacements and conditional cancellations that race with workers, and their retries.
 *
 * @module
 */
import { deepEqual, equal } from "node:assert/strict";
import { type Harness, harness } from "../../../../support/server/harness.ts";
import { add, depth, end, json, take } from "../../../../support/server/queue_client.ts";

const enqueue = { op: "enqueue", queue: "jobs", jobId: "a", value: "new", replace: true };
const cancel = { op: "cancel", queue: "jobs", jobId: "a", state: "waiting" };
const key = "the-request";

function replace(h: Harness): Promise<string> {
  return add(h, "new", "?job_id=a&replace");
}

/** Runs something between the plan of the next write and its commit. */
function beforeNextWrite({ database }: Harness, action: () => Promise<unknown>): void {
  const { run, batch } = database;
  for (const [name, method] of Object.entries({ run, batch })) {
    Object.assign(database, {
      async [name](...given: unknown[]): Promise<unknown> {
        Object.assign(database, { run, batch });
        await action();
        return Reflect.apply(method, database, given);
      },
    });
  }
}

async function codeOf(h: Harness, line: string, body?: object): Promise<string> {
  const [method, path] = line.split(" ");
  const headers = { "content-type": "application/json", "idempotency-key": key };
  return (await (await h.send(method, path, { body: JSON.stringify(body), headers })).json()).code;
}

const deleting = (h: Harness, ids: readonly string[]): Promise<unknown> =>
  json(h, "POST /v1/batch", {
    key,
    body: { operations: ids.map((id) => ({ op: "delete", key: `jobs/${id}` })) },
  });

const endings: Record<string, (h: Harness, id: string) => Promise<unknown>> = {
  "an acknowledgement": (h, id) => json(h, `DELETE /v1/queue/jobs/${id}`, { key }),
  "a batch": (h, id) => deleting(h, [id]),
  "a batch that acknowledges twice": (h, id) => deleting(h, [id, id]),
  "a transaction": (h, id) =>
    json(h, "POST /v1/txn", { key, body: { mutations: [{ op: "ack", queue: "jobs", id }] } }),
  "a last failure": (h, id) =>
    json(h, "POST /v1/queues/jobs/release", { key, body: { id, dead: true } }),
  "an extension": async (h, id) => end(h, (await json(h, `PUT /v1/queue/jobs/${id}`, { key })).id),
};

for (const [name, finish] of Object.entries(endings)) {
  // Guarantee: QUE-7
  Deno.test(`a job that is replaced before or during ${name} runs once more`, async () => {
    for (const isRacing of [false, true]) {
      const h = harness();
      await add(h, "old", "?job_id=a&attempts=1");
      const { id = "" } = await take(h) ?? {};
      if (isRacing) beforeNextWrite(h, () => replace(h));
      else await replace(h);
      await finish(h, id);
      await finish(h, id);
      const again = await take(h);
      deepEqual([again?.value, again?.tries, again?.jobId], ["new", 1, "a"]);
      await end(h, again?.id);
      equal((await json(h, "GET /v1/kv?prefix=&count_only")).count, 0);
    }
  });
}

Deno.test("a shared acknowledgement keeps the job that is to run once more", async () => {
  const h = harness();
  await add(h, "old", "?job_id=a");
  await add(h, "other");
  const taken = [await take(h), await take(h)];
  await replace(h);
  await deleting(h, taken.map((one) => one?.id ?? ""));
  deepEqual(await depth(h), [1, 0, 0, 0]);
});

Deno.test("the replacements of a batch apply in order, and once", async () => {
  const h = harness();
  const body = {
    operations: [{ ...enqueue, value: "old" }, enqueue, { ...enqueue, jobId: undefined }],
  };
  for (const expected of ["new", undefined]) {
    const { results } = await json(h, "POST /v1/batch", { body, key });
    deepEqual(
      [results[0].outcome, results[1].outcome, results[2].status],
      ["added", "replaced", 400],
    );
    const taken = await take(h);
    equal(taken?.value, expected);
    if (taken) await end(h, taken.id);
  }
});

for (const line of ["POST /v1/txn", "DELETE /v1/queues/jobs/jobs/a?state=waiting"]) {
  // Guarantee: QUE-8
  Deno.test(`${line} spares a job that is taken meanwhile, and so does its retry`, async () => {
    const h = harness();
    const body = line.startsWith("POST") ? { mutations: [cancel] } : undefined;
    await add(h, "old", "?job_id=a");
    let id: string | undefined;
    beforeNextWrite(h, async () => id = (await take(h))?.id);
    equal(await codeOf(h, line, body), "job_not_waiting");
    await json(h, "POST /v1/queues/jobs/release", { body: { id, interrupted: true } });
    equal(await codeOf(h, line, body), "job_not_waiting");
    deepEqual(await depth(h), [1, 0, 0, 0]);
  });
}

Deno.test("a batch that reads the item after acknowledging it keeps the further run", async () => {
  const h = harness();
  await add(h, "old", "?job_id=a");
  const item = `jobs/${(await take(h))?.id}`;
  await replace(h);
  const operations = [{ op: "delete", key: item }, { op: "get", key: item }];
  const { results } = await json(h, "POST /v1/batch", { body: { operations } });
  deepEqual([results[0].deleted, results[1].status, (await take(h))?.value], [true, 404, "new"]);
});
