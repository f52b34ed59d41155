import { equal, match } from "node:assert/strict";
import { withNode } from "../harness.ts";

Deno.test("quota: writes stop at it, and go on after deletes", async () => {
  await withNode(async (run) => {
    equal((await run(["put", "a/1", "x".repeat(3_000)])).exitCode, 0);
    match((await run(["quota", "set", "a/", "2KiB"])).stdout, /a\/ .* rejected/);
    match((await run(["put", "a/2", "x"])).stderr, /^ankylo: quota_exceeded: .* 2KiB/);
    equal((await run(["del", "a/1"])).exitCode, 0);
    match((await run(["quota", "list", "a/"])).stdout, /live .* retained[^]*accepted/);
    equal((await run(["quota", "set", "", "1GB"])).exitCode, 2);
    equal((await run(["quota", "set", "", "1GB", "--all"])).exitCode, 0);
    match((await run(["quota"])).stdout, /all keys .* accepted[^]*a\/ .* accepted/);
    equal((await run(["put", "a/2", "x"])).exitCode, 0);
    equal((await run(["quota", "remove", "a/"])).stdout, "removed\n");
    equal(JSON.parse((await run(["quota", "list", "-o", "json"])).stdout).quotas.length, 1);
    equal((await run(["quota", "set", "a/", "much"])).exitCode, 2);
  }, { retention: "0s" });
});

Deno.test("quota: a pattern lists its fullest instances", async () => {
  await withNode(async (run) => {
    await run(["put", "t/a/1", "x".repeat(100)]);
    await run(["put", "t/b/1", "x".repeat(3_000)]);
    match((await run(["quota", "set", "t/*/", "2KiB"])).stdout, /t\/\*\/ .* some rejected/);
    const { stdout } = await run(["quota", "list", "t/*/", "--limit", "1"]);
    match(stdout, / t\/b\/ .* rejected.*\n.*\nonly the first 1 are shown\n$/);
    equal((await run(["quota", "remove", "t/*/"])).stdout, "removed\n");
    equal((await run(["put", "t/b/2", "x"])).exitCode, 0);
  });
});
