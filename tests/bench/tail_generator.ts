/**
 * The load generator of the `tail` part. It has a process of its own, whose small heap keeps garbage
 * collections short.
 *
 * Run as `deno run -A tests/bench/tail_generator.ts '<TailLoad as JSON>'`; prints a `TailRun`.
 *
 * @module
 */
import { setTimeout as sleep } from "node:timers/promises";
import { type OpenLoopResult, runOpenLoop } from "./open_loop.ts";
import { connectAnkylo, connectEtcd, type Send } from "./socket_clients.ts";
import { counterTotal, curveOf, type TailRun } from "./tail_figures.ts";

/** The phases of a run. */
export interface TailPhases {
  /** Keys that are written first. The first flush and compaction deoptimize much code. */
  readonly preloadCount: number;
  readonly warmUpMs: number;
  readonly durationMs: number;
}

/** A run against one system. */
export interface TailLoad extends TailPhases {
  readonly system: "ankylo" | "etcd";
  /** Every third request is a get, and the others are puts of new keys. */
  readonly perSecond: number;
  /** The API ports of all nodes. The first is the leader, which takes all requests. */
  readonly ports: readonly number[];
  /** The servers' CA, and the application's token. */
  readonly ca: string;
  readonly token: string;
}

const valueSizeBytes = 2_000;
const inFlightCountMax = 5_000;
const drainMs = 10_000;
const preloadClientCount = 64;
const preloadAttemptCount = 100;

function isGet(index: number): boolean {
  return index % 3 === 0;
}

/** Scatters consecutive puts over the key space. Both numbers are prime, so keys are distinct. */
function keyOfPut(putNumber: number): number {
  return putNumber * 1_000_003 % 9_999_991;
}

async function runTailLoad(load: TailLoad): Promise<TailRun> {
  const { system, perSecond, ports, ca, token, preloadCount } = load;
  const connect = system === "etcd" ? connectEtcd : connectAnkylo;
  const send = await connect({ port: ports[0], ca, token, valueSizeBytes, inFlightCountMax });
  await preload(send, preloadCount);
  let putCount = preloadCount;
  const sendNext = (index: number): Promise<boolean> => {
    if (!isGet(index)) return send("put", keyOfPut(putCount++));
    // Recent puts may still be in flight.
    const storedCount = Math.max(preloadCount, putCount - 2 * inFlightCountMax);
    return send("get", keyOfPut(Math.floor(Math.random() * storedCount)));
  };
  const run = (durationMs: number): Promise<OpenLoopResult> =>
    runOpenLoop({
      ...{ perSecond, inFlightCountMax, drainMs, send: sendNext },
      requestCount: Math.round(perSecond * durationMs / 1_000),
      clock: { nowMs: () => performance.now(), tick: () => sleep(1) },
    });
  using client = Deno.createHttpClient({ caCerts: [ca] });
  const headers = { authorization: `Bearer ${token}` };
  // Only between phases, because a scrape occupies the node's thread.
  const scrape = (): Promise<string[]> =>
    Promise.all(
      (system === "etcd" ? [] : ports).map(async (port) =>
        (await fetch(`https://127.0.0.1:${port}/metrics`, { client, headers })).text()
      ),
    );

  await run(load.warmUpMs);
  const before = await scrape();
  const { latenciesMs, sendDelaysMs } = await run(load.durationMs);
  const after = await scrape();
  const increases = (name: string): number[] =>
    after.map((text, node) => counterTotal(text, name) - counterTotal(before[node], name));
  return {
    puts: curveOf(latenciesMs.filter((_, index) => !isGet(index))),
    gets: curveOf(latenciesMs.filter((_, index) => isGet(index))),
    sendDelays: curveOf(sendDelaysMs),
    failedCount: latenciesMs.filter(Number.isNaN).length,
    flushCounts: increases("ankylo_tree_flushes_total"),
    compactionCounts: increases("ankylo_tree_compactions_total"),
  };
}

async function preload(send: Send, keyCount: number): Promise<void> {
  let putCount = 0;
  await Promise.all(Array.from({ length: preloadClientCount }, async () => {
    while (putCount < keyCount) {
      const keyNumber = keyOfPut(putCount++);
      for (let attempt = 1; !await send("put", keyNumber); attempt++) {
        if (attempt === preloadAttemptCount) throw new Error("Cannot preload: puts keep failing");
        await sleep(100);
      }
    }
  }));
}

if (import.meta.main) {
  const run = await runTailLoad(JSON.parse(Deno.args[0]));
  Deno.stdout.writeSync(new TextEncoder().encode(JSON.stringify(run)));
  // Closes the sockets.
  Deno.exit();
}
