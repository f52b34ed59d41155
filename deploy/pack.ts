/**
 * `deno task pack [FOLDER]`: makes the npm package `ankylo`, and prints the path of its file.
 *
 * The program is one file of JavaScript, and each kind of thread another: Deno reads no TypeScript below `node_modules`,
 * and one file starts faster than five hundred. The package depends on nothing but the Deno that has packed it.
 *
 * @module
 */
import { resolve } from "node:path";
import { fileURLToPath } from "node:url";
import project from "../deno.json" with { type: "json" };
import { billOfMaterials } from "./sbom.ts";

const root = fileURLToPath(new URL("../", import.meta.url));

/** Sources of the files in `lib/`, by their names without an ending. */
const entries: Readonly<Record<string, string>> = {
  main: "server/main.ts",
  data_worker: "server/threads/data_worker.ts",
  thread_worker: "storage/compaction/thread_worker.ts",
  front_worker: "server/threads/front_worker.ts",
};

/** The folder of a package in the cache of Deno, as the bundler names it, with name and version. */
const packageFolder = /[^\s"]*\/npm\/[^/\s]+\/((?:@[^/\s]+\/)?[^/\s]+)\/(\d[^/\s]*)\//g;

/** Makes the package in a folder. @returns The path of its file. */
export async function pack(folder: string): Promise<string> {
  const stage = Deno.makeTempDirSync({ prefix: "pack_" });
  try {
    let bundled = "";
    for (const [name, source] of Object.entries(entries)) {
      const path = `${stage}/lib/${name}.mjs`;
      await run(Deno.execPath(), ["bundle", "--quiet", "--output", path, source]);
      const code = Deno.readTextFileSync(path);
      Deno.writeTextFileSync(path, relocated(code));
      bundled += code;
    }
    Deno.mkdirSync(`${stage}/bin`);
    Deno.copyFileSync(`${root}deploy/npm/ankylo`, `${stage}/bin/ankylo`);
    Deno.copyFileSync(`${root}deploy/npm/README.md`, `${stage}/README.md`);
    Deno.writeTextFileSync(`${stage}/LICENSE`, licences(bundled));
    Deno.writeTextFileSync(`${stage}/sbom.cdx.json`, billOfMaterials());
    Deno.writeTextFileSync(`${stage}/package.json`, JSON.stringify(manifest(), null, 2));
    Deno.mkdirSync(folder, { recursive: true });
    const name = await run("npm", ["pack", "--silent", "--pack-destination", folder, stage]);
    return `${folder}/${name.trim()}`;
  } finally {
    Deno.removeSync(stage, { recursive: true });
  }
}

/**
 * Returns bundled code that finds its files in the package, and names no folder of this machine.
 *
 * @throws if it wants a file that is not packed.
 */
export function relocated(code: string): string {
  return code.replaceAll(packageFolder, "$1@$2/").replaceAll(
    /new URL\("([^"]+)", import\.meta\.url\)/g,
    (_, path: string) => {
      const name = /(\w+)\.ts$/.exec(path)?.[1] ?? "";
      if (!Object.hasOwn(entries, name)) throw new Error(`Cannot pack ${path}: it is no entry`);
      return `new URL("./${name}.mjs", import.meta.url)`;
    },
  );
}

function manifest(): object {
  return {
    name: "ankylo",
    version: project.version,
    description: "A distributed key-value database with an HTTP API",
    license: project.license,
    type: "module",
    bin: { ankylo: "bin/ankylo" },
    os: ["linux", "darwin"],
    dependencies: { deno: Deno.version.deno },
  };
}

/** Returns our licence, and that of each package in bundled code. */
function licences(code: string): string {
  const texts = new Map([["Ankylo", Deno.readTextFileSync(`${root}LICENSE`)]]);
  for (const [path, name, version] of code.matchAll(packageFolder)) {
    const folder = resolve(root, path);
    const file = [...Deno.readDirSync(folder)].find((entry) => /^licen[cs]e/i.test(entry.name));
    if (file !== undefined) {
      texts.set(`${name} ${version}`, Deno.readTextFileSync(`${folder}/${file.name}`));
      continue;
    }
    // Some packages of the AWS SDK only declare the licence whose text the others ship.
    const { license } = JSON.parse(Deno.readTextFileSync(`${folder}/package.json`));
    if (!name.startsWith("@aws-sdk/") || license !== "Apache-2.0") {
      throw new Error(`Cannot pack ${name}: it has no licence`);
    }
    texts.set(`${name} ${version}`, "Apache-2.0; see the text for @aws-sdk/core.");
  }
  return [...texts].map(([name, text]) => `# ${name}\n\n${text.trim()}\n`).join("\n");
}

async function run(program: string, args: string[]): Promise<string> {
  const command = new Deno.Command(program, { args, cwd: root, stderr: "inherit" });
  const { code, stdout } = await command.output();
  if (code !== 0) throw new Error(`Cannot pack: ${program} ${args[0]} has ended with ${code}`);
  return new TextDecoder().decode(stdout);
}

if (import.meta.main) {
  const path = await pack(resolve(Deno.env.get("INIT_CWD") ?? ".", Deno.args[0] ?? "."));
  Deno.stdout.writeSync(new TextEncoder().encode(`${path}\n`));
}
