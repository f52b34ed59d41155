/**
 * Runs the checkout with an empty package cache, with an old Deno, and from another project.
 *
 * @module
 */
import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import { cpSync } from "node:fs";
import { fileURLToPath } from "node:url";
import project from "../../deno.json" with { type: "json" };
import { sh } from "../support/programs.ts";
import { isSweep } from "../support/share.ts";

const root = new URL("../../", import.meta.url);
const deno = `"${Deno.execPath()}"`;
const long = { ignore: !isSweep };

Deno.test("server/deno.jsonc enforces the lockfile and repeats the root's settings", () => {
  const text = Deno.readTextFileSync(new URL("server/deno.jsonc", root));
  const server = JSON.parse(text.replaceAll(/^\/\/.*/gm, ""));
  deepEqual(server.lock, { path: "../deno.lock", frozen: true });
  deepEqual(server.unstable, [...project.unstable, "npm-lazy-caching"]);
  deepEqual(server.compilerOptions, project.compilerOptions);
  deepEqual(server.lint.rules, project.lint.rules);
  equal(server.fmt.lineWidth, project.fmt.lineWidth);
  deepEqual(project.fmt.exclude.filter((path) => path.startsWith("server/")), []);
});

Deno.test("an old Deno gets one line with the required version", async () => {
  const codes = { "1.46.3": 2, "2.7.14": 2, "2.8.3": 0, "2.10.0": 0, "3.0.0": 0 };
  for (const [version, expected] of Object.entries(codes)) {
    const program = `Object.defineProperty(Deno, "version", { value: { deno: "${version}" } });
      await import("${root}server/runtime_check.ts");`;
    const args = ["eval", "--no-config", program];
    const { code, stderr } = await new Deno.Command(Deno.execPath(), { args }).output();
    equal(code, expected, version);
    const line = expected === 0 ? /^$/ : /^ankylo: deno_too_old: .* 2\.8 .*\n$/;
    match(new TextDecoder().decode(stderr), line);
  }
});

Deno.test(
  "the first start downloads only what a node needs, and cache.sh the rest",
  long,
  async () => {
    const cache = Deno.makeTempDirSync({ prefix: "ankylo_cache_" });
    try {
      Deno.symlinkSync(Deno.execPath(), `${cache}/deno`);
      const env = { DENO_DIR: cache, PATH: `${cache}:${Deno.env.get("PATH")}` };
      const run = (line: string) => sh(line, { cwd: root, env });
      const downloaded = async () =>
        (await run('find "$DENO_DIR/npm" -name package.json'))
          .match(/(@[^/\n]+\/)?[^/\n]+\/\d+\.\d+\.[^/\n]+(?=\/package\.json)/g) ?? [];
      await run("deno task start --print-config");
      const first = await downloaded();
      ok(first.length > 10 && first.length <= 28, first.join());
      deepEqual(
        first.filter((name) => /@aws|csv|redis|streamparser|zod|fast-check/.test(name)),
        [],
      );

      await run("sh deploy/cache.sh");
      const all: string[] = await downloaded();
      const { components } = JSON.parse(await run("deno task -q sbom"));
      for (const { type, name, version, scope } of components) {
        if (type !== "library" || scope === "optional") continue;
        equal(all.includes(`${name}/${version}`), scope === "required", name);
      }
    } finally {
      Deno.removeSync(cache, { recursive: true });
    }
  },
);

Deno.test("openServer() loads in another Deno project, by path and by link", long, async () => {
  const ways = { [`${root}mod.ts`]: {}, "@ankylo/ankylo": { links: [fileURLToPath(root)] } };
  for (const [specifier, config] of Object.entries(ways)) {
    const cwd = Deno.makeTempDirSync({ prefix: "ankylo_project_" });
    try {
      const program = `import { openServer } from "${specifier}";
        await using db = await openServer({ dataDir: "data" });
        console.log(String(await db.add("starts")));`;
      Deno.writeTextFileSync(`${cwd}/deno.json`, JSON.stringify(config));
      Deno.writeTextFileSync(`${cwd}/main.ts`, program);
      equal(await sh(`${deno} run -A main.ts`, { cwd }), "1\n");
    } finally {
      Deno.removeSync(cwd, { recursive: true });
    }
  }
});

Deno.test("every task that loads packages enforces the lockfile", () => {
  const isLocked = /--lock=deno\.lock --frozen| server\/main\.ts/;
  const hasNoPackages = /server\/runtime_check\.ts|deploy\/(sbom|install)\.ts/;
  const commands = Object.values(project.tasks).flatMap((task) => task.split(" && "))
    .filter((command) =>
      /deno (run|test|install|cache|check) /.test(command) && !hasNoPackages.test(command)
    );
  deepEqual(
    commands.filter((command) => !isLocked.test(command) || /run .*--config/.test(command)),
    [],
  );
});

Deno.test(
  "deno task install and its command refuse a package with a wrong hash",
  long,
  async () => {
    const home = Deno.makeTempDirSync({ prefix: "ankylo install's " });
    try {
      const cwd = `${home}/checkout`;
      const names = "deno.json deno.lock client consensus deploy server sharding storage";
      for (const name of names.split(" ")) {
        cpSync(new URL(name, root), `${cwd}/${name}`, { recursive: true });
      }
      Deno.symlinkSync(Deno.execPath(), `${home}/deno`);
      const PATH = `${home}/bin:${home}:${Deno.env.get("PATH")}`;
      const env = { PATH, DENO_INSTALL_ROOT: home };
      await sh("deno task install", { cwd, env });
      match(await sh("ankylo serve --print-config", { cwd: "/", env }), /storageMemory/);
      const flags = (text: string) => text.match(/--(allow|v8)-[^\s']+/g);
      deepEqual(flags(Deno.readTextFileSync(`${home}/bin/ankylo`)), flags(project.tasks.ankylo));

      const lock = JSON.parse(Deno.readTextFileSync(`${cwd}/deno.lock`));
      const hono = Object.keys(lock.npm).find((name) => name.startsWith("hono@")) ?? "";
      lock.npm[hono].integrity = `sha512-${"A".repeat(86)}==`;
      Deno.writeTextFileSync(`${cwd}/deno.lock`, JSON.stringify(lock));
      const options = { cwd, env: { ...env, DENO_DIR: `${home}/cache` } };
      await rejects(sh("ankylo serve --print-config", options), /checksum|integrity/i);
      await rejects(sh("deno task install", options), /checksum|integrity/i);
      await rejects(sh("sh deploy/cache.sh", options), /hono/);
    } finally {
      Deno.removeSync(home, { recursive: true });
    }
  },
);
