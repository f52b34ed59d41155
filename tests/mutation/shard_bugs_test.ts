import { testBugs } from "./mutant_runner.ts";
import { shardBugs } from "./shard_bugs.ts";

testBugs("several shards", shardBugs, { ci: 4 });
