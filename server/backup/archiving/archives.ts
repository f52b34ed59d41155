/**
 * All archives of the cluster, as one node sees them. It runs an `Archiver` for each archive that it can write to,
 * and passes operators' requests to it.
 *
 * An archive pins old versions for as long as the meta group has its state. One that no node writes to any more must
 * therefore be forgotten: by an operator, or automatically once its backlog endangers the disk.
 *
 * @module
 */
import { type Deadline, ignore, PeriodicTask, withTimeLimit } from "../../../storage/env/mod.ts";
import { type ObjectStore, windowMicros } from "../../../storage/mod.ts";
import {
  type AdminOutcome,
  archiveOf,
  type ArchiveState,
  type ClusterSettings,
  memberOfId,
  pause,
  ShardError,
  sourceTimeline,
  type UncoveredDamage,
} from "../../../sharding/backup/mod.ts";
import { eventOf } from "../archive_event.ts";
import type { PolicyView } from "./archive_policy.ts";
import { backlogBytesDefault, type PolicyChange } from "../policy/backup_policy.ts";
import { storedHandover } from "../policy/inheritance.ts";
import type { ArchiveJobKind, ArchiveStatus, JobProgress } from "./archive_admin.ts";
import { proposalMsMax } from "./archive_claim.ts";
import {
  type ArchiveTarget,
  type ArchivingNode,
  isAnyDiskFull,
  newestAppliedVersion,
  type UploadAuthority,
} from "./archive_context.ts";
import { flushArchive, type FlushProgress, type FlushRequest } from "./archive_flush.ts";
import type { ArchiveNews } from "./archive_jobs.ts";
import { ArchiveTargets } from "./archive_targets.ts";
import {
  Archiver,
  type ArchiverConfig,
  type ArchiverReadiness,
  type ArchiverWork,
  removeUnusedArchiveFolders,
} from "./archiver.ts";
import { archivingKind, isArchiving } from "./archiver_election.ts";
import { ArchiverRedundancy } from "./archiver_redundancy.ts";
import { windowVerdict } from "./recovery_window.ts";
import { WrittenBytes } from "./written_bytes.ts";

const backlogCheckMs = 5_000;
const redundancyCheckMs = 5_000;
const jobPollMs = 2_000;
/** How long a job waits for the archiver, which must watch and compare the archive after a full restart. */
const comparedMsMax = 180_000;
const pollMs = 50;

/** The methods that routes, monitoring and role changes use. */
export type ArchiveAdmin = Omit<
  Archives,
  "start" | "stop" | "standings" | "flush" | "observeVerdicts"
>;

/** The methods that only the archiver can serve throw the `ShardError` `not_archiver` on other nodes. */
export class Archives {
  readonly #config: ArchivingNode;
  readonly #targets: ArchiveTargets;
  readonly #archivers = new Map<ArchiveTarget, Archiver>();
  readonly #backlogCheck: PeriodicTask;
  readonly #redundancy: ArchiverRedundancy;
  readonly #redundancyCheck: PeriodicTask;
  readonly #jobPoll: PeriodicTask;
  readonly #observers: (() => void)[] = [];
  readonly #stopping = new AbortController();
  /** What all archivers have in common. Undefined until `start`. */
  #shared: Omit<ArchiverConfig, "archive"> | undefined;
  /** The removal of archivers and directories that are no longer needed. */
  #cleanup: Promise<unknown> = Promise.resolve();

