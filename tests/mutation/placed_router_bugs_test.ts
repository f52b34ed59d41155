import { testBugs } from "./mutant_runner.ts";
import { placedRouterBugs } from "./placed_router_bugs.ts";

testBugs("the way to placed shards", placedRouterBugs);
