/**
 * Loads of large values, for nodes with a small memory limit.
 *
 * @module
 */
import { randomBytes } from "node:crypto";
import type { NodeProcess } from "./node_process.ts";

/** Concurrent requests of one kind. */
export interface MemoryLoad {
  readonly count: number;
  readonly clientCount?: number;
  request(index: number): readonly [path: string, init?: RequestInit];
}

const keyCount = 120;
const value = new Uint8Array(randomBytes(1_000_000));
const text = value.toBase64().slice(0, 500_000);

/** The loads by name. `puts` writes the keys that the others read. */
export const memoryLoads = {
  puts: {
    count: keyCount,
    request: (index) => [`/v1/kv/${keyOf(index)}`, { method: "PUT", body: value }],
  },
  gets: { count: 300, clientCount: 300, request: (index) => [`/v1/kv/${keyOf(index)}`] },
  pages: { count: 32, request: (index) => [`/v1/kv?start=${keyOf(index)}&limit=100`] },
  streams: {
    count: 32,
    request: (
      index,
    ) => [`/v1/kv?start=${keyOf(index)}&limit=8`, { headers: { accept: "application/x-ndjson" } }],
  },
  batchedGets: {
    count: 32,
    request: (index) =>
      post("/v1/batch", { operations: keysFrom(index, 60).map((key) => ({ op: "get", key })) }),
  },
  transactionReads: {
    count: 32,
    request: (index) =>
      post("/v1/txn", {
        reads: keysFrom(index, index % 2 === 0 ? 2 : 60).map((key) => ({ key })),
        mutations: index % 4 < 2 ? [] : [{ op: "delete", key: "absent" }],
      }),
  },
  keyedReads: {
    count: 24,
    request: (index) =>
      post("/v1/txn", {
        reads: keysFrom(index, index % 2 === 0 ? 2 : 15).map((key) => ({ key })),
        mutations: [{ op: "delete", key: "absent" }],
      }, { "idempotency-key": `keyed-reads-${index}` }),
  },
  enqueues: {
    count: 32,
    request: (index) => [`/v1/queue/q${index % 2}`, { method: "POST", body: value }],
  },
  takes: {
    count: 12,
    request: (index) => [`/v1/queue/q${index % 2}/take?limit=100`, { method: "POST" }],
  },
  batchedSets: {
    count: 48,
    request: (index) =>
      post("/v1/batch", {
        operations: keysFrom(index, index % 2 === 0 ? 4 : 8).map((key) => ({
          op: "set",
          key: `batch/${key}`,
          value: text,
        })),
      }),
  },
} as const satisfies Record<string, MemoryLoad>;

/** Sends a load to the nodes in turn. Counts the complete responses by status, and the other requests by error. */
export async function runLoad(
  nodes: readonly NodeProcess[],
  { count, clientCount = 32, request }: MemoryLoad,
): Promise<Record<string, number>> {
  const outcomes: Record<string, number> = {};
  const indexes = new Array(count).keys();
  await Promise.all(Array.from({ length: clientCount }, async () => {
    for (const index of indexes) {
      const outcome = await outcomeOf(nodes[index % nodes.length], ...request(index));
      outcomes[outcome] = (outcomes[outcome] ?? 0) + 1;
    }
  }));
  return outcomes;
}

async function outcomeOf(node: NodeProcess, path: string, init: RequestInit = {}): Promise<string> {
  try {
    // On a busy machine, the default timeout would shed the load before it fills the memory.
    const headers = { "ankylo-timeout": "30s", "accept-encoding": "identity", ...init.headers };
    const response = await node.ask(path, {
      ...init,
      headers,
      signal: AbortSignal.timeout(120_000),
    });
    await response.body?.pipeTo(new WritableStream());
    return String(response.status);
  } catch (error) {
    return String((error as Error).cause ?? error).replace(/.*\): /, "");
  }
}

function keyOf(index: number): string {
  return `k${index % keyCount}`;
}

function keysFrom(index: number, count: number): string[] {
  return Array.from({ length: count }, (_, at) => keyOf(7 * index + at));
}

function post(path: string, body: object, headers = {}): [string, RequestInit] {
  return [path, {
    method: "POST",
    headers: { "content-type": "application/json", ...headers },
    body: JSON.stringify(body),
  }];
}
