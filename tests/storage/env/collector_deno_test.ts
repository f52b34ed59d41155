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

const burstProgram = `
  import { getHeapSpaceStatistics } from "node:v8";
  const oldBytes = () =>
    getHeapSpaceStatistics().find(({ space_name }) => space_name === "old_space").space_used_size;
  const request = (at) => ({ at, next: at + 1 });
  globalThis.waiting = [];
  for (let at = 0; at < 2_000_000; at++) waiting.push(request(at));
  gc();
  const before = oldBytes();
  globalThis.running = [];
  for (let at = 0; at < 600_000; at++) running[at % 8] = request(at);
  console.log(JSON.stringify(oldBytes() - before));
`;

Deno.test("with a node's flags, objects die young after a burst in which their like survived", () => {
  const args = ["eval", "--no-config", launcherFlags, burstProgram];
  const grownBytes = JSON.parse(execFileSync(Deno.execPath(), args, { encoding: "utf8" }));
  ok(grownBytes < 2_000_000, `The old generation grew by ${grownBytes} bytes`);
});
