/**
 * Runs the first example of each guide against `cluster --secure`, with only the changes that the guide names. A guide
 * for applications gets a limited token, and one for operators a root token.
 *
 * @module
 */
import { deepEqual, equal, match, ok } from "node:assert/strict";
import { readdirSync } from "node:fs";
import { fileURLToPath, pathToFileURL } from "node:url";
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
const prefixes = ["greeting", "app/", "session/", "db/shop/", "city/", "account/", "lock/", "user/"]
  .concat("article/", "indexing/", ["curl", "go", "node"].map((name) => `${name} demo/`));
const deno = `"${Deno.execPath()}" run --no-config`;

type Variables = Record<string, string>;

interface Cluster {
  readonly urls: readonly string[];
  /** The variables of `client.env`. */
  readonly admin: Variables;
  /** The same, with an application's token. */
  readonly app: Variables;
  readonly etcdUrl: string;
  readonly archive: string;
}

interface Setup extends Cluster {
  readonly folder: string;
  /** Starts another cluster, which has one node. */
  readonly startOther: (name: string) => Promise<Cluster>;
}

interface Example {
  readonly canRun?: boolean;
  /** @param code Returns the guide's first code blocks. */
  readonly run: (setup: Setup, code: (blockCount?: number) => string) => Promise<void>;
}

const noCode = "it has no code";

