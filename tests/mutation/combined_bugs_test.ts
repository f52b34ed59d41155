import { combinedBugs } from "./combined_bugs.ts";
import { handoverBugs } from "./handover_bugs.ts";
import { leaderlessShardBugs, lockExpiryBugs } from "./leaderless_shard_bugs.ts";
import { lockClientBugs } from "./lock_client_bugs.ts";
import { testBugs } from "./mutant_runner.ts";

testBugs("combined features", combinedBugs, { ci: Infinity });

testBugs("expiry and availability", [
  ...handoverBugs,
  ...leaderlessShardBugs,
  ...lockExpiryBugs,
  ...lockClientBugs,
]);
