/**
 * A Docker engine of a test's own, with the image `ankylo`. It runs apart, so it pulls nothing: the base image is
 * a substitute under the same name.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { writeBaseImage } from "../deploy/base_image.ts";
import { isApart, sh, succeeds } from "../support/programs.ts";
import { RunningProcess } from "../support/running_process.ts";
import { until } from "./cluster_life.ts";

const root = new URL("../../", import.meta.url).pathname;

/** Starts the engine and builds the image. */
export async function startDocker(): Promise<AsyncDisposable> {
  ok(isApart, "Docker is started only in a network of its own");
  // In memory, and gone with the namespaces. No client may reach the user's engine instead.
  const folder = "/run/engine";
  Deno.mkdirSync(folder);
  Deno.env.delete("DOCKER_CONTEXT");
  Deno.env.set("DOCKER_HOST", "unix:///run/docker.sock");
  Deno.writeTextFileSync(`${folder}/daemon.json`, "{}");
  const engine = new RunningProcess(
    ["--data-root", `${folder}/data`, "--config-file", `${folder}/daemon.json`],
    { program: "dockerd" },
  );
  try {
    await until("Docker to answer", () => succeeds("docker ps"));
    await makeBaseImage(`${folder}/base`);
    await sh("docker build --network none -t ankylo -f deploy/Dockerfile .", { cwd: root });
    return engine;
  } catch (error) {
    await engine[Symbol.asyncDispose]();
    throw new Error(`Cannot use Docker:\n${engine.lines.slice(-10).join("\n")}`, { cause: error });
  }
}

async function makeBaseImage(folder: string): Promise<void> {
  const changes = Object.entries(await writeBaseImage(folder))
    .map(([name, value]) => `-c 'ENV ${name}=${value}'`).join(" ");
  await sh(`tar -C ${folder} -c . | docker import ${changes} - denoland/deno:${Deno.version.deno}`);
}
