import { testBugs } from "./bite.ts";
import { cutBugs } from "./cut_bugs.ts";

testBugs("cut", cutBugs);
