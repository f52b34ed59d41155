import { testBugs } from "./mutant_runner.ts";
import { clusterBugs } from "./cluster_bugs.ts";

testBugs("a cluster", clusterBugs, { ci: 3 });
