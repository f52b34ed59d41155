/**
 * Takes the place of the archiver for one archive, and works for it until another node does.
 *
 * All nodes with data that know the archive may take it. Who has it stands in the state of the meta group, with an
 * epoch. The others ask that node every second. Once it does not answer, stops or drains, one of them claims the
 * place: first who leads few shards. Two archivers at once do no harm: both put true pieces.
 *
 * Every process claims anew, also the node that had the place before. A claim after a start of all nodes is **cold**:
 * the disks may be older than the archive, or copies. Who has seen the archive move since its own start knows
 * that this is not so.
 *
 * @module
 */
import {
  ConsensusError,
  type NodeId,
  PeerCallError,
  peerSupports,
} from "../../../consensus/mod.ts";
import type { Random } from "../../../storage/env/mod.ts";
import {
  folderLayouts,
  listIfReadable,
  type ObjectStore,
  openScratch,
  removeFolder,
} from "../../../storage/mod.ts";
import {
  archiveOf,
  type ArchiveState,
  type DurableClusterState,
  type EventText,
  type FeatureSources,
  type HostedFolder,
  jsonKind,
  knownOlderMember,
  type MetaGroup,
  type MetaProposer,
  type NodeIdentity,
  pause,
  type PeerCalls,
  retryScopeOf,
  ShardError,
  sourceTimeline,
  unlessAborted,
  type VersionGate,
} from "../../../sharding/backup/mod.ts";
import type { ArchiveJobKind, JobProgress, JobStatistics } from "./archive_admin.ts";
import type { ArchiveContext, ArchiveTarget } from "./archive_context.ts";
import { ConfigurationLog } from "./configuration_log.ts";
import { abortableStore } from "../abortable_store.ts";
import { withMountCheck } from "./mount_check.ts";
import { ArchiverReplacedError, LogShipping, newTimelineName } from "./log_shipping.ts";
import type { BackupSchedule } from "./schedule.ts";
import type { WrittenBytes } from "./written_bytes.ts";
import { crc32 } from "node:zlib";

/** The other jobs on an archive, while this node is its archiver. */
export interface JobRunner {
  readonly statistics: JobStatistics;
  /** Begins to follow the schedule. */
  start(): void;
  run(kind: ArchiveJobKind, onProgress?: (progress: JobProgress) => void): Promise<object>;
  /** Resolves once nothing runs. The signal of the work was aborted before. */
  stop(): Promise<void>;
}

/** The node as the archivers use it. */
export interface ArchivingNode extends HostedFolder {
  /** Lowers the size of a piece of the log, on a node with little memory. */
  readonly segmentSizeBytesMax?: number;
  readonly identity: NodeIdentity;
  readonly random: Random;
  readonly machine: DurableClusterState;
  readonly metaGroup: MetaGroup;
  readonly channel: FeatureSources["channel"];
  readonly calls: PeerCalls;
  readonly control: MetaProposer;
  readonly gate: VersionGate;
  readonly replica: ArchiveContext["replica"];
  readonly shards: ArchiveContext["shards"];
  readonly placed?: ArchiveContext["placed"];
  readonly offsets?: ArchiveContext["offsets"];
  /** Returns false while the cluster has no log of its own to ship: see `cluster_role.ts`. */
  ownsTimeline?(): boolean;
  /** Returns a store that refuses uploads once the timeline has a successor. */
  guardUploads?(target: string, store: ObjectStore): ObjectStore;
  /** Returns who runs the other jobs. Without it the log alone is archived. */
  jobsOf?(work: ArchiveContext, schedule: BackupSchedule): JobRunner;
}

/** Facts about the start of the node, which all its archivers share. */
export interface ArchiverConfig {
  readonly node: ArchivingNode;
  readonly target: ArchiveTarget;
  readonly written: WrittenBytes;
  /** The time of the start. What has changed later was changed while this node was there. */
  readonly startedMicros: number;
  readonly lastWindow: number;
}

/**
 * How soon a node can archive: it is the archiver, could continue the timeline at once, or would first have to check
 * for clones. On the wire.
 */
export type ArchiverReadiness = "working" | "warm" | "cold";

/** The work of this node since it has claimed the place. */
interface Shift {
  readonly epoch: number;
  readonly end: AbortController;
  readonly shipping: LogShipping;
  jobs: JobRunner | undefined;
}

/** Asks a node if it works for an archive. */
const archivingKind = jsonKind<string, boolean>("archiving", { isForMembers: true });

