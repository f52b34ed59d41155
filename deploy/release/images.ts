/**
 * Builds and checks the images of a release. Each architecture is built on its own, so that the image that was started
 * is the one that is pushed.
 *
 * @module
 */
import { checkCommand } from "./files.ts";
import type { Plan } from "./plan.ts";
import type { Programs } from "./programs.ts";

const architectures: readonly string[] = ["amd64", "arm64"];

/** Returns the names of the images. A dry run skips those that this machine cannot build. */
export async function buildImages(
  programs: Programs,
  { image, version, commit, repositoryUrl, isDryRun }: Plan & { readonly isDryRun: boolean },
): Promise<string[]> {
  const labels = Object.entries({
    version,
    revision: commit,
    source: repositoryUrl,
    url: repositoryUrl,
  })
    .flatMap(([name, value]) => value ? [`--label=org.opencontainers.image.${name}=${value}`] : []);
  const names: string[] = [];
  for (const architecture of architectures) {
    const reason = isDryRun ? await whyCannotBuild(programs, architecture) : undefined;
    if (reason !== undefined) {
      programs.report(`skipped the ${architecture} image: ${reason}`);
      continue;
    }
    const name = `${image}-${architecture}`;
    const platform = `--platform=linux/${architecture}`;
    await programs.run([
      "docker",
      "build",
      platform,
      ...labels,
      "-t",
      name,
      "-f",
      "deploy/Dockerfile",
      ".",
    ]);
    const command = ["docker", "run", "--rm", "--read-only", "--network=none", platform, name];
    await checkCommand(programs, { command, version });
    programs.report(`built and started ${name}`);
    names.push(name);
  }
  return names;
}

async function whyCannotBuild(
  programs: Programs,
  architecture: string,
): Promise<string | undefined> {
  const engine = await programs.attempt(["docker", "version", "--format", "{{.Server.Arch}}"]);
  if (!engine.isSuccess) return engine.stderr;
  if (engine.stdout === architecture) return undefined;
  const builder = await programs.attempt(["docker", "buildx", "inspect"]);
  return builder.stdout.includes(`linux/${architecture}`) ? undefined : "it needs Buildx and QEMU";
}