/** How to run each guide's example, or why it has none for a cluster. */
const guides: Record<string, Example | string> = {
  "README.md": noCode,
  "glossary.md": noCode,
  "guarantees.md": noCode,
  "dashboard.md": noCode,
  "kubernetes.md": "it installs a cluster of its own, which the Kubernetes trial tests",
  "operations.md": "it generates a cluster of its own, as `cluster --secure` does",
  "performance.md": "the benchmarks start their own clusters",
  "clients.md": {
    async run(setup, code) {
      const client = new URL("../../client/mod.ts", import.meta.url).href;
      const flags = locked.map((flag) => `"${flag}"`).join(" ");
      const program = `${code().replace(`"${localUrl}"`, connectionOf(setup))}await db.close();`;
      const onDeno = program.replace("ankylo/client", client);
      equal(await runProgram(setup, `${deno} ${flags} -A`, onDeno), "hello\n");
      if (isSweep) equal(await runOnNode(setup, program), "hello\n");
    },
  },
  "recipes.md": {
    canRun: isSweep,
    async run(setup, code) {
      const program = `${code(2)}
        import { connect } from "ankylo/client";
        const db = connect(${connectionOf(setup)});
        console.log((await resume(db, await signIn(db, "ada"))).user);
        await db.close();`;
      equal(await runOnNode(setup, program), "ada\n");
      const jobs = `${code()}${firstCode("examples/jobs.md")}
        import { connect } from "ankylo/client";
        const db = connect(${connectionOf(setup)});
        await saveArticle(db, "1", "draft");
        console.log(await new Promise((done) => indexArticles(db, async (_, text) => done(text))));
        await db.close();`;
      equal(await runOnNode(setup, jobs), "draft\n");
    },
  },
  "deno-kv.md": {
    async run(setup, code) {
      const { ANKYLO_TLS_CA: DENO_CERT, ANKYLO_TOKEN: DENO_KV_ACCESS_TOKEN } = setup.app;
      const app = { DENO_CERT, DENO_KV_ACCESS_TOKEN, NO_COLOR: "1" };
      const program = code().replace(localUrl, `${setup.urls[0]}/db/shop`);
      const command = `${deno} --unstable-kv --allow-net --allow-env`;
      equal(await runProgram({ ...setup, app }, command, program), "{ born: 1815 }\n");
    },
  },
  "python.md": {
    canRun: hasPython,
    async run({ urls, app }, code) {
      const programs = programsIn(root, { ...app, PYTHONPATH: "client/python" });
      const guide = code()
        .replace(`"${localUrl}"`, `${JSON.stringify(urls)}, token="${app.ANKYLO_TOKEN}"`);
      equal(await programs.run([python, "-B", "-c", guide]), "hello");
      match(await programs.run([python, "-B", "-c", firstCode("examples/python.md", 2)]), /ada/);
    },
  },
  "http-recipes.md": { run: (setup, code) => paste(setup, code(2), '{"user":"ada"}...') },
  "getting-started.md": { run: (setup, code) => paste(setup, code(), "...\n1") },
  "data-model.md": { run: (setup, code) => paste(setup, code(), "...account/b...") },
  "queries.md": {
    run(setup, code) {
      const rules = Deno.readTextFileSync(`${root}docs/reference/http-clients.md`);
      const curl = `curl ${/`(--cacert .*?)`/.exec(rules)?.[1]}`;
      const commands = code().replaceAll(localUrl, setup.urls[0]).replace("curl", curl);
      return paste(setup, commands, '...{"count":1,...');
    },
  },
  "migrating.md": {
    run: (setup, code) => paste(setup, `${code()}ankylo get user/1`, '..."zip":"01234"...'),
  },
  "etcd.md": {
    canRun: canUse("etcdctl"),
    async run(setup, code) {
      // The nodes of a larger cluster would share the port.
      const cluster = setup.urls.length === 1 ? setup : await setup.startOther("etcd");
      const etcdctl = `etcdctl() {
        command etcdctl --endpoints ${cluster.etcdUrl} --cacert "$ANKYLO_TLS_CA" \\
          --user "app:$ANKYLO_TOKEN" "$@"
      }\n`;
      await paste({ ...setup, ...cluster }, etcdctl + code(), "OK\nhello");
    },
  },
  "monitoring.md": { run: (setup, code) => administer(setup, code(), "...node1...") },
  "security.md": { run: (setup, code) => administer(setup, code(), "...revoked...") },
  "scaling.md": { run: (setup, code) => administer(setup, code(), "...auto...") },
  "backup.md": {
    run: (setup, code) =>
      administer(
        setup,
        `ankylo put user/7 Ada; SINCE=$(date -u +%FT%T.%6NZ); ankylo del user/7
        ${code()}ankylo get user/7`,
        "...Ada",
      ),
  },
  "replication.md": {
    canRun: isSweep,
    async run(setup, code) {
      const { urls: [url], admin } = await setup.startOther("west");
      const commands = code().split("\n\n")[0].replaceAll(/^\$ /gm, "")
        .replace("http://127.0.0.1:4612", url)
        .replace("--as east", `$& --peer-token-file west.token --ca ${admin.ANKYLO_TLS_CA}`);
      Deno.writeTextFileSync(`${setup.folder}/west.token`, admin.ANKYLO_TOKEN);
      await administer(setup, commands, "...");
      await administer({ ...setup, admin }, awaited("ankylo get customer/7"), '..."Rome"}');
    },
  },
  "standby.md": {
    canRun: isSweep,
    run(setup) {
      const listen = `127.0.0.1:${freePorts(2)[0]}`;
      const serve = codeBlocks("standby.md")[0].trim().replace("127.0.0.1:4612", listen);
      const get = `ankylo get user/8 --max-staleness any --url http://${listen}`;
      const commands = `ankylo put user/8 Ada; ARCHIVE=${setup.archive}
        unset ANKYLO_URL ANKYLO_TLS_CA ANKYLO_TOKEN
        ${serve} > standby.log 2>&1 &
        ${awaited(get)}`;
      return administer(setup, commands, "...Ada");
    },
  },
};

function codeBlocks(page: string): string[] {
  const text = Deno.readTextFileSync(`${root}docs/${page}`);
  const blocks = text.matchAll(/^```(\w+).*\n([\s\S]*?)^```/gm);
  return blocks.filter(([, kind]) => !["text", "mermaid"].includes(kind))
    .map(([, , code]) => code).toArray();
}

/** Returns a page's first code blocks, other than those that install Ankylo or start a node. */
function firstCode(page: string, blockCount = 1): string {
  return codeBlocks(page).filter((code) => !/^((pip|npm) install|ankylo serve) /m.test(code))
    .slice(0, blockCount).join("\n");
}

function connectionOf({ urls, app }: Cluster): string {
  return `${JSON.stringify(urls)}, { token: "${app.ANKYLO_TOKEN}" }`;
}

function runProgram({ folder, app }: Setup, command: string, code: string): Promise<string> {
  Deno.writeTextFileSync(`${folder}/app.mts`, code);
  return sh(`${command} app.mts`, { cwd: folder, env: app });
}

async function runOnNode(setup: Setup, code: string): Promise<string> {
  await transpileClient(`${setup.folder}/package`, { files: ["mod.ts"] });
  return runProgram(setup, "node", code.replaceAll("ankylo/client", "./package/client/mod.js"));
}

