/**
 * A log with the commands of an old peer protocol replays with the results that its writer gave. New writes then follow
 * the current rules.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { untilHolds } from "../cluster/cluster_life.ts";
import { callerOf } from "./features.ts";
import { withServer, withUnpacked } from "./saved_files.ts";
import { exchange, type KeptOldForms, type SavedExchange } from "./write_old_forms.ts";

const fixtures = new URL("old_forms/", import.meta.url);

/** Leaves out the fields that depend on the time of a read. */
function resultOf({ line, status, text }: SavedExchange): object {
  const { versions, entries, rules } = JSON.parse(text);
  const retained = rules?.map((
    { prefix, versions }: Record<string, unknown>,
  ) => [prefix, versions]);
  return { line, status, versions, entries, retained };
}

async function checkReplay(url: string, { reads, writes }: KeptOldForms): Promise<void> {
  const retries = writes.filter(({ headers }) => headers?.["idempotency-key"]);
  ok(retries.length > 0 && reads.length > 0);
  for (const write of retries) {
    deepEqual(JSON.parse((await exchange(url, write)).text), JSON.parse(write.text));
  }
  for (const read of reads) deepEqual(resultOf(await exchange(url, read)), resultOf(read));
}

async function checkNewWrites(url: string): Promise<void> {
  const call = callerOf(url, "");
  const mutations = [0.1, 0.2].map((value) => ({ op: "add", key: "new", value }));
  for (const mutation of mutations) await call("POST txn", { mutations: [mutation] });
  equal(await call("GET kv/new"), 0.3);

  const keysOf = async (query: string): Promise<unknown[]> =>
    (await call(`GET kv?${query}`)).entries.map(({ key }) => key);
  deepEqual(await keysOf("prefix=user/&where=id=8"), ["user/bom"]);
  deepEqual(await keysOf("prefix=user/&where=id=1234567890123456789"), ["user/first"]);
  deepEqual(await keysOf("prefix=post/&where=tags.0=a"), ["post/array"]);
  // An old index is rebuilt in the background.
  const duplicates = {
    user: [{ id: 7 }, { id: 8 }, { id: 9 }],
    post: [{ tags: ["a"] }, { tags: ["c"] }],
  };
  for (const [prefix, values] of Object.entries(duplicates)) {
    for (const value of values) {
      await untilHolds(async () => {
        const { code } = await call(`PUT kv/${prefix}/new`, value);
        await call(`DELETE kv/${prefix}/new`);
        equal(code, "not_unique", JSON.stringify(value));
      });
    }
  }
}

async function checkJobs(url: string, pass: (ms: number) => void): Promise<void> {
  const call = callerOf(url, "");
  const run = async (queue: string, tries: number): Promise<void> => {
    const job = await call(`POST queue/${queue}/take?wait=30s`);
    deepEqual([job.value, job.tries], [queue, tries]);
    equal((await call(`DELETE queue/${queue}/${job.id}`)).deleted, true);
  };
  for (const queue of ["delayed", "running", "done", "dead"]) {
    equal(await call(`POST queue/${queue}/take`), undefined, queue);
  }
  await run("waiting", 1);
  await run("retried", 2);
  await call("POST queues/dead/redrive", {});
  await run("dead", 1);
  pass(2 * 86_400_000);
  await run("delayed", 1);
  await run("running", 2);
}

for (const { name } of Deno.readDirSync(fixtures)) {
  // Guarantee: DUR-7
  Deno.test(`the log of ${name} replays with its results, and new writes follow the current rules`, () =>
    withUnpacked<KeptOldForms>(
      new URL(name, fixtures),
      (kept) =>
        withServer(`${kept.folder}/data`, kept, async ({ url }) => {
          await checkReplay(url, kept);
          await checkNewWrites(url);
          await checkJobs(url, (ms) => kept.clock.pass(ms * 1_000));
        }),
    ));
}
