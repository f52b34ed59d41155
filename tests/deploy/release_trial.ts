/**
 * The dry run of a release, on a private Docker engine.
 *
 * @module
 */
import { equal, match } from "node:assert/strict";
import { python } from "../client/python_environment.ts";
import { enginePrograms, startDocker } from "../cluster/docker_engine.ts";
import { sh } from "../support/programs.ts";
import { root, tell, trial } from "./trials.ts";

trial("a dry run starts the image, and its files are reproducible", [
  ...enginePrograms,
  "npm",
  "git",
  "dpkg-deb",
], async ({ stack }) => {
  stack.use(await startDocker());
  const dryRun = async (): Promise<string> => {
    const command = `PYTHON="${python}" "${Deno.execPath()}" task -q release --dry-run`;
    const report = await sh(`${command} 2>&1`, { cwd: root });
    tell(report);
    match(report, /\.deb, and started a node[^]*built and started [^]*nothing was published/);
    return Deno.readTextFileSync(`${root}.tmp/release/SHA256SUMS`);
  };
  // A partial release can be completed only with the same tarballs.
  equal(await dryRun(), await dryRun());
  const [image] = (await sh("docker images --quiet ankylo")).split("\n");
  match(await sh(`docker inspect ${image}`), /"org.opencontainers.image.title": "Ankylo"/);
});
