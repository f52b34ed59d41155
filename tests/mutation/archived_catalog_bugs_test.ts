import { archivedCatalogBugs } from "./archived_catalog_bugs.ts";
import { testBugs } from "./mutant_runner.ts";

testBugs("archived catalog", archivedCatalogBugs);
