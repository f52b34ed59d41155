/**
 * The instructions that `ankylo gen cluster` prints. Every indented line is a command for the generating machine.
 *
 * @module
 */
import { isIPv6 } from "node:net";
import { join } from "node:path";
import { isLoopback } from "../../config/values.ts";
import { shellWord } from "../support/output.ts";
import { apiUrl } from "./addresses.ts";
import { archivesOf, environmentFile, type NodeSetup, settingsFile } from "./node_settings.ts";
import type { SetupPlan } from "./plan.ts";

/** Where the systemd unit reads its settings. */
export const serviceDirectory = "/etc/ankylo";
/** The shell script that sets the variables of clients. */
export const clientFile = "client.env";
/** The file with the steps to install all nodes. */
export const stepsFile = "README.txt";

/** Returns the steps that remain after a run. @param program The command that runs Ankylo on this machine. */
export function stepsText(plan: SetupPlan, program: string): string {
  return [
    ...plan.created.length > 0 ? installation(plan, program) : [],
    ...plan.renewed.length > 0 ? renewal(plan) : [],
  ].join("\n");
}

/** Returns the steps to install all nodes, including those of earlier runs. */
export function installationText(plan: SetupPlan): string {
  const created = [...plan.existing, ...plan.created];
  return installation({ ...plan, existing: [], created }, "ankylo").join("\n");
}

function installation(plan: SetupPlan, program: string): string[] {
  const { directory, created } = plan;
  const steps = created.every(isLocal)
    ? [
      step(
        "Start the nodes:",
        created.map((node) => serve(node, { directory: node.directory, program })),
      ),
    ]
    : [copyAndStart(plan)];
  const wait = 'curl -fs --retry 60 --retry-delay 1 --retry-all-errors --cacert "$ANKYLO_TLS_CA"';
  const probes = created.map(({ api }) => shellWord(`${apiUrl(api)}/readyz`));
  const checks = [
    ...archivesOf(created[0]).length > 0 ? [`${program} archive check`] : [],
    `${program} status`,
  ];
  steps.push(step("Wait until they are ready, connect, and check the cluster:", [
    `. ${shellWord(join(directory, clientFile))}`,
    // If a node is not ready, the checks name the cause.
    `${wait} ${probes.join(" ")} > /dev/null; ${checks.join(" && ")}`,
  ]));
  return steps.map((text, index) => `${index + 1}. ${text}`);
}

function copyAndStart(plan: SetupPlan): string {
  // The tutorial installs the command there, and ssh does not run the profile that adds it.
  const path = 'PATH="$HOME/.local/bin:$PATH"';
  const asUser = plan.created.map((node) => {
    const start = serve(node, { directory: remoteDirectory(node), program: "ankylo" });
    return `${copy(node, "*")} && ${ssh(node, `${path}; ${start}`, "-n")}`;
  });
  if (sharesMachines(plan)) return step("Copy and start the nodes:", asUser);
  const asService = plan.created.map((node) =>
    `${copy(node, "*")} && ${
      install(node, { files: "*", flags: "-b -m 640", action: "enable --now" })
    }`
  );
  return [
    step("Copy and start the nodes. With the Debian package:", asService),
    step("Or with the npm package, which needs no root, but does not start at boot:", asUser),
  ].join("\n");
}

function renewal(plan: SetupPlan): string[] {
  const { directory, renewed } = plan;
  const fallback = `If a renewed node is not installed yet, follow ${join(directory, stepsFile)}\n`;
  if (renewed.every(isLocal)) {
    return [`Running nodes load their renewed certificates within seconds.\n${fallback}`];
  }
  const files = "node.*";
  const installs = renewed.map((node) =>
    install(node, { files, flags: "-m 640", action: "reload" })
  );
  return [
    step(
      "Copy the renewed certificates. The nodes load them without a restart:",
      renewed.map((node) => copy(node, files)),
    ),
    ...sharesMachines(plan) ? [] : [step("With the Debian package, also install them:", installs)],
    fallback,
  ];
}

function step(title: string, commands: readonly string[]): string {
  return `${title}\n\n${commands.map((command) => `    ${command}\n`).join("")}`;
}

function copy(node: NodeSetup, files: string): string {
  const { host } = node.peer;
  const target = `${isIPv6(host) ? `[${host}]` : host}:${remoteDirectory(node)}/`;
  return `${ssh(node, `mkdir -p -m 700 ${remoteDirectory(node)}`, "-n")} && ` +
    `scp -p ${shellWord(node.directory)}/${files} ${shellWord(target)}`;
}

/** Returns the command that moves copied files to the service, and then runs `systemctl`. */
function install(
  node: NodeSetup,
  { files, flags, action }: Readonly<Record<"files" | "flags" | "action", string>>,
): string {
  const copies = `${remoteDirectory(node)}/${files}`;
  const commands = [
    `sudo install ${flags} -g ankylo ${copies} ${serviceDirectory}`,
    `sudo systemctl ${action} ankylo`,
    `rm ${copies}`,
  ];
  return ssh(node, commands.join(" && "), "-t");
}

function serve(
  { settings }: NodeSetup,
  { directory, program }: Readonly<Record<"directory" | "program", string>>,
): string {
  const [config, variables, data, log] = [
    `/${settingsFile}`,
    `/${environmentFile}`,
    "-data",
    ".log",
  ]
    .map((suffix) => shellWord(directory + suffix));
  const dataFlag = "dataDir" in settings ? "" : ` --data-dir ${data}`;
  const command = `exec nohup ${program} serve --config ${config}${dataFlag}`;
  return `(set -a; . ${variables}; ${command}) >> ${log} 2>&1 &`;
}

function ssh({ peer }: NodeSetup, command: string, flag: "-n" | "-t"): string {
  return `ssh ${flag} ${peer.host} ${shellWord(command)}`;
}

/** Relative to the home directory on the node's machine. */
function remoteDirectory({ name }: NodeSetup): string {
  return `ankylo-${name}`;
}

function isLocal({ peer }: NodeSetup): boolean {
  return isLoopback(peer.host);
}

/** The systemd unit runs only one node per machine. */
function sharesMachines({ existing, created }: SetupPlan): boolean {
  const hosts = [...existing, ...created].map(({ peer }) => peer.host);
  return new Set(hosts).size < hosts.length;
}
