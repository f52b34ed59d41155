import { testBugs } from "./mutant_runner.ts";
import { replicaBugs } from "./replica_bugs.ts";

testBugs("replicas", replicaBugs, { ci: 6 });