const lookMs = 1_000;
const goneMs = 2_000;
/** Those who may have to watch the archive first leave the place to others. */
const coldWaitMs = 5_000;
const busyWaitMs = 2_000;
/** The same three waits if the archiver is known to have stopped. They count towards the RPO. */
const stoppedWaitsMs = { gone: 250, busy: 500, cold: 500 } as const;
/** Interval of checks while there is no archiver. */
const vacantLookMs = 125;
/** A node that has just claimed the archive gets this long to start. */
const startMsMax = 2_000;
/** Time for which a stopping node's request overrides the waits before a claim. */
const hurriedMs = 2_000;
const proposalMsMax = 5_000;
const reachMsMax = 10_000;
/** A node that stops tells its last position if that takes no longer. */
const endMsMax = 250;

/**
 * Removes what was kept for archives that this node does not know any more: a full backup that was broken off may
 * hold tables that their trees have dropped.
 */
export async function removeUnusedArchiveFolders(
  node: Pick<ArchivingNode, "disk" | "clock" | "dataDirectory">,
  targets: readonly string[],
): Promise<void> {
  const { disk, clock } = node;
  const directory = archivesDirectory(node);
  const known = targets.map(folderNameOf);
  for (const { name, isDirectory } of listIfReadable(disk, directory) ?? []) {
    if (!isDirectory || !/^[0-9a-f]{8}$/.test(name) || known.includes(name)) continue;
    await removeFolder({
      disk,
      clock,
      directory: `${directory}/${name}`,
      layout: folderLayouts.archive,
    });
  }
}

function archivesDirectory({ dataDirectory }: Pick<ArchivingNode, "dataDirectory">): string {
  return `${dataDirectory}/archives`;
}

function folderNameOf(target: string): string {
  return crc32(target).toString(16).padStart(8, "0");
}

/** Answers other nodes if this one works for an archive. */
export function serveArchiving(
  { calls, metaGroup }: Pick<ArchivingNode, "calls" | "metaGroup">,
  isWorking: (target: string) => boolean,
): void {
  calls.handle(archivingKind, metaGroup, (target) => Promise.resolve(isWorking(target)));
}

/** Tells whether a node works for an archive, as far as it answers. */
export async function isArchiving(
  { calls, metaGroup, clock }: Pick<ArchivingNode, "calls" | "metaGroup" | "clock">,
  nodeId: NodeId,
  target: string,
): Promise<boolean> {
  try {
    const call = { kind: archivingKind, group: metaGroup, question: target };
    return await calls.atNode(nodeId, call, { deadlineMs: clock.monotonicMs() + lookMs });
  } catch (error) {
    if (error instanceof ConsensusError || error instanceof PeerCallError) return false;
    throw error;
  }
}

/** Works for one archive, whenever the place is free. */
export class Archiver {
  readonly #config: ArchiverConfig;
  readonly #directory: string;
  #shift: Shift | undefined;
  #freeSinceMs = Infinity;
  /** The last epoch that this node has seen, and when it began. */
  #seen: { readonly epoch: number; readonly atMs: number } | undefined;
  #isTidy = false;
  /** The member for whose upgrade the archive waits. */
  #olderName: string | undefined;
  readonly #stopping = new AbortController();
  #running: Promise<void> | undefined;
  /** Ends the pause between two attempts to claim. */
  #resting = new AbortController();
  #hurriedUntilMs = -Infinity;
  /** The revocations that this node writes in place of an older archiver. */
  readonly #revocations = new ConfigurationLog();
  #revoking: Promise<void> | undefined;

  constructor(config: ArchiverConfig) {
    const { node, target: { target } } = config;
    this.#config = config;
    this.#directory = `${archivesDirectory(node)}/${folderNameOf(target)}`;
  }

  /** The shipping and the jobs of this node; undefined while another one has the place. */
  get work():
    | { readonly shipping: LogShipping; readonly jobs: JobRunner | undefined }
    | undefined {
    return this.#shift;
  }

  /** False on a node that drains, or gets nowhere: it goes on until another one has the place. */
  get isWorking(): boolean {
    const { node: { machine, identity } } = this.#config;
    const own = machine.state.members.find(({ nodeId }) => nodeId === identity.nodeId);
    return this.#shift?.shipping.isStuck === false && own?.isDraining === false;
  }

