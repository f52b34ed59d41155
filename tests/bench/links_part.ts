/**
 * Measures two linked clusters of one node each, with one shard and with four: copy, check, catching up, lag, and what
 * a link costs puts and gets. CouchDB's continuous replication gets a fifth of the same documents.
 * It is measured once, and so are the transfers with four shards.
 *
 * Both servers and the load share the cores, so a running link takes from the puts what the other cluster needs.
 *
 * @module
 */
import { equal } from "node:assert/strict";
import { inPieces } from "../datasets/api.ts";
import { AnkyloNode, until } from "./ankylo_node.ts";
import { couchAuthorization, type CouchDb, startCouchDb } from "./couchdb.ts";
import { type LagSide, measureLag } from "./link_lag.ts";
import { addLoad, runMeteredLoad } from "./load_process.ts";
import { isInstalled } from "./peers.ts";
import { cpuSeconds } from "./process_meter.ts";
import { keyText, type Operation, requestMaker, valueSizeBytes, valueText } from "./protocols.ts";
import { couchDb, type RunSettings, type Samples, undisturbed, unlinked } from "./samples.ts";
import { figure } from "./statistics.ts";

/** The first keys of ranges. All but the last are linked. */
const first = { copied: 0, missed: 1e9, east: 2e9, west: 3e9, loaded: 4e9, unlinked: 1e11 };
const link = "/v1/admin/links/west";
const put = { kind: "put", valueSizeBytes } as const;
/** Puts a second on each side: the goal's, and what CouchDB holds. */
const lagRates = { goal: 2_000, low: 100 };

interface Run {
  readonly settings: RunSettings;
  readonly samples: Samples;
  /** The start of the names of metrics. */
  readonly name: string;
}

interface Turn {
  readonly system: string;
  readonly node: AnkyloNode;
  readonly firstKey: number;
}

/** Runs all of it. Each transfer must leave all keys on the other side. */
export async function runLinksPart(settings: RunSettings, samples: Samples): Promise<void> {
  const run = { settings, samples, name: "link" };
  const sharded = { ...run, name: "link, 4 shards" };
  for (let repetition = 1; repetition <= settings.repetitionCount; repetition++) {
    const hasCouchDb = repetition === 1 && isInstalled("couchdb");
    await withPair(run, 1, async (pair) => {
      await measureTransfers(run, pair);
      if (hasCouchDb) await measureOurLag(run, pair, lagRates.low);
    });
    if (hasCouchDb) await measureCouchDb(run);
  }
  await withPair(run, 4, (pair) => measureTransfers(sharded, pair));
  await withPair(run, 1, (pair) => measurePuts(run, pair, ["runs", "is paused"]));
  await withPair(run, 4, (pair) => measurePuts(sharded, pair, ["is paused"]));
  await withPair(run, 1, (one) => withPair(run, 1, (other) => measureConflicts(run, one, other)));
  if (settings.sourceDirectory !== undefined) await measureBefore(run);
}

/** Two nodes, of which `east` calls `west`. */
class Pair {
  readonly east: AnkyloNode;
  readonly west: AnkyloNode;

  constructor(east: AnkyloNode, west: AnkyloNode) {
    this.east = east;
    this.west = west;
  }

  async add(): Promise<void> {
    const body = { url: this.west.api.url, as: "east", prefixes: ["bench/0"] };
    await this.east.api.json("PUT", link, { body });
  }

  async order(order: "pause" | "resume"): Promise<void> {
    await this.east.api.json("POST", `${link}/${order}`);
  }

  /** Resolves once nothing is on its way, and the trees are quiet. */
  async settle(): Promise<void> {
    for (const node of [this.east, this.west]) {
      await until("the link", async () => {
        const { state, lagMs } = await linkOf(node);
        return state === "paused" || (state === "running" && lagMs === 0);
      });
    }
    for (const node of [this.east, this.west]) await node.settle();
  }
}

async function linkOf({ api }: AnkyloNode) {
  type Links = { links: { state: string; lagMs: number; conflicts: number }[] };
  return (await api.json<Links>("GET", "/v1/admin/links")).links[0];
}

async function withPair(
  { settings }: Run,
  shardCount: number,
  work: (pair: Pair) => Promise<void>,
): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const start = async () => {
    const directory = Deno.makeTempDirSync({ dir: settings.directory });
    const node = await AnkyloNode.start(directory, ["--shards", `${shardCount}`]);
    return stack.adopt(node, () => node.remove());
  };
  await work(new Pair(await start(), await start()));
}

function add(run: Run, system: string, figures: [string, number, string][]): void {
  for (const [what, value, unit] of figures) {
    const metric = `${run.name}, ${what}`;
    run.samples.add({ metric, system, value, unit });
    run.settings.onStep(`${metric}: ${system} ${figure(value)} ${unit}`);
  }
}

