/**
 * Planted bugs that the cluster simulator has to catch by itself: those of the other tables that break what
 * clients or other nodes rely on.
 *
 * One that looks like them is left to its narrow test: "a node that joins before the members table is written
 * gets the id of a founder". A new leader puts the table into the log before it answers anybody, so no run of
 * whole nodes brings about the other order. So is "each change of leader moves the time ahead": a new leader waits
 * until the time has passed the version from which that mutant sets it.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";
import { checkBugs } from "./check_bugs.ts";
import { clusterBugs } from "./cluster_bugs.ts";
import { lockExpiryBugs } from "./leaderless_shard_bugs.ts";
import { raftBugs } from "./raft_bugs.ts";
import { replicaBugs } from "./replica_bugs.ts";
import { shardBugs } from "./shard_bugs.ts";
import { uniqueBugs } from "./unique_bugs.ts";

const names: ReadonlySet<string> = new Set([
  "a majority is half",
  "a voter votes twice in a term",
  "a vote does not look at the candidate's log",
  "term and vote are not made durable",
  "a leader serves before the entries of older terms are applied",
  "a read by lease does not wait for what is committed",
  "a proposal takes the answer of another leader's entry",
  "a snapshot is installed before the log knows where it begins",
  "a new leader draws versions that an old one has promised",
  "a follower reads at what it has not applied",
  "time is closed beyond the window in the log",
  "time is closed over what is sealed and not applied",
  "a follower does not wait for what the leader had applied",
  "holds that another leader's horizon has passed go on",
  "a new member is not made known to the channel",
  "a lease outlives its connections",
  "the time of the cluster follows any jump of a clock",
  "versions are made of the wall clock",
  "a new leader draws horizons before it has heard what followers hold",
  "a recovered folder counts the log of its groups from the first entry",
  "damage that an entry meets ends the process",
  "damage that only a comparison meets stays",
  "a node does not miss the newest segments of its log",
  "a node does not hear that its folder is an older copy",
  "a write is passed on again though a node may have done it",
  "a body that breaks off counts as a whole one",
  "keys that a transaction has only read are not locked",
  "unique: the decision of a step of a build is remembered where nobody asks for it",
]);

/** Bugs of several shards that show without any fault, once transactions meet. */
const busyNames: ReadonlySet<string> = new Set([
  "a transaction stands at the version of its prepare in other shards",
  "a version is closed before all is decided that was on its way",
  "checks: a write enters a locked range",
  "checks: a range ignores prepared writes",
  "checks: a range ignores changes after its validation",
  "checks: a range is checked in the home shard only",
  "checks: a range ignores expiries",
  "checks: conditions on a value always hold",
  "read locks: a restart forgets when read locks expire",
]);

export const simulatedBugs: readonly PlantedBug[] = [
  ...simulated([...raftBugs, ...replicaBugs, ...clusterBugs, ...shardBugs, ...uniqueBugs], {
    names,
    test: "tests/sim/cluster/simulate_cluster_test.ts",
  }),
  ...simulated([...shardBugs, ...checkBugs, ...lockExpiryBugs], {
    names: busyNames,
    test: "tests/sim/cluster/busy_shards_test.ts",
  }),
];

function simulated(
  bugs: readonly PlantedBug[],
  { names, test }: { readonly names: ReadonlySet<string>; readonly test: string },
): PlantedBug[] {
  return bugs.filter(({ name }) => names.has(name))
    .map((bug) => ({ ...bug, name: `simulated: ${bug.name}`, tests: [test], filter: undefined }));
}
