/**
 * `deno task pack [--client] [FOLDER]`: packs `ankylo`, or `ankylo-client`, and prints the path of the tarball.
 *
 * @module
 */
import { resolve } from "node:path";
import { parseArgs } from "node:util";
import { buildClient, buildPackage, run } from "./npm/build.ts";

const source = JSON.parse(Deno.readTextFileSync(new URL("../package.json", import.meta.url)));

/** Writes a tarball into a directory. @returns Its path. */
export function pack(folder: string, { isClientOnly = false } = {}): Promise<string> {
  return withStage(async (stage) => {
    await (isClientOnly ? buildClient : buildPackage)(stage);
    return packStage(stage, { folder, manifest: isClientOnly ? clientManifest() : fullManifest() });
  });
}

/** Writes both tarballs from one build, and adds `fields` to their manifests. @returns Their paths. */
export function packBoth(
  folder: string,
  fields: object,
): Promise<{ full: string; client: string }> {
  return withStage(async (stage) => {
    await buildPackage(stage);
    return {
      full: await packStage(stage, { folder, manifest: { ...fullManifest(), ...fields } }),
      client: await packStage(stage, { folder, manifest: { ...clientManifest(), ...fields } }),
    };
  });
}

async function withStage<Result>(use: (stage: string) => Promise<Result>): Promise<Result> {
  const stage = Deno.makeTempDirSync({ prefix: "pack_" });
  try {
    return await use(stage);
  } finally {
    Deno.removeSync(stage, { recursive: true });
  }
}

async function packStage(
  stage: string,
  { folder, manifest }: { readonly folder: string; readonly manifest: object },
): Promise<string> {
  Deno.copyFileSync(new URL("npm/README.md", import.meta.url), `${stage}/README.md`);
  Deno.copyFileSync(new URL("../LICENSE", import.meta.url), `${stage}/LICENSE`);
  Deno.writeTextFileSync(`${stage}/package.json`, JSON.stringify(manifest, null, 2));
  Deno.mkdirSync(folder, { recursive: true });
  const name = await run("npm", ["pack", "--silent", "--pack-destination", folder, stage]);
  return `${folder}/${name.trim()}`;
}

/**
 * The checkout lists all dependencies as optional, because `deno task` would otherwise download them. Deno stays
 * optional: its install script fails without glibc, where the client still works.
 */
function fullManifest(): object {
  const { scripts: _, optionalDependencies: { deno, ...dependencies }, ...rest } = source;
  return { ...rest, dependencies, optionalDependencies: { deno } };
}

function clientManifest(): object {
  const { version, license, type, types, engines, imports, optionalDependencies: { undici } } =
    source;
  const exports = Object.fromEntries(
    Object.entries(source.exports).filter(([path]) => path !== ".")
      .map(([path, target]) => [path.replace("/client", ""), target]),
  );
  const description = "The TypeScript client of the Ankylo key-value database";
  // TypeScript 5 ignores `exports` with `module: commonjs`.
  const typesVersions = {
    "*": Object.fromEntries(
      Object.keys(exports).flatMap((path) => {
        const name = /^\.\/(\w+)$/.exec(path)?.[1];
        return name === undefined ? [] : [[name, [`./lib/client/${name}.d.ts`]]];
      }),
    ),
  };
  const contents = { exports, imports, types, typesVersions, files: ["lib/client"] };
  const needs = { engines, dependencies: { undici } };
  return { name: "ankylo-client", version, description, license, type, ...needs, ...contents };
}

if (import.meta.main) {
  const { values, positionals: [folder = "."] } = parseArgs({
    options: { client: { type: "boolean" } },
    allowPositionals: true,
  });
  const target = resolve(Deno.env.get("INIT_CWD") ?? ".", folder);
  const path = await pack(target, { isClientOnly: values.client });
  Deno.stdout.writeSync(new TextEncoder().encode(`${path}\n`));
}