/** Returns the keys a second of some work, and the microseconds of CPU that all servers use for one. */
async function timed(
  keyCount: number,
  servers: readonly { readonly pid: number }[],
  work: () => Promise<unknown>,
): Promise<{ rate: number; cpuMicros: number }> {
  const cpu = () => servers.reduce((sum, { pid }) => sum + cpuSeconds(pid), 0);
  const [startMs, cpuBefore] = [performance.now(), cpu()];
  await work();
  const rate = keyCount / (performance.now() - startMs) * 1_000;
  return { rate, cpuMicros: (cpu() - cpuBefore) / keyCount * 1e6 };
}

async function measureTransfers(run: Run, pair: Pair): Promise<void> {
  const { east, west } = pair;
  const { loadedKeyCount } = run.settings;
  const peers = [east.peer, west.peer];
  const transfer = async (firstKey: number, keyCount: number, begin: () => Promise<void>) => {
    await east.fill({ firstKey, keyCount: keyCount - 1, valueSizeBytes });
    // It is the last in the order of keys, and in that of commits.
    const last = firstKey + keyCount - 1;
    await east.fill({ firstKey: last, keyCount: 1, valueSizeBytes });
    await east.settle();
    const result = await timed(keyCount, peers, async () => {
      await begin();
      await until("the last key", async () => await west.count(last, 1) === 1, 10);
    });
    equal(await west.count(firstKey, keyCount), keyCount);
    await pair.settle();
    return result;
  };
  const copy = await transfer(first.copied, loadedKeyCount, () => pair.add());
  await pair.order("pause");
  const missed = await transfer(first.missed, loadedKeyCount, () => pair.order("resume"));
  const keyCount = 2 * loadedKeyCount;
  const check = await timed(keyCount, peers, async () => {
    const found = await east.api.job(`${link}/check`);
    equal(found.keyCount, keyCount);
    equal(found.differingCount, 0);
  });
  add(run, "ankylo", [
    ["copy", copy.rate * (keyText(0).length + valueSizeBytes) / 1e6, "MB/s"],
    ["copy: CPU a key", copy.cpuMicros, "µs"],
    ["catching up", missed.rate, "keys/s"],
    ["catching up: CPU a key", missed.cpuMicros, "µs"],
    ["check", check.rate, "keys/s"],
    ["check: CPU a key", check.cpuMicros, "µs"],
  ]);
  await measureOurLag(run, pair, lagRates.goal);
}

async function measureOurLag(run: Run, { east, west }: Pair, perSecond: number): Promise<void> {
  const sideOf = ({ api, peer }: AnkyloNode, own: number, other: number): LagSide => ({
    port: peer.port,
    firstKey: own + perSecond * 1_000,
    requests: () => requestMaker("ankylo", put),
    watch: (signal) =>
      fetch(`${api.url}/v1/watch?prefix=${keyText(other).slice(0, -9)}`, { signal }),
  });
  const sides = [
    sideOf(east, first.east, first.west),
    sideOf(west, first.west, first.east),
  ] as const;
  await addLag(run, "ankylo", sides, { perSecond, durationMs: run.settings.loadMs / 2 });
}

async function addLag(
  run: Run,
  system: string,
  ...[sides, options]: Parameters<typeof measureLag>
): Promise<void> {
  const { p50Ms, p99Ms, reachedPerSecond } = await measureLag(sides, options);
  const what = `lag at ${figure(options.perSecond)} puts/s on each side`;
  add(run, system, [[`${what}: p50`, p50Ms, "ms"], [`${what}: p99`, p99Ms, "ms"], [
    `${what}: puts reached`,
    reachedPerSecond,
    "1/s",
  ]]);
}

