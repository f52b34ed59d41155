import { testBugs } from "./mutant_runner.ts";
import { kvConnectBugs } from "./kv_connect_bugs.ts";

testBugs("KV Connect", kvConnectBugs);
