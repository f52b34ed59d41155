import { deepEqual, equal } from "node:assert/strict";
import { type Command, ShardError } from "../../../../../server/node/mod.ts";
import { type Harness, harness } from "../../../../support/server/harness.ts";
import {
  add,
  depth,
  json,
  settled,
  take,
  takeAll,
  type Taken,
} from "../../../../support/server/queue_client.ts";

/** Returns each acknowledgement's `deleted` or error code, and the values that were taken. */
async function exchange(h: Harness, query: string): Promise<unknown[][]> {
  const { acks, items } = await json(h, `POST /v1/queue/jobs/take?${query}`);
  return [
    acks.map(({ deleted, code }: Record<string, unknown>) => deleted ?? code),
    items.map(({ value }: Taken) => value),
  ];
}

/** Makes the commands that delete a key fail. */
function refuse(h: Harness, id: string, code: ShardError["code"]): void {
  const run = h.database.run.bind(h.database);
  h.database.run = (command: Command, options) =>
    command.kind === "transaction" && command.mutations[0].key === `jobs/${id}`
      ? Promise.reject(new ShardError(code, "Refused"))
      : run(command, options);
}

Deno.test("a take acknowledges jobs, and reports each delivery that had ended", async () => {
  const h = harness();
  for (const value of "abcd") await add(h, value);
  const [a, b, c, d] = (await takeAll(h)).map(({ id }) => id);
  await add(h, "e");
  deepEqual(await exchange(h, `ack=${a},${b}`), [[true, true], ["e"]]);
  deepEqual(await exchange(h, `ack=${c}&ack=${a},${d}&limit=5`), [[true, false, true], []]);
  // The item and the record of the running job.
  equal((await json(h, "GET /v1/kv?count_only")).count, 2);
});

Deno.test("a take with an invalid ack changes nothing", async () => {
  const h = harness();
  await add(h, "a");
  const [{ id, jobId }] = await takeAll(h);
  const waiting = await add(h, "b");
  const many = Array.from({ length: 100 }, (_, at) => `${id.slice(0, 17)}${10_000_000 + at}-01`);
  for (const other of ["", "x", id, jobId, waiting, `other/${id}`, many]) {
    const response = await h.send("POST", `/v1/queue/jobs/take?ack=${id},${other}`);
    deepEqual([response.status, (await response.json()).parameter], [400, "ack"]);
  }
  deepEqual(await depth(h), [1, 0, 1, 0]);
});

Deno.test("a take does not redeliver the expired job that it acknowledges", async () => {
  const h = harness();
  await add(h, "a");
  const item = await take(h, "?for=1s");
  h.clock.advance(2_000);
  const run = h.database.run.bind(h.database);
  h.database.run = async (command, options) => {
    if (!("isMove" in command)) await settled();
    return await run(command, options);
  };
  deepEqual(await exchange(h, `ack=${item?.id}`), [[true], []]);
});

Deno.test("a long poll acknowledges before it waits, and keeps the further run of a replaced job", async () => {
  const h = harness();
  await add(h, "a");
  const polling = exchange(h, `ack=${(await take(h))?.id}&wait=1m`);
  await settled();
  deepEqual(await depth(h), [0, 0, 0, 0]);
  await add(h, "old", "?job_id=j");
  deepEqual(await polling, [[true], ["old"]]);
  const id = await add(h, "new", "?job_id=j&replace");
  deepEqual(await exchange(h, `ack=${id}&wait=1m`), [[true], ["new"]]);
});

Deno.test("a failed acknowledgement strands no job, and a refused take hides no acknowledgement", async () => {
  const h = harness();
  for (const value of "abc") await add(h, value);
  const [a, b, c] = (await takeAll(h)).map(({ id }) => id);
  await add(h, "d");
  refuse(h, a, "no_leader");
  deepEqual(await exchange(h, `ack=${a}&wait=1m`), [["no_leader"], []]);
  deepEqual(await exchange(h, `ack=${a}`), [["no_leader"], ["d"]]);
  const next = await add(h, "e");
  refuse(h, next, "no_leader");
  deepEqual(await exchange(h, `ack=${b}`), [[true], []]);
  equal((await h.send("POST", `/v1/queue/jobs/take?ack=${a}`)).status, 503);
  // Only a retry can release the jobs of such a take.
  refuse(h, next, "outcome_unknown");
  equal((await h.send("POST", `/v1/queue/jobs/take?ack=${c}`)).status, 504);
});

Deno.test("a job costs no attempt if the client leaves during a take that acknowledges", async () => {
  const h = harness();
  for (const value of "ab") await add(h, value, "?attempts=1");
  const first = await take(h);
  const client = new AbortController();
  const run = h.database.run.bind(h.database);
  h.database.run = (command, options) => {
    client.abort();
    return run(command, options);
  };
  await h.send("POST", `/v1/queue/jobs/take?ack=${first?.id}`, { signal: client.signal });
  deepEqual(await depth(h), [1, 0, 0, 0]);
  equal((await take(h))?.tries, 1);
});
