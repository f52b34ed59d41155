import { testBugs } from "./mutant_runner.ts";
import { raftBugs } from "./raft_bugs.ts";

testBugs("Raft", raftBugs, { ci: 8 });
