/**
 * The tests of the routes again, with every request through the router. In the other files those of one key
 * take the short way, as in production.
 *
 * @module
 */
import { loadTests } from "../support/together.ts";
import { ways } from "../support/server/harness.ts";

ways.isShort = false;
await loadTests(["tests/server/app_test.ts", "tests/server/routes/keys/key_test.ts"]);
