import { ok } from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { launcherFlags } from "../../support/command_process.ts";

const program = `
  import { getHeapSpaceStatistics } from "node:v8";
  import { shrinkHeap } from "${import.meta.resolve("../../../storage/env/collector_deno.ts")}";
  const youngBytes = () =>
    getHeapSpaceStatistics().find(({ space_name }) => space_name === "new_space").space_size;
  globalThis.survivors = Array.from({ length: 500_000 }, (_, at) => ({ at }));
  const before = youngBytes();
  shrinkHeap();
  console.log(JSON.stringify([before, youngBytes()]));
`;

// V8 ignores options of gc() that it does not know.
Deno.test("shrinkHeap() returns the pages of the young generation", () => {
  const args = ["eval", "--no-config", launcherFlags, program];
  const [before, after] = JSON.parse(execFileSync(Deno.execPath(), args, { encoding: "utf8" }));
  ok(after < before / 2, `${before} bytes before, and ${after} after`);
});
