/**
 * The client as JavaScript, for other runtimes. This is much faster than building the package.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { cpSync, readdirSync } from "node:fs";
import { fileURLToPath } from "node:url";

const ownRoot = fileURLToPath(new URL("../../", import.meta.url));

/** Writes the client of a checkout and further files into a folder, under their paths in the checkout, with undici. */
export async function transpileClient(
  folder: string,
  { root = ownRoot, files }: { readonly root?: string; readonly files: readonly string[] },
): Promise<void> {
  const sources = readdirSync(`${root}/client`, { recursive: true, encoding: "utf8" })
    .filter((path) => /^(?!python).*\.ts$/.test(path)).map((path) => `client/${path}`).concat(
      files,
    );
  const { success, stderr } = await new Deno.Command(Deno.execPath(), {
    args: ["transpile", "--no-check", "--outdir", folder, ...sources],
    cwd: root,
  }).output();
  ok(success, new TextDecoder().decode(stderr));
  for (const source of sources) {
    const path = `${folder}/${source.replace(/ts$/, "js")}`;
    const text = (await Deno.readTextFile(path)).replaceAll(/(from ".*)\.ts"/g, '$1.js"')
      .replaceAll(/"npm:undici@[\d.]+/g, '"undici');
    await Deno.writeTextFile(path, text);
  }
  installUndici(folder);
  await Deno.writeTextFile(`${folder}/package.json`, '{ "type": "module" }');
}

/** Copies undici from Deno's cache into a project, which needs no network. */
export function installUndici(project: string): void {
  const source = new URL(".", import.meta.resolve("npm:undici@8.14.1/package.json"));
  cpSync(source, `${project}/node_modules/undici`, { recursive: true });
}
