/**
 * Writes what release 0.6.0 (protocol 19) added to stored data, and checks that it still works on a later release.
 *
 * The writing half runs in the tree of 0.6.0. Never change what it writes: the check expects that of stored fixtures.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { until } from "../cluster/cluster_life.ts";
import type { Json } from "../conformance/caller.ts";
import { callerOf } from "./features.ts";

/** One set, as its writer saw it. */
export interface Protocol19Set {
  readonly prefix: string;
  /** The response to a batch with an idempotency key. */
  readonly batch: Json;
  /** The name that a job, a copy and a receipt share. */
  readonly itemId: string;
}

const spread: readonly number[] = [0, 1, 2, 3, 4, 5];

/** Writes one set under a prefix that ends with "/". */
export async function writeProtocol19(url: string, prefix: string): Promise<Protocol19Set> {
  const call = callerOf(url, prefix);
  const batch = await sendBatch(url, prefix);
  equal(batch.results.filter(({ status }: Json) => status >= 400).length, 1);
  const operations = spread.map((at) => ({ op: "set", key: `${prefix}batched/${at}`, value: at }));
  equal((await call("POST batch", { operations })).detail, undefined);

  const { id: itemId } = await call("POST queue/~role/job", { n: 1 });
  for (const role of ["copy", "receipt"]) {
    const response = await fetch(`${url}/v1/kv/${prefix}role/${role}/${itemId}`, {
      method: "PUT",
      headers: { "content-type": "application/json", prefer: `item-role=${role}` },
      body: '{"n":1}',
    });
    ok(response.ok, await response.text());
  }
  const mutations = ["job", "copy", "receipt"]
    .map((role) => ({ op: "merge", key: `${prefix}role/${role}/${itemId}`, value: { role } }));
  equal((await call("POST txn", { mutations })).detail, undefined);

  equal((await call("PUT admin/indexes?prefix=~rank/&fields=.", { unique: true })).code, undefined);
  await until(
    "the index",
    async () => (await call("GET admin/indexes")).indexes.every(({ state }) => state === "ready"),
  );
  for (const at of spread) await call(`PUT kv/~rank/${at}`, at);
  const raise = (condition: string) =>
    call("POST txn", {
      checks: [{ key: `${prefix}rank/1`, where: [condition] }],
      mutations: [{ op: "add", key: `${prefix}rank/0`, value: 10 }],
    });
  equal((await raise(".=1")).detail, undefined);
  ok((await raise(".>1")).code);

  // With several shards, each part fails, and has the positions of its mutations.
  for (const at of spread) await call(`PUT kv/~word/${at}`, "text");
  const failing = spread.map((at) => ({ op: "add", key: `${prefix}word/${at}`, value: 1 }));
  ok((await call("POST txn", { mutations: failing })).code);
  return { prefix, batch, itemId };
}

/** Reads a set, repeats its batch unless a restore has discarded the record, and runs its jobs. */
export async function checkProtocol19(
  url: string,
  { prefix, batch, itemId }: Protocol19Set,
  { isRestored }: { readonly isRestored: boolean },
): Promise<void> {
  const call = callerOf(url, prefix);
  const valuesOf = async (query: string): Promise<unknown[]> =>
    (await call(`GET kv?prefix=~${query}`)).entries.map(({ value }) => value);
  if (!isRestored) deepEqual(await sendBatch(url, prefix), batch);
  deepEqual(await valuesOf("counted/"), spread.map(() => 0.3));
  deepEqual(await valuesOf("batched/"), spread);
  deepEqual(await valuesOf("word/"), spread.map(() => "text"));

  deepEqual(await valuesOf("rank/&order=-.&where=.>3"), [10, 5, 4]);
  equal((await call("PUT kv/~rank/new", 10)).code, "not_unique");
  equal((await call("PUT kv/~rank/new", 0)).code, undefined);

  const { queues }: Json = await call("GET queues?prefix=~role/");
  deepEqual(queues.map(({ name }: Json) => name), [`${prefix}role/job`]);
  for (const role of ["job", "copy"]) {
    deepEqual((await call(`POST queue/~role/${role}/take?wait=30s`)).value, { n: 1, role });
  }
  equal(await call("POST queue/~role/receipt/take"), undefined);
  deepEqual(await call(`GET kv/~role/receipt/${itemId}`), { n: 1, role: "receipt" });
}

async function sendBatch(url: string, prefix: string): Promise<Json> {
  const keys = spread.map((at) => `${prefix}counted/${at}`);
  const operations = [
    ...keys.flatMap((key) => [0.1, 0.2].map((value) => ({ op: "add", key, value }))),
    { op: "get", key: keys[0] },
    { op: "set", key: keys[1], value: 0, ifNoneMatch: "*" },
  ];
  const response = await fetch(`${url}/v1/batch`, {
    method: "POST",
    headers: { "content-type": "application/json", "idempotency-key": `${prefix}batch` },
    body: JSON.stringify({ operations }),
  });
  return await response.json();
}
