import { archivedCatalogBugs } from "./archived_catalog_bugs.ts";
import { testBugs } from "./bite.ts";

testBugs("archived catalog", archivedCatalogBugs);
