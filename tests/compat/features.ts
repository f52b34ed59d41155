/**
 * Writes the features of protocol 15 through the HTTP API, and checks that each still works on a later release.
 *
 * The writing half runs in the tree of 0.2.0. Never change what it writes: the check expects that of stored fixtures.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { until, untilHolds } from "../cluster/cluster_life.ts";

/** The generated IDs of one set of features. */
export interface FeatureIds {
  readonly leases: Readonly<Record<"held" | "revoked" | "brief", string>>;
  readonly jobs: Readonly<Record<"running" | "last" | "doomed", string>>;
}

/** What a writer has stored. */
export interface WrittenFeatures {
  /** By prefix. */
  readonly sets: Readonly<Record<string, FeatureIds>>;
  /** Wall clock at the end. */
  readonly writtenAtMicros: number;
}

/** The fields of responses, and of the items in their lists. Each response has only some. */
type Answer =
  & Readonly<Record<"id", string>>
  & Readonly<Record<"entries" | "indexes" | "keys" | "versions", readonly Item[]>>
  & Item;
type Item = Readonly<Record<string, unknown>>;
type Call = (request: string, body?: unknown, contentType?: string) => Promise<Answer>;

/** The time after which every delay and job lease of a set is over. */
const featureDelayMs = 86_400_000;

const queues = ["waiting", "delayed", "running", "retried", "last", "doomed", "dead"] as const;
const spread: readonly number[] = [0, 1, 2, 3, 4, 5];

/** Writes one set under a prefix that ends with "/". @param keepAlive Renews a lease until the files are saved. */
export async function writeFeatures(
  url: string,
  prefix: string,
  keepAlive: (lease: string) => void,
): Promise<FeatureIds> {
  const call = callerOf(url, prefix);
  const must: Call = async (...args) => {
    const answer = await call(...args);
    equal(answer?.code, undefined, `${args[0]}: ${answer?.detail}`);
    return answer;
  };

  await must("PUT admin/indexes?prefix=~seat/&fields=row,number", { unique: true });
  await until(
    "the index",
    async () => (await must("GET admin/indexes")).indexes.every(({ state }) => state === "ready"),
  );
  for (const number of spread) await must(`PUT kv/~seat/${number}`, { row: "A", number });
  await must("PATCH kv/~seat/0", { row: "B" }, "application/merge-patch+json");
  equal((await call("PUT kv/~seat/refused", { row: "A", number: 1 })).code, "not_unique");

  await must("PUT kv/~doc/a?ttl=30d", { stock: 5, sale: true, tags: ["x"] });
  await must("PUT kv/~doc/b?ttl=30d", 1);
  await must("PATCH kv/~doc/a", { price: 9.5, sale: null }, "application/merge-patch+json");
  const steps = [
    { op: "test", path: "/stock", value: 5 },
    { op: "add", path: "/tags/-", value: "y" },
  ];
  await must("PATCH kv/~doc/a", steps, "application/json-patch+json");
  const { versionstamp: unchangedSince } = await must("GET kv?prefix=~seat/");
  await must("POST txn", {
    checks: [
      { key: `${prefix}doc/a`, where: ["stock>=2"] },
      { prefix: `${prefix}seat/`, unchangedSince },
    ],
    mutations: [
      { op: "add", key: `${prefix}doc/a`, field: "stock", value: -2 },
      { op: "set", key: `${prefix}doc/b`, value: 2, keepTtl: true },
    ],
  });

  const grant = async (ttl: string): Promise<string> => (await must("POST leases", { ttl })).id;
  const leases = { held: await grant("1h"), revoked: await grant("1h"), brief: await grant("2s") };
  keepAlive(leases.brief);
  for (const at of spread) await must(`PUT kv/~lease/held/${at}?lease=${leases.held}`, { at });
  await must("PATCH kv/~lease/held/0", { isPatched: true }, "application/merge-patch+json");
  await must(`PUT kv/~lease/detached?lease=${leases.held}`, 1);
  await must("PUT kv/~lease/detached", 2);
  await must(`PUT kv/~lease/revoked?lease=${leases.revoked}`, 1);
  await must(`DELETE leases/${leases.revoked}`);
  await must(`PUT kv/~lease/brief?lease=${leases.brief}`, 1);

  const enqueue = (name: string, terms = "") => must(`POST queue/~${name}?${terms}`, name);
  const take = async (name: string): Promise<string> =>
    (await must(`POST queue/~${name}/take?for=1d&wait=30s`)).id;
  const fail = async (name: string) =>
    must(`POST queues/~${name}/release`, { id: await take(name), reason: "failed", delay: "0s" });
  await enqueue("waiting");
  await enqueue("delayed", "delay=1d");
  await enqueue("running");
  await enqueue("retried", "attempts=3&backoff=1h");
  await fail("retried");
  for (const name of ["last", "doomed", "dead"]) {
    await enqueue(name, "attempts=2");
    await fail(name);
  }
  await fail("dead");
  const running = await take("running");
  return { leases, jobs: { running, last: await take("last"), doomed: await take("doomed") } };
}

