/**
 * Runs the Docker trial and a short chaos run in containers. Both are ignored on a machine where the engine cannot
 * start. Where it can, every later error is a failure.
 *
 * @module
 */
import { match } from "node:assert/strict";
import { whyEngineCannotStart } from "../cluster/docker_engine.ts";
import { findProgram } from "../support/programs.ts";
import { isSweep } from "../support/share.ts";
import { runTask } from "./run_task.ts";

const engineReason = isSweep ? await whyEngineCannotStart() : undefined;

/** Returns the name of a test that also needs `program`, and whether to ignore it. The name gives the reason. */
function withEngine(name: string, program: string): { name: string; ignore: boolean } {
  if (!isSweep) return { name, ignore: true };
  const reason = engineReason ?? (findProgram(program) ? undefined : `not installed: ${program}`);
  return { name: reason ? `${name} (${reason})` : name, ignore: reason !== undefined };
}

Deno.test({
  ...withEngine("the image and the Compose files work on a Docker engine", "docker-compose"),
  async fn() {
    match(await runTask(["trial", "docker"]), /trial docker: ok/);
  },
});

Deno.test({
  ...withEngine("nodes in Docker containers lose nothing under faults", "nft"),
  async fn() {
    const folder = Deno.makeTempDirSync({ prefix: "ankylo_chaos_" });
    try {
      // These faults work differently in containers. The others have their run on loopback.
      const faults = "^(kill the leader|pause the leader|cut off the leader|lose packets)$";
      const output = await runTask([
        ...["chaos", "--network", "docker", "--minutes", "0.4", "--only", faults],
        ...["--clients", "4", "--pause", "20", "--moments", "1", "--report", `${folder}/report`],
      ]);
      match(output, /[1-9]\d* faults: all held/);
    } finally {
      Deno.removeSync(folder, { recursive: true });
    }
  },
});
