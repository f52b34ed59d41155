import { archivedLinkBugs } from "./archived_link_bugs.ts";
import { testBugs } from "./bite.ts";

testBugs("archived link", archivedLinkBugs);
