import { equal } from "node:assert/strict";
import { cpuSlowdown } from "../../../server/config/cgroup_cpu.ts";
import { hasAllPermissions } from "../../../server/config/cgroup_memory.ts";
import { readConfig } from "../../../server/config/config.ts";

/** Returns a reader of `/proc/self/cgroup` and of the files below `/sys/fs/cgroup`. */
function readerOf(
  memberships: string,
  files: Record<string, string>,
): (path: string | URL) => string {
  return (path) =>
    path === "/proc/self/cgroup"
      ? memberships
      : files[String(path).slice("/sys/fs/cgroup/".length)] ?? "";
}

Deno.test("cpuSlowdown() follows the smallest CPU limit below one core, up to a bound", () => {
  const cases: [number, string, Record<string, string>][] = [
    [1, "", {}],
    [1, "0::/", { "cpu.max": "max 100000" }],
    [1, "0::/", { "cpu.max": "200000 100000" }],
    [5, "0::/", { "cpu.max": "1000 100000" }],
    [4, "0::/a/b", {
      "cpu.max": "max 100000",
      "a/cpu.max": "2500 10000",
      "a/b/cpu.max": "50000 100000",
    }],
    [2, "3:cpuset:/b\n2:cpu,cpuacct:/a", {
      "cpu/cpu.cfs_quota_us": "-1",
      "cpu/cpu.cfs_period_us": "100000",
      "cpu/a/cpu.cfs_quota_us": "50000",
      "cpu/a/cpu.cfs_period_us": "100000",
    }],
  ];
  for (const [expected, memberships, files] of cases) {
    const read = readerOf(memberships, files);
    equal(cpuSlowdown((paths) => paths.map(read).join("\n")), expected, JSON.stringify(files));
  }
});

Deno.test("a CPU limit extends the default election timeout, but not an explicit one", {
  ignore: Deno.build.os !== "linux" || !hasAllPermissions(),
}, () => {
  const { readTextFileSync } = Deno;
  try {
    Deno.readTextFileSync = readerOf("0::/", { "cpu.max": "20000 100000\n" });
    equal(readConfig({}).number("electionTimeout"), 2_000);
    equal(readConfig({ flags: { electionTimeout: "400ms" } }).number("electionTimeout"), 400);
  } finally {
    Deno.readTextFileSync = readTextFileSync;
  }
});
