/**
 * The release that the trials upgrade from.
 *
 * @module
 */
import { billOfMaterials } from "../../deploy/sbom.ts";
import { baseImage, startDocker } from "../cluster/docker_engine.ts";
import { sh } from "../support/programs.ts";

const cwd = new URL("../../", import.meta.url);

/** Its image is tagged with its version. */
export const previousRelease = { version: "0.6.0", commit: "5a15e0e4", protocol: 19 } as const;

/** Starts an engine that can also build its image. That image runs the current Deno, whichever its Dockerfile names. */
export async function startDockerWithPrevious(): Promise<AsyncDisposable> {
  await using stack = new AsyncDisposableStack();
  stack.use(await startDocker(await previousMaterials()));
  const dockerfile = await sh(`git show ${previousRelease.commit}:deploy/Dockerfile`, { cwd });
  await sh(`docker tag ${baseImage} ${/^FROM (\S+)/m.exec(dockerfile)?.[1]}`);
  return stack.move();
}

/** Returns its bill of materials, which may have packages that this checkout no longer uses. */
async function previousMaterials(): Promise<string> {
  return billOfMaterials(await sh(`git show ${previousRelease.commit}:deno.lock`, { cwd }));
}

/** Downloads its packages, for a build without a network. */
export async function cachePreviousRelease(): Promise<void> {
  const components: Record<string, string>[] = JSON.parse(await previousMaterials()).components;
  const specifiers = components
    .filter(({ type, scope }) => type === "library" && scope === "required")
    .map(({ name, version }) => `npm:${name}@${version}`);
  await sh(`"${Deno.execPath()}" cache --quiet --no-config --no-lock ${specifiers.join(" ")}`);
}