  /** Undefined if this node cannot become the archiver. */
  get readiness(): ArchiverReadiness | undefined {
    const { node: { machine: { state }, identity }, target: { target } } = this.#config;
    if (this.#stopping.signal.aborted) return undefined;
    if (this.#shift !== undefined) return "working";
    const own = state.members.find(({ nodeId }) => nodeId === identity.nodeId);
    if (own?.machine !== undefined && state.shards?.replicaCount === undefined) return undefined;
    return this.#isWarm(archiveOf(state.archives, target)) ? "warm" : "cold";
  }

  get #scratchDirectory(): string {
    return `${this.#directory}/scratch`;
  }

  start(): void {
    this.#running = this.#run();
  }

  /** Claims the archive at once if nobody works for it. */
  hurry(): void {
    this.#hurriedUntilMs = this.#config.node.clock.monotonicMs() + hurriedMs;
    this.#resting.abort();
  }

  /** Stops. Resolves within moments, whatever the store does. */
  async stop(): Promise<void> {
    this.#stopping.abort(stopped());
    this.#resting.abort();
    this.#shift?.end.abort(this.#stopping.signal.reason);
    await this.#running;
    await this.#revoking;
  }

  /** Looks at the state of the meta group, which has changed. */
  look(): void {
    const { node, target: { target } } = this.#config;
    const shift = this.#shift;
    const epoch = archiveOf(node.machine.state.archives, target)?.epoch ?? 0;
    // The own claim may not be applied here yet.
    const isLost = shift !== undefined && epoch > shift.epoch;
    if (isLost || node.ownsTimeline?.() === false) shift?.end.abort(placeLost());
    else if (epoch === shift?.epoch) shift.shipping.observe(node.machine.state);
    else if (this.#isReserved(archiveOf(node.machine.state.archives, target))) {
      this.#resting.abort();
    }
  }

  /** Tells whether a promotion has begun the timeline for this node to claim. The former primary waits for it. */
  #isReserved(known: ArchiveState | undefined): boolean {
    return known?.epoch === 0 && known.archiverId === this.#config.node.identity.nodeId;
  }

