import { deepEqual, equal } from "node:assert/strict";
import { packMessage } from "../../../../../server/formats/message_pack.ts";
import { until } from "../../../../cluster/cluster_life.ts";
import { previousRelease, sourceOf } from "../../../../compat/old_tests/history.ts";
import { ServerProcess } from "../../../../support/server_process.ts";

interface Batch {
  readonly name: string;
  readonly operations: readonly object[];
  readonly isPacked?: boolean;
}

interface Result {
  readonly status: number;
  readonly value?: unknown;
}

const add = (key: string): object => ({ op: "add", key, value: 1 });
const large = (key: string, length = 3_000): object => ({
  op: "set",
  value: '"{,'.repeat(length / 3),
  key,
});
const small = ["--value-size-max", "2KiB"];

async function send(url: string, { name, operations, isPacked }: Batch): Promise<Result[]> {
  const response = await fetch(`${url}/v1/batch`, {
    method: "POST",
    headers: {
      "content-type": isPacked ? "application/msgpack" : "application/json",
      "accept": "application/json",
      "idempotency-key": name,
      "ankylo-timeout": "1m",
    },
    body: isPacked ? packMessage({ operations }) : JSON.stringify({ operations }),
  });
  const body = await response.json();
  return body.results ?? [body];
}

/** Starts one node after the other on the same directory. */
async function withRestarts(
  test: (start: (flags: readonly string[], source?: string) => Promise<string>) => Promise<void>,
): Promise<void> {
  const dataDirectory = Deno.makeTempDirSync({ prefix: "ankylo_batches_" });
  let server: ServerProcess | undefined;
  try {
    await test(async (flags, sourceDirectory) => {
      await server?.stop();
      server = await ServerProcess.start({
        dataDirectory,
        sourceDirectory,
        arguments: ["--log-segment-size", "32MiB", "--shards", "2", ...flags],
      });
      return server.url;
    });
  } finally {
    await server?.kill();
    Deno.removeSync(dataDirectory, { recursive: true });
  }
}

/** Sends the batches again, and checks that each operation that had succeeded has the same result. */
async function checkRetries(
  url: string,
  { batches, before }: { readonly batches: readonly Batch[]; readonly before: Result[][] },
): Promise<Result[][]> {
  const after: Result[][] = [];
  for (const [at, batch] of batches.entries()) {
    const results = await send(url, batch);
    const hadSucceeded = (_: Result, position: number): boolean =>
      before[at][position].status === 200 && results[position].status !== 400;
    deepEqual(results.filter(hadSucceeded), before[at].filter(hadSucceeded), batch.name);
    after.push(results);
  }
  return after;
}

function batchesWithRefusals(): Batch[] {
  return [
    { name: "middle", operations: [add("a"), large("b"), add("c")] },
    { name: "first", operations: [large("d"), add("e"), add("f"), add("e")] },
    { name: "one key", operations: [add("g"), large("h"), add("g"), add("g")] },
    { name: "jobs", operations: [large("i"), { op: "enqueue", queue: "q", value: 1 }, add("j")] },
    {
      name: "job IDs",
      operations: [
        { op: "enqueue", queue: "q/", value: 1 },
        { op: "enqueue", queue: "q", value: "x".repeat(3_000), jobId: "large" },
        { op: "enqueue", queue: "q", value: 2 },
      ],
    },
    {
      name: "base64",
      operations: [{ op: "add", keyBase64: "/w==", value: 1 }, large("v"), add("w")],
    },
    { name: "blocks", operations: [large("k"), ...Array.from({ length: 300 }, () => add("l"))] },
  ];
}

// Guarantee: REQ-2
Deno.test("a retried batch runs only the operations that a raised limit lets pass", () =>
  withRestarts(async (start) => {
    const batches = [
      ...batchesWithRefusals(),
      // The parser skips so large an operation.
      { name: "same key", operations: [large("z"), { op: "touch", key: "z", ttl: "1h" }] },
      { name: "skipped", operations: [large("m", 9_000_000), add("n")] },
      { name: "packed", operations: [large("o", 9_000_000), add("p")], isPacked: true },
    ];
    let url = await start(small);
    const before: Result[][] = [];
    for (const batch of batches) before.push(await send(url, batch));
    for (const results of before) equal(results.filter(({ status }) => status !== 200).length, 1);
    const reused = { name: "first", operations: [large("d"), add("e"), add("x"), add("y")] };
    equal((await send(url, reused))[0].status, 422);

    url = await start(["--value-size-max", "16MiB"]);
    const after = await checkRetries(url, { batches, before });
    deepEqual(after.flat().filter(({ status }) => status !== 200), []);
    for (const key of "bdhikmoxz") {
      const response = await fetch(`${url}/v1/kv/${key}`, { method: "HEAD" });
      equal(response.status, key === "x" ? 404 : 200, key);
    }
  }));

async function sendAll(url: string, batches: readonly Batch[]): Promise<Result[][]> {
  const all: Result[][] = [];
  for (const batch of batches) all.push(await send(url, batch));
  for (const results of all) equal(results.at(-1)?.status, 200);
  return all;
}

