/**
 * The tests of the routes again, with every request through the router. In the other files those of one key
 * take the short way, as in production.
 *
 * @module
 */
import { loadTests } from "../together.ts";
import { ways } from "./harness.ts";

ways.isShort = false;
await loadTests(["tests/server/app_test.ts", "tests/server/routes/key_test.ts"]);