  /** Never rejects. */
  async #run(): Promise<void> {
    const { node, target: { target } } = this.#config;
    const { logger, clock } = node;
    const { signal } = this.#stopping;
    while (!signal.aborted) {
      try {
        let state = await unlessAborted(signal, () => this.#claim());
        // An archive that was there before may have more than this cluster, however new its past is.
        let isNew = state?.epoch === 1;
        while (state !== undefined) {
          logger.log("info", "archive_claimed", { target, past: state.past, epoch: state.epoch });
          state = await this.#work(state, isNew);
          isNew = true;
        }
      } catch (error) {
        const isMoved = error instanceof ArchiverReplacedError;
        const level = isMoved || signal.aborted ? "info" : "warn";
        logger.log(level, "archiver_ended", { target, reason: String(error) });
      }
      if (signal.aborted) return;
      const isVacant = node.ownsTimeline?.() !== false &&
        (this.#freeSinceMs < Infinity || node.machine.state.clusterId === "");
      const isHurried = clock.monotonicMs() < this.#hurriedUntilMs;
      this.#resting = new AbortController();
      const resting = { clock, signal: this.#resting.signal };
      await pause(isVacant || isHurried ? vacantLookMs : lookMs, resting);
    }
  }

  /** Claims the place if it is free. Only an accepted claim counts: the state may tell of an earlier life. */
  async #claim(): Promise<ArchiveState | undefined> {
    const { node, target: { target } } = this.#config;
    const { machine: { state: { archives, clusterId } }, identity, random } = node;
    // Until the first leader has written the state, it may be that of another cluster.
    if (clusterId !== identity.clusterId || node.ownsTimeline?.() === false) return undefined;
    const known = archiveOf(archives, target);
    const isWarm = this.#isWarm(known);
    if (!await this.#isFree(known, isWarm)) return undefined;
    const place = { archiverId: identity.nodeId, epoch: (known?.epoch ?? 0) + 1 };
    if (known !== undefined) {
      return await this.#change(known, { ...place, isCompared: isWarm });
    }
    const at = await this.#present();
    const past = newTimelineName(node.replica.versionNow, random);
    // A promoted cluster may get its archive later. Its standbys then continue from the first full backup.
    const parent = node.machine.state.standby?.parent;
    const began = { at, reason: "new", ...parent && { parent } } as const;
    return await this.#change(undefined, { ...place, past, began, position: at, isCompared: true });
  }

  #isWarm(known: ArchiveState | undefined): boolean {
    return known === undefined || (known.isCompared && known.atMicros > this.#config.startedMicros);
  }

  /** Tells whether nobody works for the archive, and has not for so long that this node may. */
  async #isFree(known: ArchiveState | undefined, isWarm: boolean): Promise<boolean> {
    const { node, target: { target } } = this.#config;
    const { machine: { state }, identity: { nodeId }, clock, logger } = node;
    const own = state.members.find((member) => member.nodeId === nodeId);
    // A joining node starts from a snapshot that may predate its own membership.
    if (own === undefined) return false;
    if (state.members.length === 1 || this.#isReserved(known)) return true;
    // Until shards are placed, the first threads have all of them at hand.
    if (own.machine !== undefined && state.shards?.replicaCount === undefined) return false;
    const askedMs = clock.monotonicMs();
    const epoch = known?.epoch ?? 0;
    if (this.#seen?.epoch !== epoch) {
      // A claim from before this node's start is only being replayed.
      const isRecent = (known?.atMicros ?? 0) > this.#config.startedMicros;
      this.#seen = { epoch, atMs: isRecent ? askedMs : -Infinity };
    }
    const isTaken = known !== undefined && known.archiverId !== nodeId &&
      await isArchiving(node, known.archiverId, target);
    if (isTaken) {
      this.#freeSinceMs = Infinity;
      if (!peerSupports(node.channel, known.archiverId, "configurationImport")) {
        this.#writeRevocations(known);
      }
      await this.#tidy();
      return false;
    }
    const nowMs = clock.monotonicMs();
    this.#freeSinceMs = Math.min(this.#freeSinceMs, nowMs);
    // Without a leader, the archiver may only be unreachable from here.
    if (known !== undefined && node.metaGroup.leaderId === undefined) {
      this.#freeSinceMs = nowMs;
      return false;
    }
    const shards = node.shards();
    const ledPart = shards.filter(({ group }) => group.isLeader).length / (shards.length || 1);
    // An archiver that responds slowly keeps its role longer: a change would abort its backup.
    const hasStopped = known !== undefined && nowMs - askedMs < lookMs / 2 &&
      nowMs - this.#seen.atMs >= startMsMax;
    const { gone, busy, cold } = hasStopped
      ? stoppedWaitsMs
      : { gone: goneMs, busy: busyWaitMs, cold: coldWaitMs };
    const waitMs = gone + busy * ledPart + (isWarm ? 0 : cold);
    if (nowMs - this.#freeSinceMs < waitMs && nowMs >= this.#hurriedUntilMs) return false;
    this.#freeSinceMs = Infinity;
    // An older program would stop at the first archive.
    const older = state.archives.length > 0 ? undefined : knownOlderMember(node, "archives");
    if (older !== this.#olderName && older !== undefined) {
      const reason = `${older} runs a version that does not support archives: upgrade it first`;
      logger.log("warn", "archive_waits", { target, reason });
    }
    this.#olderName = older;
    return older === undefined;
  }

  /** Lets go what a broken-off backup or drill of this node has left: another node makes the next one. */
  async #tidy(): Promise<void> {
    if (this.#isTidy) return;
    const { node: { disk, clock } } = this.#config;
    await removeFolder({
      disk,
      clock,
      directory: `${this.#directory}/backup`,
      layout: folderLayouts.keptTables,
    });
    await removeFolder({ disk, clock, directory: this.#scratchDirectory });
    this.#isTidy = true;
  }

  /** An older archiver writes no revocations, so the tokens of an earlier snapshot would stay valid in the archive. */
  #writeRevocations({ knownPast }: ArchiveState): void {
    const { node, target: { target, store } } = this.#config;
    const { signal } = this.#stopping;
    if (knownPast === undefined || this.#revoking !== undefined) return;
    this.#revocations.observe(node.machine.state, 0);
    this.#revocations.release(Infinity);
    const found = abortableStore(
      withMountCheck(store, { target, knownPast: () => knownPast }),
      signal,
    );
    this.#revoking = this.#revocations.writeRevocations(found).catch((error) => {
      // The next check retries.
      if (!signal.aborted) {
        node.logger.log("warn", "archive_waits", { target, reason: String(error) });
      }
    }).finally(() => this.#revoking = undefined);
  }

  /** Works until the place is lost. @returns The state of the next past, if one has begun. */
  async #work(state: ArchiveState, isNew: boolean): Promise<ArchiveState | undefined> {
    const { node, target: archive, written, lastWindow } = this.#config;
    const { disk, dataDirectory, clock } = node;
    // A drill that was broken off may have left large files.
    await removeFolder({ disk, clock, directory: this.#scratchDirectory });
    // It may have been stopped since the claim was accepted.
    this.#stopping.signal.throwIfAborted();
    this.#isTidy = false;
    const end = new AbortController();
    const given = this.#means(state, end.signal);
    const shipping = new LogShipping({
      archive,
      work: given,
      segmentSizeBytesMax: node.segmentSizeBytesMax,
      retryScope: () => retryScopeOf(node),
      state,
      isNew,
      lastWindow,
      written,
      freeBytes: () => disk.freeSpaceBytes(dataDirectory) ?? Infinity,
      change: (known, set, event) =>
        unlessAborted(end.signal, () => this.#change(known, set, event)),
      compared: () => {
        if (shift.jobs !== undefined) return;
        shift.jobs = node.jobsOf?.(work, archive.schedule);
        shift.jobs?.start();
      },
    });
    const work: ArchiveContext = {
      ...given,
      get shippedBytes() {
        return shipping.shippedBytes;
      },
      state: () => shipping.state,
      archived: (version) => shipping.archived(version),
      isProtected: () => shipping.isProtected(),
    };
    const shift: Shift = { epoch: state.epoch, end, shipping, jobs: undefined };
    this.#shift = shift;
    this.look();
    try {
      return await shipping.run();
    } finally {
      end.abort(placeLost());
      await shift.jobs?.stop();
      this.#shift = undefined;
      const { committed, state: { position } } = shipping;
      if (this.#stopping.signal.aborted && position > committed.position) {
        await this.#change(committed, { position });
      }
    }
  }

  #means(state: ArchiveState, signal: AbortSignal): Omit<
    ArchiveContext,
    "state" | "archived" | "isProtected" | "shippedBytes"
  > {
    const { node, target: { target, store } } = this.#config;
    const { identity: { clusterId, partition }, clock, random, logger, disk } = node;
    const directory = this.#directory;
    const knownPast = () => archiveOf(node.machine.state.archives, target)?.knownPast;
    const found = withMountCheck(store, { target, knownPast });
    return {
      target,
      store: abortableStore(node.guardUploads?.(target, found) ?? found, signal),
      source: sourceTimeline(node.machine.state),
      folder: `${state.past}/`,
      directory,
      scratch: openScratch({ disk, directory: this.#scratchDirectory }),
      clock,
      random,
      logger,
      replica: node.replica,
      shards: node.shards,
      placed: node.placed,
      offsets: node.offsets,
      cluster: { clusterId, partition },
      signal,
      currentVersion: () => unlessAborted(signal, () => this.#present()),
      awaitClosed: (version) =>
        unlessAborted(signal, () => {
          return node.gate.reach(version, { deadlineMs: clock.monotonicMs() + reachMsMax });
        }),
      reportEvent: (event) => this.#tell(event),
    };
  }

  async #present(): Promise<number> {
    const { clock, gate } = this.#config.node;
    const options = { deadlineMs: clock.monotonicMs() + reachMsMax };
    const version = await gate.version(options);
    if (version > 0) return version;
    // Nothing was ever written. A past begins at a time all the same.
    await gate.reach(1, options);
    return await gate.version(options);
  }

  /** Commits a change of the state that this node knows. */
  async #change(
    known: ArchiveState | undefined,
    set: Partial<ArchiveState>,
    event?: EventText,
  ): Promise<ArchiveState> {
    const { node: { control, clock }, target: { target } } = this.#config;
    const { epoch = 0, past = "" } = known ?? {};
    const { aborted } = this.#stopping.signal;
    const deadlineMs = clock.monotonicMs() + (aborted ? endMsMax : proposalMsMax);
    const command = { kind: "archive", change: { target, epoch, past, set }, event } as const;
    const outcome = await control.propose(command, { deadlineMs });
    if (!outcome.isDone) throw new ArchiverReplacedError(outcome.reason);
    // The first change sets every field.
    return { ...known, ...set, target } as ArchiveState;
  }

  #tell(event: EventText): void {
    const { node: { control, clock, logger, identity } } = this.#config;
    const deadlineMs = clock.monotonicMs() + proposalMsMax;
    const told = { ...event, node: identity.nodeName };
    control.propose({ kind: "event", event: told }, { deadlineMs }).catch((error) => {
      logger.log("info", "cluster_note_lost", { reason: String(error) });
    });
  }
}

function placeLost(): ArchiverReplacedError {
  return new ArchiverReplacedError("Another node is the archiver now");
}

function stopped(): ShardError {
  return new ShardError("stopped", "Cannot continue the archive: the node is shutting down");
}
