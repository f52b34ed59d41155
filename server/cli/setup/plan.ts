/**
 * Decides which nodes a run of `ankylo gen cluster` creates and which it renews. It writes nothing.
 *
 * @module
 */
import { basename, join } from "node:path";
import { readArchives } from "../../config/archive_settings.ts";
import { formatHostPort, type HostPort, isLoopback } from "../../config/values.ts";
import { usageError } from "../support/cli_error.ts";
import { isSameAddress, peerAddress } from "./addresses.ts";
import { issuedNames } from "./authority.ts";
import { unusable } from "./files.ts";
import { type GivenSettings, nothingGiven } from "./given_settings.ts";
import {
  addressSettings,
  certificateSettings,
  individualSettings,
  nodeNumber,
  type NodeSetup,
  parseNode,
  readNodes,
  secretSettings,
  type Settings,
  sharedSettings,
  standbySettings,
} from "./node_settings.ts";
import { checkUnchanged } from "./unchanged_settings.ts";

/** The arguments of a run. */
export interface SetupRequest {
  /** An absolute path. */
  readonly directory: string;
  readonly addresses: readonly HostPort[];
  /** The zone of each address. */
  readonly zones?: readonly string[];
  readonly given?: GivenSettings;
  /** For a standby: the directory of its primary, as an absolute path. */
  readonly primaryDirectory?: string;
  /** Further hosts for the certificates, such as a virtual IP address. */
  readonly sharedHosts?: readonly string[];
}

/** The nodes of a run. */
export interface SetupPlan {
  readonly directory: string;
  /** The nodes from earlier runs. New nodes take their settings and secrets from the first. */
  readonly existing: readonly NodeSetup[];
  readonly renewed: readonly NodeSetup[];
  readonly created: readonly NodeSetup[];
  /** For a new standby: the nodes of its primary. */
  readonly primary?: readonly NodeSetup[];
}

/** Plans to renew the nodes at known addresses, and to create the others. */
export function planSetup(request: SetupRequest): SetupPlan {
  const { directory, addresses, zones, given = nothingGiven } = request;
  const existing = readNodes(directory);
  if (existing.length === 0 && issuedNames(directory).length > 0) {
    throw unusable(
      directory,
      "the nodes' directories, which hold the cluster's secrets, are missing; copy one back, " +
        "or create a separate cluster in another directory",
    );
  }
  const repeated = addresses.find((one, index) =>
    addresses.slice(0, index).some((earlier) => isSameAddress(earlier, one))
  );
  if (repeated !== undefined) {
    throw usageError(
      `${formatHostPort(repeated)} is listed twice; nodes on one host need different ports`,
    );
  }
  const renewed = existing.filter((node) => addresses.some((one) => isAt(node, one)));
  const wanted = addresses.map((api, index) => ({ api, zone: zones?.[index] }));
  for (const node of existing) {
    const host = wanted.find(({ api }) => isAt(node, api));
    checkUnchanged(node, given, { isListed: host !== undefined, zone: host?.zone });
  }
  const primary = existing.length === 0 ? primaryOf(request) : undefined;
  const hosts = wanted.filter(({ api }) => !existing.some((node) => isAt(node, api)));
  const inherited = existing.length > 0
    ? sharedSettings(existing[0])
    : { ...secretSettings, ...primary && followerSettings(primary[0], given) };
  const settings = { ...inherited, ...given.settings };
  const created = newNodes(directory, { hosts, settings, existing });
  for (const node of created) checkAddresses(node, [...existing, ...created]);
  return { directory, existing, renewed, created, primary };
}

function primaryOf({ primaryDirectory }: SetupRequest): NodeSetup[] | undefined {
  if (primaryDirectory === undefined) return undefined;
  const nodes = readNodes(primaryDirectory);
  if (nodes.length > 0) return nodes;
  throw unusable(primaryDirectory, "--primary must name the --dir of a generated cluster");
}

