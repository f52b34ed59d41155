/**
 * One node's work for one archive: it stands for election, and while it holds the claim, it ships the log and runs
 * the backup jobs.
 *
 * @module
 */
import { crc32 } from "node:zlib";
import { errorText } from "../../../storage/env/mod.ts";
import {
  ArchiveError,
  folderLayouts,
  listIfReadable,
  type ObjectStore,
  openScratch,
  removeFolder,
  withCopies,
} from "../../../storage/mod.ts";
import {
  archiveOf,
  type ArchiveState,
  type EventText,
  legacyRetryMicros,
  memberOfId,
  pause,
  retryScopeOf,
  ShardError,
  sourceTimeline,
  unlessAborted,
} from "../../../sharding/backup/mod.ts";
import { lastGapEventMicros } from "../../legacy/backup/archiving.ts";
import { abortableStore } from "../abortable_store.ts";
import { ArchivePolicy } from "./archive_policy.ts";
import { ArchiveClaim, changeArchive, proposalMsMax } from "./archive_claim.ts";
import type { ArchiveContext, ArchivingNode, TimelineContext } from "./archive_context.ts";
import { ArchiveJobs } from "./archive_jobs.ts";
import {
  appliedClaim,
  ArchiverElection,
  closeMsMax,
  currentVersion,
  type ElectionConfig,
} from "./archiver_election.ts";
import { LogShipping, type ShippingConfig } from "./log_shipping.ts";
import { withMountCheck } from "./mount_check.ts";
import { withRecentUploads } from "./recent_uploads.ts";

/** Dependencies of an {@linkcode Archiver}. */
export type ArchiverConfig =
  & ElectionConfig
  & Pick<ShippingConfig, "written" | "startupVersionMax">
  & {
    /** Called when the verdict on the recovery window may have changed. */
    onVerdict?(): void;
  };

/**
 * How soon a node can archive: it is the archiver, could continue the timeline at once, or would first have to check
 * for clones. On the wire.
 */
export type ArchiverReadiness = "working" | "warm" | "cold";

/** The parts that run while this node holds the claim on a timeline. */
export interface ArchiverWork {
  readonly claim: ArchiveClaim;
  readonly policy: ArchivePolicy;
  readonly shipping: LogShipping;
  /** Until it is started as `jobs`, it only lists the archive on request. */
  readonly surveys: ArchiveJobs;
  /** Undefined until the timeline is known to be this cluster's. */
  jobs: ArchiveJobs | undefined;
}

/** The time that a stopping node spends on committing its last position. */
const lastCommitMsMax = 250;

/** Competes for one archive and writes to it, from `start` until `stop`. */
export class Archiver {
  readonly #config: ArchiverConfig;
  readonly #election: ArchiverElection;
  readonly #directory: string;
  readonly #stopping = new AbortController();
  /** Aborted to skip the pause between two rounds of the election. */
  #wakeUp = new AbortController();
  #running: Promise<void> | undefined;
  #work: ArchiverWork | undefined;
  #mayHaveLeftovers = true;

