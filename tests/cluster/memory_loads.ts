/**
 * Loads of large values, for nodes with a memory limit.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { expansions, memoryPlan } from "../../server/config/memory_plan.ts";
import { framed, frameSizeOf } from "../../server/api/etcd/call.ts";
import { encodeMessage } from "../../server/api/etcd/messages.ts";
import { batchSizeBytesMax, pageSizeBytesMax } from "../../server/formats/limits.ts";
import type { NodeProcess } from "./node_process.ts";
import { message } from "../server/api/kv_connect/kv_client.ts";
import { parseDeliveryId, parseItemName } from "../../server/queues/formats/queue_item.ts";

/** Concurrent requests of one kind. */
export interface MemoryLoad {
  readonly count: number;
  readonly clientCount?: number;
  /** No request starts after this time. */
  readonly durationMs?: number;
  /** The default is long, because a busy machine would otherwise shed the load before it fills the memory. */
  readonly timeoutSeconds?: number;
  /** The clients read no response body during this time from the start of the load. */
  readonly stallMs?: number;
  /** Set if all requests go to the leader, instead of each node in turn. */
  readonly isForLeader?: boolean;
  /** Set if some of the requests need more memory than a node may have. */
  readonly mayBeTooLarge?: boolean;
  /** Set if the requests compete for the same jobs. */
  readonly mayConflict?: boolean;
  request(index: number): readonly [path: string, init?: RequestInit];
}

const keyCount = 120;
/** Far below the limit of HTTP/2 streams, so that no request waits in the client. */
const clientsPerConnection = 32;
/** What an operation of a batch counts beside its value. */
const operationBytesMax = 256;
const refusalPauseMs = 4_000;
const etcdService = "/etcdserverpb.KV/";
const watchPath = "/v2/watch";
const encoder = new TextEncoder();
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
    mayBeTooLarge: true,
    count: 32,
    request: (index) =>
      post("/v1/txn", {
        reads: keysFrom(index, index % 2 === 0 ? 2 : 60).map((key) => ({ key })),
        mutations: index % 4 < 2 ? [] : [{ op: "delete", key: "absent" }],
      }),
  },
  keyedReads: {
    mayBeTooLarge: true,
    count: 24,
    request: (index) =>
      post(
        "/v1/txn",
        {
          reads: keysFrom(index, index % 2 === 0 ? 2 : 15).map((key) => ({ key })),
          mutations: [{ op: "delete", key: "absent" }],
        },
        { "idempotency-key": `keyed-reads-${index}` },
      ),
  },
  enqueues: {
    count: 32,
    request: (index) => [`/v1/queue/q${index % 2}`, { method: "POST", body: value }],
  },
  takes: {
    count: 12,
    request: (index) => [`/v1/queue/q${index % 2}/take?limit=100`, { method: "POST" }],
  },
  batchedSets: { count: 48, request: (index) => batchOfSets(index, index % 2 === 0 ? 4 : 8) },
} as const satisfies Record<string, MemoryLoad>;

/** The loads for the etcd port. */
export const etcdLoads = {
  etcdPuts: {
    count: 32,
    request: (index) => etcdCall("Put", { key: encoder.encode(keyOf(index)), value }),
  },
  etcdRanges: {
    count: 32,
    request: (index) =>
      etcdCall("Range", {
        key: encoder.encode("k"),
        rangeEnd: encoder.encode("l"),
        limit: index % 2 === 0 ? 2 : 14,
      }),
  },
} as const satisfies Record<string, MemoryLoad>;

/** Requests of every kind, until its `durationMs` ends. */
export const mixedLoad: MemoryLoad = {
  count: Infinity,
  clientCount: 12,
  timeoutSeconds: 10,
  mayBeTooLarge: true,
  request(index) {
    const kinds: MemoryLoad[] = Object.values({ ...memoryLoads, ...etcdLoads });
    // Each round is rotated, so that every node gets every kind.
    const round = Math.floor(index / kinds.length);
    return kinds[(index + round) % kinds.length].request(round);
  },
};

/**
 * Returns loads whose requests all start at once, and together carry a quarter more than a node's memory limit. A short
 * timeout bounds their cost.
 */
