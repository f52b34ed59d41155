/**
 * Checks of `deploy/`, the runbooks and the operator's manual: the names in them exist, and the image's command
 * starts a node. Only the alert cases need another program.
 *
 * @module
 */
import { deepEqual, equal, match, ok } from "node:assert/strict";
import { fileURLToPath } from "node:url";
import type { Command } from "commander";
import { parseAllDocuments } from "npm:yaml@2.9.1";
import { environmentNameOf } from "../../server/config/field.ts";
import { configFields } from "../../server/config/fields.ts";
import { metricCatalog } from "../../server/telemetry/metric_catalog.ts";
import { problemTable } from "../../server/telemetry/problem_table.ts";
import { freePorts } from "../support/free_ports.ts";
import { canUse } from "../support/installed_programs.ts";
import { printed, secrets } from "../server/cli/printed_command.ts";
import { brokenLinks } from "../lint/document_rules.ts";
import { locked } from "../support/lockfile.ts";
import { program } from "../server/cli/loaded_program.ts";
import { launcherFlags } from "../support/command_process.ts";
import { copyProgram } from "./bundled_program.ts";

const root = fileURLToPath(new URL("../../", import.meta.url));
const manual: readonly string[] = [
  "operations",
  "kubernetes",
  "scaling",
  "backup",
  "replication",
  "security",
  "standby",
  "monitoring",
  "reference/archives",
  "reference/chart",
  "reference/links",
  "reference/load-balancers",
  "reference/nodes",
  "reference/operational-limits",
  "reference/problems",
  "reference/protocol-versions",
  "reference/security",
  "reference/sharding",
  "reference/standbys",
]
  .map((name) => `docs/${name}.md`);
const files = new Map(
  [...["deploy", "docs/runbooks"].flatMap(filesBelow), ...manual].map((
    path,
  ) => [path, Deno.readTextFileSync(root + path)]),
);
const yamlFiles = [...files].filter(([path]) =>
  path.endsWith(".yaml") && !path.includes("/templates/")
);

/** True where Prometheus is installed. */

/** Variables that no field has: those of the verbs, of the launchers, and one that `ankylo serve` reads first. */
const otherVariables = [
  "ANKYLO_ALLOW_DIRS",
  "ANKYLO_CGROUP_CPU",
  "ANKYLO_CGROUP_LIMITS",
  "ANKYLO_OPEN_FILE_LIMIT",
  "ANKYLO_CONFIG",
  "ANKYLO_DEFAULT_DATA_DIR",
  "ANKYLO_TLS_CA",
  "ANKYLO_TOKEN",
  "ANKYLO_CLIENT_TOKEN_FILE",
  "ANKYLO_URL",
];

Deno.test("YAML files of deploy/ can be read, and have no key twice", () => {
  ok(yamlFiles.length >= 6, `${yamlFiles.length} files`);
  for (const [path, text] of yamlFiles) {
    for (const document of parseAllDocuments(text.replaceAll("!reset ", ""), { merge: true })) {
      deepEqual([...document.errors, ...document.warnings].map(String), [], path);
      ok(document.toJS() !== null, `${path} has an empty document`);
    }
  }
});

Deno.test("variables in deploy/ are settings that exist", () => {
  const known = new Set([...configFields.map(environmentNameOf), ...otherVariables]);
  const unknown = findAll(/\bANKYLO_[A-Z_]*[A-Z]\b/g).filter(([, name]) => !known.has(name));
  deepEqual(unknown, []);
});

