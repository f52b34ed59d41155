/**
 * Opens the parts of a node in order, and notes how to close them:
 *
 * 1. the lock of the folder;
 * 2. the channel to other nodes, the keys (`sharding/cluster/directory/folder_keys.ts`) and the node's identity
 *    (`sharding/cluster/bootstrap/founding.ts`);
 * 3. the folders, the node log, and the trees of the shards as of their last flush;
 * 4. the meta group and the groups of the shards;
 * 5. the services: watches, the administration of the cluster, the work on each shard (`shard.ts`), and
 *    splits and merges (`shard_set.ts`).
 *
 * `opening_folder.ts` has steps 2 to 4, and `opening_shards.ts` the shards of step 5.
 *
 * After a crash at any step the folder opens again: each step uses what is durable and creates what is
 * missing. Other nodes learn the identity only after step 4, because damage in steps 3 and 4 may make this
 * node a new member (`damaged_data.ts`).
 *
 * @module
 */
import type { KeptHistory } from "../../sharding/shard/replica/horizon_drawing.ts";
import { type Engine, Trash } from "../../storage/mod.ts";
import { Archives } from "../backup/archiving/archives.ts";
import { CleanStop } from "../backup/archiving/clean_stop.ts";
import { WritePause } from "../backup/archiving/write_pause.ts";
import { PromotionReadiness } from "../backup/readiness.ts";
import { Fencing } from "../backup/fencing/fencing.ts";
import { ClusterControl } from "./admin/control.ts";
import { isThread } from "../../sharding/cluster/state/machines.ts";
import { damagedSetCount } from "./damaged_data.ts";
import { lockDataFolder, trashDirectory } from "../../sharding/cluster/directory/data_folder.ts";
import { GroupCalls, type GroupView } from "../../sharding/shard/rpc/group_calls.ts";
import { PeerBudget } from "../../sharding/shard/rpc/peer_budget.ts";
import { memberOfId } from "../../sharding/cluster/state/meta_state.ts";
import { type ClusterRole, replayOf } from "../../sharding/cluster/state/cluster_role.ts";
import { lastSwitchoverId } from "../../sharding/cluster/state/role_transitions.ts";
import { proposeMeta } from "../../sharding/cluster/parts.ts";
import { raiseClusterVersion } from "../../sharding/cluster/cluster_version.ts";
import type { VersionMark } from "../../sharding/cluster/version_mark.ts";
import { missingFeatureRecords } from "../../sharding/legacy/feature_records.ts";
import { Standby } from "../backup/standby/standby.ts";
import { machineIn } from "../../sharding/cluster/directory/identity.ts";
import type { MetaMachine } from "../../sharding/cluster/directory/meta_machine.ts";
import { checkGathered } from "../../sharding/cluster/bootstrap/thread_folders.ts";
import { OffsetRecorder } from "./offset_recorder.ts";
import { nodeOptions } from "./options.ts";
import { FormerShards } from "./former_shards.ts";
import { Resharder } from "../../sharding/resharding/resharder.ts";
import { NodeServingGate } from "./serving_gate.ts";
import type { ShardParts } from "./shard.ts";
import { StandbyShards } from "./standby_shards.ts";
import type { StatisticsSources } from "./statistics.ts";
import { Sampler } from "../../sharding/shard/maintenance/sampler.ts";
import { watchConfiguredPeers } from "../../sharding/cluster/bootstrap/peer_checks.ts";
import { configuredAddresses, openSound } from "./opening_folder.ts";
import { type OpenShards, openShards } from "./opening_shards.ts";
import type { NodeConfig } from "./node_config.ts";
import type { ArchivingNode } from "../backup/archiving/archive_context.ts";

/** The parts of a running node. */
export interface NodeParts extends StatisticsSources {
  readonly history: KeptHistory;
  readonly trash: Trash;
  readonly control: ClusterControl;
  readonly offsets: OffsetRecorder;
  readonly mark: Pick<VersionMark, "version">;
  /** The state of the meta group on this node. */
  readonly machine: MetaMachine;
  readonly metaGroup:
    & Pick<ShardParts["group"], "statistics" | "membership" | "snapshotFailure">
    & GroupView;
  readonly shardSet: { readonly failure: string | undefined };
  /** Those of all shards here, also of shards that do not serve yet. */
  readonly trees: readonly Engine[];
  readonly archives: Archives;
  readonly cleanStop: CleanStop;
  readonly serving: NodeServingGate;
  readonly fencing: Fencing;
  readonly readiness: PromotionReadiness;
  readonly calls: GroupCalls;
  /** Takes work that ends only with the groups and the channel. */
  readonly stopping: Promise<void>[];
  readonly sampler: Sampler;
  /** Undefined without data. */
  readonly standby: Standby | undefined;
  readonly leases: OpenShards["leases"];
  /** Returns the role of the cluster, as this node knows it. */
  role(): ClusterRole;
}

