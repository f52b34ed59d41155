import { deepEqual, equal } from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { readConfig } from "../../../server/config/config.ts";
import { tableFileCountMax } from "../../../server/config/open_files.ts";
import { isLongRun } from "../../support/share.ts";

Deno.test("tableFileCountMax() follows the limit within bounds, unless it is set", () => {
  const counts = [0, 1_024, 20_000, 1_048_576]
    .map((limit) => tableFileCountMax(readConfig({}), limit));
  deepEqual(counts, [352, 352, 5_000, 16_384]);
  equal(tableFileCountMax(readConfig({ flags: { tableFilesMax: 100 } }), 20_000), 100);
});

Deno.test("the open file limit is found with the permissions of each launcher", {
  ignore: !isLongRun || Deno.build.os !== "linux",
}, () => {
  const launchers = {
    '"$0" run -A': 1_000,
    '"$0" run --allow-run': 1_000,
    'sh deploy/with_cgroup_limits.sh "$0" run --allow-env=ANKYLO_*': 1_000,
    '"$0" run': 0,
  };
  const input = `import { openFileLimit } from "./server/config/open_files.ts";
    console.log(String(openFileLimit()));`;
  for (const [launcher, limit] of Object.entries(launchers)) {
    const script = `ulimit -n 1000 && ulimit -Sn 500 && ${launcher} --no-prompt -`;
    const { stdout, stderr } = spawnSync("sh", ["-c", script, Deno.execPath()], { input });
    equal(String(stdout), `${limit}\n`, `${launcher}: ${stdout} ${stderr}`);
  }
});
