import { testBugs } from "./bite.ts";
import { clusterBugs } from "./cluster_bugs.ts";

testBugs("a cluster", clusterBugs);
