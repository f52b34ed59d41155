/**
 * The tests of all routes in one isolate, or the files named after `--`. `front_test.ts` runs them with fronts:
 *
 * ```
 * ANKYLO_HTTP_WORKERS=3 deno test -A tests/server/threads/route_tests.ts
 * ```
 *
 * @module
 */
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
await loadTests(
  Deno.args.length > 0 ? Deno.args : [
    ...folders.flatMap((folder) => testFiles(`tests/server/${folder}`)),
    ...["app", "api", "http_semantics", "api/openapi/written_json", "telemetry/metrics"].map((
      name,
    ) => `tests/server/${name}_test.ts`),
  ],
);