const pieceSizeBytesMax = 524_288;
/** The free space below which a start deletes leftover files at once. Large memtables raise it. */
const postponingFreeBytesMin = 1_073_741_824;

/** Opens all parts. `opened` closes them in reverse order. */
export async function openParts(
  config: NodeConfig,
  opened: AsyncDisposableStack,
): Promise<NodeParts> {
  const { clock, dataDirectory } = config;
  const options = nodeOptions(config.options);
  const startedMs = clock.monotonicMs();
  const lock = await lockDataFolder(config);
  opened.defer(() => lock.release());
  checkGathered(config);
  const stopping: Promise<void>[] = [];
  opened.defer(() => Promise.all(stopping).then(() => {}));
  const trash = new Trash({
    ...config,
    directory: trashDirectory(dataDirectory),
    freeBytesMin: Math.max(
      postponingFreeBytesMin,
      4 * options.dataThreadCount * options.memoryBudgetBytes,
    ),
  });
  opened.defer(() => trash.stop());
  const held = await openSound({ ...config, trash }, { options, opened });
  trash.start();
  const { stores, groups, identity, channel, time, offsets, damage } = held;
  const holdsData = identity.role === "data" || identity.role === "learner";
  let isClosing = false;
  const { nodeId } = identity;
  const budget = options.peerPoolSizeBytes === Infinity ? undefined : new PeerBudget({
    poolSizeBytes: options.peerPoolSizeBytes,
    clock,
    isConnected: (peerId) => channel.isConnected(peerId),
  });
  opened.defer(() => budget?.stop());
  const calls = new GroupCalls({ nodeId, channel, clock, budget, isClosing: () => isClosing });
  const { oracle, archived } = stores;
  const { machine, metaGroup, host } = groups;
  archived.start({ machine, group: metaGroup, calls, clock });
  opened.defer(() => archived.stop());
  const formerShards = new FormerShards();
  const pause = new WritePause({ nodeId, clock, channel, closing: config.cluster?.closing });
  const { router, control, shards, placed, sampler, leases } = openShards(config, {
    ...held,
    formerShards,
    calls,
    holdsData,
    options,
    opened,
    stopping,
    // The gate depends on the shards, so it is created below, before any of them starts.
    leader: { run: (offer, options) => serving.run(offer, options) },
  });
  const role = (): ClusterRole => standby?.isActive === true ? standby.node.role : fencing.role;
  const archiving: ArchivingNode = {
    ...config,
    machine,
    metaGroup,
    identity,
    channel,
    calls,
    control,
    time,
    offsets,
    targets: holdsData ? config.archives ?? [] : [],
    gate: router.gate,
    replica: router.replica,
    shards: () => shards.serving,
    placed,
    leaders: () => router.leaders,
    ownsTimeline: () => role().ownsTimeline,
    segmentSizeBytesMax: options.resultSizeBytesMax / 6,
    guardUploads: (target, store) => fencing.guard(target, store),
    confirmUnfenced: (target) => fencing.confirmUnfenced(target),
    random: config.random.fork("archives"),
    writtenBytes: () => stores.log.changedBytes,
    consolidatedSizeBytesMax: options.resultSizeBytesMax / 4,
    openArchive: holdsData ? config.openArchive : undefined,
    historyLimits: {
      "--retention": options.retentionMs,
      "--etcd-history-max": options.historySizeBytesMax,
    },
  };
  const archives = new Archives(archiving);
  opened.defer(() => archives.stop());
  const fencing: Fencing = new Fencing({
    ...{ ...archiving, archives, holdsData, openArchive: config.openArchive },
    mark: held.mark,
    onFenced: (refusal) => router.watches.failAll(refusal),
  });
  opened.defer(() => void stopping.push(fencing.stop()));
  const serving: NodeServingGate = new NodeServingGate({
    clock,
    identity,
    holdsData,
    machine,
    control,
    router,
    shards,
    fencing,
    pause,
    role,
    standby: () => standby,
    hasOwnArchive: (config.archives ?? []).length > 0,
  });
  const storeOf = (url: string) => fencing.storeOf(url);
  const readiness = new PromotionReadiness({ ...archiving, archives, storeOf });
  opened.defer(() => readiness.stop());
  const cleanStop = new CleanStop({
    ...{ node: archiving, writes: pause, archives, handOverMs: options.handOverMs },
    shardGroups: () =>
      router.isPlaced
        ? router.placed.shards
        : identity.role === "router"
        ? []
        : shards.serving.map(({ group }) => group),
    isRemoved: () => control.removal !== undefined,
  });
  const pieceSizeBytes = Math.min(
    pieceSizeBytesMax,
    stores.log.payloadSizeBytesMax / 2,
    (options.raft.proposalSizeBytesMax ?? Infinity) / 2,
  );
  const resharder = new Resharder({
    ...config,
    electionTimeoutMs: options.raft.electionTimeoutMs,
    identity,
    machine,
    control,
    shards,
    oracle,
    gate: router.gate,
    pieceSizeBytes,
  });
  opened.defer(() => {
    stopping.push(resharder.stop());
    isClosing = true;
  });
  oracle.start({
    group: metaGroup,
    calls,
    windowEnd: () => machine.state.windowEnd,
    commitWindow: (end, committing) => proposeMeta(groups, { kind: "window", end }, committing),
  });
  router.start(shards.serving);
  const serveThreads = () => {
    if (holdsData && machine.state.members.some(isThread)) router.placed.beginToTell();
  };
  machine.observe(serveThreads);
  serveThreads();
  // Before the control: a recovered cluster keeps the shards that serve.
  if (identity.role !== "router") shards.start();
  control.start();
  for (const { group, replica } of identity.role === "router" ? [] : shards.all) {
    control.add(group, holdsData ? replica : undefined);
  }
  const replayed = new StandbyShards({ router, machine, control, shards, clock });
  const standby = !holdsData ? undefined : new Standby({
    ...config,
    machine,
    control,
    channel,
    metaGroup,
    identity,
    get shards() {
      return replayed.all;
    },
    get data() {
      return replayed.data;
    },
    firstGroup: () => replayed.firstGroup,
    isRejoining: () => replayed.isRejoining,
    get map() {
      return control.shardMap;
    },
    get oracle() {
      return shards.serving.at(0)?.replica.isShared === false ? undefined : oracle;
    },
    replica: router.replica,
    random: archiving.random,
    calls,
    directory: `${dataDirectory}/standby`,
    importSizeBytes: pieceSizeBytes,
    open: config.openArchive,
    follow: config.follow,
    archives,
    readiness,
    succession: fencing.succession,
  });
  opened.defer(() => {
    if (standby !== undefined) stopping.push(standby.stop());
  });
  if (machineIn(identity) === undefined) {
    const peers = { ...config, channel, addresses: configuredAddresses(config.cluster) };
    const stop = watchConfiguredPeers(peers, { identity, members: () => machine.state.members });
    opened.defer(() => void stopping.push(stop()));
    warnOfIgnoredSettings(config, { identity, machine, standby });
  }
  standby?.start();
  shards.observe(() => standby?.shardsChanged());
  const recordsFor = missingFeatureRecords;
  opened.defer(raiseClusterVersion({ ...config, machine, control, channel, identity, recordsFor }));
  fencing.start();
  if (holdsData && machineIn(identity) === undefined) readiness.start();
  archives.start();
  if (holdsData) resharder.start();
  time.observe((view) => control.noteClock(view));
  if (damage !== undefined) control.noteDamage(damage);
  const { log, memory, blockCache, raftCache, history } = stores;
  return {
    ...{ log, memory, blockCache, raftCache, oracle, host, machine, metaGroup, identity, channel },
    ...{ clock, time, offsets, startedMs, holdsData, router, control, archives, standby, sampler },
    mark: held.mark,
    get shards() {
      return shards.serving;
    },
    get trees() {
      return shards.all.map(({ engine }) => engine);
    },
    role,
    shardSet: shards,
    trash,
    history,
    calls,
    cleanStop,
    fencing,
    readiness,
    serving,
    leases,
    stopping,
    formerShards,
    damagedSetCount: damagedSetCount(config),
    guard: config.guard,
  };
}

