import { testBugs } from "./bite.ts";
import { kvConnectBugs } from "./kv_connect_bugs.ts";

testBugs("KV Connect", kvConnectBugs);
