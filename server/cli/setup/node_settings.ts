/**
 * Writes the settings of generated nodes, and reads them back after users have edited them.
 *
 * @module
 */
import { existsSync, readdirSync } from "node:fs";
import { isIP } from "node:net";
import { join } from "node:path";
import { splitUrls } from "../../config/archive_url.ts";
import {
  configDirectoryPrefix,
  parseConfigFile,
  readConfig,
  refuse,
  type ServerConfig,
} from "../../config/config.ts";
import type { SettingName } from "../../config/settings.ts";
import { readTextFile } from "../../config/text_file.ts";
import { formatHostPort, type HostPort, isLoopback, parseHostPort } from "../../config/values.ts";
import { apiUrl, canonicalHost, isWildcard, peerAddress } from "./addresses.ts";
import { unusable } from "./files.ts";

/** The fields of a configuration file. */
export type Settings = Readonly<Partial<Record<SettingName, unknown>>>;

/** A node, as its configuration file describes it. */
export interface NodeSetup {
  readonly name: string;
  readonly directory: string;
  /** The address at which clients reach it. */
  readonly api: HostPort;
  readonly peer: HostPort;
  /** The hosts that its certificate must name. */
  readonly hosts: readonly string[];
  readonly settings: Settings;
  readonly config: ServerConfig;
}

/** The name of a node's configuration file. */
export const settingsFile = "ankylo.json";

/** The name of the file with the variables of a node's process. */
export const environmentFile = "environment";

/** The settings that name a node's own certificate and key. */
export const certificateSettings: Settings = {
  tlsCert: `${configDirectoryPrefix}node.pem`,
  tlsKey: `${configDirectoryPrefix}node.key`,
  peerTlsCert: `${configDirectoryPrefix}node.pem`,
  peerTlsKey: `${configDirectoryPrefix}node.key`,
};

/** The settings that name the files that all nodes share. */
export const secretSettings: Settings = {
  accessTokenFile: `${configDirectoryPrefix}tokens`,
  clusterSecretFile: `${configDirectoryPrefix}secret`,
  peerTlsCa: `${configDirectoryPrefix}ca.pem`,
};

/** Settings that differ between nodes, and that only the user can choose. */
export const individualSettings: readonly SettingName[] = [
  "dataDir",
  "zone",
  "role",
  "etcdListen",
  "etcdAdvertise",
  "etcdClientCa",
  "etcdDefaultToken",
];

const identitySettings: readonly SettingName[] = [
  "name",
  "listen",
  "advertise",
  "peerListen",
  "peerAdvertise",
  "cluster",
  "join",
];

/** The settings that only the generator may choose. */
export const generatedSettings: readonly string[] = [
  ...identitySettings,
  ...Object.keys({ ...certificateSettings, ...secretSettings }),
  ...["accessToken", "previousClusterSecretFile"] satisfies SettingName[],
];

/** Returns the nodes of a generated cluster, in the order of their numbers. */
export function readNodes(directory: string): NodeSetup[] {
  const names = existsSync(directory) ? readdirSync(directory) : [];
  return names.filter((name) => nodeNumber(name) > 0)
    .sort((left, right) => nodeNumber(left) - nodeNumber(right))
    .map((name) => {
      const path = join(directory, name, settingsFile);
      if (existsSync(path)) return parseNode(join(directory, name), readTextFile(path));
      throw unusable(path, "it is missing; copy it back from the node, or use another directory");
    });
}

/** Returns the number in a generated name, such as `node2`, or else 0. */
export function nodeNumber(name: string): number {
  return Number(/^node(\d{1,9})$/.exec(name)?.[1] ?? 0);
}

/** Parses the configuration file of a node's directory. @throws {ConfigError} */
export function parseNode(directory: string, text: string): NodeSetup {
  const file = { path: join(directory, settingsFile), text };
  const config = readConfig({ file });
  const api = addressIn(config, "advertise") ?? addressIn(config, "listen");
  if (api === undefined) {
    throw refuse(config, "listen", "set advertise to the URL at which clients reach the node");
  }
  const listen = addressIn(config, "listen");
  const peer = addressIn(config, "peerAdvertise") ?? addressIn(config, "peerListen") ??
    peerAddress(listen ?? api);
  const etcd = addressIn(config, "etcdAdvertise") ?? addressIn(config, "etcdListen");
  const hosts = [api, listen, peer, etcd].flatMap((address) => address?.host ?? []);
  const settings = parseConfigFile(file);
  return { name: config.word("name"), directory, api, peer, hosts, settings, config };
}

/** Returns the settings that make a node reachable at an address. */
export function addressSettings(api: HostPort): Settings {
  if (isIP(api.host) || isLoopback(api.host)) return { listen: formatHostPort(api) };
  // On its own machine, a name often resolves to loopback: Debian maps it to 127.0.1.1.
  return {
    listen: `0.0.0.0:${api.port}`,
    advertise: apiUrl(api),
    peerAdvertise: formatHostPort(peerAddress(api)),
  };
}

/** Returns the settings that a new node takes from an existing one. */
export function sharedSettings({ settings }: NodeSetup): Settings {
  const own = [...identitySettings, ...individualSettings, ...Object.keys(certificateSettings)];
  return Object.fromEntries(Object.entries(settings).filter(([name]) => !own.includes(name)));
}

/** Returns the settings that a standby takes from a node of its primary. It has its own cluster secret and role. */
export function standbySettings(primary: NodeSetup): Settings {
  const {
    clusterSecretFile: _secret,
    previousClusterSecretFile: _previous,
    delay: _delay,
    ...rest
  } = sharedSettings(primary);
  return rest;
}

/** Returns the URLs of the archives that a node writes or follows. */
export function archivesOf({ config }: NodeSetup): string[] {
  return [...splitUrls(config.text("archive")), ...splitUrls(config.text("follow"))];
}

/** Returns the address in a setting, unless it is unset or stands for all interfaces. */
function addressIn(config: ServerConfig, name: SettingName): HostPort | undefined {
  const text = config.text(name);
  if (text === undefined) return undefined;
  const url = text.includes("://") ? URL.parse(text) : null;
  const address = parseHostPort(url === null ? text : `${url.hostname}:${url.port || 443}`);
  const host = canonicalHost(address?.host ?? "");
  if (address === undefined || host === undefined) {
    throw refuse(config, name, "a certificate cannot name this host");
  }
  return isWildcard(host) ? undefined : { host, port: address.port };
}
