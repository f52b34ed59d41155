/**
 * The ways in which a program calls a node: the client beside a `fetch` for each call and ioredis, Deno KV beside
 * its own SQLite file, the price of an `Idempotency-Key`, and the start of `openServer()`.
 *
 * The systems take short turns, so that other work on the machine hits all alike.
 *
 * @module
 */
import process from "node:process";
import { connect } from "../../client/mod.ts";
import { openServer } from "../../mod.ts";
import { openKv } from "../server/kv_connect/kv_client.ts";
import { AnkyloNode } from "./ankylo_node.ts";
import { isInstalled, startPeer } from "./peers.ts";
import { cpuSeconds } from "./process_meter.ts";
import { keyText, valueText } from "./protocols.ts";
import type { RunSettings, Samples } from "./samples.ts";
import { median } from "./statistics.ts";

const valueSizeBytes = 100;
const value = valueText(valueSizeBytes);
const keyCount = 1_000;
const batchCallCount = 100;

type Call = (key: string) => Promise<unknown>;

/** One kind of call on several systems. */
interface Contest {
  readonly name: string;
  readonly callerCount: number;
  readonly calls: Readonly<Record<string, Call>>;
}

/** Measures every kind of call. */
export async function runClientPart(settings: RunSettings, samples: Samples): Promise<void> {
  const { directory } = settings;
  await using stack = new AsyncDisposableStack();
  const node = await AnkyloNode.start(`${directory}/client`, []);
  stack.defer(() => node.remove());
  await node.fill({ firstKey: 0, keyCount, valueSizeBytes });
  const place = { url: `http://127.0.0.1:${node.peer.port}`, directory, stack };
  const contests = [
    ...await clientContests(place),
    batchContest(place),
    ...await kvContests(place),
  ];
  for (const { name, callerCount, calls } of contests) {
    const subject = `${name}, ${callerCount} callers`;
    settings.onStep(subject);
    const options = { callerCount, pid: node.peer.pid, loadMs: settings.loadMs / 8 };
    for (const call of Object.values(calls)) {
      await load(call, { ...options, loadMs: settings.warmUpMs });
    }
    for (let repetition = 0; repetition < settings.repetitionCount; repetition++) {
      for (const [system, call] of Object.entries(calls)) {
        for (const [figure, value, unit] of await load(call, options)) {
          const isOfNode = system !== "SQLite" && system !== "redis";
          if (isOfNode || !figure.startsWith("node")) {
            samples.add({ metric: `${subject}: ${figure}`, system, value, unit });
          }
        }
      }
    }
  }
  for (let repetition = 0; repetition < settings.repetitionCount; repetition++) {
    const startMs = performance.now();
    await using _db = await openServer({ dataDir: `${directory}/inside${repetition}` });
    const metric = `openServer, ${repetition === 0 ? "first" : "later"} in its process`;
    samples.add({ metric, system: "ankylo", value: performance.now() - startMs, unit: "ms" });
  }
}

interface Place {
  readonly url: string;
  readonly directory: string;
  /** Takes everything that must be closed. */
  readonly stack: AsyncDisposableStack;
}

async function clientContests({ url, directory, stack }: Place): Promise<Contest[]> {
  const db = stack.use(connect(url));
  const put = { method: "PUT", body: value, headers: { "content-type": "text/plain" } };
  const sets: Record<string, Call> = {
    ankylo: (key) => db.set(key, value),
    fetch: async (key) => (await fetch(`${url}/v1/kv/${key}`, put)).text(),
  };
  const gets: Record<string, Call> = {
    ankylo: (key) => db.get(key),
    fetch: async (key) => (await fetch(`${url}/v1/kv/${key}`)).text(),
  };
  if (isInstalled("redis")) {
    const { Redis } = await import("npm:ioredis@6.2.0");
    const peer = await startPeer("redis", `${directory}/client_redis`);
    stack.defer(() => peer.kill());
    const redis = new Redis(peer.port, "127.0.0.1");
    stack.defer(() => redis.disconnect());
    sets.redis = (key) => redis.set(key, value);
    gets.redis = (key) => redis.get(key);
  }
  return [128, 1].flatMap((callerCount) => [
    { name: "client sets", callerCount, calls: sets },
    { name: "client gets", callerCount, calls: gets },
  ]);
}

function batchContest({ url }: Place): Contest {
  const operations = Array.from(
    { length: batchCallCount },
    (_, index) => ({ op: "set", key: keyText(index), value }),
  );
  const body = JSON.stringify({ operations });
  const send = async (more = {}) => {
    const headers = { "content-type": "application/json", "accept-encoding": "identity", ...more };
    await (await fetch(`${url}/v1/batch`, { method: "POST", headers, body })).text();
  };
  const calls = {
    ankylo: () => send({ "idempotency-key": crypto.randomUUID() }),
    "no key": () => send(),
  };
  return { name: `batches of ${batchCallCount} sets`, callerCount: 4, calls };
}

async function kvContests({ url, directory, stack }: Place): Promise<Contest[]> {
  const ours = stack.use(await openKv(url));
  const file = stack.use(await Deno.openKv(`${directory}/kv.sqlite3`));
  for (const kv of [ours, file]) {
    const fill = kv.atomic();
    for (let index = 0; index < keyCount; index++) fill.set([keyText(index)], value);
    await fill.commit();
  }
  const large = valueText(10_000);
  const kinds: Record<string, (kv: Deno.Kv) => Call> = {
    gets: (kv) => (key) => kv.get([key]),
    "lists of 100": (kv) => () => Array.fromAsync(kv.list({ prefix: [] }, { limit: 100 })),
    sets: (kv) => (key) => kv.set([key], value),
    atomics: (kv) => (key) =>
      kv.atomic().check({ key: [0], versionstamp: null }).set([key], value).sum([1], 1n).commit(),
    "sets of 10 kB": (kv) => (key) => kv.set([key], large),
  };
  return Object.entries(kinds).flatMap(([kind, on]) =>
    [32, 1].map((callerCount) => ({
      name: `Deno KV ${kind}`,
      callerCount,
      calls: { ankylo: on(ours), SQLite: on(file) },
    }))
  );
}

/** Calls over and over for a time. `pid` is the node's. */
async function load(
  call: Call,
  { callerCount, loadMs, pid }: { callerCount: number; loadMs: number; pid: number },
): Promise<[figure: string, value: number, unit: string][]> {
  const nodeBefore = cpuSeconds(pid);
  const startMs = performance.now();
  const before = process.cpuUsage();
  const timesMs: number[] = [];
  let callCount = 0;
  await Promise.all(Array.from({ length: callerCount }, async () => {
    for (let nowMs = startMs; nowMs < startMs + loadMs;) {
      const fromMs = nowMs;
      await call(keyText(callCount++ * 7_919 % keyCount));
      nowMs = performance.now();
      timesMs.push(nowMs - fromMs);
    }
  }));
  const { user, system } = process.cpuUsage(before);
  if (callerCount === 1) return [["p50", median(timesMs), "ms"]];
  return [
    ["rate", callCount / (performance.now() - startMs) * 1_000, "1/s"],
    ["CPU a call", (user + system) / callCount, "µs"],
    ["node's CPU a call", (cpuSeconds(pid) - nodeBefore) * 1e6 / callCount, "µs"],
  ];
}
