/**
 * The action of `ankylo gen cluster`: checks the arguments, generates the files and reports.
 *
 * @module
 */
import { parseFlags } from "../../config/config.ts";
import { formatHostPort, isLoopback } from "../../config/values.ts";
import { type CliIo, givenPath } from "../cli_io.ts";
import { usageError } from "../support/cli_error.ts";
import { type OutputForm, printJson } from "../support/output.ts";
import { apiUrl, canonicalHost, parseNodeAddress } from "./addresses.ts";
import { authorityKeyPath } from "./authority.ts";
import { generateCluster } from "./generate.ts";
import { readGivenSettings, type SettingOptions } from "./given_settings.ts";
import { archivesOf, environmentFile, type NodeSetup, settingsFile } from "./node_settings.ts";
import { type SetupPlan, warningsOf } from "./plan.ts";
import { stepsText } from "./steps.ts";

/** The options of `ankylo gen cluster`. */
export interface GenClusterOptions extends SettingOptions {
  readonly dir: string;
  /** A comma-separated list. */
  readonly zone?: string;
  readonly primary?: string;
  readonly san?: readonly string[];
  readonly output: OutputForm;
}

/** Runs the command. */
export async function runGenCluster(
  io: CliIo,
  hosts: readonly string[],
  options: GenClusterOptions,
): Promise<void> {
  if (options.dir === "") throw usageError("--dir must not be empty");
  const directory = givenPath(io, options.dir);
  const addresses = hosts.map(parseNodeAddress);
  const isLocal = addresses.every(({ host }) => isLoopback(host));
  const plan = await generateCluster({
    directory,
    addresses,
    zones: options.zone === undefined ? undefined : parseZones(options.zone, hosts.length),
    given: await readGivenSettings(io, options, { isLocal }),
    primaryDirectory: options.primary === undefined ? undefined : givenPath(io, options.primary),
    sharedHosts: options.san?.map(parseSharedHost),
  }, Date.now());
  for (const warning of warningsOf(plan)) io.writeError(`warning: ${warning}\n`);
  const nodes = [...plan.existing, ...plan.created].map((node) => ({
    name: node.name,
    url: apiUrl(node.api),
    directory: node.directory,
    result: resultOf(plan, node),
  }));
  // Only the tasks set it.
  const program = io.environment("ANKYLO_CALLER_FOLDER") ? "deno task ankylo" : "ankylo";
  const text = [
    ...nodes.map(({ name, url, directory, result }) => `${name}  ${url}  ${directory}  ${result}`),
    "",
    ...notesOf(plan),
    "",
    stepsText(plan, program),
  ].join("\n");
  await (options.output === "json" ? printJson(io, { directory, nodes, text }) : io.write(text));
}

/** Returns the zone of each host. */
function parseZones(list: string, hostCount: number): string[] {
  const zones = list.split(",").map((zone) => {
    if (zone.trim() === "") throw usageError("--zone must not have an empty zone");
    return parseFlags({ flags: { zone: zone.trim() } }).word("zone");
  });
  if (zones.length === 1) return new Array(hostCount).fill(zones[0]);
  if (zones.length === hostCount) return zones;
  throw usageError(`--zone lists ${zones.length} zones: give one for each host, or one for all`);
}

function parseSharedHost(text: string): string {
  const host = canonicalHost(text);
  if (host !== undefined) return host;
  throw usageError(`Cannot use --san ${text}: expected one name or IP address, without a port`);
}

function resultOf({ created, renewed }: SetupPlan, node: NodeSetup): string {
  if (created.includes(node)) return "created";
  return renewed.includes(node) ? "renewed" : "unchanged";
}

function notesOf({ directory, existing, created }: SetupPlan): string[] {
  const notes = [
    "The certificates expire within a year. Run this command again to renew them.",
    `That needs the CA's key. Keep it safe, and off the nodes: ${authorityKeyPath(directory)}`,
  ];
  if (created.length === 0) return notes;
  if (created.some(({ settings }) => "join" in settings)) {
    const [{ name, peer }] = existing;
    notes.push(
      `New nodes join the running cluster through ${name} at ${formatHostPort(peer)}.`,
      `If that node is down, set "join" in their ${settingsFile} to another member.`,
    );
  }
  const archives = archivesOf(created[0]);
  if (archives.length === 0) {
    notes.push("There will be no backups, because there is no --archive.");
  }
  if (archives.some((url) => url.startsWith("s3:"))) {
    notes.push(
      "The archive needs an AWS role, or AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.",
      `The nodes get their variables from their file "${environmentFile}", which --env fills.`,
    );
  }
  if (isLoopback(created[0].api.host)) return notes;
  if (archives.some((url) => url.startsWith("file:"))) {
    notes.push(
      "The archive must be a shared directory, which all nodes write with the same user ID.",
      "The Debian package runs as the user ankylo, and allows /backup, /data, /mnt and /srv.",
    );
  }
  const ports = (kind: "api" | "peer"): string =>
    [...new Set(created.map((node) => node[kind].port))].join(", ");
  notes.push(`Open port ${ports("api")} to clients, and port ${ports("peer")} between the nodes.`);
  return notes;
}
