/**
 * Goals of the benchmark, as ratios to the peers.
 *
 * @module
 */
import { etcdGrpc, oneShard, plainPuts, smallBacklog, tenTenants } from "./samples.ts";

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

/** The goals, in the order of the table. */
export const goals: readonly Goal[] = [
  ...["1 x 32", "32 x 1"].flatMap((shape) => {
    const [name, metric] = [`jobs/s, ${shape} handlers`, `queue, ${shape} handlers: rate`];
    return [
      { ...atLeast(name, metric, smallBacklog, 0.7), required: 0.7 },
      atLeast(name, metric, "BullMQ", 1),
      atLeast(`${name}, 4 shards by 1`, `queue, ${shape} handlers: 4 shards by 1`, undefined, 1),
    ];
  }),
  ...["gets", "puts", "first sorted page"].map((what) => ({
    ...atLeast(`a tenant's ${what}`, `tenants, ${what} of one tenant: rate`, tenTenants, 0.8),
    required: 0.8,
  })),
  {
    ...atMost("time to add a tenant", "tenants, adding the last: time", tenTenants, 2),
    required: 2,
  },
  ...["sum", "grouped total", "filtered total"].map((what) => ({
    ...atMost(`CPU time of a ${what}`, `${what} over all places: CPU`, "PostgreSQL", 1.5),
    required: 3,
  })),
  ...["text", "numbers"].flatMap((what) =>
    Object.entries({ PostgreSQL: 0.7, "Deno KV": 3 }).map(([peer, goal]) =>
      atLeast(`100 entries by an index on ${what}`, `100 by an index on ${what}: rate`, peer, goal)
    )
  ),
  {
    ...atLeast("conditional decrements/s", "conditional decrements: rate", plainPuts, 0.5),
    required: 0.5,
  },
  atLeast("conditional decrements/s", "conditional decrements: rate", "PostgreSQL", 1),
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
