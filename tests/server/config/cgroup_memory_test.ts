import { equal } from "node:assert/strict";
import { dirname } from "node:path";
import { cgroupLimitBytes } from "../../../server/config/cgroup_memory.ts";
import { sh, succeeds } from "../../support/programs.ts";
import { isLongRun } from "../../support/share.ts";
import { withFolder } from "../../support/temporary_folder.ts";

const root = new URL("../../../", import.meta.url);
const unlimited = "9223372036854771712";
/** The contents of `/proc/self/cgroup`, and the files below `/sys/fs/cgroup`. The memory limit is always 512. */
const layouts: Record<string, [string, Record<string, string>]> = {
  "a v2 container": ["0::/", { "memory.max": "512", "memory.high": "max", "cpu.max": "50 100" }],
  "memory.high": ["0::/a.service", {
    "a.service/memory.max": "1024",
    "a.service/memory.high": "512",
  }],
  "a parent slice": ["0::/a b.slice/c:d", {
    "a b.slice/memory.max": "512",
    "a b.slice/c:d/memory.max": "max",
  }],
  "a v1 container": ["5:cpu:/docker/a\n4:memory:/docker/a\n0::/", {
    "memory/memory.limit_in_bytes": "512",
    "cpu/cpu.cfs_quota_us": "50",
    "cpu/cpu.cfs_period_us": "100",
  }],
  "a hidden v1 parent": ["4:blkio,memory:/pod/a", {
    "memory/memory.limit_in_bytes": unlimited,
    "memory/memory.stat": "cache 7\nhierarchical_memory_limit 512\nhierarchical_memsw_limit 9",
  }],
};

Deno.test("cgroupLimitBytes() finds the smallest limit of the cgroup and its ancestors", () => {
  for (const [name, [memberships, files]] of Object.entries(layouts)) {
    const contentOf = (path: string) =>
      path === "/proc/self/cgroup"
        ? memberships
        : files[path.slice("/sys/fs/cgroup/".length)] ?? "";
    equal(cgroupLimitBytes((paths) => paths.map(contentOf).join("\n")), 512, name);
  }
  equal(cgroupLimitBytes(() => ""), Infinity);
});

Deno.test("the cgroup limit is found with the permissions of each launcher", {
  ignore: !isLongRun || !await succeeds("unshare --mount true"),
}, async () => {
  const launchers = [
    '"$DENO" run -A',
    '"$DENO" run --allow-run',
    'sh deploy/with_cgroup_limits.sh "$DENO" run --allow-env=ANKYLO_*',
  ];
  for (const [name, [memberships, files]] of Object.entries(layouts)) {
    await withFolder(async (folder) => {
      const probe = `import { cgroupLimitBytes } from "${root}server/config/cgroup_memory.ts";
        import { cpuSlowdown } from "${root}server/config/cgroup_cpu.ts";
        console.log([cgroupLimitBytes(), cpuSlowdown()].join());`;
      Deno.writeTextFileSync(`${folder}/probe.ts`, probe);
      const all = [
        ["proc/self/cgroup", memberships],
        ...Object.entries(files).map(([path, text]) => [`cgroup/${path}`, text]),
      ];
      for (const [path, text] of all) {
        Deno.mkdirSync(dirname(`${folder}/${path}`), { recursive: true });
        Deno.writeTextFileSync(`${folder}/${path}`, `${text}\n`);
      }
      // The mounts are private. Children see the fake file too, because all of /proc is replaced.
      Deno.symlinkSync(Deno.execPath(), `${folder}/proc/self/exe`);
      const script = [
        `mount --bind ${folder}/cgroup /sys/fs/cgroup && mount --bind ${folder}/proc /proc`,
        ...launchers.map((launcher) => `${launcher} --no-config --no-prompt ${folder}/probe.ts`),
      ].join("\n");
      const env = { DENO: Deno.execPath(), SCRIPT: script };
      equal(
        await sh('unshare --mount sh -ec "$SCRIPT"', { cwd: root, env }),
        `512,${name.endsWith("container") ? 2 : 1}\n`.repeat(3),
        name,
      );
    });
  }
});