Deno.test("commands in deploy/ have verbs and flags that exist", () => {
  const commands = findAll(/(?<=^ *|`|-- |node\d )ankylo [a-z][^`\n]*(?:\\\n[^`\n]*)*/gm);
  ok(commands.length > 40, `${commands.length} commands`);
  const wrong = commands.flatMap(([path, text]) =>
    unknownWords(program, text).map((word) => `${path}: ${word} in ${text}`)
  );
  deepEqual(wrong, []);
});

Deno.test("each command of a runbook stands in a trial, unless it needs systemd or Kubernetes", () => {
  const trials = [
    "runbooks_trial",
    "docker_trial",
    "debian/package_test",
    "../suites/versioned_bucket_suite",
  ]
    .map((name) => Deno.readTextFileSync(`${root}tests/deploy/${name}.ts`)).join("");
  // running_verb_test.ts takes its commands from the text of that runbook.
  const isTried = (path: string) => path.endsWith("/stop_a_client.md");
  const commands = [...files].filter(([path]) => path.includes("/runbooks/") && !isTried(path))
    .flatMap(([, text]) =>
      // The trial of the manual takes the rehearsal's commands from its text.
      text.split("\n## Rehearse a rolling upgrade")[0].replaceAll(/\\\n */g, "").split("```")
        .flatMap((part, index) =>
          index % 2 === 1 ? part.split("\n") : part.split("`").filter((_, place) => place % 2 === 1)
        )
    ).map((text) => text.trim()).filter((text) => /^[a-z]+ /.test(text));
  ok(commands.length > 40, `${commands.length} commands`);
  const untried = commands.filter((text) =>
    !trials.includes(`"${text}"`) && !trials.includes(`'${text}'`)
  );
  deepEqual(untried.filter((text) => !/^(systemctl|timedatectl|kubectl) /.test(text)), []);
});

Deno.test("metrics in deploy/ exist", () => {
  const endings = {
    counter: ["_total"],
    gauge: [""],
    histogram: ["", "_bucket", "_sum", "_count"],
  };
  const known = new Set(
    Object.entries(metricCatalog).flatMap(([path, [kind, , name = path]]) =>
      endings[kind].map((ending) => `ankylo_${name}${ending}`)
    ),
  );
  const used = findAll(/\bankylo_[a-z0-9_]+/g)
    .filter(([path, name]) => !(path.endsWith("alerts.yaml") && name === "ankylo_archive"));
  ok(new Set(used.map(([, name]) => name)).size > 20);
  deepEqual(used.filter(([, name]) => !known.has(name)), []);
});

Deno.test("every alert names a section of a runbook that exists", () => {
  const text = files.get("deploy/prometheus/alerts.yaml") ?? "";
  const alerts = parseAllDocuments(text)[0].toJS().groups
    .flatMap((group: { rules: unknown[] }) => group.rules) as Alert[];
  ok(alerts.length > 10, `${alerts.length} alerts`);
  // The rule for links of documents knows headings, too.
  const page = alerts.map(({ alert, annotations }) => `[${alert}](${annotations.runbook})`);
  const tree = new Map([...files, ["ALERTS.md", page.join("\n\n")]]);
  deepEqual(brokenLinks(tree).filter((problem) => problem.startsWith("ALERTS.md")), []);
});

Deno.test("every alert has a case", () => {
  const cases = Deno.readTextFileSync(`${root}tests/deploy/alerts.yaml`);
  // problem_table_test.ts fires the generated rules.
  const generated = Object.values(problemTable).map(({ alert }) => `Ankylo${alert?.name}`);
  const written = findAll(/(?<=- alert: )\w+/g).filter(([, name]) => !generated.includes(name));
  deepEqual(written.filter(([, name]) => !cases.includes(name)), []);
});

Deno.test({
  name: "alerts fire when they should, as promtool of Prometheus sees them",
  ignore: !canUse("promtool"),
  async fn() {
    const args = ["test", "rules", `${root}tests/deploy/alerts.yaml`];
    const { success, stdout, stderr } = await new Deno.Command("promtool", { args }).output();
    ok(success, new TextDecoder().decode(stdout) + new TextDecoder().decode(stderr));
  },
});

Deno.test("the image has Deno in the version of the gate, and all modules of a node", async () => {
  const [, version] = /deno@([\d.]+)/.exec(Deno.readTextFileSync(`${root}.ci/run`)) ?? [];
  match(files.get("deploy/Dockerfile") ?? "", new RegExp(`^FROM denoland/deno:${version}$`, "m"));
  const kept = Deno.readTextFileSync(`${root}.dockerignore`).split("\n")
    .filter((line) => line.startsWith("!")).map((line) => line.slice(1));
  const entries = [
    "server/main.ts",
    "storage/compaction/thread_worker.ts",
    "storage/env/reader_worker.ts",
    "server/threads/front_worker.ts",
    "server/threads/data_worker.ts",
  ];
  for (const entry of entries) {
    ok(
      files.get("deploy/cache.sh")?.includes(entry),
      `the image caches the packages of ${entry}`,
    );
    const { stdout } = await new Deno.Command(Deno.execPath(), {
      args: ["info", ...locked, "--json", entry],
      cwd: root,
      stderr: "null",
    }).output();
    const { modules } = JSON.parse(new TextDecoder().decode(stdout)) as {
      modules: { specifier: string }[];
    };
    const paths = modules.map(({ specifier }) => specifier).filter((url) => url.startsWith("file:"))
      .map((url) => fileURLToPath(url).slice(root.length));
    const countMin = entry === "storage/env/reader_worker.ts" ? 1 : 10;
    ok(paths.length > countMin, `${entry} has ${paths.length} modules`);
    deepEqual(paths.filter((path) => !kept.some((name) => path.startsWith(name))), []);
  }
});

Deno.test("the image's command starts a node that is ready, and gives its token to verbs", async () => {
  const folder = Deno.makeTempDirSync({ prefix: "ankylo_image_" });
  try {
    for (const name of ["bin", "data", "backup", "etc", "tmp"]) Deno.mkdirSync(`${folder}/${name}`);
    Deno.symlinkSync(Deno.execPath(), `${folder}/bin/deno`);
    Deno.writeTextFileSync(`${folder}/etc/tokens`, "# of the tests\n\nweb:s:e:cret\nother\n");
    await copyProgram(folder);
    const script = (files.get("deploy/ankylo") ?? "").replaceAll(
      /\/etc\/ankylo|\/ankylo\/(?:lib)?|\/(?:data|backup|tmp)\b/g,
      (path) => path === "/ankylo/" ? root : folder + path.replace("/ankylo", ""),
    );
    Deno.writeTextFileSync(`${folder}/ankylo`, script);
    const start = (args: string[], env: Record<string, string> = {}) =>
      new Deno.Command("sh", {
        args: [`${folder}/ankylo`, ...args],
        stdin: "null",
        stdout: "piped",
        stderr: "null",
        env: {
          PATH: `${folder}/bin:${Deno.env.get("PATH")}`,
          ANKYLO_TOKEN: "",
          ANKYLO_DATA_DIR: `${folder}/data`,
          ANKYLO_ACCESS_TOKEN_FILE: `${folder}/etc/tokens`,
          ...env,
        },
      });
    const misplaced = await new Deno.Command(Deno.execPath(), {
      args: [
        "run",
        launcherFlags,
        "--no-prompt",
        "--allow-env",
        "--allow-sys",
        `--allow-read=/backup,/etc/ankylo,${root}`,
        `${root}server/main.ts`,
        "serve",
        "--tls-cert=/etc/tls/tls.crt",
        "--tls-key=/etc/tls/tls.key",
      ],
    }).output();
    match(new TextDecoder().decode(misplaced.stderr), /tls\.crt.*certificates from \/etc\/ankylo/);
    const etcdAddress = `127.0.0.1:${freePorts(1)[0]}`;
    const node = start(["serve"], { ANKYLO_LISTEN: "127.0.0.1:0", ANKYLO_ETCD_LISTEN: etcdAddress })
      .spawn();
    try {
      const output = node.stdout.pipeThrough(new TextDecoderStream()).getReader();
      const [, url] = /^ready (\S+)/.exec((await output.read()).value ?? "") ?? [];
      ok(url !== undefined, "the node is ready");
      const ready = await fetch(`${url}/readyz`);
      await ready.body?.cancel();
      equal(ready.status, 200);
      const put = await start(["put", "greeting", "hello"], { ANKYLO_URL: url }).output();
      equal(put.code, 0);
      // The code of the etcd port is loaded on demand, and must work with the image's permissions.
      const range = await fetch(`http://${etcdAddress}/v3/kv/range`, {
        method: "POST",
        headers: { authorization: "s:e:cret" },
        body: JSON.stringify({ key: btoa("greeting") }),
      });
      equal((await range.json()).kvs[0].value, btoa("hello"));
      await output.cancel();
    } finally {
      node.kill("SIGTERM");
      // Not the shell's code for a signal: the node has taken its place.
      equal((await node.status).code, 0);
    }
  } finally {
    Deno.removeSync(folder, { recursive: true });
  }
});

Deno.test("--print-command prints what the documents show", async () => {
  const text = [...files.values()].join("\n").replaceAll(/ \\\n +/g, " ");
  const shown = [...text.matchAll(/^\$ .*ankylo serve(.*) --print-command\n(.*)/gm)];
  ok(shown.length > 0);
  for (const [, flags, command] of shown) {
    equal(command, (await printed(flags)).command.replaceAll(root, "/opt/ankylo/"));
  }
});

// They are written before their settings are known: so they name the folder of the secrets, and all of AWS.
const services = [
  {
    path: "deploy/systemd/ankylo.service",
    home: "/opt/ankylo/",
    data: "/var/lib/ankylo",
    morePaths: ",/data,/mnt,/srv",
  },
  {
    path: "deploy/ankylo",
    home: "/ankylo/",
    data: "/data",
    morePaths: ",/tmp",
    forImports: ",REDISCLI_AUTH,ETCDCTL_*",
    roleTokens: ",/var/run/secrets/eks.amazonaws.com,/var/run/secrets/pods.eks.amazonaws.com",
  },
];
Deno.test("the service and the image have the printed permissions of a node that joins and has archives", async () => {
  for (const { path, home, data, morePaths, forImports = "", roleTokens = "" } of services) {
    const { command } = await printed(
      `--data-dir ${data} --listen 0.0.0.0:4512 --data-threads 2 --join a:4513 --archive file:///backup,s3://shop ${secrets} ` +
        "--tls-cert /etc/ankylo/cert --tls-key /etc/ankylo/key",
      { AWS_PROFILE: "shop", HTTPS_PROXY: "http://proxy.invalid" },
    );
    const widened = command.replaceAll(root, home).replace(
      /(,\/etc\/ankylo\/[^,]+)+/,
      ",/etc/ankylo",
    )
      .replace(",/etc/ankylo", `$&${roleTokens}`).replaceAll(",/backup", `,/backup${morePaths}`)
      // The image runs the bundle.
      .replace(/,\/ankylo\/\S+deno\.json/, ",/ankylo/lib")
      .replace(",no_proxy", `$&,DENO_CERT${forImports}`);
    const flagsOf = (text: string) =>
      text.replaceAll("'", "").match(/--(allow-|v8-|no-prompt)\S*/g);
    deepEqual(flagsOf(Deno.readTextFileSync(root + path)), flagsOf(widened), path);
  }
});

interface Alert {
  readonly alert: string;
  readonly annotations: { readonly runbook: string };
}

/** Returns paths below the root, in order. */
function filesBelow(folder: string): string[] {
  return [...Deno.readDirSync(root + folder)].flatMap(({ name, isDirectory }) => {
    const path = `${folder}/${name}`;
    return isDirectory ? filesBelow(path) : [path];
  }).sort();
}

/** Finds a pattern in all files. @returns Pairs of path and match. */
function findAll(pattern: RegExp): [path: string, found: string][] {
  return [...files].flatMap(([path, text]) =>
    [...text.matchAll(pattern)].map(([found]): [string, string] => [path, found])
  );
}

/** Returns the verb or the flags of a command line that the program does not have. */
function unknownWords(program: Command, text: string): string[] {
  const words = text.replaceAll("\\\n", " ").replace(/["'].*?["']/g, "X").trim().split(/\s+/);
  let command = program;
  let isVerb = false;
  for (const word of words.slice(1)) {
    const next = command.commands.find((one) => one.name() === word);
    if (next === undefined) break;
    command = next;
    isVerb = true;
  }
  if (!isVerb) return [words[1]];
  const flags = words.filter((word) => word.startsWith("--") && word !== "--");
  return flags.filter((flag) =>
    !command.options.some(({ long }) => long === flag.replace(/[.,;:)\]]+$/, ""))
  );
}

Deno.test("Compose stops the archive's store after the nodes", () => {
  const [compose] = parseAllDocuments(files.get("deploy/compose.yaml") ?? "", { merge: true });
  for (const name of ["node1", "node2", "node3"]) {
    equal(compose.toJS().services[name].depends_on.store.required, false);
  }
});
