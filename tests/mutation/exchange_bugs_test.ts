import { testBugs } from "./bite.ts";
import { exchangeBugs } from "./exchange_bugs.ts";

testBugs("the exchange of links", exchangeBugs);
