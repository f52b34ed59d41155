import { equal, ok } from "node:assert/strict";
import { fileURLToPath } from "node:url";
import { canRunApart, runApart } from "../support/programs.ts";
import { isLongRun } from "../support/share.ts";

const isRequired = Deno.env.get("ANKYLO_TEST_PROGRAMS") === "required";
const pathOf = (path: string) => fileURLToPath(new URL(path, import.meta.url));

Deno.test({
  name: "the Dockerfile and the Compose services work through a failover and a restore",
  ignore: !isLongRun || !(isRequired || await canRunApart()),
  async fn() {
    ok(await canRunApart(), "this test needs root, unshare and ip");
    const flags = [
      "-A",
      "--no-prompt",
      "--cached-only",
      `--lock=${pathOf("../../deno.lock")}`,
      "--frozen",
    ];
    equal(await runApart(["run", ...flags, pathOf("compose_scenario.ts")]), 0);
  },
});
