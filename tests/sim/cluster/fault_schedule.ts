/**
 * Decides when the faults of a simulated cluster strike, and which may overlap.
 *
 * The main faults of a run follow each other at their full length. Beside them, each lane injects
 * short faults of one kind, so that a node restarts during a partition, or loses its leadership
 * while a follower catches up.
 *
 * @module
 */
import { note } from "../node/nemesis.ts";
import { clusterFaults } from "./cluster_nemesis.ts";
import { type ClusterNemesis, type Faults, sleep, sleepExactly } from "./faults/fault.ts";
import { networkFaults } from "./faults/network_faults.ts";
import { processFaults } from "./faults/process_faults.ts";
import { storageFaults } from "./faults/storage_faults.ts";

/** All lanes. */
export const lanes = ["process", "network", "leadership"] as const;

/** A series of short faults of one kind. */
export type Lane = typeof lanes[number];

/** The faults of one run. */
export interface FaultPlan {
  /** The names from which the main faults are drawn. */
  readonly faults: readonly string[];
  readonly lanes: readonly Lane[];
}

/** This fault affects both a process and the network. */
const pauseInFlight = "pause the leader with responses in flight";

/** What each lane draws from. None stops all nodes, which would leave the clients too little time. */
export const laneFaults: Readonly<Record<Lane, readonly string[]>> = {
  process: ["kill one", "kill the leader", "pause one", "pause the leader", "power loss of one"],
  network: Object.keys(networkFaults).filter((name) => name !== pauseInFlight),
  leadership: ["transfer", "transfer a shard", "transfer the oracle"],
};

/**
 * The lanes that continue during a main fault. Two faults of one kind would end each other early,
 * and a restart ends most disk faults. A fault that is not listed runs alone: the guarantees cover
 * a lost disk, for example, only if the other nodes are healthy.
 */
const lanesBeside: ReadonlyMap<string, readonly Lane[]> = new Map([
  ...allow(
    ["network", "leadership"],
    [
      ...Object.keys({ ...processFaults, ...storageFaults }),
      "unreadable table",
      "move one",
      "vacuum",
      "flood of requests",
    ],
  ),
  ...allow(["process", "leadership"], laneFaults.network),
  ...allow(["process", "network"], [...laneFaults.leadership, "transfer back to back", "failover"]),
  ...allow(["leadership"], [pauseInFlight, "wrong clock", "most clocks jump for a while"]),
  ...allow(lanes, ["slow disk", "join"]),
]);

/** Shortens a lane's faults to about an election timeout, so that some cause an election. */
const laneDurationScale = 0.2;

/** Time for restarted nodes to reconnect and agree on the time. */
const settleMs = 600;

/** Injects faults for the duration of the run, and resolves when the last has ended. */
export async function injectFaults(
  nemesis: ClusterNemesis,
  plan: FaultPlan,
  faults: Faults = clusterFaults,
): Promise<void> {
  const { scheduler, random, kind: { durationMs, quietMsMax } } = nemesis;
  if (quietMsMax === Infinity) return await sleepExactly(nemesis, durationMs);
  const endMs = scheduler.nowMs + durationMs;
  const latest = new Map<Lane, Promise<void>>();
  let allowed: readonly Lane[] = lanes;
  let isOver = false;

  function strike(source: ClusterNemesis, name: string, label: string): Promise<void> {
    note(nemesis.table, name);
    nemesis.note(label, name);
    return faults[name](source);
  }

  async function runMain(): Promise<void> {
    while (scheduler.nowMs < endMs) {
      const name = plan.faults[random.below(plan.faults.length)];
      allowed = lanesBeside.get(name) ?? [];
      await Promise.all(
        lanes.filter((lane) => !allowed.includes(lane)).map((lane) => latest.get(lane)),
      );
      const needsHealth = !allowed.includes("process") && !allowed.includes("network");
      if (needsHealth && latest.size > 0) await sleepExactly(nemesis, settleMs);
      await strike(nemesis, name, "nemesis");
      allowed = lanes;
      await sleep(nemesis, quietMsMax);
    }
    isOver = true;
  }

  async function runLane(lane: Lane): Promise<void> {
    const source = { ...nemesis, random: random.fork(lane), durationScale: laneDurationScale };
    const names = laneFaults[lane];
    while (!isOver) {
      await sleepExactly(nemesis, 1 + source.random.below(quietMsMax));
      if (isOver || !allowed.includes(lane)) continue;
      latest.set(lane, strike(source, names[source.random.below(names.length)], `${lane} lane`));
      await latest.get(lane);
    }
  }

  // The race reports a lane's error, and does not wait for the lanes' last pauses.
  await Promise.race([runMain(), ...plan.lanes.map(runLane)]);
  await Promise.all(latest.values());
}

function allow(some: readonly Lane[], names: readonly string[]): [string, readonly Lane[]][] {
  return names.map((name) => [name, some]);
}