async function measureCouchDb(run: Run): Promise<void> {
  const { directory, loadedKeyCount, loadMs } = run.settings;
  await using stack = new AsyncDisposableStack();
  const start = async (name: string) => {
    const server = stack.adopt(await startCouchDb(`${directory}/${name}`), (one) => one.kill());
    await server.api.json("PUT", "/bench", { status: 201 });
    return server;
  };
  const [east, west] = [await start("couchdb-east"), await start("couchdb-west")];
  const headers = { authorization: couchAuthorization };
  const replicate = (database: string, ...ends: CouchDb[]) => {
    const [source, target] = ends.map(({ api }) => ({ url: `${api.url}/${database}`, headers }));
    const body = { source, target, continuous: true };
    return east.api.json("POST", "/_replicate", { body, status: 202 });
  };
  const value = valueText(valueSizeBytes);
  // All would take most of the part's time.
  const keyCount = Math.ceil(loadedKeyCount / 5);
  await inPieces(Array.from({ length: keyCount }, (_, at) => keyText(first.missed + at)), {
    sizeOfPiece: 1_000,
    workerCount: 2,
    async work(keys) {
      const body = { docs: keys.map((_id) => ({ _id, value })) };
      await east.api.json("POST", "/bench/_bulk_docs", { body, status: 201 });
    },
  });
  const missed = await timed(keyCount, [east, west], async () => {
    await replicate("bench", east, west);
    const count = async () =>
      (await west.api.json<{ "doc_count": number }>("GET", "/bench")).doc_count;
    await until("the last document", async () => await count() === keyCount);
  });
  add(run, couchDb, [
    ["catching up", missed.rate, "keys/s"],
    ["catching up: CPU a key", missed.cpuMicros, "µs"],
  ]);
  // The way back would first go through all these documents.
  for (const { api } of [east, west]) await api.json("PUT", "/lag", { status: 201 });
  await replicate("lag", east, west);
  await replicate("lag", west, east);
  const body = JSON.stringify({ value });
  const sideOf = ({ api, port }: CouchDb, firstKey: number): LagSide => ({
    ...{ port, firstKey },
    requests: () => (key) =>
      new TextEncoder().encode(
        `PUT /lag/${encodeURIComponent(keyText(key))} HTTP/1.1\r\nHost: localhost\r\n` +
          `Authorization: ${couchAuthorization}\r\nContent-Length: ${body.length}\r\n\r\n${body}`,
      ),
    watch: (signal) =>
      fetch(`${api.url}/lag/_changes?feed=continuous&heartbeat=100`, { headers, signal }),
  });
  const sides = [sideOf(east, first.east), sideOf(west, first.west)] as const;
  await addLag(run, couchDb, sides, { perSecond: lagRates.low, durationMs: loadMs / 2 });
}

/** Loads some nodes or ranges in turns. @param settle Keeps what one leaves behind from the next. */
async function inTurns(
  { settings, samples }: Run,
  turns: readonly Turn[],
  { load, operation, settle }: { load: string; operation: Operation; settle(): Promise<unknown> },
): Promise<void> {
  const { loadedKeyCount: keyCount, loadMs, warmUpMs } = settings;
  for (let repetition = 1; repetition <= settings.repetitionCount; repetition++) {
    for (const { system, node, firstKey } of repetition % 2 === 1 ? turns : turns.toReversed()) {
      await settle();
      const result = await runMeteredLoad(node.peer, {
        ...{ operation, connectionCount: 64, firstKey, keyCount, isFill: false },
        ...{ warmUpMs: warmUpMs / 4, durationMs: loadMs / 3 },
      });
      settings.onStep(addLoad(samples, result, { load, system }));
    }
  }
}

async function measurePuts(
  run: Run,
  pair: Pair,
  states: readonly ("runs" | "is paused")[],
): Promise<void> {
  const turns = [
    { system: "ankylo", node: pair.east, firstKey: first.loaded },
    { system: unlinked, node: pair.east, firstKey: first.unlinked },
  ];
  await pair.add();
  await pair.settle();
  if (states[0] === "is paused") await pair.order("pause");
  const keyCount = run.settings.loadedKeyCount;
  for (const { firstKey } of turns) await pair.east.fill({ firstKey, keyCount, valueSizeBytes });
  const options = { operation: put, settle: () => pair.settle() };
  for (const state of states) {
    await inTurns(run, turns, { ...options, load: `${run.name}, puts while it ${state}` });
    await pair.order("pause");
  }
}

/** Gets the same keys of two pairs. In the first, as many other keys have a lost write; they are read too. */
async function measureConflicts(run: Run, stormy: Pair, calm: Pair): Promise<void> {
  const keys = { firstKey: first.loaded, keyCount: run.settings.loadedKeyCount };
  const lost = { ...keys, firstKey: first.copied };
  await stormy.west.fill({ ...lost, valueSizeBytes: valueSizeBytes - 1 });
  await stormy.east.fill({ ...lost, valueSizeBytes });
  for (const pair of [stormy, calm]) {
    await pair.east.fill({ ...keys, valueSizeBytes });
    await pair.add();
    await pair.settle();
  }
  await until("the conflicts", async () => (await linkOf(stormy.east)).conflicts === keys.keyCount);
  await inTurns(run, [
    { system: "ankylo", node: stormy.east, ...keys },
    { system: "keys in conflict", node: stormy.east, ...lost },
    { system: undisturbed, node: calm.east, ...keys },
  ], { load: "gets beside conflicts", operation: { kind: "get" }, settle: async () => {} });
}

async function measureBefore(run: Run): Promise<void> {
  const { directory, sourceDirectory, loadedKeyCount: keyCount } = run.settings;
  await using stack = new AsyncDisposableStack();
  const turns: Turn[] = [];
  for (const [system, options] of [["ankylo", {}], ["before", { sourceDirectory }]] as const) {
    const node = await AnkyloNode.start(`${directory}/${system}`, [], options);
    stack.defer(() => node.remove());
    await node.fill({ firstKey: 0, keyCount, valueSizeBytes });
    turns.push({ system, node, firstKey: 0 });
  }
  const settle = () => Promise.all(turns.map(({ node }) => node.settle()));
  await inTurns(run, turns, { load: "puts with no link", operation: put, settle });
}
