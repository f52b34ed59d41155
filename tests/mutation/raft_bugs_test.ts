import { testBugs } from "./bite.ts";
import { raftBugs } from "./raft_bugs.ts";

testBugs("Raft", raftBugs);
