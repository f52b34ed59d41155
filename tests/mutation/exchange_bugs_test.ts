import { testBugs } from "./mutant_runner.ts";
import { exchangeBugs } from "./exchange_bugs.ts";

testBugs("the exchange of links", exchangeBugs);