  constructor(config: ArchivingNode) {
    const { clock } = config;
    this.#config = config;
    this.#targets = new ArchiveTargets(config);
    this.#redundancy = new ArchiverRedundancy(config, this.#targets);
    this.#redundancyCheck = new PeriodicTask({
      clock,
      periodMs: redundancyCheckMs,
      run: async (): Promise<void> => {
        for (const [{ target }, { work }] of this.#archivers) {
          if (work !== undefined) await this.#redundancy.check(target);
        }
      },
    });
    this.#jobPoll = new PeriodicTask({
      clock,
      periodMs: jobPollMs,
      run: (): void | "idle" => {
        for (const { work } of this.#archivers.values()) {
          if (work?.policy.isLoaded) work.surveys.poll();
        }
        if (this.#archivers.values().every(({ work }) => work === undefined)) return "idle";
      },
    });
    this.#backlogCheck = new PeriodicTask({
      clock,
      periodMs: backlogCheckMs,
      run: () => this.#forgetAbandoned(),
      continuesAfterError: true,
    });
  }

  /** The node's shards must be open, because this notes their newest version. */
  start(authority: UploadAuthority): void {
    const { machine, calls, metaGroup } = this.#config;
    this.#shared = this.#sharedConfig(authority);
    calls.handle(archivingKind, metaGroup, (target) => Promise.resolve(this.#isWorking(target)));
    machine.observe(() => this.#updateArchivers());
    this.#updateArchivers();
    this.#cleanup = this.#removeUnusedFolders();
    this.#backlogCheck.start();
    this.#redundancyCheck.start();
  }

  /** Resolves promptly, even if a store hangs. */
  async stop(): Promise<void> {
    this.#stopping.abort();
    this.#backlogCheck.stop();
    this.#redundancyCheck.stop();
    this.#jobPoll.stop();
    await Promise.all([...this.#archivers.values()].map((archiver) => archiver.stop()));
    await Promise.all([this.#backlogCheck.running, this.#cleanup]);
  }

  /** The timeline from which the cluster was restored, or which it followed. */
  get source(): string | undefined {
    return sourceTimeline(this.#config.machine.state);
  }

  /** Returns the replicated state of all archives of the cluster. */
  states(): readonly ArchiveState[] {
    return this.#config.machine.state.archives;
  }

  /** Returns the archives that this node can write to. A promotion can add one, so callers must not keep the list. */
  targets(): readonly ArchiveTarget[] {
    return this.#targets.all;
  }

  /** Returns the store of one of `targets`. */
  store(target: string): ObjectStore | undefined {
    return this.#targets.get(target)?.store;
  }

  /** Returns undefined unless this node is the archiver. */
  status(target: string): ArchiveStatus | undefined {
    const work = this.#archiverOf(target)?.work;
    if (work === undefined) return undefined;
    const { jobs, shipping: { statistics, state } } = work;
    const jobStatistics = jobs?.statistics;
    const lastDrill = jobStatistics?.lastDrill ?? state.window?.lastDrill;
    const { spans, isCurrent, damaged } = work.surveys.windowFacts;
    const window = windowVerdict({
      spans,
      damaged,
      lastDrill,
      threats: this.threats(target),
      isCurrent: isCurrent && statistics.phase === "shipping",
      isProtected: statistics.isProtected,
    });
    return { ...jobStatistics, ...statistics, state, lastDrill, window };
  }

  /** Calls a function whenever the threats to a recovery window may have changed. */
  observeVerdicts(observer: () => void): void {
    this.#observers.push(observer);
  }

  /** Returns the known threats to the recovery window. Only the archiver knows any. */
  threats(target: string): readonly string[] {
    const work = this.#archiverOf(target)?.work;
    if (work === undefined) return [];
    // Until it has listed the archive, it reports what the previous archiver has committed.
    const threats = work.surveys.threats ?? work.claim.state.window?.threats ?? [];
    const { checkFailure } = work.claim.state;
    const failedCheck = checkFailure
      ? `the last check failed: ${checkFailure}; after the repair, run \`ankylo archive check\``
      : [];
    return [threats, failedCheck, this.#redundancy.threatTo(target) ?? []].flat();
  }

  /** Brings the verdict up to date. @throws {ArchiveError} */
  async reassess(target: string, news?: ArchiveNews): Promise<void> {
    await this.#redundancy.check(target);
    const work = this.#archiverOf(target)?.work;
    if (work?.policy.isLoaded) await work.surveys.resurvey(news);
  }

  /**
   * Brings the verdict up to date after a verification, and returns what cannot be restored. Undefined unless this node
   * is the archiver. @throws {ArchiveError} @throws {ShardError}
   *
   * @param found.untracked Unreadable data that is not tracked by object. It counts until the next verification.
   * @param found.isPartial Set if the verification has read only one timeline, and so cannot end an earlier threat.
   */
  async findLosses(
    target: string,
    { damaged, untracked, isPartial = false }: Pick<ArchiveNews, "damaged"> & {
      readonly untracked?: UncoveredDamage;
      readonly isPartial?: boolean;
    },
  ): Promise<readonly string[] | undefined> {
    const work = this.#archiverOf(target)?.work;
    if (!work?.policy.isLoaded) return undefined;
    const { claim, surveys, shipping } = work;
    const known = claim.state.damage;
    const isOutdated = isPartial
      ? (untracked?.version ?? -1) > (known?.version ?? -1)
      : Boolean(untracked ?? known);
    if (isOutdated) await claim.commit({ damage: untracked ?? null });
    const losses = await surveys.findLosses({ damaged, mayBeRepaired: true });
    const { phase, isProtected } = shipping.statistics;
    const { spans, threats } = windowVerdict({
      ...surveys.windowFacts,
      threats: losses,
      lastDrill: undefined,
      isCurrent: phase === "shipping",
      isProtected,
    });
    return spans.length > 0 ? threats : [...threats, "nothing can be restored"];
  }

  /** Commits the result of `archive check`. A failure is a threat until a check passes. Never rejects for an outage. */
  async recordCheck(target: string, failure: string | null): Promise<void> {
    const claim = this.#archiverOf(target)?.work?.claim;
    if (claim === undefined || failure === (claim.state.checkFailure ?? null)) return;
    await claim.commit({ checkFailure: failure }).catch(ignore(ShardError));
    this.#onVerdict();
  }

  /** Returns the archives of this node from which the cluster is not known to be restorable, for lack of a backup. */
  awaitingBackup(): readonly string[] {
    if (!this.#ownsTimeline) return [];
    return this.targets().map(({ target }) => target).filter((target) => {
      const work = this.#archiverOf(target)?.work;
      if (work === undefined) return (archiveOf(this.states(), target)?.epoch ?? 0) === 0;
      // Until it has listed the archive, it relies on what the previous archiver has committed.
      const { window, past } = work.claim.state;
      const committed = window?.past === past ? window.expected : [];
      return (work.surveys.windowFacts.spans ?? committed).length === 0;
    });
  }

  /** Records that an operator deletes backups which the policy keeps. @throws {ShardError} */
  async recordDeletion(reason: string): Promise<void> {
    const { control, clock, identity } = this.#config;
    const event = { ...eventOf("backups_deleted", reason), node: identity.nodeName };
    await control.propose(
      { kind: "event", event },
      { deadlineMs: clock.monotonicMs() + proposalMsMax },
    );
  }

  /** Resolves once each of `targets` has an archiver, or at the deadline. */
  claimed({ deadlineMs }: Deadline): Promise<void> {
    const { nodeId } = this.#config.identity;
    const isClaimed = ({ target }: ArchiveTarget): boolean =>
      this.#archiverOf(target)?.work !== undefined ||
      (archiveOf(this.states(), target)?.archiverId ?? nodeId) !== nodeId;
    return this.#until(() => !this.#ownsTimeline || this.targets().every(isClaimed), deadlineMs);
  }

  /**
   * Runs a job, or joins a running one of the same kind. After a restart, it waits until the timeline is verified.
   *
   * @throws {ShardError} `overloaded` if it cannot be verified. @throws {ArchiveError}
   */
  async run(
    target: string,
    kind: ArchiveJobKind,
    onProgress?: (progress: JobProgress) => void,
  ): Promise<object> {
    const deadlineMs = this.#config.clock.monotonicMs() + comparedMsMax;
    const jobs = await this.#whenReady(target, { deadlineMs, pick: ({ jobs }) => jobs });
    return await jobs.run(kind, onProgress);
  }

  /** Waits until every acknowledged write and `version` are archived. Returns a version that includes them. */
  async archived(
    target: string,
    { version, deadlineMs }: Deadline & { readonly version?: number },
  ): Promise<number> {
    const { shipping } = this.#workOn(target);
    const { clock, gate } = this.#config;
    const dataVersion = Math.max(version ?? 0, await gate.version({ deadlineMs }));
    const wanted = Math.max(dataVersion, shipping.configurationVersion);
    const failure = (): ShardError => {
      const { waiting, shippingJob } = shipping.statistics;
      const reason = waiting ?? shippingJob?.failure;
      const message = `Timed out waiting for the archive ${target} to catch up`;
      return new ShardError("deadline_exceeded", reason ? `${message}: ${reason}` : message);
    };
    const limitMs = Math.max(0, deadlineMs - clock.monotonicMs());
    await withTimeLimit(shipping.archived(wanted), { clock, limitMs, failure });
    return wanted;
  }

  /** Returns the backup policy, or the one that `change` would lead to. */
  async policy(
    target: string,
    options: Deadline & { readonly change?: PolicyChange },
  ): Promise<PolicyView> {
    return (await this.#withPolicy(target, options)).policy.view(options.change);
  }

  async changePolicy(target: string, change: PolicyChange, options: Deadline): Promise<void> {
    const { policy, shipping } = await this.#withPolicy(target, options);
    await policy.change(change);
    shipping.observeConfiguration();
    // Keep a copy in the settings, because a new --archive begins without a policy.
    await this.#set({ policyHandover: JSON.stringify(policy.handover) }, options);
  }

  /** Returns this node's `--archive`, or else the followed archive. Opens no connection. */
  targetsAfterPromotion(followedUrl: string): Promise<readonly ArchiveTarget[]> {
    return this.#targets.afterPromotion(followedUrl);
  }

  /** Adopts the followed archive unless this node has `--archive`. Idempotent. Returns the new timeline's targets. */
  async prepareForPromotion(followedUrl: string, options: Deadline): Promise<readonly string[]> {
    const { targets, machine } = this.#config;
    const adopted = targets.length === 0 ? await this.#targets.locate(followedUrl) : undefined;
    const adoptedArchive = adopted ? JSON.stringify(adopted) : "";
    if (adopted || machine.state.settings.adoptedArchive) {
      await this.#set({ adoptedArchive }, options);
    }
    return adopted ? [adopted.target] : [...new Set(targets.map(({ target }) => target))];
  }

  /**
   * Makes the cluster stop expecting an archive and keeping versions for it. Its objects stay. Refuses with `in_use`
   * while a node has it as `--archive` and writes to it.
   */
  async forget(target: string, options: Deadline): Promise<AdminOutcome> {
    const { machine: { state }, targets: configured } = this.#config;
    const archive = archiveOf(state.archives, target);
    // An adopted archive has no flag to remove, so it can be forgotten while it is in use.
    const isOnlyAdopted = this.#targets.adopted?.target === target &&
      !configured.some((other) => other.target === target);
    if (archive !== undefined && !isOnlyAdopted && await this.#hasArchiver(archive)) {
      const name = memberOfId(state, archive.archiverId)?.name ?? `node ${archive.archiverId}`;
      const reason = `${name} archives to ${target}: restart it without this archive first`;
      return { isDone: false, code: "in_use", reason };
    }
    const settings = this.#settingsWithout(target);
    const outcome: AdminOutcome = Object.keys(settings).length > 0
      ? await this.#config.control.propose({ kind: "set", settings }, options)
      : { isDone: false, code: "not_found", reason: `No archive is named ${target}` };
    return archive
      ? await this.#removeState(archive, "requested by an operator", options)
      : outcome;
  }

  /** Returns, by target, how soon this node can archive. */
  standings(): Record<string, ArchiverReadiness> {
    return Object.fromEntries(
      [...this.#archivers].flatMap(([{ target }, { readiness }]) =>
        readiness ? [[target, readiness]] : []
      ),
    );
  }

  /** Brings an archive up to date for a stopping node. @throws {ShardError} `not_archiver`. */
  async flush(request: FlushRequest): Promise<FlushProgress> {
    const { target } = request;
    const archiver = this.#archiverOf(target);
    if (archiver === undefined) {
      const message = `Cannot archive to ${target}: it is not configured here`;
      throw new ShardError("not_archiver", message);
    }
    const { signal } = this.#stopping;
    return await flushArchive({ node: this.#config, archiver, signal }, request);
  }

  /** Passes on a change of the meta state, and starts or stops the archiver of an adopted archive. */
  #sharedConfig(authority: UploadAuthority): Omit<ArchiverConfig, "archive"> {
    const config = this.#config;
    const { machine: { state }, placed, clock, time } = config;
    const newestVersion = (): number => newestAppliedVersion(config);
    const totalBytes = (): number =>
      Math.max(config.writtenBytes(), placed?.others.writtenBytes ?? 0);
    const changeTimes = state.archives.map(({ atMicros }) => atMicros);
    return {
      node: { ...config, ...authority },
      targets: this.#targets,
      onVerdict: (): void => this.#onVerdict(),
      written: new WrittenBytes({ newestVersion, totalBytes }),
      startedMicros: Math.max(clock.wallMicros(), time.wallMicros(), ...changeTimes),
      startupVersionMax: Math.max(state.windowEnd, newestVersion() + windowMicros),
    };
  }

  get #ownsTimeline(): boolean {
    return this.#shared?.node.ownsTimeline() === true;
  }

  #updateArchivers(): void {
    if (this.#shared === undefined || this.#stopping.signal.aborted) return;
    const isInUse = (archive: ArchiveTarget): boolean =>
      this.#targets.get(archive.target) === archive;
    for (const [archive, archiver] of this.#archivers) {
      archiver.onStateChange();
      if (isInUse(archive)) continue;
      this.#archivers.delete(archive);
      this.#cleanup = Promise.all([this.#cleanup, archiver.stop()]).then(() =>
        this.#removeUnusedFolders()
      );
    }
    for (const archive of this.targets()) {
      if (this.#archivers.has(archive) || !isInUse(archive)) continue;
      const archiver = new Archiver({ ...this.#shared, archive });
      this.#archivers.set(archive, archiver);
      archiver.start(this.#cleanup);
    }
  }

  #onVerdict(): void {
    this.#jobPoll.start();
    if (!this.#stopping.signal.aborted) { for (const observer of this.#observers) observer(); }
  }

  #archiverOf(target: string): Archiver | undefined {
    const archive = this.#targets.get(target);
    return archive && this.#archivers.get(archive);
  }

  #isWorking(target: string): boolean {
    return this.#archiverOf(target)?.isWorking === true;
  }

  async #hasArchiver(archive: ArchiveState): Promise<boolean> {
    const isOwn = archive.archiverId === this.#config.identity.nodeId;
    return isOwn ? this.#isWorking(archive.target) : await isArchiving(this.#config, archive);
  }

  #workOn(target: string): ArchiverWork {
    const work = this.#archiverOf(target)?.work;
    if (work !== undefined) return work;
    const message = `Cannot run on this node: another node archives to ${target}`;
    throw new ShardError("not_archiver", message);
  }

  #withPolicy(target: string, { deadlineMs }: Deadline): Promise<ArchiverWork> {
    return this.#whenReady(target, {
      deadlineMs,
      pick: (work) => work.policy.isLoaded ? work : undefined,
    });
  }

  /** Waits until a starting archiver has the part that `pick` returns. Fails at once if the store is down. */
  async #whenReady<Part>(
    target: string,
    { deadlineMs, pick }: Deadline & { pick(work: ArchiverWork): Part | undefined },
  ): Promise<Part> {
    const { nodeId } = this.#config.identity;
    const isDecided = (): boolean => {
      const work = this.#archiverOf(target)?.work;
      // Between two timelines, the archiver briefly has no `work`.
      if (work === undefined) return archiveOf(this.states(), target)?.archiverId !== nodeId;
      return pick(work) !== undefined || work.shipping.statistics.phase === "waiting";
    };
    if (pick(this.#workOn(target)) === undefined) await this.#until(isDecided, deadlineMs);
    const work = this.#workOn(target);
    const part = pick(work);
    if (part !== undefined) return part;
    const { waiting } = work.shipping.statistics;
    throw new ShardError("overloaded", `Cannot run a job for ${target} now: ${waiting}`);
  }

  /** Waits for a condition, the deadline or the node's stop. */
  async #until(condition: () => boolean, deadlineMs: number): Promise<void> {
    const { clock } = this.#config;
    const { signal } = this.#stopping;
    while (!condition() && !signal.aborted && clock.monotonicMs() < deadlineMs) {
      await pause(pollMs, { clock, signal });
    }
  }

  async #set(settings: Partial<ClusterSettings>, options: Deadline): Promise<void> {
    const outcome = await this.#config.control.propose({ kind: "set", settings }, options);
    if (!outcome.isDone) throw new ShardError("read_only", outcome.reason);
  }

  /** Returns the changes that remove an adopted or inherited archive from the cluster settings. */
  #settingsWithout(target: string): Partial<ClusterSettings> {
    const handover = storedHandover(this.#config.machine.state);
    const archives = handover?.archives.filter((other) => other.target !== target);
    const isInherited = archives?.length !== handover?.archives.length;
    return {
      ...this.#targets.adopted?.target === target && { adoptedArchive: "" },
      ...isInherited && { policyHandover: JSON.stringify({ ...handover, archives }) },
    };
  }

  /** Removes the local directories of unused archives. A failure is logged, and the next start tries again. */
  async #removeUnusedFolders(): Promise<void> {
    try {
      await removeUnusedArchiveFolders(this.#config, this.targets().map(({ target }) => target));
    } catch (error) {
      this.#config.logger.log("warn", "archive_folder_kept", { reason: String(error) });
    }
  }

  /** Forgets the archives that have no archiver and too large a backlog. Never rejects. */
  async #forgetAbandoned(): Promise<void> {
    const { shards, placed, clock, logger } = this.#config;
    this.#shared?.written.sample();
    // One node checks for all. Once shards are placed, the disks differ, so every leader checks its own.
    const responsible = placed?.isPlaced === true ? shards() : shards().slice(0, 1);
    if (!responsible.some(({ group }) => group.isLeader)) return;
    for (const archive of this.states()) {
      try {
        if (this.#archiverOf(archive.target) || !this.#isBacklogTooLarge(archive)) continue;
        if (await this.#hasArchiver(archive)) continue;
        const deadlineMs = clock.monotonicMs() + proposalMsMax;
        await this.#removeState(archive, "the backlog is too large", { deadlineMs });
      } catch (error) {
        if (this.#stopping.signal.aborted) return;
        logger.log("info", "archive_kept", { reason: String(error) });
      }
    }
  }

  #isBacklogTooLarge({ position }: ArchiveState): boolean {
    const { disk, dataDirectory } = this.#config;
    const limitBytes = Math.min(
      backlogBytesDefault,
      disk.freeSpaceBytes(dataDirectory) ?? Infinity,
    );
    return (this.#shared?.written.since(position) ?? 0) > limitBytes || isAnyDiskFull(this.#config);
  }

  #removeState(
    { target, epoch, past }: ArchiveState,
    why: string,
    options: Deadline,
  ): Promise<AdminOutcome> {
    const text =
      `no node archives to ${target} any more, so it no longer pins old versions: ${why}`;
    const event = eventOf("archive_forgotten", text);
    return this.#config.control.propose(
      { kind: "archive", change: { target, epoch, past }, event },
      options,
    );
  }
}