function followerSettings(primary: NodeSetup, given: GivenSettings): Settings {
  // A promoted standby without --archive writes to the archive that it followed.
  const follow = given.settings.follow ?? readArchives(primary.config).at(0)?.url ??
    primary.config.text("follow");
  if (follow !== undefined) return { ...standbySettings(primary), follow };
  throw usageError("The primary's settings name no archive: give it with --follow");
}

/** Returns what the user must know about a plan, beyond its steps. */
export function warningsOf({ existing, created }: SetupPlan): string[] {
  if (created.length === 0) return [];
  const nodes = [...existing, ...created];
  const [first] = nodes;
  const warnings: string[] = [];
  if (nodes.length === 2) warnings.push("a cluster of two nodes stops when either fails");
  const omitted = individualSettings
    .filter((name) => name in first.settings && !(name in created[0].settings));
  if (omitted.length > 0) {
    warnings.push(
      `new nodes do not inherit ${omitted.join(", ")} from ${first.name}; use --zone or --set`,
    );
  }
  if (nodes.length > 1 && !("cluster" in first.settings || "join" in first.settings)) {
    warnings.push(
      `once the new nodes run, add "join": "${formatHostPort(created[0].peer)}" to the settings ` +
        `of ${first.name}, so that it can rejoin by itself if it loses its disk`,
    );
  }
  return warnings;
}

function isAt({ api, peer, hosts }: NodeSetup, address: HostPort): boolean {
  return isSameAddress(peer, peerAddress(address)) ||
    hosts.some((host) => isSameAddress({ host, port: api.port }, address));
}

function newNodes(
  directory: string,
  { hosts, settings: common, existing }: {
    readonly hosts: readonly { readonly api: HostPort; readonly zone?: string }[];
    readonly settings: Settings;
    readonly existing: readonly NodeSetup[];
  },
): NodeSetup[] {
  const first = existing.at(0);
  const peers = hosts.map(({ api }) => formatHostPort(peerAddress(api)));
  const cluster = first === undefined && peers.length > 1
    ? peers.map((peer, index) => `node${index + 1}=${peer}`).join(",")
    : first?.config.text("cluster");
  const founders = cluster?.split(",").map((member) => member.split("=")) ?? [];
  const issued = [
    ...issuedNames(directory),
    ...existing.flatMap((node) => [node.name, basename(node.directory)]),
  ];
  let number = Math.max(0, ...[...issued, ...founders.map(([name]) => name)].map(nodeNumber));
  return hosts.map(({ api, zone }, index) => {
    // After an interrupted run, some initial members have no certificate yet.
    const founder = founders.find(([name, peer]) =>
      peer === peers[index] && nodeNumber(name) > 0 && !issued.includes(name)
    );
    const name = founder?.[0] ?? `node${++number}`;
    const settings: Settings = {
      name,
      zone,
      ...addressSettings(api),
      ...founder ? { cluster } : { join: first && formatHostPort(first.peer) },
      ...common,
      ...certificateSettings,
    };
    return parseNode(join(directory, name), JSON.stringify(settings));
  });
}

function checkAddresses(node: NodeSetup, nodes: readonly NodeSetup[]): void {
  for (const other of nodes.filter((one) => one !== node)) {
    const pair = `Cannot use both ${formatHostPort(node.api)} and ${formatHostPort(other.api)}`;
    if (isSameAddress(node.api, other.peer) || isSameAddress(node.peer, other.api)) {
      throw usageError(`${pair}: a node also uses the next port, for its peers`);
    }
    if (isLoopback(node.peer.host) !== isLoopback(other.peer.host)) {
      throw usageError(`${pair}: other machines cannot reach a loopback address`);
    }
    const shared = (["dataDir", "etcdListen"] as const).find((name) =>
      name in node.settings && node.settings[name] === other.settings[name]
    );
    if (shared !== undefined && node.peer.host === other.peer.host) {
      throw usageError(`${pair}: they are on one host, and would have the same ${shared}`);
    }
  }
}
