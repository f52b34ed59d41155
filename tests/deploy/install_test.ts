/**
 * Installs the npm packages as a user does, and uses them outside the checkout.
 *
 * @module
 */
import { deepEqual, doesNotMatch, equal, match, ok } from "node:assert/strict";
import { cpSync } from "node:fs";
import { fileURLToPath } from "node:url";
import project from "../../deno.json" with { type: "json" };
import { buildInputs } from "../../deploy/npm/prepare.ts";
import { pack } from "../../deploy/pack.ts";
import { buildFiles } from "../../deploy/release/files.ts";
import { Programs } from "../../deploy/release/programs.ts";
import { python } from "../client/python_environment.ts";
import { sh } from "../support/programs.ts";
import { RunningProcess } from "../support/running_process.ts";
import { isSweep, isWholeRun } from "../support/share.ts";
import { useCommonJs, useJest } from "./runtimes/common_js.ts";
import { useWorkerd } from "./runtimes/workerd.ts";
import { useLocalCluster } from "./packaged_cluster.ts";
import { pasteExamples } from "./pasted_examples.ts";
import { freePorts } from "../support/free_ports.ts";

const root = fileURLToPath(new URL("../../", import.meta.url));
const deno = `"${Deno.execPath()}"`;

Deno.test("the npm packages install and run", { ignore: !isSweep }, async (t) => {
  const home = Deno.makeTempDirSync({ prefix: "ankylo_install_" });
  try {
    const env = { ...Deno.env.toObject(), PYTHON: python };
    const programs = new Programs({ cwd: root, env, report: () => {} });
    const { packages, assets } = await buildFiles(programs, {
      folder: home,
      version: project.version,
      commit: "abc123",
      image: `ankylo:${project.version}`,
      notes: "",
      skipsDebian: false,
      repositoryUrl: "https://git.example/owner/ankylo",
    });
    await t.step("with checksums, and the origin for provenance", async () => {
      const checked = await sh("sha256sum --check SHA256SUMS", { cwd: home });
      equal(checked.trim().split("\n").length, assets.length - 1);
      for (const [name, file] of Object.entries(packages)) {
        const manifest = JSON.parse(await sh(`tar -xOf "${file}" package/package.json`));
        deepEqual(
          [manifest.name, manifest.gitHead, manifest.repository.url],
          [name, "abc123", "git+https://git.example/owner/ankylo.git"],
        );
      }
    });
    await t.step("from the tarball", async (t) => {
      const file = packages.ankylo;
      const content = await sh(`tar -xOf "${file}"`);
      ok(!content.includes(root), "the package names the checkout");
      equal(content.match(/(from |import\()"npm:.*/g), null, "every package is bundled");
      const cwd = await install(file, { home });
      await useCommand(cwd);
      await useSavedCommand(cwd);
      await checkLateImports(cwd);
      await embed(cwd);
      await useTestServer(cwd);
      // Yarn 2 and later start the command with Node.
      const command = "node node_modules/ankylo/bin/ankylo";
      match(await sh(`${command} --version`, { cwd }), /\d+\.\d+\.\d+/);
      equal(await sh(`${command} --unknown || echo $?`, { cwd }), "2\n");
      await t.step(
        "with types for CommonJS",
        () => checkCommonJsTypes(cwd, "ankylo", "ankylo/client"),
      );
      await t.step("under Jest", () => useJest(cwd));
      await t.step("with the manual's examples", () => pasteExamples(cwd));
    });
    await t.step("the client alone, with types", async (t) => {
      const cwd = await install(packages["ankylo-client"], { home });
      equal(await sh("ls node_modules/ankylo-client/lib", { cwd }), "client\n");
      deepEqual(await sh("ls node_modules", { cwd }), "ankylo-client\nundici\n");
      await useClient(cwd, "ankylo-client", '"http://127.0.0.1", { fetch: memory() }');
      Deno.copyFileSync(`${cwd}/app.js`, `${cwd}/typed.ts`);
      const wrong = 'import { connect } from "ankylo-client"; connect(7);';
      for (const name of ["wrong.ts", "wrong.cts"]) Deno.writeTextFileSync(`${cwd}/${name}`, wrong);
      const tsc = "npx -y -p typescript@7.1.2 tsc --noEmit --strict --module nodenext";
      const errors = await sh(`${tsc} typed.ts wrong.cts wrong.ts || true`, { cwd });
      match(errors, /^wrong\.cts.* TS2345: .*\nwrong\.ts.* TS2345: .*\n$/);
      await t.step("from CommonJS", () => useCommonJs(cwd));
      await t.step("in workerd", () => useWorkerd(cwd));
    });
  } finally {
    Deno.removeSync(home, { recursive: true });
  }
});

Deno.test(
  "the client packs on its own, with types for CommonJS",
  { ignore: !isWholeRun },
  async () => {
    const home = Deno.makeTempDirSync({ prefix: "ankylo_install_" });
    try {
      const cwd = await install(await pack(home, { isClientOnly: true }), { home });
      await checkCommonJsTypes(cwd, "ankylo-client", "ankylo-client");
    } finally {
      Deno.removeSync(home, { recursive: true });
    }
  },
);

Deno.test("an installation from a Git URL builds once", { ignore: !isWholeRun }, async () => {
  const home = Deno.makeTempDirSync({ prefix: "ankylo_install_" });
  try {
    // A repository of the working tree, so that uncommitted changes are tested.
    const source = `${home}/source`;
    for (const name of [...buildInputs, ".gitignore"]) {
      cpSync(root + name, `${source}/${name}`, { recursive: true });
    }
    const git = "git -c user.name=test -c user.email=test@example.com -c commit.gpgsign=false";
    await sh(`git init; git add .; ${git} commit -qm test`, { cwd: source });
    // npm hides the output of scripts.
    const shell = `${home}/shell`;
    Deno.writeTextFileSync(shell, '#!/bin/sh\nexec sh "$@" 2>>"$0.log"\n', { mode: 0o755 });
    const env = { npm_config_script_shell: shell, DENO_DIR: `${home}/empty cache` };
    const cwd = await install(`git+file://${source}`, { home, env });
    deepEqual(Deno.readTextFileSync(`${shell}.log`).match(/^ankylo: .*/gm), [
      "ankylo: built",
      "ankylo: up to date",
    ]);
    Deno.removeSync(source, { recursive: true });
    await useCommand(cwd);
    await useLocalCluster(cwd);
  } finally {
    Deno.removeSync(home, { recursive: true });
  }
});

/** Installs a package in a new project. @returns The project's directory. */
async function install(
  specifier: string,
  { home, env }: { readonly home: string; readonly env?: Record<string, string> },
): Promise<string> {
  const cwd = Deno.makeTempDirSync({ dir: home, prefix: "my app " });
  Deno.writeTextFileSync(`${cwd}/package.json`, '{ "type": "module" }');
  await sh(`npm install --allow-git=root --no-audit --prefer-offline "${specifier}"`, { cwd, env });
  return cwd;
}

async function useCommand(cwd: string): Promise<void> {
  // npx does not forward signals, so the whole process group gets them.
  const script = `set -m; cd "$0"; npx --no ankylo serve --listen 127.0.0.1:0 &
    trap 'kill -- -$!' TERM; wait`;
  await using node = new RunningProcess(["-c", script, cwd], { program: "bash" });
  const url = (await node.ready)?.slice("ready ".length);
  ok(url, node.lines.join("\n"));
  await useClient(cwd, "ankylo/client", JSON.stringify(url));
  const options = { cwd, env: { ANKYLO_URL: url } };
  match(await sh("npx --no ankylo get greeting", options), /^hello/);
  // The CSV parser is loaded on demand, and must be in the package.
  Deno.writeTextFileSync(`${cwd}/users.csv`, "id,name\n1,Ada\n");
  await sh("npx --no ankylo import users.csv --key 'user/{id}'", options);
  match(await (await fetch(`${url}/v1/kv/user/1`)).text(), /"name":"Ada"/);
  // So is the Redis client, which is a CommonJS package.
  const source = `redis://127.0.0.1:${freePorts(1)[0]}`;
  match(await sh(`npx --no ankylo import ${source} 2>&1 || true`, options), /ECONNREFUSED/);
  match(await (await fetch(`${url}/dashboard/uplot.js`)).text(), /uPlot/);
  doesNotMatch(node.lines.join("\n"), /"level":"error"/);
}

/** A running node may import the AWS SDK after an upgrade has replaced all chunks. */
async function checkLateImports(cwd: string): Promise<void> {
  const options = { cwd: `${cwd}/node_modules/ankylo/lib/command` };
  match(await sh(`grep -lF 'import("./aws_sdk.js")' *.js`, options), /\.js/);
  equal(Deno.readTextFileSync(`${options.cwd}/aws_sdk.js`).match(/(from |import[ (])"\..*/g), null);
  const program = 'console.log(typeof (await import("./aws_sdk.js")).defaultProvider)';
  equal(await sh(`${deno} eval --no-config --no-lock '${program}'`, options), "function\n");
}

/** Starts a node with the permissions that 0.3.0 printed, which name no chunk of the command. */
async function useSavedCommand(cwd: string): Promise<void> {
  const [lib, data] = [`${cwd}/node_modules/ankylo/lib`, Deno.makeTempDirSync({ dir: cwd })];
  const threads = ["thread", "reader", "front"].map((name) => `${lib}/${name}_worker.mjs`);
  await using node = new RunningProcess([
    ...["run", "--no-config", "--no-lock", "--unstable-no-legacy-abort", "--unstable-net"],
    ...["--no-prompt", "--allow-net=127.0.0.1", "--allow-env=ANKYLO_*"],
    ...[`--allow-read=${[data, ...threads]}`, `--allow-write=${data}`],
    "--allow-sys=statfs,osUptime,systemMemoryInfo,cpus",
    ...[
      `${lib}/main.mjs`,
      "serve",
      "--data-dir",
      data,
      "--http-workers-always",
      "--http-workers",
      "1",
    ],
    ...["--listen", "127.0.0.1:0", "--etcd-listen", `127.0.0.1:${freePorts(1)[0]}`],
  ], { directory: cwd });
  ok(await node.ready, node.lines.join("\n"));
}

/** Runs every entry point under Node.js. */
async function useClient(cwd: string, name: string, connectArguments: string): Promise<void> {
  const program = `import { connect } from "${name}";
    import { keyvStore } from "${name}/keyv";
    import { memory } from "${name}/memory";
    import { unstorageDriver } from "${name}/unstorage";
    const db = connect(${connectArguments});
    await db.set("greeting", "hello");
    await keyvStore(db).set("a", "b");
    console.log(await db.get("greeting"), await keyvStore(db).get("a"), await unstorageDriver(db).hasItem("c"));
    await db.close();`;
  Deno.writeTextFileSync(`${cwd}/app.js`, program);
  equal(await sh("node app.js", { cwd }), "hello b false\n");
}

async function useTestServer(cwd: string): Promise<void> {
  Deno.copyFileSync(`${root}tests/deploy/test_server_program.mjs`, `${cwd}/test_server.mjs`);
  const env = { TESTING_MODULE: "ankylo/client/testing" };
  equal(await sh("node test_server.mjs", { cwd, env }), "passed\n");
}

async function checkCommonJsTypes(cwd: string, name: string, client: string): Promise<void> {
  const program = `export { AnkyloError } from "${name}"; export { connect } from "${client}";
    export { memory } from "${client}/memory"; export { startTestServer } from "${client}/testing";`;
  Deno.writeTextFileSync(`${cwd}/common.ts`, program);
  const flags = "--noEmit --strict --skipLibCheck --module commonjs -t es2022";
  await sh(`npx -y -p typescript@7.1.2 tsc ${flags} common.ts`, { cwd });
}

async function embed(cwd: string): Promise<void> {
  const program = `import { AnkyloError, openServer } from "ankylo";
    import * as client from "ankylo/client";
    await using db = await openServer({ dataDir: "embedded" });
    console.log([await db.add("starts"), AnkyloError === client.AnkyloError].join());`;
  Deno.writeTextFileSync(`${cwd}/embed.ts`, program);
  equal(await sh(`${deno} run --check -A embed.ts`, { cwd }), "1,true\n");
}