  constructor(config: ArchiverConfig) {
    this.#config = config;
    this.#election = new ArchiverElection(config);
    this.#directory = `${config.node.dataDirectory}/archives/${
      folderNameOf(config.archive.target)
    }`;
  }

  /** Undefined while another node is the archiver. */
  get work(): Readonly<ArchiverWork> | undefined {
    return this.#work;
  }

  /** True if this node archives normally. If it drains or is stuck, it continues only until another takes over. */
  get isWorking(): boolean {
    const { machine, identity } = this.#config.node;
    return this.#work?.shipping.isStuck === false &&
      memberOfId(machine.state, identity.nodeId)?.isDraining === false;
  }

  /** Undefined if this node cannot become the archiver. */
  get readiness(): ArchiverReadiness | undefined {
    if (this.#stopping.signal.aborted) return undefined;
    if (this.#work !== undefined) return "working";
    if (this.#election.isSpareThread) return undefined;
    return this.#election.isWarm(this.#state) ? "warm" : "cold";
  }

  /** @param cleanup A removal of local directories, which may include this archive's. */
  start(cleanup: Promise<unknown>): void {
    this.#running = cleanup.then(() => this.#run());
  }

  /** Claims the archive at once if it is vacant. */
  hurry(): void {
    this.#election.hurry();
    this.#wakeUp.abort();
  }

  /** Resolves promptly, even if the store hangs. */
  async stop(): Promise<void> {
    const reason = new ShardError(
      "stopped",
      "Cannot continue the archive: the node is shutting down",
    );
    this.#stopping.abort(reason);
    this.#wakeUp.abort();
    this.#work?.claim.end(reason);
    await this.#running;
  }

  /** Reacts to a change of the meta group's state. */
  onStateChange(): void {
    const work = this.#work;
    if (work === undefined) {
      // Claim at once after a promotion, because the former primary is waiting for the new timeline.
      if (this.#election.isReserved(this.#state)) this.#wakeUp.abort();
    } else if (this.#state?.epoch === work.claim.state.epoch && this.#config.node.ownsTimeline()) {
      work.shipping.observeConfiguration();
    } else {
      work.claim.end();
    }
  }

  /** The archive's state, as far as this node has applied it. */
  get #state(): ArchiveState | undefined {
    return archiveOf(this.#config.node.machine.state.archives, this.#config.archive.target);
  }

  /** Runs election rounds until the node stops, and archives after each one that it wins. Never rejects. */
  async #run(): Promise<void> {
    const { node: { logger, clock }, archive: { target } } = this.#config;
    const { signal } = this.#stopping;
    while (!signal.aborted) {
      this.#wakeUp = new AbortController();
      try {
        const result = await unlessAborted(signal, () => this.#election.runRound());
        if (result === "taken") await this.#standBy();
        else if (result !== "waiting") await this.#serve(result.epoch);
      } catch (error) {
        const isReplaced = error instanceof ShardError && error.code === "not_archiver";
        const level = isReplaced || signal.aborted ? "info" : "warn";
        logger.log(level, "archiver_ended", { target, reason: String(error) });
      }
      await pause(this.#election.pauseMs, { clock, signal: this.#wakeUp.signal });
    }
  }

  /** Archives one timeline after another, and rejects when the claim ends. */
  async #serve(epoch: number): Promise<void> {
    const { node, archive: { target } } = this.#config;
    let state = await unlessAborted(
      this.#stopping.signal,
      () => appliedClaim(node, { target, epoch }),
    );
    // Any earlier archiver may have uploaded segments, even if the position has never advanced.
    for (let isNew = epoch === 1; state !== undefined; isNew = true) {
      node.logger.log("info", "archive_claimed", { target, past: state.past, epoch });
      state = await this.#archiveTimeline(state, isNew);
    }
  }

  /** Archives until a new timeline begins, and returns the state of that one. */
  async #archiveTimeline(state: ArchiveState, isNew: boolean): Promise<ArchiveState> {
    const { node, archive } = this.#config;
    const { disk, clock } = node;
    // An interrupted drill may have left large files.
    await removeFolder({ disk, clock, directory: `${this.#directory}/scratch` });
    this.#stopping.signal.throwIfAborted();
    this.#mayHaveLeftovers = true;
    const claim = new ArchiveClaim(node, state);
    const policy = new ArchivePolicy(node, archive, claim);
    const context = this.#contextOf(claim);
    const shipping: LogShipping = new LogShipping({
      ...this.#config,
      archive: {
        get everyMs() {
          return node.settings.options.archiveEveryMs ?? archive.everyMs;
        },
        get backlogBytesMax() {
          return node.settings.backlogLimit("archiveBacklog", archive.backlogBytesMax);
        },
      },
      context,
      claim,
      policy,
      isNew,
      machine: node.machine,
      replacedIds: node.replacedIds,
      confirmUnfenced: () =>
        unlessAborted(claim.signal, () => node.confirmUnfenced(archive.target)),
      onVerified: () => {
        work.jobs = work.surveys;
        work.jobs.start();
      },
    });
    const jobContext = withLogProgress(context, { shipping, claim }, this.#config.onVerdict);
    const surveys = new ArchiveJobs(jobContext, policy, node.consolidatedSizeBytesMax);
    const work: ArchiverWork = { claim, policy, shipping, surveys, jobs: undefined };
    this.#work = work;
    this.onStateChange();
    this.#config.onVerdict?.();
    const unobserve = node.settings.onChange(["archiveEveryMs"], () => shipping.wake());
    try {
      await shipping.run();
      return claim.state;
    } finally {
      unobserve();
      claim.end();
      await surveys.stop();
      this.#work = undefined;
      const { position } = shipping.state;
      if (this.#stopping.signal.aborted && position > claim.state.position) {
        await changeArchive(node, claim.state, { set: { position }, limitMs: lastCommitMsMax });
      }
    }
  }

  #contextOf({ state, signal }: ArchiveClaim): TimelineContext {
    const { node, archive: { target } } = this.#config;
    const { identity: { clusterId, partition }, clock, disk, gate } = node;
    const store = abortableStore(node.guardUploads(target, this.#mountedStore()), signal);
    return {
      target,
      ...withRecentUploads(withCopies(store), clock),
      source: sourceTimeline(node.machine.state),
      folder: `${state.past}/`,
      directory: this.#directory,
      scratch: openScratch({ disk, directory: `${this.#directory}/scratch` }),
      random: node.random,
      logger: node.logger,
      replica: node.replica,
      shards: node.shards,
      placed: node.placed,
      offsets: node.offsets,
      clock,
      cluster: { clusterId, partition },
      signal,
      segmentSizeBytesMax: node.segmentSizeBytesMax,
      reopen: async () => abortableStore(this.#mountedStore(await this.#reopen()), signal),
      uploadedFrom: () =>
        Math.max(
          state.began.at,
          this.#state?.discardedThrough ?? 0,
          lastGapEventMicros(node.machine.state, target),
        ),
      lifecycleRule: () => this.#config.archive.store.lifecycleRule,
      retryScope: () => retryScopeOf(node),
      isByPosition: (version) => {
        const { finalizedProtocol = 0, legacyRecordsAtMicros = -Infinity } = node.machine.state;
        return finalizedProtocol >= 20 && version >= legacyRecordsAtMicros + legacyRetryMicros;
      },
      currentVersion: () => unlessAborted(signal, () => currentVersion(node)),
      awaitClosed: (version) => {
        const deadlineMs = clock.monotonicMs() + closeMsMax;
        return unlessAborted(signal, () => gate.reach(version, { deadlineMs }));
      },
      reportEvent: (event) => reportEvent(node, event),
    };
  }

  async #reopen(): Promise<ObjectStore> {
    const { node: { openArchive }, archive: { url, store } } = this.#config;
    try {
      return url === undefined || openArchive === undefined
        ? store
        : (await openArchive(url)).store;
    } catch (error) {
      // A key file may have been removed since the node started.
      throw new ArchiveError("invalid_archive", errorText(error), { cause: error });
    }
  }

  #mountedStore(store: ObjectStore = this.#config.archive.store): ObjectStore {
    const { target } = this.#config.archive;
    return withMountCheck(store, { target, knownPast: () => this.#state?.knownPast });
  }

  /** Runs while another node is the archiver. That node takes the next backup, so an interrupted one here is removed. */
  async #standBy(): Promise<void> {
    const { disk, clock } = this.#config.node;
    if (!this.#mayHaveLeftovers) return;
    const layout = folderLayouts.keptTables;
    await removeFolder({ disk, clock, directory: `${this.#directory}/backup`, layout });
    await removeFolder({ disk, clock, directory: `${this.#directory}/scratch` });
    this.#mayHaveLeftovers = false;
  }
}

/** Removes the local directories of all archives but `targets`. An interrupted backup there may pin obsolete tables. */
export async function removeUnusedArchiveFolders(
  { disk, clock, dataDirectory }: Pick<ArchivingNode, "disk" | "clock" | "dataDirectory">,
  targets: readonly string[],
): Promise<void> {
  const used = targets.map(folderNameOf);
  for (const { name, isDirectory } of listIfReadable(disk, `${dataDirectory}/archives`) ?? []) {
    if (!isDirectory || !/^[0-9a-f]{8}$/.test(name) || used.includes(name)) continue;
    const directory = `${dataDirectory}/archives/${name}`;
    await removeFolder({ disk, clock, directory, layout: folderLayouts.archive });
  }
}

function folderNameOf(target: string): string {
  return crc32(target).toString(16).padStart(8, "0");
}

function withLogProgress(
  context: TimelineContext,
  { shipping, claim }: Pick<ArchiverWork, "shipping" | "claim">,
  onSurvey?: () => void,
): ArchiveContext {
  return {
    ...context,
    coverage: shipping.coverage,
    get shippedBytes() {
      return shipping.statistics.shippedBytes;
    },
    state: () => shipping.state,
    shippingError() {
      const { phase, waiting } = shipping.statistics;
      return phase === "waiting" ? waiting : undefined;
    },
    commitWindow: (window) => claim.commit({ window }),
    onSurvey,
    renewConfiguration: () => shipping.renewConfiguration(),
    archived: (version) => shipping.archived(version),
  };
}

function reportEvent({ control, clock, logger, identity }: ArchivingNode, text: EventText): void {
  const event = { ...text, node: identity.nodeName };
  control.propose({ kind: "event", event }, { deadlineMs: clock.monotonicMs() + proposalMsMax })
    .catch((error) => logger.log("info", "cluster_note_lost", { reason: String(error) }));
}
