/**
 * Bounds the modules that commands load, which determine their startup time.
 *
 * @module
 */
import { deepEqual, equal, match, ok } from "node:assert/strict";
import { commandGroups, hiddenCommands } from "../../../server/cli/commands.ts";
import { commandLine } from "../../../server/cli/run.ts";
import { resolvePath } from "../../lint/layers.ts";
import { isLongRun } from "../../support/share.ts";
import { fakeIo, withNode } from "./harness.ts";
import { launcherFlags } from "../../support/command_process.ts";

const root = new URL("../../../", import.meta.url);
const entry = "server/cli/entry.ts";
const serverFiles = ["server/mod.ts", "server/node/mod.ts", "storage/mod.ts", "consensus/mod.ts"];
const staticImport = /^(?:import|export) (?!type )(?:[\w\s{},*]+ from )?"([^"]+)"/gm;
const importsByFile = new Map<string, readonly string[]>();

/** The module of each top-level command. */
const modules = new Map(
  [...Object.values(commandGroups), hiddenCommands].flatMap((group) => Object.entries(group))
    .map((
      [name, { load }],
    ) => [name, `server/cli/${/import\("\.\/(.*?)"\)/.exec(`${load}`)?.[1]}`]),
);

Deno.test("the list of commands loads a few modules and one package", () => {
  const loaded = [...loadedBy(entry).keys()];
  ok(loaded.length <= 20, loaded.join("\n"));
  deepEqual(loaded.filter(isPackage), ["commander"]);
});

Deno.test("no command loads the server before it runs", () => {
  const limits: Readonly<Record<string, number>> = { get: 125, put: 125, del: 125, incr: 125 };
  for (const [name, file] of modules) {
    const loaded = loadedBy(entry, file, "server/cli/keys/key_forms.ts");
    deepEqual(serverFiles.flatMap((path) => loaded.get(path) ?? []), []);
    ok(loaded.size <= (limits[name] ?? 245), `${name} loads ${loaded.size} modules`);
    const packages = [...loaded.keys()].filter(isPackage);
    deepEqual(packages.filter((one) => one !== "cli-progress"), ["commander"], name);
  }
});

Deno.test("import loads no server, and a node loads no optional part", () => {
  const importing = loadedBy("server/cli/import/run.ts");
  deepEqual(serverFiles.flatMap((path) => importing.get(path) ?? []), []);
  const serving = loadedBy(entry, "server/cli/cluster/serve_run.ts");
  deepEqual(serverFiles.filter((path) => serving.has(path)), serverFiles);
  const optional =
    /^(cli-|server\/cli\/(admin|backup|import|keys|setup|tools)\/)|x509|protobuf|@aws-sdk/;
  deepEqual([...serving].filter(([path]) => optional.test(path)), []);
});

Deno.test("an HTTP worker does not load the code that runs or restores a node", () => {
  const loaded = loadedBy("server/threads/front_worker.ts");
  ok(loaded.has("server/api/routes/keys/key.ts"));
  const unused = /^(server\/node\/(lifecycle|node)\.ts|sharding\/(backup\/mod\.ts|router\/))/;
  deepEqual([...loaded].filter(([path]) => unused.test(path)), []);
});

Deno.test("a command that is loaded on demand has the default of a negated option", async () => {
  await withNode(async (run) => match((await run(["split", "1"])).stdout, /^done\n/));
});

Deno.test("help and completion load only the command that they describe", async () => {
  const cases: readonly (readonly [string[], string[]])[] = [
    [["help"], ["help"]],
    [["help", "backup", "list"], ["backup", "help"]],
    [["complete", "ankylo serve --role w"], ["serve", "complete"]],
  ];
  for (const [args, expected] of cases) {
    const { program, load } = commandLine(fakeIo().io);
    await load(args);
    await program.parseAsync(args, { from: "user" });
    const loaded = program.commands.filter((one) =>
      one.options.length + one.registeredArguments.length + one.commands.length > 0
    );
    deepEqual(loaded.map((one) => one.name()), expected);
  }
});

Deno.test(
  "commands run without access to the server's modules",
  { ignore: !isLongRun },
  async () => {
    await withNode(async (_, { url }) => {
      const run = async (line: string) => {
        const flags = ["-A", "--unstable-lazy-dynamic-imports", `--deny-read=${serverFiles}`];
        const { code, stderr } = await new Deno.Command(Deno.execPath(), {
          args: ["run", launcherFlags, ...flags, "server/main.ts", ...line.split(" ")],
          cwd: root,
          env: { ANKYLO_URL: url },
        }).output();
        return { code, errors: new TextDecoder().decode(stderr) };
      };
      const lines = ["put a 1", "get a -o json", "list", "status", "archive", `check --url ${url}`];
      for (const line of [...lines, "help config", "completions bash"]) {
        const { code, errors } = await run(line);
        equal(code, 0, `${line}: ${errors}`);
      }
      match((await run("serve --print-config")).errors, /Requires read access/);
    });
  },
);

/** Returns the modules that some files load statically, each with a chain of imports that leads to it. */
function loadedBy(...files: readonly string[]): Map<string, string> {
  const chains = new Map(files.map((file) => [file, file]));
  for (const [file, chain] of chains) {
    for (const target of importsOf(file)) {
      if (!chains.has(target)) chains.set(target, `${chain} -> ${target}`);
    }
  }
  return chains;
}

function importsOf(file: string): readonly string[] {
  if (!file.endsWith(".ts")) return [];
  const imports = importsByFile.get(file) ??
    [...Deno.readTextFileSync(new URL(file, root)).matchAll(staticImport)]
      .map(([, specifier]) => specifier.startsWith(".") ? resolvePath(file, specifier) : specifier);
  importsByFile.set(file, imports);
  return imports;
}

function isPackage(module: string): boolean {
  return !/^node:|^[\w/]+\.(ts|js|json)$/.test(module);
}
