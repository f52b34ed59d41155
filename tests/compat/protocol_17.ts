/**
 * Writes the entries that protocol 17 added, and checks that each still works on a later release.
 *
 * The writing half runs in the tree of 0.4.0. Never change what it writes: the check expects that of stored fixtures.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import type { Server } from "../../server/mod.ts";
import type { Json } from "../conformance/caller.ts";
import { Gateway, prefix as spanOf } from "../server/api/etcd/gateway_client.ts";
import { callerOf } from "./features.ts";

/** One set, as its writer saw it. */
export interface Protocol17Set {
  readonly prefix: string;
  /** The documents that were patched with a TTL. */
  readonly documents: readonly Json[];
  /** The delivery of the job that is to run once more. */
  readonly runningItemId: string;
  /** The retry scope and the result of a write with an idempotency key. */
  readonly scope: string;
  readonly result: Json;
}

type Ports = Pick<Server, "url" | "etcdUrl">;

const bulkJobCount = 20;
const winnerCount = 8;
/** More keys than an ordinary cross-shard transaction can lock. */
const bulkKeyCount = 13_000;

/** Writes one set under a prefix that ends with "/". */
export async function writeProtocol17(server: Ports, prefix: string): Promise<Protocol17Set> {
  const call = callerOf(server.url, prefix);
  const commit = async (...mutations: object[]): Promise<void> =>
    equal((await call("POST txn", { mutations })).detail, undefined);
  await call("PUT kv/~timed/patched", { n: 1 });
  const steps = [{ op: "replace", path: "/n", value: 2 }];
  await commit(
    { op: "patch", key: `${prefix}timed/patched`, value: steps, ttl: "30d" },
    { op: "merge", key: `${prefix}timed/merged`, value: { n: 3 }, upsert: true, ttl: "40d" },
  );
  const documents = (await call("GET kv?prefix=~timed/")).entries;
  equal(documents.filter(({ expiresAt }) => expiresAt).length, 2);

  const replace = async (value: string): Promise<unknown> =>
    (await call("POST queue/~rerun?job_id=a&replace", value)).outcome;
  deepEqual([await replace("first"), await replace("second")], ["added", "replaced"]);
  const runningItemId = (await call("POST queue/~rerun/take?for=1d&wait=30s")).id;
  equal(await replace("third"), "rerun");
  const queue = `${prefix}bulk`;
  await commit(...numbers(bulkJobCount).map((value) => ({ op: "enqueue", queue, value })));

  // Transactions that conflict are retried with compare checks.
  const etcd = new Gateway(String(server.etcdUrl));
  const key = `${prefix}contended`;
  const compare = [{ key, target: "VERSION", result: "LESS", version: winnerCount }];
  const success = [{ request_put: { key, value: "v" } }];
  await Promise.all(numbers(2 * winnerCount).map(() => etcd.call("kv/txn", { compare, success })));

  const { scope } = await addOnce(server, { prefix });
  const { result } = await addOnce(server, { prefix, scope });
  ok(result.versionstamp, result.detail);
  return { prefix, documents, runningItemId, scope, result };
}

/** Adds many keys to a set, and deletes them at one revision. */
export async function writeBulkDeletion(server: Ports, prefix: string): Promise<void> {
  for (const round of numbers(bulkKeyCount / 1_000)) {
    const mutations = numbers(1_000)
      .map((at) => ({ op: "set", key: `${prefix}gone/${round}/${at}`, value: "" }));
    equal((await callerOf(server.url, "")("POST txn", { mutations })).detail, undefined);
  }
  const etcd = new Gateway(String(server.etcdUrl));
  equal((await etcd.call("kv/deleterange", spanOf(`${prefix}gone/`))).deleted, `${bulkKeyCount}`);
}

/** Reads a set, and runs its jobs. */
export async function checkProtocol17(server: Ports, set: Protocol17Set): Promise<void> {
  const call = callerOf(server.url, set.prefix);
  const fieldsOf = ({ key, value, expiresAt }: Json) => [key, value, expiresAt];
  const { entries } = await call("GET kv?prefix=~timed/");
  deepEqual(entries.map(fieldsOf), set.documents.map(fieldsOf));
  deepEqual((await call("GET kv?prefix=~gone/")).entries, []);
  const [, version] = await new Gateway(String(server.etcdUrl)).counters(`${set.prefix}contended`);
  equal(version, winnerCount);

  const { state, rerun } = await call("GET queues/~rerun/jobs/a");
  deepEqual([state, rerun], ["running", true]);
  equal((await call(`DELETE queue/~rerun/${set.runningItemId}`)).deleted, true);
  equal((await call("POST queue/~rerun/take?wait=30s")).value, "third");
  const { items }: Json = await call(`POST queue/~bulk/take?limit=${2 * bulkJobCount}`);
  deepEqual(items.map(({ value }: Json) => value), numbers(bulkJobCount));
}

/** Repeats the write of a set. It gets its recorded result, or a refusal from a restored directory, which has none. */
export async function checkRetry(
  server: Ports,
  set: Protocol17Set,
  { isRestored }: { readonly isRestored: boolean },
): Promise<void> {
  const { result } = await addOnce(server, set);
  if (isRestored) equal(result.code, "retry_scope_changed");
  else equal(result.versionstamp, set.result.versionstamp, result.detail);
  equal(await callerOf(server.url, set.prefix)("GET kv/~once"), 1);
}

/** Returns the ID that a node gives a token. */
export async function tokenIdOf(url: string, secret: string): Promise<string> {
  const headers = { authorization: `Bearer ${secret}` };
  const token = await (await fetch(`${url}/v1/token`, { headers })).json();
  ok(token.id, JSON.stringify(token));
  return token.id;
}

async function addOnce(
  { url }: Ports,
  { prefix, scope }: { readonly prefix: string; readonly scope?: string },
): Promise<Pick<Protocol17Set, "scope" | "result">> {
  const response = await fetch(`${url}/v1/txn`, {
    method: "POST",
    headers: {
      "content-type": "application/json",
      "idempotency-key": `${prefix}once`,
      ...scope ? { "ankylo-retry-scope": scope } : { prefer: "retry-scope" },
    },
    body: JSON.stringify({ mutations: [{ op: "add", key: `${prefix}once`, value: 1 }] }),
  });
  return { scope: response.headers.get("ankylo-retry-scope") ?? "", result: await response.json() };
}

function numbers(count: number): number[] {
  return Array.from({ length: count }, (_, at) => at);
}
