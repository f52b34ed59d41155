/**
 * Opens the node, with the threads and connections that it needs from the host.
 *
 * @module
 */
import { SeededRandom, seedFromHost } from "../../storage/env/mod.ts";
import { InlineCompactionExecutor, WorkerCompactionExecutor } from "../../storage/mod.ts";
import { openStore, openStoreAsOf } from "../object_stores/open_store.ts";
import { readArchiveSettings } from "../config/archive_settings.ts";
import { bootstrapChecks, replacedIds } from "../config/bootstrap_settings.ts";
import { memoryPlan } from "../config/memory_plan.ts";
import { memoryLimitOf } from "../config/memory_settings.ts";
import { safestNames } from "../config/stored_fields.ts";
import { HttpLinkCaller } from "../link_caller.ts";
import { Node } from "../node/lifecycle.ts";
import type { OwnSettingsSource } from "../node/mod.ts";
import { readNodeUsage } from "../telemetry/node_usage.ts";
import { ThreadMeter } from "../telemetry/thread_meter.ts";
import { DataThreads } from "../threads/data_threads.ts";
import {
  type ConfiguredArchive,
  followedArchive,
  makeConfinedFolders,
  storeAccess,
} from "./archives.ts";
import type { Host } from "./host.ts";
import { nodeOptions } from "./node_options.ts";
import type { AssembleOptions } from "./options.ts";
import { clusterConfig, offeredProtocol, type Peers } from "./peers.ts";

/** An open node and its resources. */
export interface OpenNode {
  readonly node: Node;
  /** The additional data threads. They are not open yet. */
  readonly threads: DataThreads;
  /** Measures this thread's load. The caller closes it. */
  readonly meter: ThreadMeter;
  /** Closes the node and the threads. @param archiveMs The time limit for the last uploads to the archives. */
  close(archiveMs: number): Promise<void>;
}

interface NodeInputs {
  readonly host: Host;
  readonly peers: Peers;
  readonly archives: readonly ConfiguredArchive[];
  readonly ownSettings: OwnSettingsSource;
}

interface NodeResources {
  readonly executor: WorkerCompactionExecutor | InlineCompactionExecutor;
  readonly caller: HttpLinkCaller;
  readonly meter: ThreadMeter;
}

/** Opens the data directory, and waits until a new single node has created its cluster. */
export async function openNode(options: AssembleOptions, inputs: NodeInputs): Promise<OpenNode> {
  const { config, setup, isAlone, closing, onFatal } = options;
  const { clock, logger, disk, dataDirectory } = inputs.host;
  const threads = new DataThreads({
    config,
    setup,
    isAlone,
    closing,
    onFatal,
    disk,
    dataDirectory,
    logger,
  });
  const executor =
    WorkerCompactionExecutor.isPermitted && memoryPlan(memoryLimitOf(config)).threadCount > 0
      ? new WorkerCompactionExecutor()
      : new InlineCompactionExecutor({ disk, clock });
  const caller = new HttpLinkCaller(clock, { logger, warningMs: config.number("certWarning") });
  const meter = new ThreadMeter(clock);
  let node: Node;
  try {
    node = await Node.open(nodeConfig(options, inputs, { executor, caller, meter }));
  } catch (error) {
    meter.close();
    await threads.close();
    executor.close();
    throw error;
  }
  makeConfinedFolders(inputs.archives);
  // Otherwise the first request to a new single node could find a cluster without members.
  await node.cluster.created;
  const { leaderless, damage } = node.cluster;
  if (inputs.peers.transport === undefined && damage === undefined && leaderless !== undefined) {
    meter.close();
    await node.close({ archiveMs: 0 });
    executor.close();
    throw new Error(`Cannot open ${dataDirectory} as a single node: ${leaderless}`);
  }
  const close = async (archiveMs: number): Promise<void> => {
    await Promise.all([threads.close(archiveMs), node.close({ archiveMs })]);
    caller.close();
    executor.close();
  };
  return { node, threads, meter, close };
}

function nodeConfig(
  options: AssembleOptions,
  { host, peers, archives, ownSettings }: NodeInputs,
  { executor, caller, meter }: NodeResources,
): Parameters<typeof Node.open>[0] {
  const { config, setup, credentials, closing, onWaiting, onFatal } = options;
  const { clock, logger, disk, dataDirectory } = host;
  return {
    disk,
    clock,
    logger,
    random: new SeededRandom(seedFromHost()),
    dataDirectory,
    nodeName: config.word("name"),
    options: nodeOptions(config),
    layout: setup.layout,
    replicaCount: config.number("replicas"),
    openArchive: (url, atMicros) =>
      atMicros === undefined
        ? Promise.resolve(openStore(url, storeAccess(config)))
        : openStoreAsOf(url, storeAccess(config), { atMicros, nowMs: Date.now() }),
    follow: followedArchive(config),
    replacedIds: replacedIds(config),
    hasRootToken: credentials.tokens.length > 0,
    ownSettings,
    safestSettings: safestNames,
    isExplicit: (setting) => config.source(setting) !== "default",
    hasEtcdPort: options.etcdUrl !== undefined,
    cluster: clusterConfig(options, peers, archives),
    standalone: {
      bootstrap: bootstrapChecks(config, { setup: undefined, archives }),
      closing,
      onWaiting,
    },
    peerProtocol: offeredProtocol(config),
    usage: () => readNodeUsage(meter),
    executor,
    archives,
    archiveSettings: readArchiveSettings(config),
    links: {
      caller,
      logSizeBytesMax: config.number("linkLogMax"),
      awayMs: config.number("linkRetention"),
    },
    onFatal,
  };
}