export function floodsOf(limitMebibytes: number): Record<string, MemoryLoad> {
  const flood = (valuesPerRequest: number, request: MemoryLoad["request"]): MemoryLoad => {
    const count = Math.ceil(1.25 * limitMebibytes * 2 ** 20 / (valuesPerRequest * value.length));
    return {
      count,
      clientCount: count,
      timeoutSeconds: 5,
      stallMs: 3_000,
      isForLeader: true,
      request,
    };
  };
  return {
    readFlood: flood(
      4,
      (index) =>
        post("/v1/batch", { operations: keysFrom(index, 4).map((key) => ({ op: "get", key })) }),
    ),
    // Each response counts all keys, which alone takes seconds on a node that cannot cache them.
    etcdFlood: { ...flood(8, etcdLoads.etcdRanges.request), timeoutSeconds: 20 },
    // Starting and refusing so many uploads alone takes seconds on a slow machine.
    writeFlood: { ...flood(1, memoryLoads.puts.request), timeoutSeconds: 20 },
  };
}

/** Returns loads that fill many queues with one largest take each, and then take from all at once through one node. */
export function backlogsOf(limitMebibytes: number): Record<string, MemoryLoad> {
  const queueCount = 32;
  const takeBytes = Math.min(
    memoryPlan(limitMebibytes * 2 ** 20).windowBytes / 2,
    pageSizeBytesMax,
  );
  const pathOf = (index: number): string => `/v1/queue/backlog${index % queueCount}`;
  return {
    backlogEnqueues: {
      count: queueCount * Math.ceil(takeBytes / value.length),
      clientCount: 4,
      request: (index) => [pathOf(index), { method: "POST", body: value }],
    },
    backlogTakes: {
      count: queueCount,
      isForLeader: true,
      stallMs: 3_000,
      request: (
        index,
      ) => [`${pathOf(index)}/take?limit=100&wait=${index % 2 * 20}s`, { method: "POST" }],
    },
  };
}

/** Returns acknowledgements of the jobs of `backlogsOf`, in all four forms. Several requests read each job. */
export async function acknowledgementsOf(node: NodeProcess): Promise<MemoryLoad> {
  const listed = await (await node.ask("/v1/kv?prefix=backlog&keys_only", {
    headers: { accept: "application/x-ndjson" },
  })).text();
  const jobs = listed.matchAll(/"key":"(backlog\d+)\/([^"]+)"/g)
    .map(([, queue, id]) => ({ queue, id })).filter(({ id }) => parseItemName(id)).toArray();
  const taken = jobs.filter(({ id }) => parseDeliveryId(id));
  ok(taken.length > 0, `No job of the backlogs was taken: ${listed.slice(0, 200)}`);
  return {
    count: 96,
    clientCount: 96,
    isForLeader: true,
    mayConflict: true,
    request(index) {
      // Only a batch can also delete jobs that were never taken.
      const all = index % 4 === 0 ? jobs : taken;
      const some = all.slice(7 * index % all.length).slice(0, 32);
      const [{ queue, id }] = some;
      const ids = some.filter((job) => job.queue === queue).map(({ id }) => id);
      const forms: ReturnType<MemoryLoad["request"]>[] = [
        post("/v1/batch", {
          operations: some.map(({ queue, id }) => ({ op: "delete", key: `${queue}/${id}` })),
        }),
        post("/v1/txn", { mutations: some.map((job) => ({ op: "ack", ...job })) }),
        [`/v1/queue/${queue}/take?ack=${ids}`, { method: "POST" }],
        [`/v1/queue/${queue}/${id}`, { method: "DELETE" }],
      ];
      return forms[index % forms.length];
    },
  };
}

/** Returns loads that write keys of Deno KV, and then stall on watches whose frames exceed a node's memory limit. */
export function watchesOf(limitMebibytes: number): Record<string, MemoryLoad> {
  const keys = [..."abcd"].map((name) => `\x02${name}\0`);
  const body = message(...keys.map((key) => [1, message([1, key])] as const));
  const count = Math.ceil(1.25 * limitMebibytes * 2 ** 20 / (keys.length * value.length));
  return {
    watchedPuts: {
      count: keys.length,
      clientCount: 1,
      request: (
        index,
      ) => [`/v1/kv/${encodeURIComponent(keys[index])}`, { method: "PUT", body: value }],
    },
    watchFlood: {
      count,
      clientCount: count,
      timeoutSeconds: 10,
      stallMs: 8_000,
      isForLeader: true,
      request: () => [watchPath, { method: "POST", body }],
    },
  };
}

