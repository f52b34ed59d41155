import { deepEqual, equal, fail, ok, rejects } from "node:assert/strict";
import { SeededRandom } from "../../../storage/env/mod.ts";
import { Scheduler } from "../time/scheduler.ts";
import { clusterFaultNames, faultGroups } from "./cluster_nemesis.ts";
import { injectFaults, type Lane, lanes } from "./fault_schedule.ts";
import { type ClusterNemesis, type Fault, sleep } from "./faults/fault.ts";
import { runKinds } from "./run_kind.ts";
import { SimNetwork } from "./sim_network.ts";

/** Runs a schedule without nodes. Returns the faults that were active as each one began. */
async function activeFaults(
  enabled: readonly Lane[],
  fault: Fault = (nemesis) => sleep(nemesis, 4_000),
): Promise<string[][]> {
  const scheduler = new Scheduler();
  const random = new SeededRandom(1);
  const nemesis: ClusterNemesis = {
    scheduler,
    random,
    network: new SimNetwork(scheduler, random),
    kind: { ...runKinds[0], durationMs: 1_000_000 },
    table: new Map(),
    members: [],
    rotten: new Set(),
    note: () => {},
    wrong: fail,
    loseTime: fail,
    join: fail,
  };
  const active: string[] = [];
  const samples: string[][] = [];
  const recorded = (name: string): Fault => async (source) => {
    active.push(name);
    samples.push([...active]);
    await fault(source);
    active.splice(active.indexOf(name), 1);
  };
  const faults = Object.fromEntries(clusterFaultNames.map((name) => [name, recorded(name)]));
  await scheduler.until(
    injectFaults(nemesis, { faults: clusterFaultNames, lanes: enabled }, faults),
  );
  deepEqual(active, [], "every fault has ended");
  return samples;
}

function countOf(names: readonly string[], group: string): number {
  return names.filter((name) => name in faultGroups[group]).length;
}

Deno.test("injectFaults() overlaps process and network faults, but never two of one kind", async () => {
  const pairs = (await activeFaults(lanes))
    .map((names) => `${countOf(names, "process")} ${countOf(names, "network")}`);
  deepEqual([...new Set(pairs)].sort(), ["0 0", "0 1", "1 0", "1 1"]);
});

Deno.test("injectFaults() destroys data only while no other fault is active", async () => {
  const samples = await activeFaults(lanes);
  for (const group of ["data loss", "quorum loss"]) {
    const sizes = samples.filter((names) => countOf(names, group) > 0).map(({ length }) => length);
    equal(Math.max(...sizes), 1, group);
  }
});

Deno.test("lanes at least triple the faults of a run", async () => {
  ok((await activeFaults(lanes)).length >= 3 * (await activeFaults([])).length);
});

Deno.test("injectFaults() reports the error of a lane's fault", async () => {
  const fault: Fault = (nemesis) =>
    nemesis.durationScale === undefined ? sleep(nemesis, 4_000) : fail("in a lane");
  await rejects(activeFaults(lanes, fault), /in a lane/);
});
