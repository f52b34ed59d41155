/**
 * The entry point of `deno test` in the tree of a release. It loads test files into one isolate.
 *
 * @module
 */
import { importTests } from "../../support/attribution.ts";

/** The tests of one process. Names have the form `name [path]`. */
export interface Batch {
  readonly paths: readonly string[];
  readonly only?: string;
  readonly except?: readonly string[];
  /** An old test may wait for something that no longer happens. */
  readonly testMsMax: number;
}

const { paths, only, except, testMsMax }: Batch = JSON.parse(
  Deno.env.get("ANKYLO_TEST_BATCH") ?? "",
);
const register = Deno.test;
const select = (test: Deno.TestDefinition): void => {
  if (except?.includes(test.name) || (only ?? test.name) !== test.name) return;
  register({ timeout: testMsMax, ...test });
};
Object.assign(Deno, { test: Object.assign(select, register) });
for (const path of paths) {
  await importTests(new URL(`../../../${path}`, import.meta.url).href, path);
}
