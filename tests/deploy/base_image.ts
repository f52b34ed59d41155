/**
 * A substitute for the Dockerfile's base image, for tests without a network: this Deno, some tools, the libraries that
 * they link, and the cached packages of the bill of materials in place of a registry.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { cpSync, existsSync, readdirSync } from "node:fs";
import { billOfMaterials } from "../../deploy/sbom.ts";
import { findProgram, sh } from "../support/programs.ts";

/** The Debian base image has them all. */
const tools = "sh install sed grep cut dirname head od tr cat id touch rm".split(" ");

/**
 * Writes the image's files into a directory, and returns its environment.
 *
 * @param otherBills The bills of materials of other releases that will be built on it.
 */
export async function writeBaseImage(
  folder: string,
  otherBills: readonly string[],
): Promise<Record<string, string>> {
  const deno = Deno.execPath();
  const programs = tools.map(findProgram).join(" ");
  await sh(`
    mkdir -p ${folder}/bin ${folder}/usr/local/bin ${folder}/deno-dir ${folder}/etc
    mkdir -m 1777 ${folder}/tmp
    echo 'hosts: files dns' > ${folder}/etc/nsswitch.conf
    cp ${programs} ${folder}/bin
    cp "${deno}" ${folder}/bin/deno
    cp --parents $(ldd "${deno}" ${programs} | grep -o '/[^ ]* (' | tr -d '(' | sort -u) ${folder}
    chown 1993:1993 ${folder}/deno-dir`);

  // The cache has a directory for each registry, named after its host.
  const { npmCache: cache, denoDir } = JSON.parse(await sh(`"${deno}" info --json`));
  const registry = readdirSync(cache).find((name) => existsSync(`${cache}/${name}/hono`));
  const components = [billOfMaterials(), ...otherBills].flatMap((bill) =>
    JSON.parse(bill).components
  );
  for (const { type, name, version, scope } of components) {
    if (type !== "library") continue;
    const path = `${registry}/${name}/${version}`;
    const isCached = existsSync(`${cache}/${path}`);
    ok(isCached || scope !== "required", `${name} is not cached: run deno task cache:tests`);
    if (isCached) cpSync(`${cache}/${path}`, `${folder}/deno-dir/npm/${path}`, { recursive: true });
  }
  // Deno downloads its bundler on first use.
  await sh(`"${deno}" bundle --quiet --no-config "${import.meta.resolve("../../deploy/sbom.ts")}"`);
  cpSync(`${denoDir}/dl`, `${folder}/deno-dir/dl`, { recursive: true });
  return {
    DENO_DIR: "/deno-dir/",
    DENO_USE_CGROUPS: "1",
    PATH: "/usr/local/bin:/bin",
    NPM_CONFIG_REGISTRY: `https://${registry}/`,
  };
}
