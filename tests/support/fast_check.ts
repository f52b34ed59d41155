/**
 * `fast-check`, seeded like the sampled tests. The seed that it reports on a failure is `ANKYLO_TEST_SEED`.
 *
 * @module
 */
import { configureGlobal } from "fast-check";
import { readRunSettings } from "./run_settings.ts";

configureGlobal({ seed: readRunSettings(Deno.env).seed });

export * from "fast-check";
