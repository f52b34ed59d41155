/**
 * The entry point of `runTestFiles`. Files that share an isolate share its startup and its compiled code.
 *
 * @module
 */
import { loadTests } from "../support/together.ts";

await loadTests(JSON.parse(Deno.env.get("ANKYLO_TEST_FILES") ?? "[]"));
