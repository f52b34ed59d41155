/**
 * Builds the contents of the npm packages. The image runs the same bundles.
 *
 * The command and each kind of thread are bundled, because Deno loads no TypeScript below `node_modules` and one
 * file starts faster than hundreds. The command is split at its dynamic imports. Each thread remains one file, which
 * saved permission lists name. The client stays modular, so that its entry points share one `AnkyloError`.
 *
 * @module
 */
import { readdirSync, rmSync } from "node:fs";
import { resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { billOfMaterials } from "../sbom.ts";

const root = fileURLToPath(new URL("../../", import.meta.url));

/** Sources of the command and its threads in `lib/`, by their names without an ending. */
const entries: Readonly<Record<string, string>> = {
  main: "server/cli/start.ts",
  data_worker: "server/threads/data_worker.ts",
  thread_worker: "storage/compaction/thread_worker.ts",
  reader_worker: "storage/env/reader_worker.ts",
  front_worker: "server/threads/front_worker.ts",
};

/**
 * The folder of a package in Deno's cache, with its name and version, as the bundler writes it in a comment or a
 * string. The cache's path may contain spaces, and the registry's URL may have a path.
 */
const packageFolder =
  /(?<=^ *\/\/ |")[^"\n]*\/npm\/[^"\n]+?\/((?:@[^/\s]+\/)?[^/\s]+)\/(\d+\.\d+\.[^/\s]+)\//gm;

const bundleArguments: readonly string[] = ["bundle", "--quiet", "--lock=deno.lock", "--frozen"];
/** This configuration enforces the lockfile too, but keeps the packages of the tests out of the image. */
const programConfig = "--config=server/deno.jsonc";
const programArguments: readonly string[] = ["bundle", "--quiet", programConfig];

/**
 * The AWS SDK is the only code of the command that a node can import after it is ready, when an upgrade may have
 * replaced the package. It is therefore one self-contained file, whose name must be the same in every release.
 */
const sdkFile = "aws_sdk.js";
const sdkPackage = "npm:@aws-sdk/credential-provider-node";

const clientExports = 'export * from "./client/mod.js";\n';
const embeddingTypes = `${clientExports}
/** The data directory, and any other setting by name. */
export interface OpenOptions {
  readonly dataDir: string;
  readonly [field: string]: unknown;
}
/** Runs a node in this Deno process. Disposing of the client stops it. */
export function openServer(options: OpenOptions): Promise<import("./client/mod.js").Client>;
`;

/** Writes the files that `package.json` lists into a directory. */
export async function buildPackage(stage: string): Promise<void> {
  const program = await buildProgram(stage);
  const path = `${stage}/lib/mod.mjs`;
  const external = "--external=./client/mod.ts";
  await run(Deno.execPath(), [...bundleArguments, external, "--output", path, "mod.ts"]);
  const library = Deno.readTextFileSync(path);
  const linked = library.replaceAll(/from "[^"]*\/client\/mod\.ts"/g, 'from "./client/mod.js"');
  Deno.writeTextFileSync(path, relocated(linked + clientExports));
  Deno.writeTextFileSync(`${stage}/lib/mod.d.mts`, embeddingTypes);
  await buildClient(stage);
  Deno.mkdirSync(`${stage}/bin`, { recursive: true });
  Deno.copyFileSync(`${root}deploy/npm/ankylo`, `${stage}/bin/ankylo`);
  Deno.copyFileSync(`${root}deploy/with_cgroup_limits.sh`, `${stage}/lib/with_cgroup_limits.sh`);
  Deno.writeTextFileSync(`${stage}/lib/LICENSES`, licences(program + library));
  Deno.writeTextFileSync(`${stage}/sbom.cdx.json`, billOfMaterials());
}

/** Writes the command and its threads into `lib` of a directory. @returns Their code as the bundler wrote it. */
export async function buildProgram(stage: string): Promise<string> {
  await downloadOnDemandPackages();
  const { main, ...threads } = entries;
  let bundled = await buildCommand(stage, main);
  for (const [name, source] of Object.entries(threads)) {
    const path = `${stage}/lib/${name}.mjs`;
    await run(Deno.execPath(), [...programArguments, "--output", path, source]);
    const code = Deno.readTextFileSync(path);
    Deno.writeTextFileSync(path, relocated(code));
    bundled += code;
  }
  return bundled;
}

/** The bundler includes the packages that are imported `as string`, but does not download them. */
async function downloadOnDemandPackages(): Promise<void> {
  const specifiers = readdirSync(`${root}server`, { recursive: true, encoding: "utf8" })
    .filter((path) => path.endsWith(".ts"))
    .flatMap((path) =>
      Deno.readTextFileSync(`${root}server/${path}`).match(/npm:[^"]+(?=" as string)/g) ?? []
    );
  await run(Deno.execPath(), ["cache", "--quiet", programConfig, ...specifiers]);
}

/** Writes `lib/main.mjs`, and its chunks into `lib/command`. @returns Their code as the bundler wrote it. */
async function buildCommand(stage: string, source: string): Promise<string> {
  const folder = `${stage}/lib/command`;
  // The chunks of an earlier build have other names.
  rmSync(folder, { recursive: true, force: true });
  const importer = Deno.readTextFileSync(`${root}server/object_stores/credential_chain.ts`);
  const sdk = importer.match(`${sdkPackage}@[^"]+`)?.[0];
  if (sdk === undefined) throw new Error(`Cannot pack: found no import of ${sdkPackage}`);
  const splitting = ["--code-splitting", `--external=${sdk}`, "--outdir", folder];
  await run(Deno.execPath(), [...programArguments, ...splitting, source]);
  await run(Deno.execPath(), [...programArguments, "--output", `${folder}/${sdkFile}`, sdk]);
  const chunks = new Map(
    readdirSync(folder).sort().map((name) => [name, Deno.readTextFileSync(`${folder}/${name}`)]),
  );
  for (const [name, code] of chunks) {
    const linked = withNamedExports(code.replaceAll(`"${sdk}"`, `"./${sdkFile}"`), chunks);
    Deno.writeTextFileSync(`${folder}/${name}`, relocated(linked, ".."));
  }
  Deno.writeTextFileSync(`${stage}/lib/main.mjs`, 'import "./command/start.js";\n');
  return [...chunks.values()].join("\n");
}

/**
 * Returns code whose dynamic imports of CommonJS packages get their named exports. The bundler gives the chunk of
 * such a package only a default export, which would break the Redis client.
 */
export function withNamedExports(code: string, chunks: ReadonlyMap<string, string>): string {
  return code.replaceAll(
    /\bimport\("\.\/([^"]+)"\)/g,
    (call, name: string) =>
      /^export default require_\w+\(\);$/m.test(chunks.get(name) ?? "")
        ? `${call}.then((chunk) => ({ ...chunk.default, default: chunk.default }))`
        : call,
  );
}

/** Writes the client in both module formats, with type declarations, into `lib/client` of a directory. */
export async function buildClient(stage: string): Promise<void> {
  const sources = filesBelow(`${root}client`, /^(?!python).*\.ts$/).map((name) => `client/${name}`);
  rmSync(`${stage}/lib/client`, { recursive: true, force: true });
  const flags = ["--quiet", "--declaration", "--outdir", `${stage}/lib`];
  await run(Deno.execPath(), ["transpile", ...flags, ...sources]);
  for (const name of filesBelow(`${stage}/lib/client`, /\.[jt]s$/)) {
    const path = `${stage}/lib/client/${name}`;
    const code = Deno.readTextFileSync(path)
      .replace(/^\/\/\/ <amd-module .*\n/m, "")
      // The declaration of an inferred type imports it by its absolute URL.
      .replaceAll(
        `"${new URL("../../client/", import.meta.url)}`,
        `"${"../".repeat(name.split("/").length - 1) || "./"}`,
      )
      .replaceAll(/("(?:\.\.?\/)+(?!server\/)[\w/]+)\.ts"/g, '$1.js"');
    const head = name.endsWith(".d.ts") ? '/// <reference lib="esnext.disposable" />\n' : "";
    Deno.writeTextFileSync(path, head + code);
  }
  await buildCommonJs(`${stage}/lib/client`);
  for (const name of filesBelow(`${stage}/lib/client`, /\.[jt]s$/)) {
    const path = `${stage}/lib/client/${name}`;
    // The manifest has undici's version, and its conditions choose the transport.
    const code = Deno.readTextFileSync(path)
      .replaceAll(/"npm:undici@[\d.]+/g, '"undici')
      .replaceAll('"../http/default.js"', '"#transport"');
    Deno.writeTextFileSync(path, code);
  }
}

/** Returns the relative paths below a directory that match a pattern, with forward slashes. */
function filesBelow(folder: string, pattern: RegExp): string[] {
  return readdirSync(folder, { recursive: true, encoding: "utf8" })
    .map((path) => path.replaceAll("\\", "/")).filter((path) => pattern.test(path));
}

/**
 * Converts the ES modules of a directory into its subdirectory `cjs`.
 *
 * `package.json` gives these to Node.js for `import` too. Otherwise, a program that both imports and requires the
 * client would have two copies, which do not recognize each other's errors, queues and jobs.
 */
async function buildCommonJs(folder: string): Promise<void> {
  const modules = filesBelow(folder, /\.js$/);
  await run(Deno.execPath(), [
    ...bundleArguments,
    ...["--format=cjs", "--inline-imports=false", "--outdir", `${folder}/cjs`],
    ...modules.map((name) => `${folder}/${name}`),
  ]);
  for (const name of modules) {
    const path = `${folder}/cjs/${name}`;
    const original = "/..".repeat(name.split("/").length) + `/${name}`;
    const url = `require("node:url").pathToFileURL(__dirname + "${original}").href`;
    const code = Deno.readTextFileSync(path)
      .replace("import_meta = {}", `import_meta = { url: ${url} }`)
      // Jest supports `import()` only with a flag.
      .replaceAll(/await import\(("npm:[^"]+")\)/g, "{ default: require($1) }");
    // Node.js finds named exports by scanning the text for this form.
    const names = /^__export\(.*?^\}/ms.exec(code)?.[0].match(/\w+(?=: \(\) =>)/g) ?? [];
    Deno.writeTextFileSync(path, `"use strict";\n${code}0 && (module.exports = { ${names} });\n`);
    const types = name.replace(/js$/, "d.ts");
    Deno.copyFileSync(`${folder}/${types}`, `${folder}/cjs/${types}`);
  }
  // Only the nearest manifest's `imports` apply.
  const { imports } = JSON.parse(Deno.readTextFileSync(`${root}package.json`));
  const manifest = JSON.stringify({ type: "commonjs", imports }, null, 2);
  Deno.writeTextFileSync(`${folder}/cjs/package.json`, manifest.replaceAll("./lib/client/", "./"));
}

/**
 * Returns bundled code that finds its files in the package, and names no folder of this machine.
 *
 * @param lib The path from the code to the folder `lib`.
 * @throws if it wants a file that is not packed.
 */
export function relocated(code: string, lib = "."): string {
  return code.replaceAll(packageFolder, "$1@$2/").replaceAll(
    /new URL\("([^"]+)", import\.meta\.url\)/g,
    (_, path: string) => {
      const name = /(\w+)\.ts$/.exec(path)?.[1] ?? "";
      if (!Object.hasOwn(entries, name)) throw new Error(`Cannot pack ${path}: it is no entry`);
      return `new URL("${lib}/${name}.mjs", import.meta.url)`;
    },
  );
}

/** Returns our licence, and that of each package in bundled code. */
function licences(code: string): string {
  const texts = new Map([["Ankylo", Deno.readTextFileSync(`${root}LICENSE`)]]);
  for (const [path, name, version] of code.matchAll(packageFolder)) {
    if (texts.has(`${name} ${version}`)) continue;
    const folder = resolve(root, path);
    const file = [...Deno.readDirSync(folder)].find((entry) => /^licen[cs]e/i.test(entry.name));
    if (file !== undefined) {
      texts.set(`${name} ${version}`, Deno.readTextFileSync(`${folder}/${file.name}`));
      continue;
    }
    // Some packages only declare a licence whose text others in this file include.
    const { license, homepage } = JSON.parse(Deno.readTextFileSync(`${folder}/package.json`));
    if (["Apache-2.0", "MIT"].includes(license)) {
      texts.set(`${name} ${version}`, `${license}; see ${homepage} for its copyright notice.`);
      continue;
    }
    const notices = sourceNotices(code, path);
    if (license !== "(Apache-2.0 AND BSD-3-Clause)" || !notices.includes("Redistribution")) {
      throw new Error(`Cannot pack ${name}: it has no licence`);
    }
    texts.set(`${name} ${version}`, `${license}\n\n${notices}`);
  }
  return [...texts].map(([name, text]) => `# ${name}\n\n${text.trim()}\n`).join("\n");
}

/** Returns the copyright notices that head a package's bundled files. The bundler removes them. */
function sourceNotices(code: string, folder: string): string {
  const notices = code.split("\n").filter((line) => line.startsWith(`// ${folder}`)).flatMap(
    (line) =>
      /^\/\/ Copyright.*\n(\/\/.*\n)*/.exec(Deno.readTextFileSync(resolve(root, line.slice(3))))
        ?.[0].replaceAll(/^\/\/ ?/gm, "") ?? [],
  );
  return [...new Set(notices)].join("\n");
}

/** Runs a program in the checkout, and returns its output. */
export async function run(program: string, args: string[]): Promise<string> {
  const command = new Deno.Command(program, { args, cwd: root, stderr: "inherit" });
  const { code, stdout } = await command.output();
  if (code !== 0) throw new Error(`Cannot pack: ${program} ${args[0]} has ended with ${code}`);
  return new TextDecoder().decode(stdout);
}
