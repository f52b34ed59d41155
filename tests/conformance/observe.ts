/**
 * Determines the state of a fixture through the API.
 *
 * What a node reports is confirmed by its effect: leases are revoked, jobs are taken or extended, and
 * another client tries to acquire the lock. A fixture can therefore be observed only once.
 *
 * @module
 */
import { deepEqual, equal, match } from "node:assert/strict";
import { isItemKey, openItem } from "../../server/queues/formats/queue_item.ts";
import { type Caller, errorOf, escaped, type Json, until } from "./caller.ts";
import { type Fixture, type Item, itemIdOf, queueOf } from "./fixture.ts";
import { markerKey } from "../../server/queues/formats/job_keys.ts";
import { failureReason, isJob, type JobState, type Kind, type State } from "./kinds.ts";

/** A copy gets the remaining TTL, which its transfer extends. It never expires earlier. */
const ttlExtensionMsMax = 600_000;
const ttlRoundingMs = 5;
const hourMs = 3_600_000;

/** Returns the state of each kind in a cluster. */
export async function observe(root: Caller, fixture: Fixture): Promise<Map<Kind, State>> {
  const list = async (): Promise<Json[]> =>
    (await root.http(`GET /v1/kv?prefix=${escaped(fixture.prefix)}`)).entries;
  const entries = await list();
  const items = Object.values(fixture.items);
  const states = await Promise.all(items.map(async (item): Promise<State> => {
    const entry = entries.find(({ key }) =>
      isJob(item.kind) ? key.startsWith(item.prefix) && isItemKey(key) : key === item.key
    );
    return {
      value: entry && valueOf(entry),
      ttl: ttlOf(entry, item),
      lease: leaseOf(entry, fixture),
      index: item.kind === "indexed" ? await indexedValues(root, item) : "none",
      isRemote: isJob(item.kind) && await adoptIfRemote(root, item),
      job: isJob(item.kind) ? await jobStates(root, item, { entry, entries }) : [],
      lock: item.kind === "lock" ? await lockState(root, item, entry) : "none",
    };
  }));
  for (const lease of Object.values(fixture.leases)) {
    await errorOf(root.http(`DELETE /v1/leases/${lease}`));
  }
  deepEqual(
    (await list()).map(({ key }) => key),
    entries.filter(({ lease }) => lease === undefined).map(({ key }) => key),
    "Revoking the leases deletes exactly the keys that name them",
  );
  await Promise.all(items.map((item, at) => confirmJob(root, item, states[at])));
  return new Map(items.map(({ kind }, at) => [kind, states[at]]));
}

function valueOf(entry: Json): unknown {
  if (entry.valueBase64 === undefined) return entry.value;
  const stored = {
    bytes: Uint8Array.fromBase64(entry.valueBase64),
    contentType: entry.contentType,
  };
  const { bytes, contentType } = openItem(stored).value;
  if (contentType === "application/x-deno-u64") {
    return new DataView(bytes.buffer, bytes.byteOffset).getBigUint64(0, true);
  }
  const text = new TextDecoder().decode(bytes);
  // The API returns valid JSON as bytes only inside a job.
  return contentType !== entry.contentType ? JSON.parse(text) : text;
}

function ttlOf(entry: Json, { expiresAtMs = NaN }: Item): State["ttl"] {
  if (!entry?.expiresAt) return "none";
  const foundMs = Date.parse(entry.expiresAt);
  const laterMs = foundMs - expiresAtMs;
  if (laterMs >= -ttlRoundingMs && laterMs < ttlExtensionMsMax) return "original";
  equal(Math.round((foundMs - Date.now()) / hourMs), 5, `${entry.key} expires ${entry.expiresAt}`);
  return "new";
}

function leaseOf(entry: Json, { leases }: Fixture): State["lease"] {
  if (entry?.lease === undefined) return "none";
  if (entry.lease === leases.original) return "original";
  equal(entry.lease, leases.new);
  return "new";
}

