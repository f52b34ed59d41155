/**
 * The `prepare` script of `package.json`. To install from a Git URL, npm runs it twice in the same clone: after
 * installing the dependencies, and before packing. Only the first run builds.
 *
 * @module
 */
import { createHash } from "node:crypto";
import { existsSync, readdirSync, rmSync } from "node:fs";
import { resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { buildPackage } from "./build.ts";

/** The files and directories that a build reads. */
export const buildInputs: readonly string[] = [
  ...["client", "consensus", "deploy", "server", "sharding", "storage"],
  ...["LICENSE", "deno.json", "deno.lock", "mod.ts", "package.json"],
];

const outputs: readonly string[] = ["bin", "lib", "sbom.cdx.json"];

/** Builds in a checkout, unless it has a complete build of the same inputs. @returns Whether it built. */
export async function prepare(root: string, build: typeof buildPackage): Promise<boolean> {
  const stamp = `${root}/.tmp/prepared`;
  const digest = digestOfInputs(root);
  const isComplete = outputs.every((name) => existsSync(`${root}/${name}`));
  if (isComplete && existsSync(stamp) && Deno.readTextFileSync(stamp) === digest) return false;
  rmSync(stamp, { force: true });
  await build(root);
  Deno.mkdirSync(`${root}/.tmp`, { recursive: true });
  Deno.writeTextFileSync(stamp, digest);
  return true;
}

function digestOfInputs(root: string): string {
  const digest = createHash("sha256").update(Deno.version.deno);
  const add = (path: string): void => {
    const { isDirectory, size } = Deno.statSync(path);
    if (isDirectory) readdirSync(path).sort().forEach((name) => add(`${path}/${name}`));
    else digest.update(`${path}\0${size}\0`).update(Deno.readFileSync(path));
  };
  for (const name of buildInputs) add(`${root}/${name}`);
  return digest.digest("hex");
}

if (import.meta.main) {
  const hasBuilt = await prepare(resolve(fileURLToPath(import.meta.url), "../../.."), buildPackage);
  Deno.stderr.writeSync(new TextEncoder().encode(`ankylo: ${hasBuilt ? "built" : "up to date"}\n`));
}
