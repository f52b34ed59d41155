/**
 * The application over the database in memory, and helpers for requests and answers.
 *
 * @module
 */
import { hashCount, type UsageReport } from "../../../server/node/mod.ts";
import { settingDefault } from "../../../server/config/settings.ts";
import { equal } from "node:assert/strict";
import {
  type AppConfig,
  appConfig,
  type AppContext,
  type NodeView,
} from "../../../server/requests/context/context.ts";
import {
  type ArchiveAdmin,
  type LinkAdmin,
  LinkError,
  openScratch,
  type PeerChannel,
  type VacuumReport,
} from "../../../server/node/mod.ts";
import type { Clock, LogFields, Logger, LogLevel } from "../../../storage/env/mod.ts";
import { channelOver, MemoryHub } from "../../consensus/memory_transport.ts";
import { MemoryDisk } from "../storage/memory_disk.ts";
import { type Application, application } from "./application.ts";
import { heldByPipeline } from "../held_resources.ts";
import { checkAfterTest } from "../leak_check.ts";
import { ManualClock } from "../manual_clock.ts";
import { MemoryCluster } from "./memory_cluster.ts";
import { MemoryDatabase } from "./memory_database.ts";
import "../invariants.ts";

export { ways } from "./application.ts";
import { storingHeaders } from "./stored_values.ts";

const connection = { remoteAddr: { hostname: "10.0.0.7" } };

/** One line that the application logged. */
export interface LoggedLine {
  readonly level: LogLevel;
  readonly event: string;
  readonly fields: LogFields;
}

/** An application and its surroundings. */
export interface Harness extends Application {
  readonly clock: ManualClock;
  readonly database: MemoryDatabase;
  readonly cluster: MemoryCluster;
  readonly lines: LoggedLine[];
  readonly fatal: unknown[];
  readonly closing: AbortController;
  /** Sends a request to `path`. */
  send(method: string, path: string, init?: RequestInit): Promise<Response>;
  /** Sends a JSON body. */
  post(path: string, body: unknown, headers?: Record<string, string>): Promise<Response>;
}

/** Returns the vacuum report of an empty node. */
export function emptyReport(): VacuumReport {
  const figures = {
    liveCount: 0,
    liveBytes: 0,
    deadCount: 0,
    deadBytes: 0,
    heldCount: 0,
    heldBytes: 0,
  };
  return {
    version: 77,
    horizons: {
      userVersion: 0,
      changeVersion: 0,
      requestVersion: 0,
      expiryVersion: 0,
      rules: [],
    },
    memory: figures,
    levels: [{ level: 0, tableCount: 0, ...figures }],
    prefixes: [],
    totals: figures,
    sizeBytes: 0,
    bloat: 0,
    folderBytes: 0,
  };
}

/** The archives of a cluster that has none, with some of the methods replaced. */
export function noArchives(work: Partial<ArchiveAdmin> = {}): ArchiveAdmin {
  const nobody = () => Promise.reject(new Error("There is no archive"));
  return {
    source: undefined,
    targets: () => [],
    targetsAfterPromotion: () => Promise.resolve([]),
    states: () => [],
    status: () => undefined,
    store: () => undefined,
    claimed: () => Promise.resolve(),
    threats: () => [],
    reassess: () => Promise.resolve(),
    findLosses: () => Promise.resolve(undefined),
    recordCheck: () => Promise.resolve(),
    awaitingBackup: () => [],
    recordDeletion: () => Promise.resolve(),
    run: nobody,
    archived: nobody,
    forget: nobody,
    policy: nobody,
    changePolicy: nobody,
    prepareForPromotion: nobody,
    ...work,
  };
}

/** The links of a cluster that has none, with some of the methods replaced. */
export function noLinks(work: Partial<LinkAdmin> = {}): LinkAdmin {
  const none = () => Promise.reject(new LinkError("not_found", "There is no such link"));
  const list = () => Promise.resolve({ name: undefined, links: [], clusters: [], droppedCount: 0 });
  const orders = { put: none, order: none, barrier: none, check: none, answer: none };
  return { list, firstCopyFrom: () => Promise.resolve(undefined), ...orders, ...work };
}

/** Returns a complete report of a shard's usage. By default the shard has all keys. */
export function usageReport(rows: UsageReport["rows"], start = 0, end = hashCount): UsageReport {
  const position = { meter: `${start}-${end}`, after: 0, sequence: 0 };
  return { start, end, ...position, rows, isComplete: true, hasMore: false, isBusy: false };
}