async function indexedValues(root: Caller, { prefix, key }: Item): Promise<State["index"]> {
  let index: Json;
  await until(async () => {
    const { indexes } = await root.http("GET /v1/admin/indexes");
    index = indexes.find((one: Json) => one.prefix === prefix);
    return index?.state !== "building";
  });
  if (index === undefined) return "none";
  const query = `GET /v1/kv?prefix=${escaped(prefix)}&index=n&where=${escaped("n>=0")}`;
  const { plan, examined } = await root.http(`${query}&explain`);
  match(plan, /index/);
  const { entries } = await root.http(query);
  equal(examined, entries.length, "The index has no stale entry");
  return entries.filter((entry: Json) => entry.key === key).map(({ value }: Json) => value.n);
}

/** Returns whether the job is that of a linked cluster. If so, checks that it is not delivered, and adopts it. */
async function adoptIfRemote(root: Caller, item: Item): Promise<boolean> {
  const queue = escaped(queueOf(item));
  const { remote } = await root.http(`GET /v1/queue/${queue}?fresh`);
  if (remote === 0) return false;
  equal(await root.http(`POST /v1/queue/${queue}/take`), undefined);
  equal((await root.http(`POST /v1/queues/${queue}/adopt?from=east&force`)).adopted, remote);
  return true;
}

async function jobStates(
  root: Caller,
  item: Item,
  { entry, entries }: { readonly entry: Json; readonly entries: readonly Json[] },
): Promise<JobState[]> {
  const { ready, delayed, leased, dead, items } = await root.http(
    `GET /v1/queue/${escaped(queueOf(item))}?fresh&peek=10`,
  );
  const waiting = items.some(({ tries }: Json) => tries > 0) ? "retrying" : "delayed";
  // Without its marker, a last attempt that expires would not be reported as dead.
  const marker = entry && markerKey(item.prefix, entry.key.slice(item.prefix.length));
  const counts: [JobState, number][] = [
    [waiting, delayed],
    ["ready", ready],
    [entries.some(({ key }) => key === marker) ? "lastAttempt" : "running", leased],
    ["dead", dead],
  ];
  const states = counts.flatMap(([state, count]) => Array<JobState>(count).fill(state));
  await confirmJobId(root, item, { state: states[0], entry });
  return states;
}

/** Checks that a job is found by its ID exactly as long as it exists, and keeps the reason of its failure. */
async function confirmJobId(
  root: Caller,
  item: Item,
  { state, entry }: { readonly state: JobState | undefined; readonly entry: Json },
): Promise<void> {
  const path = `/v1/queues/${escaped(queueOf(item))}/jobs/${escaped(`${item.jobId}`)}`;
  const lookup = root.http(`GET ${path}`);
  const subject = `The ${item.kind} job, by its ID`;
  equal(await errorOf(lookup), state === undefined ? "not_found" : undefined, subject);
  if (state === undefined) return;
  const job = await lookup;
  const shown = state === "retrying" ? "delayed" : state === "lastAttempt" ? "running" : state;
  equal(job.state, shown, subject);
  // A `set` replaces the content type, which ties an item to its record.
  if (!entry.contentType.includes(";ankylo-job=")) return;
  if (state === item.kind && (state === "retrying" || state === "dead")) {
    equal(job.reason, failureReason, subject);
  }
}

/** Checks that the worker of a running job still has it, and that only a ready job is delivered. */
async function confirmJob(root: Caller, item: Item, { job, lease }: State): Promise<void> {
  if (job.length === 0 || lease !== "none") return;
  const queue = `/v1/queue/${escaped(queueOf(item))}`;
  if (job.includes("running") || job.includes("lastAttempt")) {
    await root.http(`PUT ${queue}/${itemIdOf(item)}?for=1h`);
  }
  const isReady = job.includes("ready");
  const taken = await root.http(`POST ${queue}/take${isReady ? "?wait=1m" : ""}`);
  equal(taken !== undefined, isReady, `A take from the queue of the ${item.kind} job`);
}

async function lockState(root: Caller, item: Item, entry: Json): Promise<State["lock"]> {
  const options = { prefix: "", wait: "0s" } as const;
  const error = await errorOf(root.client((db) => db.lock(item.key, () => {}, options)));
  if (error === undefined) return "free";
  equal(error, "precondition_failed");
  // The holder renews on this condition.
  return entry.versionstamp === item.version ? "held" : "orphaned";
}
