/**
 * Builds the context through which routes reach the node and the settings.
 *
 * @module
 */
import { diskSpaceBytes, filePool } from "../../storage/env/mod.ts";
import type { Credentials } from "../config/credentials.ts";
import type { JwtIssuer } from "../config/jwt_issuers.ts";
import { memoryLimitOf } from "../config/memory_settings.ts";
import { readApiSettings } from "../config/readers.ts";
import { readKeySet } from "../requests/access/jwt/key_source_deno.ts";
import { JwtVerifier } from "../requests/access/jwt/verifier.ts";
import { commonMemory, Commons } from "../requests/context/commons.ts";
import { appConfig, type AppContext } from "../requests/context/context.ts";
import { auditDirectory, openScratch, readIdentity, type Scratch } from "../node/mod.ts";
import type { Host } from "./host.ts";
import type { OpenNode } from "./open_node.ts";
import { type AssembleOptions, isMainThread } from "./options.ts";
import type { Peers } from "./peers.ts";
import { followedConfig } from "./stored_settings.ts";

interface ContextInputs {
  readonly host: Host;
  readonly peers: Peers;
  readonly opened: OpenNode;
  readonly tokens: Credentials["tokens"];
  readonly jwtIssuers: readonly JwtIssuer[];
}

/** Builds what routes use to reach the node. */
export function appContext(
  options: AssembleOptions,
  inputs: ContextInputs,
): AppContext {
  const { config, closing, onFatal, frontCount = 0 } = options;
  const { clock, logger, disk, dataDirectory } = inputs.host;
  const { node, threads, meter } = inputs.opened;
  return {
    database: node.database,
    cluster: node.cluster,
    peers: node.peers,
    meter,
    threads: threads.all.length === 0 ? undefined : threads.all,
    node: nodeServices(options, inputs),
    clock,
    logger,
    closing,
    onFatal,
    jwtVerifier: startJwtVerifier(options, inputs),
    commons: frontCount === 0 ? undefined : new Commons(commonMemory(frontCount)),
    // Only the main thread writes an audit log.
    trailPlace: !isMainThread(options) ? undefined : {
      disk,
      directory: auditDirectory(dataDirectory),
      nodeName: config.word("name"),
      nodeId: readIdentity(disk, dataDirectory)?.nodeId ?? 0,
    },
    config: followedConfig(apiConfig(options, inputs), node),
  };
}

function startJwtVerifier(
  { closing }: AssembleOptions,
  { host: { clock, logger }, opened, jwtIssuers }: ContextInputs,
): JwtVerifier | undefined {
  if (jwtIssuers.length === 0) return undefined;
  const verifier = new JwtVerifier(jwtIssuers, { clock, logger, closing, readKeySet });
  opened.node.jobs.add(() => verifier.jobs());
  return verifier;
}

/** Builds the node's maintenance and status operations, for the admin routes. */
function nodeServices(options: AssembleOptions, inputs: ContextInputs): AppContext["node"] {
  const { opened: { node }, host: { disk, dataDirectory }, peers: { transport } } = inputs;
  let scratch: Scratch | undefined;
  return {
    standby: node.standby,
    switchover: node.switchover,
    settings: node.settings,
    reclaimableBytes: (versions) => node.reclaimableBytes(versions),
    upgrade: node.upgrade,
    fencing: node.fencing,
    jobs: node.jobs,
    archives: node.archives,
    links: node.links,
    // Emptied by the first job that needs it, and shared by all later ones.
    scratch: () => scratch ??= openScratch({ disk, directory: `${dataDirectory}/archives/jobs` }),
    agreedMicros: () => node.agreedMicros(),
    timeScale: () => node.timeScale(),
    get shortage() {
      return node.shortage;
    },
    statistics: () => ({
      ...node.statistics(),
      disk: {
        ...disk.statistics(),
        tableDescriptorCount: filePool.descriptorCount,
        freeBytes: disk.freeSpaceBytes(dataDirectory),
        totalBytes: diskSpaceBytes(dataDirectory, "blocks"),
      },
      transport: transport?.statistics(),
      certificateEndTime: options.certificates?.endTimes(),
    }),
    activity: () => ({ ...node.activity(), disk: disk.statistics() }),
    certificates: options.certificates,
    whyCertificateInvalid: (nodeId) => transport?.whyCertificateInvalid(nodeId),
    check: (onProgress) => node.check(onProgress),
    checkIndexes: (onProgress) => node.checkIndexes(onProgress),
    lockWaits: () => node.lockWaits(),
    indexFigures: (versions) => node.indexFigures(versions),
    protocol: () => node.protocol(),
    quotaUsage: (question) => node.quotaUsage(question),
    prefixBytes: (prefixes) => node.prefixBytes(prefixes),
    releaseHistory: () => node.releaseHistory(),
    checkVacuum: () => node.checkVacuum(),
    vacuum: (request) => node.vacuum(request),
    erase: (erasure) => node.erase(erasure),
    encryption: () => node.encryption(),
    purgeLog: (options) => node.purgeLog(options),
    reencrypt: (request) => node.reencrypt(request),
    vacuumReport: (request) => node.vacuumReport(request),
    analyze: (prefix) => node.analyze(prefix),
    prefixStatistics: (prefix, options) => node.prefixStatistics(prefix, options),
  };
}

/** Returns the settings of the API layer. */
function apiConfig(
  options: AssembleOptions,
  { tokens }: Pick<Credentials, "tokens">,
): AppContext["config"] {
  const { config } = options;
  return appConfig({
    ...readApiSettings(config),
    tokens,
    advertisedHost: hostOf(config.word("advertise")),
    etcdUrl: options.etcdUrl ?? "",
    etcdHost: hostOf(config.word("etcdAdvertise")),
    isMetricsOpen: !config.isOn("metricsAuth"),
    memoryLimitBytes: memoryLimitOf(config),
  });
}

function hostOf(text: string): string {
  const url = URL.parse(text);
  return url === null ? "" : url.hostname.replace(/^\[(.*)\]$/, "$1");
}
