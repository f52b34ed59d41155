import { deepEqual, equal } from "node:assert/strict";
import { readConfig } from "../../../server/config/config.ts";
import { tableFileCountMax } from "../../../server/config/open_files.ts";

const limits = (soft: number) =>
  `Max processes  9  9  processes\nMax open files  ${soft}  1048576  files\n`;

Deno.test("tableFileCountMax() follows the soft limit within bounds, unless it is set", () => {
  const counts = ["", limits(1_024), limits(20_000), limits(1_048_576)]
    .map((text) => tableFileCountMax(readConfig({}), text));
  deepEqual(counts, [352, 352, 5_000, 16_384]);
  equal(tableFileCountMax(readConfig({ flags: { tableFilesMax: 100 } }), limits(20_000)), 100);
});
