import { testBugs } from "./bite.ts";
import { placedRouterBugs } from "./placed_router_bugs.ts";

testBugs("the way to placed shards", placedRouterBugs);
