/**
 * Lists the faults of a simulated cluster, and ends them. `fault_schedule.ts` injects them.
 *
 * @module
 */
import { clockFaults } from "./faults/clock_faults.ts";
import type { ClusterNemesis, Faults } from "./faults/fault.ts";
import { lossFaults } from "./faults/loss_faults.ts";
import { networkFaults } from "./faults/network_faults.ts";
import { operatorFaults } from "./faults/operator_faults.ts";
import { overloadFaults } from "./faults/overload_faults.ts";
import { processFaults } from "./faults/process_faults.ts";
import { recoveryFaults } from "./faults/recovery_faults.ts";
import { rotFaults } from "./faults/rot_faults.ts";
import { storageFaults } from "./faults/storage_faults.ts";

/** The faults by what they affect. */
export const faultGroups: Readonly<Record<string, Faults>> = {
  process: processFaults,
  network: networkFaults,
  storage: storageFaults,
  corruption: rotFaults,
  "data loss": lossFaults,
  "quorum loss": recoveryFaults,
  clock: clockFaults,
  operator: operatorFaults,
  overload: overloadFaults,
};

/** All faults by name. */
export const clusterFaults: Faults = Object.assign({}, ...Object.values(faultGroups));

/** The names of all, so that a table shows what never happened. */
export const clusterFaultNames: readonly string[] = Object.keys(clusterFaults);

/** Restarts the members of the previous release with this one, which all later starts run too. */
export function finishUpgrade({ members }: Pick<ClusterNemesis, "members">): void {
  Object.assign(members[0].world, { isMixed: false });
  for (const member of members.filter(({ isPreviousRelease }) => isPreviousRelease)) {
    member.kill();
    member.start();
  }
}

/** Ends all faults. */
export function mendCluster(
  { network, members }: Pick<ClusterNemesis, "network" | "members">,
): void {
  network.heal();
  for (const member of members) {
    member.resume();
    member.latencyMs = member.world.latencyMs;
    if (member.disk !== undefined) {
      member.disk.capacityBytes = Infinity;
      member.disk.faults.clear();
    }
    member.start();
  }
}