/**
 * Uses everything in the sets, on a node whose clock is where the writer's stopped.
 *
 * @param pass Moves the node's clocks forward.
 */
export async function checkFeatures(
  url: string,
  { sets, writtenAtMicros }: WrittenFeatures,
  pass: (ms: number) => void,
): Promise<void> {
  const all = Object.entries(sets).map(([prefix, ids]) => ({ call: callerOf(url, prefix), ids }));
  ok(all.length > 0);
  for (const { call, ids } of all) {
    await checkDocuments(call);
    await checkLeases(call, ids);
    await checkJobs(call, ids);
  }
  for (const { call, ids } of all) {
    await untilHolds(async () => equal((await call("GET kv/~lease/brief")).code, "key_not_found"));
    const [ended, attached] = (await call("GET history/~lease/brief")).versions;
    deepEqual([ended.op, attached.lease], ["delete", ids.leases.brief]);
    ok(Date.parse(String(ended.time)) > writtenAtMicros / 1_000, "the lease ended on this node");
  }
  pass(featureDelayMs + 120_000);
  for (const { call, ids } of all) {
    const take = (name: string) => call(`POST queue/~${name}/take?wait=30s`);
    equal((await take("delayed")).value, "delayed");
    equal((await take("doomed/dead")).value, "doomed");
    equal((await call(`DELETE queue/~doomed/${ids.jobs.doomed}`)).deleted, false);
  }
}

async function checkDocuments(call: Call): Promise<void> {
  const { entries } = await call("GET kv?prefix=~doc/");
  deepEqual(entries.map(({ value, expiresAt }) => [value, expiresAt !== null]), [
    [{ stock: 3, tags: ["x", "y"], price: 9.5 }, true],
    [2, true],
  ]);
  await call("PATCH kv/~doc/a", { stock: 4 }, "application/merge-patch+json");
  equal((await call("GET kv/~doc/a")).stock, 4);

  equal((await call("GET kv?prefix=~seat/&where=row=A&count_only")).count, spread.length - 1);
  for (const number of spread) {
    const [taken, free] = number === 0 ? ["B", "A"] : ["A", "B"];
    equal((await call("PUT kv/~seat/new", { row: taken, number })).code, "not_unique");
    equal((await call("PUT kv/~seat/new", { row: free, number })).code, undefined);
  }
}

async function checkLeases(call: Call, { leases }: FeatureIds): Promise<void> {
  equal((await call(`PUT leases/${leases.revoked}`)).code, "lease_not_found");
  equal((await call(`PUT leases/${leases.held}`)).ttlMs, 3_600_000);
  deepEqual(await call("GET kv/~lease/held/0"), { at: 0, isPatched: true });
  await call(`PUT kv/~lease/held/new?lease=${leases.held}`, 1);
  equal((await call(`GET leases/${leases.held}`)).keys.length, spread.length + 1);
  equal((await call(`DELETE leases/${leases.held}`)).revoked, true);
  deepEqual(
    (await call("GET kv?prefix=~lease/&start=~lease/c")).entries.map(({ value }) => value),
    [2],
  );
}

async function checkJobs(call: Call, { jobs }: FeatureIds): Promise<void> {
  const states = [];
  for (const name of queues) {
    const depth = await call(`GET queue/~${name}?fresh`);
    states.push(
      ["ready", "delayed", "leased", "dead"].filter((state) => depth[state] !== 0).join(),
    );
  }
  deepEqual(states, ["ready", "delayed", "leased", "ready", "leased", "leased", "dead"]);
  const take = (name: string) => call(`POST queue/~${name}/take`);
  for (const name of ["delayed", "running", "last", "last/dead", "dead"]) {
    equal(await take(name), undefined, name);
  }
  equal((await take("waiting")).value, "waiting");

  const retried = await take("retried");
  deepEqual([retried.value, retried.tries, retried.reason], ["retried", 2, "failed"]);
  await call("POST queues/~retried/release", { id: retried.id, delay: "0s" });
  // The third of its three attempts.
  const last = await take("retried");
  equal((await call("POST queues/~retried/release", { id: last.id })).dead, true);

  for (const name of ["running", "last"] as const) {
    const { id } = await call(`PUT queue/~${name}/${jobs[name]}`);
    equal((await call(`DELETE queue/~${name}/${id}`)).deleted, true, name);
  }
  await call("POST queues/~dead/redrive", {});
  const redriven = await take("dead");
  deepEqual([redriven.value, redriven.tries], ["dead", 1]);
}

/** Returns a function for requests such as `PUT kv/~a`, in which `~` stands for the prefix. */
export function callerOf(url: string, prefix: string): Call {
  return async (request, body, contentType = "application/json") => {
    const [method, path] = request.replaceAll("~", prefix).split(" ");
    const content = body === undefined
      ? {}
      : { body: JSON.stringify(body), headers: { "content-type": contentType } };
    const text = await (await fetch(`${url}/v1/${path}`, { method, ...content })).text();
    return text === "" ? undefined : JSON.parse(text);
  };
}