/** Returns a node that does nothing, with some of its methods replaced. */
export function idleNode(work: Partial<NodeView> = {}): NodeView {
  const nothing = () => Promise.resolve({});
  return {
    shortage: undefined,
    agreedMicros: () => undefined,
    archives: noArchives(),
    links: noLinks(),
    scratch: () => openScratch({ disk: new MemoryDisk(), directory: "/scratch" }),
    statistics: () => ({ engine: { writeCount: 3 } }),
    check: nothing,
    checkIndexes: () =>
      Promise.resolve({ shardCount: 1, keyCount: 0, entryCount: 0, faultCount: 0, faults: [] }),
    lockWaits: () => [],
    indexFigures: () => Promise.resolve([]),
    protocol: () => 20,
    quotaUsage: () => Promise.resolve([usageReport([])]),
    prefixBytes: () => Promise.resolve([]),
    checkVacuum() {},
    settings: {
      stored: { autoReplaceAfterMs: 0 },
      effective: (name, stored = {}) => (
        {
          value: stored[name] ?? settingDefault(name),
          source: name in stored ? "cluster" : "node",
          isKnown: true,
        }
      ),
      memberValues: () => [],
    },
    reclaimableBytes: () => Promise.resolve(0),
    upgrade: {
      status: () => Promise.resolve(finalizedUpgrade),
      standbys: () => Promise.resolve([]),
      finalize: () => Promise.resolve({ isDone: true, status: finalizedUpgrade }),
    },
    vacuum: nothing,
    erase: () => Promise.resolve([]),
    encryption: () => ({ keyId: null, bytesByKeyId: {} }),
    reencrypt: () => Promise.resolve(),
    vacuumReport: () => Promise.resolve(emptyReport()),
    analyze: () => Promise.resolve({ shardCount: 1, sampledCount: 0 }),
    prefixStatistics: () =>
      Promise.resolve({
        entryCount: 0,
        sizeBytes: 0,
        sampledCount: 0,
        ageMs: 0,
        changed: 0,
        fields: [],
      }),
    ...work,
  };
}

/** Returns the channel of a lone node. */
export function lonePeers(clock: Clock): PeerChannel {
  return channelOver(new MemoryHub(clock).transport("n1"), clock);
}

/** Returns a new application. Its clock stands still, so it leaves no timer behind. */
export function harness(
  config: Partial<AppConfig> = {},
  node: NodeView = idleNode(),
  cluster: MemoryCluster = new MemoryCluster(),
  trailPlace?: AppContext["trailPlace"],
): Harness {
  const clock = new ManualClock();
  const database = new MemoryDatabase(clock, config.valueSizeBytesMax);
  cluster.nowMicros = () => clock.wallMicros();
  const lines: LoggedLine[] = [];
  const fatal: unknown[] = [];
  const closing = new AbortController();
  const logger: Logger = {
    log: (level, event, fields = {}) => void lines.push({ level, event, fields }),
  };
  const built = application({
    database,
    cluster,
    peers: lonePeers(clock),
    node,
    clock,
    logger,
    config: appConfig(config),
    trailPlace,
    closing: closing.signal,
    onFatal: (error) => void fatal.push(error),
  });
  const advance = clock.advance.bind(clock);
  clock.advance = (ms) => {
    advance(ms);
    built.fronts?.deliver();
  };
  checkAfterTest(() => {
    const held = [
      ...built.servers.flatMap(heldByPipeline),
      ...[...database.holds].map(({ holder }) => `a snapshot of ${holder.kind}`),
      ...[...database.watches].map(() => "a watch of the database"),
    ];
    if (held.length === 0) return held;
    // Ends the streams that the test has left open, and lets its unread responses time out.
    closing.abort();
    clock.advance(30_000);
    return held;
  });
  const send = async (method: string, path: string, init: RequestInit = {}) =>
    await built.handle(new Request(`http://127.0.0.1${path}`, { ...init, method }), connection);
  const post = (path: string, body: unknown, headers: Record<string, string> = {}) =>
    send("POST", path, {
      body: JSON.stringify(body),
      headers: { "content-type": "application/json", ...headers },
    });
  return { ...built, clock, database, cluster, lines, fatal, closing, send, post };
}

/** Puts a text value and returns its versionstamp. */
export async function put(
  { send }: Harness,
  key: string,
  value: string,
  contentType = "text/plain",
): Promise<string> {
  const headers = storingHeaders(value, contentType);
  const response = await send("PUT", `/v1/kv/${key}`, { body: value, headers });
  equal(response.status, 200);
  const { versionstamp } = await response.json();
  return versionstamp;
}

/** Checks that an answer is a certain problem, and returns its body. */
export async function problem(
  response: Response,
  status: number,
  code: string,
): Promise<Record<string, unknown>> {
  const text = await response.text();
  equal(`${response.status} ${JSON.parse(text).code}`, `${status} ${code}`, text);
  equal(response.headers.get("content-type"), "application/problem+json");
  const body = JSON.parse(text);
  equal(body.status, status);
  equal(body.type, `/docs#${code}`);
  equal(typeof body.retryable, "boolean");
  return body;
}

const finalizedUpgrade = {
  state: "finalized",
  protocol: 19,
  targetProtocol: 19,
  downgradeProtocol: null,
  members: [],
  standbys: [],
  blockers: [],
} as const;
