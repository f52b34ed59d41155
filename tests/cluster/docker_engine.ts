/**
 * A Docker engine of a test's own, with the image `ankylo`. It runs apart, so it pulls nothing: the base image is
 * made here under its name, of this Deno, some tools, the libraries that they link, and the cached packages.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { findProgram, isApart, sh, succeeds } from "../programs.ts";
import { RunningProcess } from "../running_process.ts";
import { until } from "./cluster_life.ts";

const root = new URL("../../", import.meta.url).pathname;
const tools = ["sh", "install", "sed", "head", "od", "tr", "cat", "id", "touch"];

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
  const deno = Deno.execPath();
  const programs = [deno, ...tools.map(findProgram)].join(" ");
  const { denoDir } = JSON.parse(await sh(`${deno} info --json`));
  const { modules, npmPackages } = JSON.parse(
    await sh(`${deno} info --json server/main.ts`, { cwd: root }),
  ) as {
    modules: { npmPackage?: string }[];
    npmPackages: Record<string, { dependencies: string[]; localPath: string }>;
  };
  const used = new Set(modules.flatMap(({ npmPackage }) => npmPackage ?? []));
  for (const name of used) for (const other of npmPackages[name].dependencies) used.add(other);
  const paths = [...used].map((name) => npmPackages[name].localPath?.slice(denoDir.length + 1));
  await sh(`
    mkdir -p ${folder}/bin ${folder}/usr/local/bin ${folder}/deno-dir
    mkdir -m 1777 ${folder}/tmp
    cp ${programs} ${folder}/bin
    cp --parents $(ldd ${programs} | grep -o '/[^ ]* (' | tr -d '(' | sort -u) ${folder}
    cd ${denoDir}
    for path in ${paths.join(" ")}; do
      if [ -d $path ]; then cp -r --parents $path ${folder}/deno-dir; fi
    done
    chown 1993:1993 ${folder}/deno-dir
    tar -C ${folder} -c . | docker import -c 'ENV DENO_DIR=/deno-dir/' \\
      -c 'ENV PATH=/usr/local/bin:/bin' - denoland/deno:${Deno.version.deno}`);
}
