/**
 * Closed-loop clients that send the same transactions to Ankylo and to etcd's JSON gateway.
 *
 * @module
 */
import type { ClusterPeer } from "./cluster_peers.ts";
import { percentile } from "./statistics.ts";

/** Operations on one node. Each resolves once it has committed. */
export interface TransactionClient {
  put(key: string, value?: unknown): Promise<unknown>;
  setAll(keys: readonly string[]): Promise<unknown>;
  /** Inserts `record` and adds 1 to each counter, in the system's cheapest way. */
  addAll(record: string, counters: readonly string[]): Promise<unknown>;
  /** The same with a read, then a commit on condition that the counters are unchanged. */
  readModifyWrite(record: string, counters: readonly string[]): Promise<unknown>;
  count(counter: string): Promise<number>;
}

/** Result of a load. */
export interface LoadFigures {
  readonly count: number;
  readonly perSecond: number;
  readonly meanMs: number;
  readonly p99Ms: number;
}

/** Returns a key that is new, almost certainly. */
export function anyKey(): string {
  return `k/${Math.floor(Math.random() * 1e12)}`;
}

/** Returns a client for each node. */
export async function clientsOf(cluster: ClusterPeer): Promise<TransactionClient[]> {
  const clientOf = cluster.name === "etcd" ? etcdClient : ankyloClient;
  return (await cluster.ports()).map((port) => clientOf(`http://127.0.0.1:${port}`));
}

/** Runs an operation from `clientCount` callers, each of which goes from node to node. */
export async function runClients(
  nodes: readonly TransactionClient[],
  operation: (client: TransactionClient) => Promise<unknown>,
  { clientCount, durationMs }: { readonly clientCount: number; readonly durationMs: number },
): Promise<LoadFigures> {
  const timesMs: number[] = [];
  const endMs = performance.now() + durationMs;
  let timelyCount = 0;
  await Promise.all(Array.from({ length: clientCount }, async (_, turn) => {
    for (let sentMs; (sentMs = performance.now()) < endMs;) {
      await operation(nodes[turn++ % nodes.length]);
      timesMs.push(performance.now() - sentMs);
      if (performance.now() < endMs) timelyCount++;
    }
  }));
  return {
    count: timesMs.length,
    // Afterwards, the last contenders sleep through their backoff.
    perSecond: timelyCount * 1_000 / durationMs,
    meanMs: timesMs.reduce((sum, timeMs) => sum + timeMs, 0) / timesMs.length,
    p99Ms: percentile(Float64Array.from(timesMs).sort(), 0.99),
  };
}

/** Sends JSON. A failed check is a response; any other failure ends the benchmark. */
async function send<Result>(url: string, body: unknown, method = "POST"): Promise<Result> {
  const headers = { "content-type": "application/json", "accept-encoding": "identity" };
  const response = await fetch(url, { method, headers, body: JSON.stringify(body) });
  const text = await response.text();
  if (!response.ok && response.status !== 409) throw new Error(`Cannot load ${url}: ${text}`);
  return JSON.parse(text || "{}");
}

/** Repeats an attempt until it commits, with the backoff of the TypeScript client. */
async function untilCommitted(attempt: () => Promise<boolean>): Promise<void> {
  for (let factor = 2;; factor = Math.min(32, 2 * factor)) {
    const startMs = performance.now();
    if (await attempt()) return;
    const delayMs = Math.random() * factor * (performance.now() - startMs);
    await new Promise((resolve) => setTimeout(resolve, delayMs));
  }
}

function ankyloClient(url: string): TransactionClient {
  type Response = { ok?: boolean; reads: ({ value: number; versionstamp: string } | null)[] };
  const txn = (body: object) => send<Response>(`${url}/v1/txn`, body);
  const set = (key: string, value = 1) => ({ op: "set", key, value });
  return {
    put: (key, value = 1) => send(`${url}/v1/kv/${key}`, value, "PUT"),
    setAll: (keys) => txn({ mutations: keys.map((key) => set(key)) }),
    addAll: (record, counters) =>
      txn({ mutations: [set(record), ...counters.map((key) => ({ op: "add", key, value: 1 }))] }),
    readModifyWrite: (record, counters) =>
      untilCommitted(async () => {
        const { reads } = await txn({ reads: counters });
        const { ok } = await txn({
          checks: counters.map((key, at) => ({
            key,
            versionstamp: reads[at]?.versionstamp ?? null,
          })),
          mutations: [
            set(record),
            ...counters.map((key, at) => set(key, (reads[at]?.value ?? 0) + 1)),
          ],
        });
        return ok !== false;
      }),
    count: async (key) => (await txn({ reads: [key] })).reads[0]?.value ?? 0,
  };
}

function etcdClient(url: string): TransactionClient {
  type Entry = { value: string; mod_revision: string };
  type Response = { succeeded?: boolean; responses: { response_range: { kvs?: Entry[] } }[] };
  const txn = (body: object) => send<Response>(`${url}/v3/kv/txn`, body);
  const set = (key: string, value: unknown = 1) => ({
    request_put: { key: btoa(key), value: btoa(JSON.stringify(value)) },
  });
  const read = async (keys: readonly string[]) =>
    (await txn({ success: keys.map((key) => ({ request_range: { key: btoa(key) } })) })).responses
      .map(({ response_range: { kvs: [entry] = [] } }) => ({
        value: entry === undefined ? 0 : Number(atob(entry.value)),
        revision: entry?.mod_revision ?? "0",
      }));
  const readModifyWrite = (record: string, counters: readonly string[]) =>
    untilCommitted(async () => {
      const found = await read(counters);
      const { succeeded } = await txn({
        compare: counters.map((key, at) => ({
          key: btoa(key),
          target: "MOD",
          mod_revision: found[at].revision,
        })),
        success: [set(record), ...counters.map((key, at) => set(key, found[at].value + 1))],
      });
      return succeeded === true;
    });
  return {
    put: (key, value) => send(`${url}/v3/kv/put`, set(key, value).request_put),
    setAll: (keys) => txn({ success: keys.map((key) => set(key)) }),
    // etcd has no addition.
    addAll: readModifyWrite,
    readModifyWrite,
    count: async (key) => (await read([key]))[0].value,
  };
}
