/**
 * The property tests that `long.ts` does not run by themselves, so that they also get its seed. They are
 * short, and share one isolate.
 *
 * @module
 */
import { testFilesImporting } from "./support/test_imports.ts";
import { loadTests } from "./support/together.ts";

const longFiles = testFilesImporting("share.ts");
await loadTests(testFilesImporting("fast_check.ts").filter((path) => !longFiles.includes(path)));
