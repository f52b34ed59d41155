/**
 * Writes the etcd keys, etcd leases and job IDs of protocol 16, and checks that each still works on a later release.
 *
 * The writing half runs in the tree of 0.3.0. Never change what it writes: the check expects that of stored fixtures.
 *
 * @module
 */
import { deepEqual, equal, match, ok } from "node:assert/strict";
import type { Server } from "../../server/mod.ts";
import type { Json } from "../conformance/caller.ts";
import { Gateway, prefix as spanOf } from "../server/api/etcd/gateway_client.ts";
import { callerOf } from "./features.ts";

/** One set, as its writer saw it. */
export interface EtcdAndJobs {
  readonly prefix: string;
  /** The etcd keys with their revisions, versions and leases. */
  readonly kvs: readonly Json[];
  readonly compactedRevision: number;
  readonly leases: Readonly<Record<"chosen" | "generated" | "revoked", string>>;
  readonly generatedJobId: string;
  readonly runningItemId: string;
}

type Ports = Pick<Server, "url" | "etcdUrl">;

/** Writes one set under a prefix that ends with "/". */
export async function writeEtcdAndJobs(server: Ports, prefix: string): Promise<EtcdAndJobs> {
  const etcd = gatewayOf(server);
  const must = async (path: string, body: object): Promise<Json> => {
    const answer = await etcd.call(path, body);
    equal(answer.code, undefined, `${path}: ${answer.message}`);
    return answer;
  };
  const base = `${prefix}etcd/`;
  const compactedRevision = await etcd.put(`${base}counted`, "1");
  await must("kv/compaction", { revision: await etcd.put(`${base}counted`, "2") });
  await etcd.put(`${base}counted`, '{"n":3}');
  await etcd.put(`${base}binary\xff`, "\0\xfe");
  await etcd.put(`${base}recreated`);
  await must("kv/deleterange", { key: `${base}recreated` });
  await etcd.put(`${base}recreated`);

  const grant = async (ID?: string): Promise<string> =>
    (await must("lease/grant", { ID, TTL: 3_600 })).ID;
  // Unique to the set, and too large for a double.
  const chosen = await grant(String(2n ** 62n + BigInt(compactedRevision)));
  const leases = { chosen, generated: await grant(), revoked: await grant() };
  for (const [name, lease] of Object.entries(leases)) {
    const success = [0, 1, 2, 3].map((at) => ({
      request_put: { key: `${base}${name}/${at}`, value: name, lease },
    }));
    await must("kv/txn", { success });
  }
  await must("lease/revoke", { ID: leases.revoked });
  const { kvs } = await must("kv/range", spanOf(base));
  equal(kvs.length, 11);

  const call = callerOf(server.url, prefix);
  const enqueue = async (jobId: string, terms = ""): Promise<void> =>
    equal((await call(`POST queue/~named?job_id=${jobId}${terms}`, jobId)).added, true);
  const start = async (jobId: string): Promise<string> => {
    await enqueue(jobId);
    return (await call("POST queue/~named/take?for=1d&wait=30s")).id;
  };
  await call(`DELETE queue/~named/${await start("done")}`);
  await call("POST queues/~named/release", { id: await start("dead"), dead: true });
  const runningItemId = await start("running");
  await enqueue("ready");
  await enqueue("delayed", "&delay=1d");
  const generatedJobId = String((await call("POST queue/~unnamed", "unnamed")).jobId);
  return { prefix, kvs, compactedRevision, leases, generatedJobId, runningItemId };
}

/** Checks a set without writing. */
export async function readEtcdAndJobs(server: Ports, set: EtcdAndJobs): Promise<void> {
  const etcd = gatewayOf(server);
  const span = spanOf(`${set.prefix}etcd/`);
  deepEqual((await etcd.call("kv/range", span)).kvs, set.kvs);
  const old = await etcd.call("kv/range", { ...span, revision: set.compactedRevision });
  match(old.message, /compacted/);

  const call = callerOf(server.url, set.prefix);
  for (const jobId of ["ready", "delayed", "running", "dead"]) {
    const { state, value } = await call(`GET queues/~named/jobs/${jobId}`);
    deepEqual([state, value], [jobId, jobId]);
  }
  equal((await call("GET queues/~named/jobs/done")).status, 404);
  equal((await call(`GET queues/~unnamed/jobs/${set.generatedJobId}`)).value, "unnamed");
}

/** Checks that a former primary has the keys of a set, and shows them only to reads that accept stale data. */
export async function readFormerPrimary(server: Ports, set: EtcdAndJobs): Promise<void> {
  const etcd = gatewayOf(server);
  const span = spanOf(`${set.prefix}etcd/`);
  equal((await etcd.call("kv/range", span)).code, 14);
  deepEqual((await etcd.call("kv/range", { ...span, serializable: true })).kvs, set.kvs);
}

/** Reads a set, and then changes everything in it. */
export async function checkEtcdAndJobs(server: Ports, set: EtcdAndJobs): Promise<void> {
  await readEtcdAndJobs(server, set);
  await useEtcd(gatewayOf(server), set);

  const call = callerOf(server.url, set.prefix);
  const isAdded = async (jobId: string): Promise<unknown> =>
    (await call(`POST queue/~named?job_id=${jobId}`, "again")).added;
  for (const jobId of ["ready", "delayed", "running"]) equal(await isAdded(jobId), false, jobId);
  equal((await call("POST queue/~named/take")).jobId, "ready");
  equal((await call("POST queue/~unnamed/take")).jobId, set.generatedJobId);
  equal((await call(`DELETE queue/~named/${set.runningItemId}`)).deleted, true);
  await call("DELETE queues/~named/jobs/delayed");
  for (const jobId of ["delayed", "running", "dead", "done"]) {
    equal(await isAdded(jobId), true, jobId);
  }
}

async function useEtcd(etcd: Gateway, { prefix, kvs, leases }: EtcdAndJobs): Promise<void> {
  const key = `${prefix}etcd/counted`;
  const { mod_revision, create_revision } = kvs.find((kv) => kv.key === key);
  const { succeeded, header } = await etcd.call("kv/txn", {
    compare: [{ key, target: "MOD", mod_revision }, { key, target: "VERSION", version: 3 }],
    success: [{ request_put: { key, value: "4" } }],
  });
  equal(succeeded, true);
  ok(Number(header.revision) > Number(mod_revision));
  deepEqual(await etcd.counters(key), [Number(create_revision), 4]);

  equal((await etcd.call("lease/timetolive", { ID: leases.revoked })).TTL, "-1");
  for (const name of ["chosen", "generated"] as const) {
    const ID = leases[name];
    match((await etcd.call("lease/grant", { ID, TTL: 60 })).message, /already exists/);
    await using renewals = await etcd.stream("lease/keepalive", { ID });
    equal((await renewals.next()).TTL, "3600");
    await etcd.put(`${prefix}etcd/${name}/new`, "v", { lease: ID });
    equal((await etcd.call("lease/timetolive", { ID, keys: true })).keys.length, 5);
    await etcd.call("lease/revoke", { ID });
  }
  equal((await etcd.call("kv/range", spanOf(`${prefix}etcd/`))).count, "3");
}

function gatewayOf({ etcdUrl }: Ports): Gateway {
  ok(etcdUrl);
  return new Gateway(etcdUrl);
}
