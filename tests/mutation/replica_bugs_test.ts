import { testBugs } from "./bite.ts";
import { replicaBugs } from "./replica_bugs.ts";

testBugs("replicas", replicaBugs);
