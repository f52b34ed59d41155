/**
 * The tests of all routes in one isolate, or the files named after `--`. `front_test.ts` runs them with fronts:
 *
 * ```
 * ANKYLO_HTTP_WORKERS=3 deno test -A tests/server/threads/route_tests.ts
 * ```
 *
 * `-- --quick` leaves out the slow files, which start servers of their own.
 *
 * @module
 */
import { parseArgs } from "node:util";
import { durationOf } from "../../gate/durations.ts";
import { loadTests, testFiles } from "../../support/together.ts";
import { closeMemoryFronts } from "./memory_fronts.ts";

Deno.test.afterEach(closeMemoryFronts);

const folders = [
  "api/routes",
  "requests/exchange",
  "requests/access",
  "requests/admission",
  "requests/forwarding",
  "api/kv_connect",
];
const quickSecondsMax = 10;
const { values, positionals } = parseArgs({
  args: Deno.args,
  options: { quick: { type: "boolean" } },
  allowPositionals: true,
});
const paths = positionals.length > 0 ? positionals : [
  ...folders.flatMap((folder) => testFiles(`tests/server/${folder}`)),
  ...["app", "api", "http_semantics", "api/openapi/written_json", "telemetry/metrics"].map((
    name,
  ) => `tests/server/${name}_test.ts`),
];
await loadTests(paths.filter((path) => !values.quick || durationOf(path).long <= quickSecondsMax));
