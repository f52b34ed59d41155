/**
 * Planted bugs that leak resources or foreign data. Only general checks are asked to catch them.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

export const leakBugs: readonly PlantedBug[] = [
  {
    name: "leak: a cancelled HTTP/2 response keeps its reservation",
    file: "server/requests/exchange/request_memory.ts",
    find: "?.catch(() => {}).then(() => ofConnection?.resize(0));",
    replace: "?.then(() => ofConnection?.resize(0)).catch(() => {});",
    tests: ["tests/server/every_route/cancellation_test.ts"],
  },
  {
    name: "leak: an export returns the keys between two prefixes of a token",
    file: "server/requests/access/cut.ts",
    find: "database.scan(part, options)",
    replace: "database.scan({ ...range, start: part.start }, options)",
    tests: ["tests/server/every_route/foreign_data_test.ts"],
    filter: "several prefixes",
  },
];
