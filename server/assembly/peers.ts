/**
 * Creates the transport to other nodes, and decides who may join through it.
 *
 * A member receives all data without an access token. So a single node that has tokens, but does not authenticate its
 * peers, accepts no new members.
 *
 * @module
 */
import { TcpTransport } from "../../consensus/mod.ts";
import type { Logger } from "../../storage/env/mod.ts";
import { bootstrapChecks } from "../config/bootstrap_settings.ts";
import { cpuSlowdown } from "../config/cgroup_cpu.ts";
import { refuse, type ServerConfig } from "../config/config.ts";
import type { Credentials } from "../config/credentials.ts";
import { memoryPlan } from "../config/memory_plan.ts";
import { memoryLimitOf } from "../config/memory_settings.ts";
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
  /** A single node that accepts no new members. */
  readonly refusesMembers: boolean;
  /** The secret was generated for this process's data threads. */
  readonly hasOwnSecret: boolean;
  readonly clusterSecret: string;
}

/** Builds the transport to other nodes. */
export function openPeers(options: AssembleOptions, { disk, dataDirectory, logger }: Host): Peers {
  const { config, setup, credentials } = options;
  if (isMainThread(options)) checkPin(config, { disk, dataDirectory });
  const refusesMembers = whyStaysAlone(options) !== undefined &&
    isLoneMachine({ disk, dataDirectory });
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
    bootstrap: bootstrapChecks(config, { founders, archives }),
    whyStaysAlone: hasOwnSecret ? undefined : whyStaysAlone(options),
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

/** Warns if anybody can bypass the access tokens by joining the cluster. */
export function warnOfOpenPeerPort(options: AssembleOptions, peers: Peers, logger: Logger): void {
  if (peers.transport === undefined || peers.refusesMembers || !isMainThread(options)) return;
  if (!isPeerPortOpen(options.credentials, options.config)) return;
  logger.log("warn", "peer_port_open", {
    reason: "any user of this machine can join as a member without an access token",
    advice: "start all members with --cluster-secret-file",
  });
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

/** Returns why the node refuses new members while it is the only one, or undefined if it accepts them. */
function whyStaysAlone({ credentials, setup, config }: AssembleOptions): string | undefined {
  const hasPeers = setup.founders !== undefined || setup.join !== undefined;
  if (hasPeers || !isPeerPortOpen(credentials, config)) return undefined;
  return `${config.word("name")} has access tokens and no cluster secret, so it accepts no ` +
    "new members: start both nodes with --cluster-secret-file";
}

/** Tells whether the API needs a token and the peer port needs nothing. That is allowed on loopback only. */
function isPeerPortOpen(
  { tokens, clusterSecret, peerTls }: Credentials,
  config: ServerConfig,
): boolean {
  const needsCertificate = peerTls !== undefined && config.text("peerTlsMode") !== "optional";
  return tokens.length > 0 && clusterSecret === "" && !needsCertificate;
}
