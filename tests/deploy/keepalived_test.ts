import { equal, ok } from "node:assert/strict";
import { fileURLToPath } from "node:url";
import { areProgramsRequired, canUse } from "../support/installed_programs.ts";
import { canRunApart, runApart } from "../support/programs.ts";
import { isSweep } from "../support/share.ts";

const pathOf = (path: string): string => fileURLToPath(new URL(path, import.meta.url));

Deno.test({
  name: "keepalived's address follows the leader with TLS, and stays while all nodes are busy",
  ignore: !isSweep || !canUse("keepalived", "nft", "curl", "openssl") ||
    !(areProgramsRequired || await canRunApart()),
  async fn() {
    ok(await canRunApart(), "this test needs root, unshare and ip");
    const flags = [
      "-A",
      "--no-check",
      "--cached-only",
      `--lock=${pathOf("../../deno.lock")}`,
      "--frozen",
    ];
    equal(await runApart(["run", ...flags, pathOf("keepalived_scenario.ts")]), 0);
  },
});
