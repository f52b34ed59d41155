/**
 * Signals that reach `ankylo serve` before its node has started.
 *
 * @module
 */
import { equal, match, ok } from "node:assert/strict";
import { RunningProcess } from "../../../support/running_process.ts";
import { launchServer } from "../../../support/server_process.ts";
import { withFolder } from "../../../support/temporary_folder.ts";

const ignore = Deno.build.os !== "linux";
/** The tests themselves may run under `nohup`. */
const wrapper = ["env", "--default-signal=HUP"];

Deno.test(
  "the launchers ignore SIGHUP until Deno runs, but only for a node",
  { ignore },
  () =>
    withFolder(async (folder) => {
      const deno = `${folder}/deno`;
      Deno.writeTextFileSync(deno, "#!/bin/sh\nkill -HUP $$\n", { mode: 0o755 });
      const launchers = [
        ["deploy/with_cgroup_limits.sh", deno, "server/main.ts"],
        ["deploy/with_cgroup_limits.sh", deno, "lib/main.mjs"],
        ["deploy/npm/ankylo"],
      ];
      const options = { program: "sh", wrapper, environment: { package_deno: deno } };
      for (const launcher of launchers) {
        equal(await new RunningProcess([...launcher, "serve"], options).ended, 0);
        equal(await new RunningProcess([...launcher, "watch", "serve"], options).ended, 129);
      }
      match(
        Deno.readTextFileSync("deploy/systemd/ankylo.service"),
        /^RestartForceExitStatus=SIGHUP$/m,
      );
    }),
);

for (const signal of ["SIGHUP", "SIGTERM"] as const) {
  const effect = signal === "SIGHUP" ? "starts" : "exits with 0";
  Deno.test(
    `a node that gets ${signal} while it reads its configuration ${effect}`,
    { ignore },
    () =>
      withFolder(async (folder) => {
        const path = `${folder}/config.json`;
        ok(new Deno.Command("mkfifo", { args: [path] }).outputSync().success);
        await using node = launchServer({
          dataDirectory: `${folder}/data`,
          arguments: ["--config", path],
          denoFlags: ["-A"],
          wrapper,
        });
        {
          // Opening the pipe waits for the node, which then waits until it is closed.
          using pipe = await Deno.open(path, { write: true });
          pipe.writeSync(new TextEncoder().encode("{}"));
          node.signal(signal);
        }
        if (signal === "SIGHUP") {
          ok(await node.ready, node.lines.join("\n"));
          node.signal("SIGTERM");
        }
        equal(await node.ended, 0, node.lines.join("\n"));
      }),
  );
}
