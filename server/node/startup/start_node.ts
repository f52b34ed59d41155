/**
 * Starts a node: opens its data, builds its services, and starts them in the order of `service_order.ts`.
 *
 * Whatever must be closed is registered in `opened` as soon as it exists. A shutdown and a failed start both dispose
 * of that stack, so things close in the reverse order of their registration, even if one of them throws.
 *
 * @module
 */
import { checkGathered } from "../../../sharding/cluster/bootstrap/thread_folders.ts";
import { lockDataFolder, trashDirectory } from "../../../sharding/cluster/directory/data_folder.ts";
import { machineIn } from "../../../sharding/cluster/directory/identity.ts";
import { sumBy } from "../../../storage/env/mod.ts";
import { Trash } from "../../../storage/mod.ts";
import { damagedSetCount } from "../damaged_data.ts";
import { FileGuard } from "../files/file_guard.ts";
import type { NodeConfig } from "../node_config.ts";
import type { NodeParts } from "../node_parts.ts";
import { nodeOptions } from "../options.ts";
import { NodeServingGate } from "../serving_gate.ts";
import { buildAdministration } from "./administration.ts";
import { buildDatabase } from "./database.ts";
import type { Environment } from "./environment.ts";
import { warnOfIgnoredSettings } from "./ignored_settings.ts";
import { openMember } from "./member.ts";
import { openPeerChannel } from "./peer_channel.ts";
import { buildRecovery } from "./recovery.ts";
import { openRouting } from "./routing.ts";
import { type Components, serviceOrder } from "./service_order.ts";
import { ServiceRunner } from "./service_runner.ts";
import { openShardWorkers } from "./shard_workers.ts";

/** A node whose services run. */
export interface StartedNode extends Components {
  readonly env: Environment;
  /** Stops the services, closes the data and releases the directory's lock. */
  readonly opened: AsyncDisposable;
}

/** Below this much free space, a start deletes leftover files at once. Large memtables raise it. */
const trashFreeBytesMin = 1_073_741_824;

/** Starts a node. If that fails, nothing runs any more, and the directory is unlocked. */
export async function startNode(config: NodeConfig): Promise<StartedNode> {
  const env = buildEnvironment(config);
  const startedMs = env.clock.monotonicMs();
  const runner = new ServiceRunner();
  await using opened = new AsyncDisposableStack();

  // 1. Open.
  opened.adopt(await lockDataFolder(env), (lock) => lock.release());
  checkGathered(env);
  // Registered here, so that it runs after the channel has closed and before the lock is released. Services that wait
  // for peers finish their stops only then, and may still write files.
  opened.defer(() => runner.drain());
  const trash = opened.adopt(openTrash(env), (trash) => trash.stop());
  // The channel outlasts the groups, which transfer their leaderships through it when they close.
  const peers = await openPeerChannel(env, config, opened);
  const member = await openMember(env, { config, peers, trash }, opened);
  // All leftover files are found by now, and deleting them no longer delays the start.
  trash.start();
  const opening = { startedMs, trash, damagedSetCount: damagedSetCount(env) };

  // 2. Build. Nothing below waits, so no request or message arrives before the services have started.
  const routing = openRouting(env, member, opened);
  const administration = buildAdministration(env, { config, member, routing });
  const { control } = administration;
  const recovery = buildRecovery(env, { config, member, routing, control });
  const serving = buildServingGate(env, { member, routing, administration, recovery });
  const workers = openShardWorkers(
    env,
    { config, member, routing, control, writeGate: serving },
    opened,
  );
  const core = { member, routing, administration, workers, recovery };
  const parts = collectParts(env, core, { ...opening, serving });
  const components = { ...core, parts, databaseServices: buildDatabase(env, { config, parts }) };

  // 3. Start.
  opened.defer(() => runner.stop());
  runner.start(serviceOrder(env, components));
  if (machineIn(member.identity) === undefined) warnOfIgnoredSettings(config, parts);
  logOpened(env, parts);
  return { ...components, env, opened: opened.move() };
}

/** The components below the database. */
type Core = Omit<Components, "parts" | "databaseServices">;

function buildEnvironment(config: NodeConfig): Environment {
  const { dataDirectory, clock, logger, random } = config;
  const guard = new FileGuard({ disk: config.disk, dataDirectory, clock, logger });
  const options = nodeOptions(config.options);
  const onFatal = (error: unknown): void => config.onFatal(error);
  return { disk: guard.disk, guard, dataDirectory, clock, logger, random, options, onFatal };
}

function openTrash({ disk, dataDirectory, clock, logger, options }: Environment): Trash {
  const memtableBytes = options.dataThreadCount * options.memoryBudgetBytes;
  const freeBytesMin = Math.max(trashFreeBytesMin, 4 * memtableBytes);
  return new Trash({ disk, clock, logger, directory: trashDirectory(dataDirectory), freeBytesMin });
}

function buildServingGate(
  { clock }: Environment,
  { member, routing, administration, recovery }: Omit<Core, "workers">,
): NodeServingGate {
  return new NodeServingGate({
    clock,
    identity: member.identity,
    holdsData: member.holdsData,
    machine: member.groups.machine,
    router: routing.router,
    shards: routing.shards,
    control: administration.control,
    fencing: recovery.fencing,
    pause: recovery.pause,
    role: recovery.role,
    standby: () => recovery.standby,
    hasOwnArchive: recovery.hasOwnArchive,
  });
}

function collectParts(
  { clock, guard }: Environment,
  { member, routing, administration: { control }, workers, recovery }: Core,
  others: Pick<NodeParts, "startedMs" | "trash" | "damagedSetCount" | "serving">,
): NodeParts {
  const { identity, holdsData, channel, mark, time, offsets, settings } = member;
  const { log, memory, blockCache, raftCache, oracle, history } = member.stores;
  const { host, machine, metaGroup } = member.groups;
  const { calls, router, shards: shardSet, formerShards } = routing;
  const { archives, fencing, readiness, standby, role } = recovery;
  return {
    ...others,
    ...{ clock, guard, identity, holdsData, channel, mark, time, offsets, settings },
    ...{ log, memory, blockCache, raftCache, oracle, history, host, machine, metaGroup },
    ...{ calls, router, shardSet, formerShards, control },
    ...{ archives, fencing, readiness, standby, role },
    sampler: workers.sampler,
    leases: { counts: workers.leaseCounts },
    get shards(): NodeParts["shards"] {
      return shardSet.serving;
    },
    get trees(): NodeParts["trees"] {
      return shardSet.all.map(({ engine }) => engine);
    },
  };
}

function logOpened({ logger }: Environment, { shards }: NodeParts): void {
  const appliedIndex = sumBy(shards, ({ replica }) => replica.appliedIndex);
  const replayedCount = sumBy(shards, ({ group }) => group.statistics().replayedCount);
  logger.log("info", "node_opened", { appliedIndex, replayedCount });
}
