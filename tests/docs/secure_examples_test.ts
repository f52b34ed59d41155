/**
 * Runs the first example of each guide for applications against `cluster --secure`, with a limited token and only the
 * changes that the guide names.
 *
 * @module
 */
import { equal, match, ok } from "node:assert/strict";
import { fileURLToPath } from "node:url";
import { canUsePython, programsIn, python, root } from "../client/python_environment.ts";
import { runExamples } from "../deploy/shell_examples.ts";
import { canUseGo, goEnvironment } from "../examples/counting_clients.ts";
import { examplesFolder } from "../examples/proxies.ts";
import { canPaste, withCommands } from "../server/cli/setup/pasted_commands.ts";
import { launcherFlags, runCommand } from "../support/command_process.ts";
import { freePorts } from "../support/free_ports.ts";
import { canUse } from "../support/installed_programs.ts";
import { locked } from "../support/lockfile.ts";
import { sh } from "../support/programs.ts";
import { RunningProcess } from "../support/running_process.ts";
import { isLongRun, isSweep } from "../support/share.ts";
import { withFolder } from "../support/temporary_folder.ts";
import { transpileClient } from "../support/transpiled_client.ts";

const localUrl = "http://127.0.0.1:4512";
const hasPython = isLongRun && await canUsePython();
/** The keys that the examples write. */
const prefixes = ["greeting", "app/", "session/", "db/shop/", "city/", "account/", "lock/"]
  .concat(["curl", "go", "node"].map((name) => `${name} demo/`));

/** Returns the first code blocks of a page, which must say how to trust a CA. */
function firstCode(page: string, blockCount = 1): string {
  const text = Deno.readTextFileSync(`${root}docs/${page}`);
  match(text, /ANKYLO_TLS_CA|DENO_CERT|client\.env/, `${page} does not mention the CA`);
  return text.matchAll(/^```(?!text)\w.*\n([\s\S]*?)^```/gm).map(([, code]) => code)
    .filter((code) => !code.startsWith("pip install")).take(blockCount).toArray().join("\n");
}

Deno.test(
  "the first example of each guide works on cluster --secure, with an application's token",
  { ignore: !isLongRun || !canPaste || !canUse("jq", "node") },
  (t) =>
    withFolder(async (folder) => {
      const [port] = freePorts(22);
      await using cluster = new RunningProcess([
        ...["run", launcherFlags, "-A", `${root}server/main.ts`, "cluster", "--secure"],
        ...[
          "--nodes",
          isSweep ? "3" : "1",
          "--base-port",
          `${port}`,
          "--data-dir",
          `${folder}/data`,
        ],
      ]);
      ok(await cluster.ready, cluster.lines.join("\n"));
      const load = cluster.lines.find((line) => line.startsWith("  . "));
      const [ANKYLO_URL, ANKYLO_TLS_CA, rootToken] =
        (await sh(`${load}; printenv ANKYLO_URL ANKYLO_TLS_CA ANKYLO_TOKEN`)).split("\n");
      const token = (await runCommand(
        ...["token", "create", "app", ...prefixes.flatMap((one) => ["--write", one]), "--partial"],
        ...["--url", ANKYLO_URL, "--tls-ca", ANKYLO_TLS_CA, "--token", rootToken],
      )).trim();
      const urls = ANKYLO_URL.split(",");
      const env = { ...withCommands(folder, {}), ANKYLO_URL, ANKYLO_TLS_CA, ANKYLO_TOKEN: token };
      const step = (name: string, fn: () => Promise<void>, canRun = true) =>
        t.step({ name, fn, ignore: !canRun });
      const run = (name: string, code: string, command: string, more = {}): Promise<string> => {
        Deno.writeTextFileSync(`${folder}/${name}`, code);
        return sh(`${command} ${name}`, { cwd: folder, env: { ...env, ...more } });
      };
      const deno = `"${Deno.execPath()}" run --no-config`;
      const connection = `${JSON.stringify(urls)}, { token: "${token}" }`;
      const guide = firstCode("clients.md").replace(`"${localUrl}"`, connection) +
        "await db.close();";
      const client = new URL("../../client/mod.ts", import.meta.url).href;

      await step("clients.md on Deno", async () => {
        const flags = locked.map((flag) => `"${flag}"`).join(" ");
        const code = guide.replace("ankylo/client", client);
        equal(await run("app.mjs", code, `${deno} ${flags} -A`), "hello\n");
      });
      await step("clients.md and recipes.md on Node.js", async () => {
        await transpileClient(`${folder}/package`, { files: ["mod.ts"] });
        const local = (code: string) => code.replaceAll("ankylo/client", "./package/client/mod.js");
        equal(await run("app.mjs", local(guide), "node"), "hello\n");
        const recipes = `${firstCode("recipes.md", 2)}
          import { connect } from "ankylo/client";
          const db = connect(${connection});
          console.log((await resume(db, await signIn(db, "ada"))).user);
          await db.close();`;
        equal(await run("recipes.mts", local(recipes), "node"), "ada\n");
      }, isSweep);
      await step("deno-kv.md", async () => {
        const code = firstCode("deno-kv.md").replace(localUrl, `${urls[0]}/db/shop`);
        const more = { DENO_CERT: ANKYLO_TLS_CA, DENO_KV_ACCESS_TOKEN: token, NO_COLOR: "1" };
        const command = `${deno} --unstable-kv --allow-net --allow-env`;
        equal(await run("kv.ts", code, command, more), "{ born: 1815 }\n");
      });
      await step("python.md and examples/python.md", async () => {
        const programs = programsIn(root, { ...env, PYTHONPATH: "client/python" });
        const guide = firstCode("python.md")
          .replace(`"${localUrl}"`, `${JSON.stringify(urls)}, token="${token}"`);
        equal(await programs.run([python, "-B", "-c", guide]), "hello");
        match(await programs.run([python, "-B", "-c", firstCode("examples/python.md", 2)]), /ada/);
      }, hasPython);
      await step(
        "http-recipes.md",
        () =>
          runExamples(
            [{ commands: firstCode("http-recipes.md", 2), output: '{"user":"ada"}...' }],
            {
              env: { ...env, TMPDIR: folder },
            },
          ),
      );
      await step("data-model.md and queries.md", () => {
        const curl = 'curl --cacert "$ANKYLO_TLS_CA" --oauth2-bearer "$ANKYLO_TOKEN"';
        const secured = (page: string) =>
          firstCode(page).replaceAll(localUrl, urls[0]).replace("curl", curl);
        return runExamples([
          { commands: secured("data-model.md"), output: "...account/b..." },
          { commands: secured("queries.md"), output: '...{"count":1,...' },
        ], { env });
      }, isSweep);
      for (const command of ["bash curl.sh", "node node.mjs", "go run -C go ."]) {
        await step(`examples: ${command}`, async () => {
          const more = { ...goEnvironment, NODE_EXTRA_CA_CERTS: ANKYLO_TLS_CA };
          const options = { cwd: fileURLToPath(examplesFolder), env: { ...env, ...more } };
          match(await sh(`timeout 300 ${command} ${urls[0]}`, options), /unlock: 200\n$/);
        }, command.startsWith("go") ? canUseGo : isSweep);
      }
    }),
);