async function finalize(url: string): Promise<void> {
  await (await fetch(`${url}/v1/admin/upgrade/finalize`, { method: "POST" })).bytes();
  await until("version 20", async () => {
    const { state } = await (await fetch(`${url}/v1/admin/upgrade`)).json();
    return state === "finalized";
  });
}

const release = previousRelease();
const withOldRelease = { ignore: release?.version !== "0.6.0" };
const pinned = ["--peer-protocol", "19"];

// Guarantee: REQ-2
Deno.test(
  "a batch that release 0.6.0 recorded keeps its results after the upgrade",
  withOldRelease,
  () =>
    withRestarts(async (start) => {
      // Release 0.6.0 accepts these, and so counts them.
      const lenient = [
        { op: "set", key: "r", value: 1, ttl: 600 },
        { op: "enqueue", queue: "q", value: 1, backoff: [1, "2s"] },
        { op: "merge", key: "r", value: [1] },
        { op: "set", key: "r", valueBase64: "ew==", contentType: "application/json" },
      ];
      const batches = [
        ...batchesWithRefusals(),
        { name: "lenient", operations: [...lenient, add("s"), add("s")] },
        { name: "mixed", operations: [large("t"), ...lenient, { op: "none" }, add("u"), add("u")] },
      ];
      const before = await sendAll(await start(small, release && sourceOf(release)), batches);
      await checkRetries(await start([...small, ...pinned]), { batches, before });
      const url = await start([...small, "--http-workers-always", "--http-workers", "1"]);
      await finalize(url);
      await checkRetries(url, { batches, before });
    }),
);

// Guarantee: REQ-2
Deno.test(
  "a batch of release 0.6.0 keeps its results if the upgrade raises the default limit",
  withOldRelease,
  () =>
    withRestarts(async (start) => {
      const batches = [
        { name: "middle", operations: [add("a"), large("b", 1_200_000), add("c"), add("c")] },
        { name: "first", operations: [large("d", 1_200_000), add("e")] },
      ];
      const before = await sendAll(await start([], release && sourceOf(release)), batches);
      const url = await start(["--value-size-max", "2MiB"]);
      await finalize(url);
      const after = await checkRetries(url, { batches, before });
      deepEqual(after.flat().filter(({ status }) => status !== 200), []);
    }),
);

// Guarantee: REQ-2
Deno.test(
  "a batch of release 0.6.0 keeps its results if the upgrade changes a limit that was set",
  withOldRelease,
  () =>
    withRestarts(async (start) => {
      // The job's value is the smaller one, but its ID counts towards the limit.
      const job = { op: "enqueue", queue: "r", value: "x".repeat(1_990), jobId: "j".repeat(100) };
      const raised = [...batchesWithRefusals(), {
        name: "job",
        operations: [job, large("y", 2_001)],
      }];
      const lowered = [
        { name: "lower", operations: [add("m"), large("n", 1_500), large("o"), add("p")] },
        { name: "lower first", operations: [large("r"), large("s", 1_500), add("t")] },
      ];
      const sharedKey = { name: "shared", operations: [large("u"), add("u")] };
      const batches = [...raised, ...lowered, sharedKey];
      const before = await sendAll(await start(small, release && sourceOf(release)), batches);

      let url = await start(["--value-size-max", "1KiB", ...pinned]);
      for (const [at, batch] of lowered.entries()) {
        deepEqual((await send(url, batch)).at(-1), before[raised.length + at].at(-1));
      }
      url = await start(["--http-workers-always", "--http-workers", "1"]);
      await finalize(url);
      const after = await checkRetries(url, { batches: raised, before });
      deepEqual(after.flat().filter(({ status }) => status !== 200), []);
      // Its one record could be that of either operation.
      deepEqual((await send(url, sharedKey)).map(({ status }) => status), [504, 504]);
      for (const batch of batches) await send(url, batch);
      const counts = { a: 1, c: 1, e: 2, f: 1, g: 3, j: 1, l: 300, m: 1, p: 1, t: 1, u: 1, w: 1 };
      for (const [key, count] of Object.entries(counts)) {
        equal(await (await fetch(`${url}/v1/kv/${key}`)).json(), count, key);
      }
    }),
);

// Guarantee: REQ-2
Deno.test(
  "a batch keeps its results after a pinned rollback to release 0.6.0",
  withOldRelease,
  () =>
    withRestarts(async (start) => {
      const batches = batchesWithRefusals().filter(({ name }) => name !== "job IDs");
      const before = await sendAll(await start([...small, ...pinned]), batches);
      await checkRetries(await start(small, release && sourceOf(release)), { batches, before });
    }),
);

// Guarantee: REQ-2
Deno.test("at version 19, a retry applies nothing twice after a limit is raised", () =>
  withRestarts(async (start) => {
    const batches = batchesWithRefusals();
    await sendAll(await start([...small, ...pinned]), batches);
    const url = await start(pinned);
    for (const batch of batches) await send(url, batch);
    const counts = { a: 1, c: 1, e: 2, f: 1, g: 3, j: 1, l: 300, w: 1 };
    for (const [key, count] of Object.entries(counts)) {
      equal(await (await fetch(`${url}/v1/kv/${key}`)).json(), count, key);
    }
  }));
