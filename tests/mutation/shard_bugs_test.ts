import { testBugs } from "./bite.ts";
import { shardBugs } from "./shard_bugs.ts";

testBugs("several shards", shardBugs);
