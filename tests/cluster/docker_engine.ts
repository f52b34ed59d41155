/**
 * A private Docker engine for tests. It runs in the namespaces of `runApart`, so it cannot reach a registry or another
 * engine, and its files disappear with them. The base image is a substitute with the same name.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { fileURLToPath } from "node:url";
import { writeBaseImage } from "../deploy/base_image.ts";
import { locked } from "../support/lockfile.ts";
import { canRunApart, findProgram, isApart, runApart, sh, succeeds } from "../support/programs.ts";
import { RunningProcess } from "../support/running_process.ts";
import { until } from "./cluster_life.ts";

const root = new URL("../../", import.meta.url);
/** `/run` is a private tmpfs. */
const folder = "/run/engine";
const socket = `unix://${folder}/docker.sock`;
const containerdSocket = `${folder}/containerd.sock`;

/** The name of the stand-in for the image that the Dockerfile starts from. */
export const baseImage = `denoland/deno:${Deno.version.deno}`;

/** The programs that the engine needs. */
export const enginePrograms: readonly string[] = ["docker", "dockerd", "containerd", "runc"];

/** Starts the engine, directs this process's `docker` commands to it, and builds the image `ankylo`. */
export async function startDocker(...otherBills: string[]): Promise<AsyncDisposable> {
  await using stack = new AsyncDisposableStack();
  stack.use(await startEngine());
  const changes = Object.entries(await writeBaseImage(`${folder}/base`, otherBills))
    .map(([name, value]) => `-c 'ENV ${name}=${value}'`).join(" ");
  await sh(`tar -C ${folder}/base -c . | docker import ${changes} - ${baseImage}`);
  await sh("docker build --network none -t ankylo -f deploy/Dockerfile .", { cwd: root });
  return stack.move();
}

/**
 * Starts and stops an engine in new namespaces.
 *
 * @returns Why that is impossible on this machine, or undefined if the engine answered.
 */
export async function whyEngineCannotStart(): Promise<string | undefined> {
  const missing = enginePrograms.filter((name) => findProgram(name) === undefined);
  if (missing.length > 0) return `not installed: ${missing.join(", ")}`;
  if (!await canRunApart()) return "namespaces need root, unshare and ip";
  const path = Deno.makeTempFileSync({ prefix: "ankylo_engine_" });
  try {
    const code = await runApart(["run", ...locked, "-A", fileURLToPath(import.meta.url), path]);
    ok(code === 0, `The check of the Docker engine exited with code ${code}`);
    return Deno.readTextFileSync(path) || undefined;
  } finally {
    Deno.removeSync(path);
  }
}

/** A daemon has exited or does not answer. */
class StartError extends Error {}

async function startEngine(): Promise<AsyncDisposable> {
  ok(isApart, "Docker is started only in a network of its own");
  Deno.mkdirSync(folder);
  configureClient();
  // Docker's own containerd would create /opt/containerd.
  Deno.writeTextFileSync(
    `${folder}/containerd.toml`,
    `version = 2
    root = "${folder}/containerd/root"
    state = "${folder}/containerd/state"
    disabled_plugins = ["io.containerd.grpc.v1.cri", "io.containerd.internal.v1.opt"]
    grpc.address = "${containerdSocket}"\n`,
  );
  const settings = {
    "hosts": [socket],
    "containerd": containerdSocket,
    "data-root": `${folder}/data`,
    "exec-root": `${folder}/exec`,
    "pidfile": `${folder}/docker.pid`,
    // Docker 20 would create /etc/docker/key.json.
    "deprecated-key-path": `${folder}/key.json`,
    // Containers stay within the caller's cgroup and its limits. The default, /docker, would outlast the engine.
    "cgroup-parent": ".",
  };
  Deno.writeTextFileSync(`${folder}/daemon.json`, JSON.stringify(settings));
  await using stack = new AsyncDisposableStack();
  const containerd = ["containerd", "--config", `${folder}/containerd.toml`];
  stack.use(await startDaemon(containerd, `test -S ${containerdSocket}`));
  stack.use(await startDaemon(["dockerd", "--config-file", `${folder}/daemon.json`], "docker ps"));
  return stack.move();
}

/** Replaces the user's contexts, builders and credentials with an empty configuration. */
function configureClient(): void {
  for (const name of Object.keys(Deno.env.toObject())) {
    if (/^(DOCKER|COMPOSE|BUILDX|BUILDKIT)_/.test(name)) Deno.env.delete(name);
  }
  Deno.env.set("DOCKER_HOST", socket);
  Deno.env.set("DOCKER_CONFIG", `${folder}/client`);
  const plugins = `${folder}/client/cli-plugins`;
  Deno.mkdirSync(plugins, { recursive: true });
  const compose = findProgram("docker-compose");
  if (compose !== undefined) Deno.symlinkSync(compose, `${plugins}/docker-compose`);
}

/** Starts a daemon, and waits until the shell command `check` succeeds. */
export async function startDaemon(
  [program, ...args]: readonly string[],
  check: string,
): Promise<RunningProcess> {
  const daemon = new RunningProcess(args, { program });
  let hasExited = false;
  daemon.ended.then(() => hasExited = true);
  const answers = () => hasExited ? Promise.reject(new Error("exited")) : succeeds(check);
  try {
    await until(program, answers, { waitMsMax: 120_000, pollMs: 200 });
    return daemon;
  } catch {
    const reason = `${program} ${hasExited ? "exited" : "does not answer"}: ${daemon.lines.at(-1)}`;
    daemon.signal("SIGKILL");
    throw new StartError(reason, { cause: daemon.lines.slice(-10) });
  }
}

// The process of `whyEngineCannotStart`. Its argument is the file for the reason.
if (import.meta.main) {
  try {
    await using _engine = await startEngine();
  } catch (error) {
    if (!(error instanceof StartError)) throw error;
    Deno.writeTextFileSync(Deno.args[0], error.message);
  }
}
