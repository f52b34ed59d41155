/**
 * The images of the test cluster: this checkout's, the previous release's, and the sandbox image of every pod. They
 * are cached as an unpacked containerd root until their sources change.
 *
 * @module
 */
import { equal } from "node:assert/strict";
import { hash } from "node:crypto";
import { existsSync, readdirSync, rmSync, statSync } from "node:fs";
import { homedir } from "node:os";
import { fileURLToPath } from "node:url";
import { startDaemon } from "../../cluster/docker_engine.ts";
import { locked } from "../../support/lockfile.ts";
import { runApart, sh } from "../../support/programs.ts";
import { previousRelease, startDockerWithPrevious } from "../previous_release.ts";

/** The tag of this checkout's image. */
export const imageTag = "test";

const root = new URL("../../../", import.meta.url);

/** A build removes the entries that are older. A newer one may belong to a run in another checkout. */
const cacheAgeMsMax = 15 * 60_000;

/** Builds the images unless they are cached. @returns The containerd root. */
export async function prepareImages(): Promise<string> {
  const cache = `${Deno.env.get("XDG_CACHE_HOME") || `${homedir()}/.cache`}/ankylo-test-images`;
  const checksums = await sh(
    `containerd --version
    find $(sed -n 's/^!//p' .dockerignore) deploy/Dockerfile tests/deploy/base_image.ts \
      tests/deploy/kubernetes/images.ts -type f | sort | xargs sha1sum`,
    { cwd: root },
  );
  const folder = `${cache}/${hash("sha1", Deno.version.deno + checksums)}`;
  if (existsSync(folder)) return folder;
  Deno.mkdirSync(cache, { recursive: true });
  for (const path of readdirSync(cache).map((name) => `${cache}/${name}`)) {
    if (Date.now() - statSync(path).mtimeMs > cacheAgeMsMax) rmSync(path, { recursive: true });
  }
  const partial = Deno.makeTempDirSync({ dir: cache });
  const code = await runApart(["run", ...locked, "-A", fileURLToPath(import.meta.url), partial]);
  equal(code, 0, "Cannot build the images");
  if (!existsSync(folder)) Deno.renameSync(partial, folder);
  return folder;
}

/** Runs in the namespaces of `runApart`, where `/run` is private. */
async function buildImages(folder: string): Promise<void> {
  const { version, commit } = previousRelease;
  await using _docker = await startDockerWithPrevious();
  Deno.writeTextFileSync("/run/containerd.toml", 'disabled_plugins = ["cri", "opt", "aufs"]\n');
  await using _containerd = await startDaemon(
    ["containerd", "--config", "/run/containerd.toml", "--root", folder],
    "test -S /run/containerd/containerd.sock",
  );
  await sh(
    `docker tag ankylo ankylo:${imageTag}
    mkdir /run/previous
    git archive ${commit} | tar -x -C /run/previous
    (cd /run/previous && docker build --network none -t ankylo:${version} -f deploy/Dockerfile .)
    tar -chP /bin/sleep $(ldd /bin/sleep | grep -o '/[^ ]*') |
      docker import -c 'ENTRYPOINT ["/bin/sleep", "infinity"]' - pause:test
    docker save ankylo:${imageTag} ankylo:${version} pause:test |
      ctr --address /run/containerd/containerd.sock --namespace k8s.io images import -`,
    { cwd: root },
  );
}

if (import.meta.main) await buildImages(Deno.args[0]);