function paste({ folder, app }: Setup, commands: string, output: string): Promise<void> {
  const env = { ...withCommands(folder, {}), ...app, TMPDIR: folder };
  return runExamples([{ commands, output }], { cwd: folder, env });
}

function administer(setup: Setup, commands: string, output: string): Promise<void> {
  return paste({ ...setup, app: setup.admin }, commands, output);
}

function awaited(command: string): string {
  return `until ${command}; do [ $SECONDS -lt 300 ]; sleep 1; done`;
}

async function startCluster(
  stack: AsyncDisposableStack,
  folder: string,
  nodeCount: number,
): Promise<Cluster> {
  const [port] = freePorts(10 * nodeCount);
  const [etcd, archive] = [`127.0.0.1:${port + 5}`, pathToFileURL(`${folder}-archive`).href];
  const environment = {
    ANKYLO_ARCHIVE: archive,
    ...nodeCount === 1 && { ANKYLO_ETCD_LISTEN: etcd },
  };
  const cluster = stack.use(
    new RunningProcess([
      ...["run", launcherFlags, "-A", `${root}server/main.ts`, "cluster", "--secure"],
      ...["--nodes", `${nodeCount}`, "--base-port", `${port}`, "--data-dir", folder],
    ], { environment }),
  );
  ok(await cluster.ready, cluster.lines.join("\n"));
  const load = cluster.lines.find((line) => line.startsWith("  . "));
  const [ANKYLO_URL, ANKYLO_TLS_CA, ANKYLO_TOKEN] =
    (await sh(`${load}; printenv ANKYLO_URL ANKYLO_TLS_CA ANKYLO_TOKEN`)).split("\n");
  const token = await runCommand(
    ...["token", "create", "app", ...prefixes.flatMap((one) => ["--write", one]), "--partial"],
    ...["--url", ANKYLO_URL, "--tls-ca", ANKYLO_TLS_CA, "--token", ANKYLO_TOKEN],
  );
  const admin = { ANKYLO_URL, ANKYLO_TLS_CA, ANKYLO_TOKEN };
  const app = { ...admin, ANKYLO_TOKEN: token.trim() };
  return { urls: ANKYLO_URL.split(","), admin, app, etcdUrl: `https://${etcd}`, archive };
}

Deno.test("every guide has a tested example, or a reason for having none", () => {
  const pages = readdirSync(`${root}docs`).filter((name) => name.endsWith(".md"));
  deepEqual(Object.keys(guides).sort(), pages.sort());
  for (const page of pages) equal(codeBlocks(page).length === 0, guides[page] === noCode, page);
});

Deno.test("the guides for applications say how to trust a CA", () => {
  const pages = [
    "clients",
    "recipes",
    "deno-kv",
    "python",
    "http-recipes",
    "data-model",
    "queries",
  ];
  for (const page of [...pages, "etcd", "getting-started", "examples/python"]) {
    const text = Deno.readTextFileSync(`${root}docs/${page}.md`);
    ok(/ANKYLO_TLS_CA|DENO_CERT|client\.env|--cacert/.test(text), page);
  }
});

Deno.test(
  "the first example of each guide works on cluster --secure",
  { ignore: !isLongRun || !canPaste || !canUse("jq", "node") },
  (t) =>
    withFolder(async (folder) => {
      await using stack = new AsyncDisposableStack();
      const setup: Setup = {
        ...await startCluster(stack, `${folder}/data`, isSweep ? 3 : 1),
        folder,
        startOther: (name) => startCluster(stack, `${folder}/${name}`, 1),
      };
      for (const [name, example] of Object.entries(guides)) {
        if (typeof example === "string") continue;
        const fn = () => example.run(setup, (count) => firstCode(name, count));
        await t.step({ name, fn, ignore: example.canRun === false });
      }
      for (const command of ["bash curl.sh", "node node.mjs", "go run -C go ."]) {
        const env = {
          ...setup.app,
          ...goEnvironment,
          NODE_EXTRA_CA_CERTS: setup.app.ANKYLO_TLS_CA,
        };
        const options = { cwd: fileURLToPath(examplesFolder), env };
        await t.step({
          name: `examples: ${command}`,
          ignore: !(command.startsWith("go") ? canUseGo : isSweep),
          fn: async () =>
            match(await sh(`timeout 300 ${command} ${setup.urls[0]}`, options), /unlock: 200\n$/),
        });
      }
    }),
);
