/**
 * Pastes the commands that `gen cluster` and `cluster --secure` print.
 *
 * @module
 */
import { deepEqual, equal, match, notEqual, ok } from "node:assert/strict";
import { fileURLToPath } from "node:url";
import { shellWord } from "../../../../server/cli/support/output.ts";
import project from "../../../../deno.json" with { type: "json" };
import { launcherFlags } from "../../../support/command_process.ts";
import { freePorts } from "../../../support/free_ports.ts";
import { sh } from "../../../support/programs.ts";
import { RunningProcess } from "../../../support/running_process.ts";
import { isLongRun } from "../../../support/share.ts";
import { withFolder } from "../../../support/temporary_folder.ts";
import { runExamples } from "../../../deploy/shell_examples.ts";
import { commandsBelow, filesIn, generate } from "./generated.ts";
import { canPaste, withCommands } from "./pasted_commands.ts";

const main = fileURLToPath(new URL("../../../../server/main.ts", import.meta.url));
const ignore = !canPaste;

Deno.test(
  "the printed steps start a cluster, add a node and renew certificates",
  { ignore },
  () =>
    withFolder(async (folder) => {
      const directory = `${folder}/it's a $cluster`;
      const [port] = freePorts(8);
      const hosts = [0, 2, 4, 6].map((offset) => `127.0.0.1:${port + offset}`);
      const first = await generate(directory, hosts.slice(0, 3));
      const second = await generate(directory, hosts.slice(3));
      const served = `openssl s_client -connect ${
        hosts[0]
      } < /dev/null 2> /dev/null | openssl x509`;
      await runExamples([
        { commands: commandsBelow(first, "Start") },
        { commands: commandsBelow(first, "connect"), output: "...node1...node2...node3..." },
        {
          commands: `ankylo put greeting hello
        OLD=$(${served})
        ankylo gen cluster --dir ${shellWord(directory)} ${hosts.join(" ")}
        until NEW=$(${served}) && [ "$NEW" != "$OLD" ]; do sleep 0.2; done`,
        },
        { commands: commandsBelow(second, "Start") },
        { commands: commandsBelow(second, "connect"), output: "...node4..." },
        { commands: `ankylo get greeting --url https://${hosts[3]}`, output: "hello" },
        {
          commands: `curl -s --cacert "$ANKYLO_TLS_CA" https://${hosts[3]}/v1/kv/greeting`,
          output: "...unauthorized...",
        },
      ], { cwd: folder, env: withCommands(folder, {}) });
    }),
);

Deno.test(
  "a cluster in three zones and its standby need no edits, and can switch over",
  { ignore: ignore || !isLongRun },
  () =>
    withFolder(async (folder) => {
      const [port] = freePorts(10);
      const hosts = [0, 2, 4, 6, 8].map((offset) => `127.0.0.1:${port + offset}`);
      Deno.writeTextFileSync(`${folder}/keys`, `k1:${"ab".repeat(32)}\n`);
      const primary = await generate(`${folder}/primary`, [
        ...hosts.slice(0, 3),
        ...["--zone", "east,west,north", "--archive", `${folder}/archive`],
        ...["--set", "retention=1h", "--set", `encryption-key-file=${folder}/keys`],
      ]);
      const standby = await generate(`${folder}/dr`, [hosts[3], "--primary", `${folder}/primary`]);
      const separate = await generate(`${folder}/separate`, [
        ...[hosts[4], "--follow", `${folder}/archive`],
        ...["--set", `encryption-key-file=${folder}/keys`],
      ]);
      const switchover = `ankylo switchover --url https://${hosts[0]} --yes --to`;
      await runExamples([
        { commands: commandsBelow(primary, "Start") },
        { commands: commandsBelow(primary, "connect"), output: "...log was archived...node3..." },
        { commands: "ankylo members", output: "...east...west...north..." },
        { commands: "ankylo put greeting hello" },
        { commands: commandsBelow(separate, "Start") + commandsBelow(standby, "Start") },
        { commands: commandsBelow(separate, "connect"), output: "...read-only standby..." },
        { commands: commandsBelow(standby, "connect"), output: "...read-only standby..." },
        {
          commands: `${switchover} https://${hosts[4]} 2>&1 || true`,
          output: "...untrusted_certificate...--to-tls-ca",
        },
        { commands: `${switchover} https://${hosts[3]}`, output: "...switched over..." },
        { commands: "ankylo get greeting", output: "hello" },
      ], { cwd: folder, env: withCommands(folder, {}) });
    }),
);

Deno.test("the printed steps put a node's files where each kind of installation reads them", () =>
  withFolder(async (folder) => {
    for (const name of ["home", "etc"]) Deno.mkdirSync(`${folder}/${name}`);
    const env = withCommands(folder, {
      ssh: 'cd home && sh -ec "$3\nwait"',
      scp:
        'for last; do :; done; shift; while [ $# -gt 1 ]; do cp -p "$1" "home/${last#*:}"; shift; done',
      sudo: 'exec $(echo "$@" | sed "s|-g ankylo||; s|/etc/ankylo|../etc|")',
      systemctl: 'echo "$@"',
      nohup: 'printenv KEY; exec "$@" --print-config',
    });
    const paste = (commands: string): Promise<string> =>
      sh(commands.replace("$HOME", "."), { cwd: folder, env });
    const directory = `${folder}/my cluster`;
    const secret = 'a $b "c" \\';
    const created = await generate(directory, ["db1.invalid", "--env", "KEY"], { KEY: secret });
    await paste(commandsBelow(created, "npm"));
    const log = filesIn(`${folder}/home`)["ankylo-node1.log"];
    match(log, /tlsKey\W+ankylo-node1\/node\.key/);
    equal(log.split("\n")[0], secret);
    equal(await paste(commandsBelow(created, "Debian")), "enable --now ankylo\n");
    const installed = filesIn(`${folder}/etc`);
    deepEqual(installed, filesIn(`${directory}/node1`));
    equal(installed.environment, `ANKYLO_CONFIG=/etc/ankylo/ankylo.json\nKEY='${secret}'\n`);

    Deno.writeTextFileSync(`${folder}/etc/secret`, "rotated");
    const renewed = await generate(directory, ["db1.invalid"]);
    await paste(commandsBelow(renewed, "Copy"));
    equal(await paste(commandsBelow(renewed, "Debian")), "reload ankylo\n");
    notEqual(filesIn(`${folder}/etc`)["node.pem"], installed["node.pem"]);
    deepEqual(filesIn(`${folder}/etc`), { ...filesIn(`${directory}/node1`), secret: "rotated" });
    deepEqual(filesIn(`${folder}/home/ankylo-node1`), {});
  }));

Deno.test(
  "cluster --secure runs with the task's permissions, and its hints work",
  { ignore },
  () =>
    withFolder(async (folder) => {
      const [port] = freePorts(22);
      await using cluster = new RunningProcess([
        ...[
          "run",
          launcherFlags,
          "--no-prompt",
          ...project.tasks.cluster.match(/--allow-\S+/g) ?? [],
        ],
        ...[
          main,
          "cluster",
          "--secure",
          "--base-port",
          String(port),
          "--data-dir",
          `${folder}/a b`,
        ],
      ]);
      ok(await cluster.ready, cluster.lines.join("\n"));
      const hints = cluster.lines.filter((line) => /^ {2}(\.|curl) /.test(line));
      await runExamples([
        { commands: hints.join("\n"), output: "...hello" },
        { commands: `ANKYLO_TOKEN=wrong\n${hints.at(-1)}`, output: "...unauthorized..." },
      ], { env: withCommands(folder, {}) });
    }),
);
