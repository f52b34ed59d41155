import { equal } from "node:assert/strict";
import { runLimited } from "../../support/limited_process.ts";

Deno.test("DescriptorReserve: files open though others have taken every descriptor, and a folder waits", async () => {
  equal(await runLimited(120, "tests/storage/env/few_descriptors.ts"), "");
});
