import { archivedLinkBugs } from "./archived_link_bugs.ts";
import { testBugs } from "./mutant_runner.ts";

testBugs("archived link", archivedLinkBugs);