/** Logs the settings that apply to a new node or cluster only, and contradict the stored state. */
function warnOfIgnoredSettings(
  { logger, cluster, replicaCount, follow, isExplicit }: NodeConfig,
  { identity, machine: { state }, standby }: Pick<NodeParts, "identity" | "machine" | "standby">,
): void {
  const followed = replayOf(state);
  // The original flags are expected to stay through any number of switchovers.
  const hasChangedRole = lastSwitchoverId(state) > 0;
  const settings = [
    ["role", cluster?.introduction().role, (memberOfId(state, identity.nodeId) ?? identity).role],
    ["replicas", replicaCount, state.shards?.replicaCount ?? state.replicaCount],
    // A standby may take another URL: see `archive_move.ts`.
    ["follow", follow?.url, !hasChangedRole && standby?.isActive === false ? "none" : undefined],
    // A longer delay takes effect: see `startup_delay.ts`.
    ["delay", follow && Math.min(follow.delayMs, followed?.delayMs ?? 0), followed?.delayMs],
  ] as const;
  for (const [setting, given, stored] of settings) {
    if (given === undefined || stored === undefined || given === stored) continue;
    if (isExplicit?.(setting) !== true) continue;
    const reason = "it applies at the first start only, and the stored value differs";
    logger.log("warn", "setting_ignored", { setting, stored, reason });
  }
}
