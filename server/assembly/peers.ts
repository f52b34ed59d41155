/**
 * Creates the transport to other nodes, and decides who may join through it.
 *
 * A member receives all data without an access token, and the tokens of the requests that are forwarded to it. So a
 * node with tokens has other members only if its peer port authenticates them, and encrypts what leaves the machine.
 * Otherwise it runs alone: it refuses joins, and does not start as a part of a larger cluster.
 *
 * @module
 */
import { TcpTransport } from "../../consensus/mod.ts";
import { whyFounderRefused, whyNewcomerRefused } from "../requests/access/member_admission.ts";
import { bootstrapChecks } from "../config/bootstrap_settings.ts";
import { cpuSlowdown } from "../config/cgroup_cpu.ts";
import { ConfigError, refuse, type ServerConfig } from "../config/config.ts";
import { memoryPlan } from "../config/memory_plan.ts";
import { memoryLimitOf } from "../config/memory_settings.ts";
import { isLoopback, parseHostPort } from "../config/values.ts";
import { protocolVersionMin } from "../node/defaults.ts";
import { isFinalizedDirectory, isLoneMachine } from "../node/lifecycle.ts";
import type { NodeClusterConfig } from "../node/mod.ts";
import type { ConfiguredArchive } from "./archives.ts";
import type { Host } from "./host.ts";
import { type AssembleOptions, isMainThread } from "./options.ts";
import { warnOfTransitions } from "./warnings.ts";

/** The connection of a node to its cluster. */
export interface Peers {
  /** Absent if no other node can reach this one. */
  readonly transport: TcpTransport | undefined;
  /** A single node with root tokens that cannot authenticate members. */
  readonly refusesMembers: boolean;
  /** The secret was generated for this process's data threads. */
  readonly hasOwnSecret: boolean;
  readonly clusterSecret: string;
}

/** Builds the transport to other nodes. */
export function openPeers(options: AssembleOptions, { disk, dataDirectory, logger }: Host): Peers {
  const { config, setup, credentials } = options;
  if (isMainThread(options)) checkPin(config, { disk, dataDirectory });
  if (isMainThread(options)) checkMembers(options, { disk, dataDirectory });
  const refusesMembers = credentials.tokens.length > 0 && !authenticatesPeers(options);
  // Its own data threads must still join, so they share a secret that nobody else knows.
  const hasOwnSecret = refusesMembers && config.number("dataThreads") > 1;
  const clusterSecret = hasOwnSecret ? crypto.randomUUID() : credentials.clusterSecret;
  const transport = options.isAlone === true ? undefined : new TcpTransport({
    listen: setup.peerListen,
    secret: clusterSecret,
    previousSecret: credentials.previousClusterSecret,
    tls: credentials.peerTls,
    isTlsOptional: config.text("peerTlsMode") === "optional",
    protocolVersionMax: offeredProtocol(config),
    keptSizeBytesMax: memoryPlan(memoryLimitOf(config)).peerBufferBytes,
    slowdown: cpuSlowdown(),
    logger,
  });
  if (isMainThread(options)) warnOfTransitions(options, logger);
  return { transport, refusesMembers, hasOwnSecret, clusterSecret };
}

/** Returns the highest protocol that the node offers until the cluster version is raised. */
export function offeredProtocol(config: ServerConfig): number {
  return Math.max(protocolVersionMin, config.number("peerProtocol"));
}

/** Returns how the node creates or joins its cluster, or undefined if it has no transport. */
export function clusterConfig(
  options: AssembleOptions,
  { transport, hasOwnSecret }: Peers,
  archives: readonly ConfiguredArchive[],
): NodeClusterConfig | undefined {
  if (transport === undefined) return undefined;
  const { config, setup, closing, advertisedUrl, etcdUrl, onWaiting } = options;
  const { founders, join, role, zone, peerAdvertise, machine } = setup;
  return {
    transport,
    founders,
    join,
    bootstrap: { ...bootstrapChecks(config, { setup, archives }), whyRefused: whyFounderRefused },
    whyJoinRefused(facts) {
      const { isThread, hasApiTokens, newcomer } = facts;
      const hasTokens = hasApiTokens || options.credentials.tokens.length > 0;
      const isExempt = !hasTokens || (isThread && (hasOwnSecret || authenticatesPeers(options)));
      const lack = isExempt ? undefined : lackForMembers(options);
      if (lack !== undefined) return `${config.word("name")} accepts no new members: ${lack}`;
      return newcomer && whyNewcomerRefused(newcomer, facts);
    },
    closing,
    onWaiting,
    introduction: () => ({
      role,
      zone,
      peerAddress: peerAdvertise ?? transport.address,
      apiUrl: advertisedUrl(),
      ...machine !== undefined && { machine },
      ...etcdUrl !== undefined && { etcdUrl },
    }),
  };
}

/** A pin from an earlier upgrade may stay, but one that still holds the cluster back cannot be honored. */
function checkPin(config: ServerConfig, folder: Pick<Host, "disk" | "dataDirectory">): void {
  if (config.number("peerProtocol") >= protocolVersionMin || isFinalizedDirectory(folder)) return;
  throw refuse(
    config,
    "peerProtocol",
    `this release needs peer protocol ${protocolVersionMin}, and the data directory is not ` +
      "finalized at it. For a rolling upgrade, run `ankylo upgrade finalize` on release 0.6.0 " +
      `first. For a new node, or after stopping all nodes, set it to ${protocolVersionMin} or ` +
      "remove it; releases before 0.6.0 then refuse the directory",
  );
}

/** Refuses to start a node with tokens that has, or will have, members that its peer port does not protect. */
function checkMembers(
  options: AssembleOptions,
  folder: Pick<Host, "disk" | "dataDirectory">,
): void {
  const { credentials, setup: { founders = [], join }, isAlone } = options;
  const lack = credentials.tokens.length === 0 || isAlone ? undefined : lackForMembers(options);
  if (lack === undefined) return;
  if (founders.length <= 1 && join === undefined && isLoneMachine(folder)) return;
  throw new ConfigError("invalid_config", `Cannot start as a member of a cluster: ${lack}`);
}

/** Returns what the peer port lacks for members of a cluster with tokens. */
function lackForMembers(options: AssembleOptions): string | undefined {
  const { credentials, config, setup } = options;
  if (!authenticatesPeers(options)) {
    return "with access tokens and no cluster secret, any local user could join and read all " +
      "data; start all members with --cluster-secret-file";
  }
  const isLocal = isLoopback(parseHostPort(setup.peerListen)?.host ?? "");
  if (isLocal || credentials.peerTls !== undefined || config.isOn("plaintextTokens")) {
    return undefined;
  }
  return "members forward access tokens to each other, which would cross the network " +
    "unencrypted; start all members with --peer-tls-cert, --peer-tls-key and --peer-tls-ca, or " +
    "with --plaintext-tokens if a service mesh or a VPN encrypts the traffic";
}

/** Tells whether a peer needs the cluster secret or a certificate. Only on loopback may it need neither. */
function authenticatesPeers({ credentials, config }: AssembleOptions): boolean {
  return credentials.clusterSecret !== "" ||
    (credentials.peerTls !== undefined && config.text("peerTlsMode") !== "optional");
}