/** Returns batches within one value of the largest body that a node accepts, one for each of three nodes. */
export function largestBodiesOf(limitMebibytes: number): MemoryLoad {
  const { work } = memoryPlan(limitMebibytes * 2 ** 20).poolBytesMax;
  const bodyBytes = Math.min(work / expansions.stored, batchSizeBytesMax);
  const valueCount = Math.floor(bodyBytes / (text.length + operationBytesMax));
  return { count: 3, request: (index) => batchOfSets(index, valueCount) };
}

/** Returns the puts of the keys that a node does not find. */
export async function missingPuts(node: NodeProcess): Promise<MemoryLoad> {
  const found = await (await node.ask(`/v1/kv?prefix=k&keys_only&limit=${keyCount}`)).text();
  const indexes = [...Array(keyCount).keys()].filter((at) => !found.includes(`"${keyOf(at)}"`));
  return {
    count: indexes.length,
    clientCount: 2,
    request: (at) => memoryLoads.puts.request(indexes[at]),
  };
}

/** Sends a load to the nodes in turn. Counts the complete responses by status, and the other requests by error. */
export async function runLoad(
  nodes: readonly NodeProcess[],
  load: MemoryLoad,
  caCerts: string[],
): Promise<Record<string, number>> {
  const { count, clientCount = 32, durationMs = Infinity, timeoutSeconds = 30, stallMs = 0 } = load;
  using stack = new DisposableStack();
  const connections = Array.from(
    { length: Math.ceil(clientCount / clientsPerConnection) },
    () => stack.use(Deno.createHttpClient({ caCerts })),
  );
  const outcomes: Record<string, number> = {};
  const endMs = performance.now() + durationMs;
  const stall = sleep(stallMs);
  let sentCount = 0;
  await Promise.all(Array.from({ length: clientCount }, async (_, at) => {
    while (sentCount < count && performance.now() < endMs) {
      const { url, etcdUrl } = nodes[sentCount % nodes.length];
      const [path, init] = load.request(sentCount++);
      const outcome = await fetch((path.startsWith(etcdService) ? etcdUrl : url) + path, {
        ...init,
        client: connections[at % connections.length],
        headers: {
          "ankylo-timeout": `${timeoutSeconds}s`,
          "grpc-timeout": `${timeoutSeconds}S`,
          "accept-encoding": "identity",
          ...init?.headers,
        },
        signal: AbortSignal.timeout(120_000),
      })
        .then((response) => stall.then(() => statusOf(response)))
        .catch((error) => String(error.cause ?? error).replace(/.*\): /, ""));
      outcomes[outcome] = (outcomes[outcome] ?? 0) + 1;
      // Otherwise a few refused clients would use up the load at once.
      if (outcome === "429" && sentCount < count) await sleep(refusalPauseMs);
    }
  }));
  return outcomes;
}

/** Reads a response to its end, unless it has none. */
async function statusOf(response: Response): Promise<string> {
  if (response.url.endsWith(watchPath)) {
    await response.body?.cancel();
    return String(response.status);
  }
  if (!response.url.includes(etcdService)) {
    await response.body?.pipeTo(new WritableStream());
    return String(response.status);
  }
  const bytes = await response.bytes();
  // `fetch` hides the trailers, so only a complete message shows that a call has succeeded.
  const code = response.headers.get("grpc-status") ??
    (frameSizeOf(bytes) === bytes.length ? 0 : "message cut short");
  return `gRPC ${code}`;
}

function etcdCall(method: "Put" | "Range", fields: object): [string, RequestInit] {
  return [etcdService + method, {
    method: "POST",
    headers: { "content-type": "application/grpc" },
    body: framed([encodeMessage(`${method}Request`, fields)]),
  }];
}

function batchOfSets(index: number, count: number): [string, RequestInit] {
  const keys = keysFrom(index, count);
  return post("/v1/batch", {
    operations: keys.map((key) => ({ op: "set", key: `batch/${key}`, value: text })),
  });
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
