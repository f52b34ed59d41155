/**
 * Kinds of dense runs. Most have few kinds of faults: one that stops all requests would hide what another shows.
 *
 * @module
 */
import type { aimedFaults } from "./aimed_faults.ts";
import type { requests } from "./requests.ts";

type FaultName = keyof typeof aimedFaults;

/** Settings of a dense run. */
export interface DenseKind {
  /** Time for which requests come and faults begin. */
  readonly durationMs: number;
  /** Time between two bursts of requests, and their number in each. */
  readonly beatMs: number;
  readonly burstCount: number;
  /** Requests, drawn evenly. */
  readonly requests: readonly (keyof typeof requests)[];
  /** The faults of a lane come one after the other, beside those of other lanes. */
  readonly lanes: readonly { readonly faults: readonly FaultName[]; readonly quietMsMax: number }[];
  /** Time within which a node that stays up has to answer. */
  readonly requestMs: number;
  /** Set for machines with one to four threads each. */
  readonly hasThreads?: boolean;
}

const slowness = { faults: ["slow shard", "slow follower", "slow calls"], quietMsMax: 20 } as const;

const slowSettles = { faults: ["slow settles"], quietMsMax: 100 } as const;

const usual = {
  durationMs: 1_500,
  beatMs: 25,
  burstCount: 4,
  requests: ["put", "change", "change", "create", "get", "scan", "list"],
  requestMs: 8_000,
} as const;

const writing = {
  ...usual,
  requests: ["change", "change", "create"],
  burstCount: 2,
} as const;

/** For mistakes that nobody has thought of. */
const mixed = {
  ...usual,
  durationMs: 3_000,
  beatMs: 80,
  requests: ["put", "change", "change", "change", "create", "list", "brief", "lasting"],
  lanes: [
    { faults: [...slowness.faults, "slow settles", "late steps"], quietMsMax: 200 },
    {
      faults: [
        "hand a shard over",
        "hand the oracle over",
        "hide the next oracle from the last",
        "hide the next leader from the last",
        "kill at a step",
        "cut off at a step",
      ],
      quietMsMax: 300,
    },
  ],
} as const;

/** All kinds by name. */
export const denseKinds = {
  "slow messages": {
    ...usual,
    burstCount: 8,
    durationMs: 1_000,
    requests: ["put", "change", "change", "change", "create", "get", "get", "list", "brief"],
    lanes: [slowness, slowSettles],
  },
  "late steps": { ...writing, lanes: [{ faults: ["late steps"], quietMsMax: 20 }] },
  "slow shards": {
    ...usual,
    durationMs: 800,
    burstCount: 8,
    requests: ["put", "put", "get"],
    lanes: [{ faults: ["slow shard"], quietMsMax: 5 }],
  },
  "changing leaders": {
    ...usual,
    requests: ["put", "list"],
    lanes: [{ faults: ["hand a shard over while it waits for versions"], quietMsMax: 50 }],
  },
  "leaders that come back": {
    ...writing,
    lanes: [{ faults: ["hand a coordinator's shards there and back"], quietMsMax: 50 }],
  },
  "leaders that miss their end": {
    ...writing,
    burstCount: 3,
    lanes: [{ faults: ["hide the next leader from the last"], quietMsMax: 50 }],
  },
  "changing oracles": {
    ...usual,
    requests: ["put", "put", "list"],
    lanes: [
      { faults: ["hand the oracle over"], quietMsMax: 200 },
      { faults: ["set all clocks back"], quietMsMax: 20 },
      { faults: ["slow follower"], quietMsMax: 20 },
    ],
  },
  "oracles that miss their end": {
    ...usual,
    requests: ["put", "put", "list"],
    lanes: [
      { faults: ["hide the next oracle from the last"], quietMsMax: 50 },
      // With steady clocks, the last oracle's window has ended before the next one begins.
      { faults: ["set all clocks back"], quietMsMax: 20 },
    ],
  },
  "values that expire": {
    ...usual,
    durationMs: 3_000,
    beatMs: 500,
    burstCount: 1,
    requests: ["lasting"],
    lanes: [
      { faults: ["hand the oracle over"], quietMsMax: 500 },
      { faults: ["hand a shard over"], quietMsMax: 30 },
    ],
  },
  "values that expire in transactions": {
    ...usual,
    durationMs: 800,
    burstCount: 2,
    requests: ["brief"],
    lanes: [slowness],
  },
  "expiry beside locks": {
    ...usual,
    durationMs: 3_000,
    beatMs: 50,
    burstCount: 1,
    requests: ["lasting", "change", "list", "list", "list", "list"],
    lanes: [
      { faults: ["hand the oracle over"], quietMsMax: 500 },
      { faults: ["late steps"], quietMsMax: 30 },
    ],
  },
  "lost nodes": {
    ...writing,
    lanes: [{ faults: ["kill at a step", "cut off at a step"], quietMsMax: 400 }, slowness],
  },
  "a long stop": {
    ...writing,
    durationMs: 500,
    burstCount: 4,
    requests: ["change"],
    lanes: [{ faults: ["stop all at a step for long"], quietMsMax: 300 }, slowness],
  },
  "splits and merges": {
    ...writing,
    durationMs: 2_000,
    requestMs: 2_500,
    lanes: [{ faults: ["split or merge"], quietMsMax: 50 }, { ...slowSettles, quietMsMax: 5 }],
  },
  "all at once": {
    ...mixed,
    lanes: [...mixed.lanes, { faults: ["split or merge"], quietMsMax: 300 }],
  },
  "placed shards": {
    ...mixed,
    lanes: [...mixed.lanes, { faults: ["place the shards"], quietMsMax: 50 }],
  },
  "machines with threads": {
    ...mixed,
    hasThreads: true,
    durationMs: 14_000,
    beatMs: 250,
    burstCount: 2,
    requests: ["put", "change", "change", "create", "get", "list"],
    lanes: [
      { faults: ["lose a machine"], quietMsMax: 7_000 },
      { faults: ["move to another thread"], quietMsMax: 500 },
      { faults: ["split or merge", "empty a thread", "cancel"], quietMsMax: 3_000 },
    ],
  },
} satisfies Record<string, DenseKind>;

/** The name of a kind. */
export type DenseKindName = keyof typeof denseKinds;
