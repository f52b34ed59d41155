/**
 * Goals of the benchmark, as ratios to the peers.
 *
 * @module
 */
import {
  couchDb,
  etcdGrpc,
  noFronts,
  noIndex,
  oneShard,
  plainPuts,
  smallBacklog,
  tenthOfKeys,
  unaudited,
  undisturbed,
  unencrypted,
  unlinked,
} from "./samples.ts";

/** A goal for one metric. */
export interface Goal {
  /** Name in the table. */
  readonly name: string;
  readonly metric: string;
  /** The system to compare with; undefined if the figure itself is the goal. */
  readonly against: string | undefined;
  /** Ours by theirs, or the figure itself. */
  readonly goal: number;
  /** Set if more is better. */
  readonly isMore: boolean;
  /** The loosest ratio that still counts as reached in a release. */
  readonly required: number;
}

/** Three quarters of a throughput goal are required, and one and a half times a tail goal. */
function atLeast(name: string, metric: string, against: string | undefined, goal: number): Goal {
  return { name, metric, against, goal, isMore: true, required: goal * 0.75 };
}

function atMost(name: string, metric: string, against: string | undefined, goal: number): Goal {
  return { name, metric, against, goal, isMore: false, required: goal * 1.5 };
}

/** The goals for one node, in the order of the table. */
export const goals: readonly Goal[] = [
  ...[64, 256].flatMap((count) => [
    atLeast(`puts/s, ${count} connections`, `puts, ${count} connections: rate`, "etcd", 3.5),
    atLeast(`puts/s, ${count} connections`, `puts, ${count} connections: rate`, "redis", 0.6),
  ]),
  ...[64, 256].map((count) =>
    atLeast(`puts/s, ${count} connections`, `puts, ${count} connections: rate`, "bare", 0.85)
  ),
  // The design sets these for three nodes; one node must not be worse.
  ...[64, 256].map((count) =>
    atMost(`put p99, ${count} connections`, `puts, ${count} connections: p99`, "etcd", 0.35)
  ),
  atMost("put p99, 1 connection", "puts, 1 connections: p99", "etcd", 1),
  atLeast("gets/s", "gets, 64 connections: rate", "etcd", 8),
  atLeast("scans of 100 keys/s", "scans of 100, 16 connections: rate", "etcd", 10),
  atLeast("scans of 1,000 keys/s", "scans of 1,000, 16 connections: rate", "etcd", 10),
  atLeast("sequential fill in process, batches", "fill sequential", "LevelDB", 0.7),
  // The goal was set by db_bench as it comes, which puts one key at a time.
  atLeast("sequential fill in process, single", "fill sequential, single puts", "RocksDB", 1),
  atLeast("random get in process", "random get", "LevelDB", 1.2),
  atLeast("random get in process", "random get", "RocksDB", 0.9),
  atLeast("full scan in process", "full scan", "LevelDB", 2.5),
  atLeast("full scan in process", "full scan", "RocksDB", 0.6),
  atMost("memory", "memory after the fill, many keys", "etcd", 0.25),
  atMost("restart to first read", "restart to first read, many keys", "etcd", 0.15),
  atMost("log recovery, s/GB", "log replay", undefined, 4),
  ...["puts", "gets"].flatMap((load) => [
    atLeast(`${load}/s during VACUUM`, `${load} beside VACUUM: rate`, undisturbed, 0.85),
    atMost(
      `${load === "puts" ? "put" : "get"} p99 during VACUUM`,
      `${load} beside VACUUM: p99`,
      undisturbed,
      2,
    ),
  ]),
  // The design sets no goal for this: what a node needs for a tail, as against etcd.
  atMost(
    "longest put while space is given back",
    "longest put while space is given back",
    "etcd",
    0.35,
  ),
  atLeast("full backup, MB/s", "full backup", "etcd", 2.5),
  atLeast("restore, MB/s", "restore", "etcd", 2.5),
  ...["time", "bytes"].map((what) => {
    const metric = `incremental of 1 % by full: ${what}`;
    return atMost(`${what} of an incremental backup of 1 % by a full one`, metric, undefined, 0.05);
  }),
  atMost("from the loss to the first read, s", "from the loss to the first read", undefined, 10),
  atLeast("puts/s beside log shipping", "puts beside log shipping: rate", undisturbed, 0.95),
  atLeast("puts/s during a full backup", "puts beside a full backup: rate", undisturbed, 0.9),
  atMost("put p99 during a full backup", "puts beside a full backup: p99", undisturbed, 1.5),
  ...["text", "numbers"].map((what) =>
    atMost(`filter on ${what}, no index`, `filter on ${what} over all places`, "SQLite", 1.5)
  ),
  ...["1 x 32", "32 x 1"].flatMap((shape) => {
    const [name, metric] = [`jobs/s, ${shape} handlers`, `queue, ${shape} handlers: rate`];
    return [
      { ...atLeast(name, metric, smallBacklog, 0.7), required: 0.7 },
      atLeast(name, metric, "BullMQ", 1),
    ];
  }),
  ...["sum", "grouped total", "filtered total"].map((what) => ({
    ...atMost(`CPU time of a ${what}`, `${what} over all places: CPU`, "PostgreSQL", 1.5),
    required: 3,
  })),
  atMost("analyze of ten times the keys", "analyze", tenthOfKeys, 1.5),
  ...["text", "numbers"].flatMap((what) =>
    Object.entries({ PostgreSQL: 0.7, "Deno KV": 3 }).map(([peer, goal]) =>
      atLeast(`100 entries by an index on ${what}`, `100 by an index on ${what}: rate`, peer, goal)
    )
  ),
  ...["new", "changed"].flatMap((kind) => [
    atLeast(
      `puts/s of ${kind} places, two indexes`,
      `puts of ${kind} places, indexed: rate`,
      noIndex,
      0.7,
    ),
    atLeast(`puts/s of ${kind} places, no index`, `puts of ${kind} places: rate`, "before", 0.98),
  ]),
  {
    ...atLeast("conditional decrements/s", "conditional decrements: rate", plainPuts, 0.5),
    required: 0.5,
  },
  atLeast("conditional decrements/s", "conditional decrements: rate", "PostgreSQL", 1),
  atLeast("puts/s with --audit writes", "puts, audited: rate", unaudited, 0.95),
  atMost("16 KiB encrypted, µs", "16 KiB encrypted", undefined, 18),
  atLeast("puts/s with encryption", "puts, encrypted: rate", unencrypted, 0.9),
  atLeast("gets/s from the cache with encryption", "gets, encrypted: rate", unencrypted, 0.98),
  atLeast("puts/s during a build", "puts beside a build: rate", undisturbed, 0.85),
  atMost("put p99 during a build", "puts beside a build: p99", undisturbed, 2),
  atMost("drop of a partition", "drop of a partition", "txn", 1),
  atMost("space over live bytes after VACUUM", "space after VACUUM", undefined, 1.3),
  ...[64, 256].flatMap((count) => {
    const rate = `three nodes, puts, ${count} connections: rate`;
    const name = `puts/s, three nodes, ${count} connections`;
    return [
      atLeast(name, rate, "etcd", 4),
      atLeast(name, rate, etcdGrpc, 3),
      atLeast(name, rate, "redis", 1),
      atMost(
        `put p99, three nodes, ${count} connections`,
        `three nodes, puts, ${count} connections: p99`,
        "etcd",
        0.35,
      ),
    ];
  }),
  atMost(
    "put p99, three nodes, 1 connection",
    "three nodes, puts, 1 connections: p99",
    etcdGrpc,
    1,
  ),
  atLeast("gets/s, three nodes", "three nodes, gets, 64 connections: rate", "etcd", 8),
  ...["100", "1,000"].map((limit) =>
    atLeast(
      `scans of ${limit} keys/s, three nodes`,
      `three nodes, scans of ${limit}, 16 connections: rate`,
      "etcd",
      10,
    )
  ),
  ...["1 node", "3 nodes"].flatMap((nodes) => [
    ...["p99", "p99.9"].map((rank) => {
      const metric = `open loop, ${nodes}, puts: ${rank}`;
      return {
        ...atMost(`put ${rank}, open loop, ${nodes}`, metric, etcdGrpc, 0.5),
        required: 1.5,
      };
    }),
    atMost(
      `failures, open loop, ${nodes}`,
      `open loop, ${nodes}, failures in all runs`,
      undefined,
      0,
    ),
  ]),
  ...([["put", 1.9, 2.3], ["unique put", 2, 3.7], ["transaction of 4 keys", 2, 4.4]] as const).map(
    ([write, goal, required]) => {
      const metric = `40 ms apart, ${write}, 24 clients: latency`;
      return {
        ...atMost(`round trips of a ${write}, six shards`, metric, undefined, goal),
        required,
      };
    },
  ),
  {
    ...atLeast(
      "read-modify-writes/s of one key, six shards",
      "read-modify-write, 1 shared: rate",
      "etcd",
      0.75,
    ),
    required: 0.55,
  },
  ...[64, 256].map((count) => ({
    ...atLeast(
      `puts/s with 8 shards, ${count} connections`,
      `8 shards, puts, ${count} connections: rate`,
      oneShard,
      1,
    ),
    required: 0.7,
  })),
  ...["100", "1,000"].map((limit) =>
    atLeast(
      `scans of ${limit} keys/s over 8 shards`,
      `8 shards, scans of ${limit}, 16 connections: rate`,
      oneShard,
      0.8,
    )
  ),
  atMost(
    "p50 of a transaction over two of 8 shards",
    "8 shards, transactions of 2 keys, 1 connections: p50",
    oneShard,
    3,
  ),
  atMost("failover", "failover after kill -9 of the leader", "etcd", 0.35),
  {
    name: "1,000 idle groups, % of a core a node",
    metric: "a core's time for 1000 idle groups, per node",
    against: undefined,
    goal: 5,
    isMore: false,
    required: 5,
  },
  ...["2.5", "10"].map((count) =>
    atLeast(
      `puts/s that ${count} of 1,000 watches see`,
      `puts that ${count} watch: rate`,
      undisturbed,
      0.8,
    )
  ),
  // A million keys that expire at once are as hard as VACUUM is.
  atLeast("puts/s while keys expire", "puts while keys expire: rate", undisturbed, 0.85),
  atMost("put p99 while keys expire", "puts while keys expire: p99", undisturbed, 2),
  atLeast("client sets/s", "client sets, 128 callers: rate", "fetch", 5),
  atLeast("client gets/s", "client gets, 128 callers: rate", "fetch", 10),
  ...["set", "get"].flatMap((call) => [
    atMost(`client CPU a ${call}, µs`, `client ${call}s, 128 callers: CPU a call`, undefined, 12),
    atMost(`a lone ${call} of the client`, `client ${call}s, 1 callers: p50`, "fetch", 1.1),
  ]),
  atMost(
    "node's CPU with an Idempotency-Key",
    "batches of 100 sets, 4 callers: node's CPU a call",
    "no key",
    1.12,
  ),
  ...([["put", 12], ["get", 6]] as const).flatMap(([call, micros]) => [
    atMost(
      `data thread's CPU a ${call}, µs`,
      `cores, ${call}s with fronts: CPU of the data threads`,
      undefined,
      micros,
    ),
    atLeast(`${call}s/s with fronts`, `cores, ${call}s with fronts: rate`, noFronts, 0.9),
  ]),
  atMost("openServer, ms", "openServer, first in its process", undefined, 100),
  ...["link", "link, 4 shards"].flatMap((link) => [
    atMost(
      `${link}: lag p99, ms`,
      `${link}, lag at 2,000 puts/s on each side: p99`,
      undefined,
      1_000,
    ),
    atLeast(`${link}: catching up, keys/s`, `${link}, catching up`, undefined, 20_000),
    atLeast(`${link}: copy, MB/s`, `${link}, copy`, undefined, 30),
    atLeast(`${link}: check, keys/s`, `${link}, check`, undefined, 200_000),
    ...[...link === "link" ? ["runs"] : [], "is paused"].map((state) =>
      atLeast(
        `${link}: puts/s while it ${state}`,
        `${link}, puts while it ${state}: rate`,
        unlinked,
        0.9,
      )
    ),
  ]),
  atLeast("link: catching up", "link, catching up", couchDb, 5),
  atLeast("puts/s with no link", "puts with no link: rate", "before", 0.99),
  atLeast("gets/s beside conflicts", "gets beside conflicts: rate", undisturbed, 0.9),
  atMost(
    "p99 of gets beside 4,200 unfinished bodies, ms",
    "p99 of gets beside 4,200 unfinished bodies of another token",
    undefined,
    50,
  ),
  ...([["keys lost", 0], ["signals aborted", 0], ["peak memory of a node", 600]] as const).map(
    ([figure, bound]) => {
      const metric = `leases through a leader kill: ${figure}`;
      return { ...atMost(metric, metric, undefined, bound), required: bound };
    },
  ),
  ...["steady", "saturated"].map((pace) =>
    atMost(`CPU per lease renewal, ${pace}`, `CPU per renewal, ${pace}`, "etcd", 1)
  ),
];
