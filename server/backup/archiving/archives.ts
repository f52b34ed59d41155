/**
 * All archives, on one node: those for which it may work, and a look after those for which nobody does any more.
 *
 * An archive keeps old versions as long as its entry stands in the state of the meta group. If no node ships to it
 * any more, an operator forgets it; or the leader of the first shard does, once too much was written since.
 *
 * @module
 */
import { PeriodicTask, withTimeLimit } from "../../../storage/env/mod.ts";
import { type ObjectStore, windowMicros } from "../../../storage/mod.ts";
import {
  type AdminOutcome,
  archiveOf,
  type ArchiveState,
  pause,
  ShardError,
  sourceTimeline,
} from "../../../sharding/backup/mod.ts";
import type { ArchiveAdmin, ArchiveJobKind, ArchiveStatus, JobProgress } from "./archive_admin.ts";
import { flushArchive, type FlushProgress, type FlushRequest } from "./archive_flush.ts";
import { type ArchiveTarget, isAnyDiskFull, newestAppliedVersion } from "./archive_context.ts";
import {
  Archiver,
  type ArchiverReadiness,
  type ArchivingNode,
  isArchiving,
  removeUnusedArchiveFolders,
  serveArchiving,
} from "./archiver.ts";
import { eventOf } from "../archive_event.ts";
import { WrittenBytes } from "./written_bytes.ts";
import { backlogBytesDefault } from "./limits.ts";

/** Dependencies of {@linkcode Archives}. */
export interface ArchivesConfig extends ArchivingNode {
  readonly targets: readonly ArchiveTarget[];
  /** The time of the cluster. */
  readonly time: { wallMicros(): number };
  /** Returns the bytes written to the log since the start. */
  writtenBytes(): number;
}

const lookMs = 5_000;
const proposalMsMax = 5_000;
/** Time in which an archive is watched and compared after a start of all nodes. */
const comparedMsMax = 180_000;
const pauseMs = 50;

/** An {@linkcode ArchiveAdmin} over this node's archivers. */
export class Archives implements ArchiveAdmin {
  readonly #config: ArchivesConfig;
  readonly #written: WrittenBytes;
  readonly #archivers: ReadonlyMap<string, { archiver: Archiver; store: ObjectStore }>;
  readonly #task: PeriodicTask;
  #tidying: Promise<void> | undefined;
  readonly #stopping = new AbortController();

  constructor(config: ArchivesConfig) {
    const { targets, machine: { state }, placed, clock, time } = config;
    const newestVersion = () => newestAppliedVersion(config);
    const totalBytes = () => Math.max(config.writtenBytes(), placed?.others.writtenBytes ?? 0);
    const written = new WrittenBytes({ newestVersion, totalBytes });
    const shared = {
      node: config,
      written,
      startedMicros: Math.max(
        clock.wallMicros(),
        time.wallMicros(),
        ...state.archives.map(({ atMicros }) => atMicros),
      ),
      lastWindow: Math.max(state.windowEnd, newestVersion() + windowMicros),
    };
    this.#config = config;
    this.#written = written;
    this.#archivers = new Map(
      targets.map((target) => [
        target.target,
        { archiver: new Archiver({ ...shared, target }), store: target.store },
      ]),
    );
    this.#task = new PeriodicTask({
      clock,
      periodMs: lookMs,
      run: () => this.#look(),
      continuesAfterError: true,
    });
  }

  /** Begins to work for the archives. */
  start(): void {
    const { machine } = this.#config;
    serveArchiving(this.#config, (target) => this.#isWorking(target));
    machine.observe(() => {
      for (const { archiver } of this.#archivers.values()) archiver.look();
    });
    for (const { archiver } of this.#archivers.values()) archiver.start();
    this.#tidying = this.#tidy().finally(() => this.#task.start());
  }

  /** Stops. Resolves within moments, whatever the stores do. */
  async stop(): Promise<void> {
    this.#stopping.abort();
    this.#task.stop();
    await Promise.all([...this.#archivers.values()].map(({ archiver }) => archiver.stop()));
    await (this.#task.running ?? this.#tidying);
  }

  states(): readonly ArchiveState[] {
    return this.#config.machine.state.archives;
  }

  targets(): readonly ArchiveTarget[] {
    return this.#config.targets;
  }

  targetsAfterPromotion(): Promise<readonly ArchiveTarget[]> {
    return Promise.resolve(this.#config.targets);
  }

  policyWarnings(): Promise<readonly string[]> {
    return Promise.resolve([]);
  }

  get source(): string | undefined {
    return sourceTimeline(this.#config.machine.state);
  }

  status(target: string): ArchiveStatus | undefined {
    const work = this.#archivers.get(target)?.archiver.work;
    if (work === undefined) return undefined;
    const { shipping, jobs } = work;
    const status = { ...jobs?.statistics, ...shipping.statistics, state: shipping.state };
    const { brokenAt } = status;
    if (brokenAt === undefined) return status;
    // The shipping knows what it has put, not what the store still has.
    const ageMs = Math.round((this.#config.replica.versionNow - brokenAt) / 1_000);
    return { ...status, isProtected: false, rpoMs: brokenAt === 0 ? undefined : ageMs };
  }

  store(target: string): ObjectStore | undefined {
    return this.#archivers.get(target)?.store;
  }

  claimed({ deadlineMs }: { readonly deadlineMs: number }): Promise<void> {
    const { identity: { nodeId }, ownsTimeline } = this.#config;
    const isClaimed = (target: string) =>
      this.#archivers.get(target)?.archiver.work !== undefined ||
      (archiveOf(this.states(), target)?.archiverId ?? nodeId) !== nodeId;
    const targets = [...this.#archivers.keys()];
    return this.#until(() => ownsTimeline?.() === false || targets.every(isClaimed), deadlineMs);
  }

  async run(
    target: string,
    kind: ArchiveJobKind,
    onProgress?: (progress: JobProgress) => void,
  ): Promise<object> {
    if (this.#workOn(target).jobs === undefined) {
      // Between two pasts there is no work for a moment.
      const isOver = () => {
        const work = this.#archivers.get(target)?.archiver.work;
        if (work !== undefined) {
          return work.jobs !== undefined || work.shipping.statistics.phase === "waiting";
        }
        return archiveOf(this.states(), target)?.archiverId !== this.#config.identity.nodeId;
      };
      await this.#until(isOver, this.#config.clock.monotonicMs() + comparedMsMax);
    }
    const { jobs, shipping } = this.#workOn(target);
    if (jobs !== undefined) return await jobs.run(kind, onProgress);
    const reason = shipping.statistics.waiting ??
      "its archive has not been compared with the cluster yet";
    throw new ShardError("overloaded", `Cannot run a job for ${target} now: ${reason}`);
  }

  async archived(
    target: string,
    { version, deadlineMs }: { readonly version?: number; readonly deadlineMs: number },
  ): Promise<number> {
    const { shipping } = this.#workOn(target);
    const { clock, gate } = this.#config;
    const data = Math.max(version ?? 0, await gate.version({ deadlineMs }));
    const wanted = Math.max(data, shipping.configurationVersion);
    const message = `Timed out waiting for the archive ${target} to catch up`;
    const failure = () => new ShardError("deadline_exceeded", message);
    const limitMs = Math.max(0, deadlineMs - clock.monotonicMs());
    await withTimeLimit(shipping.archived(wanted), { clock, limitMs, failure });
    return wanted;
  }

  /** Returns, by target, how soon this node can archive. */
  standings(): Record<string, ArchiverReadiness> {
    return Object.fromEntries(
      [...this.#archivers].flatMap(([target, { archiver: { readiness } }]) =>
        readiness === undefined ? [] : [[target, readiness]]
      ),
    );
  }

  /** Brings an archive up to date for a stopping node. @throws {ShardError} `not_archiver`. */
  async flush(request: FlushRequest): Promise<FlushProgress> {
    const { target } = request;
    const archiver = this.#archivers.get(target)?.archiver;
    if (archiver === undefined) {
      throw new ShardError(
        "not_archiver",
        `Cannot archive to ${target}: it is not configured here`,
      );
    }
    const { signal } = this.#stopping;
    const status = (): ArchiveStatus | undefined => this.status(target);
    return await flushArchive({ node: this.#config, archiver, signal, status }, request);
  }

  async forget(
    target: string,
    options: { readonly deadlineMs: number },
  ): Promise<AdminOutcome> {
    const archive = this.states().find((state) => state.target === target);
    if (archive === undefined) {
      return { isDone: false, code: "not_found", reason: `No archive is named ${target}` };
    }
    const { archiverId } = archive;
    if (await this.#isWorkedFor(archive)) {
      const name = this.#config.machine.state.members
        .find(({ nodeId }) => nodeId === archiverId)?.name ?? `node ${archiverId}`;
      const reason = `${name} archives to ${target}: restart it without this archive first`;
      return { isDone: false, code: "in_use", reason };
    }
    return await this.#forget(archive, "requested by an operator", options);
  }

  async #isWorkedFor({ target, archiverId }: ArchiveState): Promise<boolean> {
    const isOwn = archiverId === this.#config.identity.nodeId;
    return isOwn ? this.#isWorking(target) : await isArchiving(this.#config, archiverId, target);
  }

  #isWorking(target: string): boolean {
    return this.#archivers.get(target)?.archiver.isWorking === true;
  }

  #workOn(target: string): NonNullable<Archiver["work"]> {
    const work = this.#archivers.get(target)?.archiver.work;
    if (work !== undefined) return work;
    throw new ShardError(
      "not_archiver",
      `Cannot run on this node: another node archives to ${target}`,
    );
  }

  /** Waits for a condition, but not beyond a deadline or the stop. */
  async #until(isSo: () => boolean, deadlineMs: number): Promise<void> {
    const { clock } = this.#config;
    const { signal } = this.#stopping;
    while (!isSo() && !signal.aborted && clock.monotonicMs() < deadlineMs) {
      await pause(pauseMs, { clock, signal });
    }
  }

  /** Never rejects. */
  async #tidy(): Promise<void> {
    try {
      await removeUnusedArchiveFolders(this.#config, [...this.#archivers.keys()]);
    } catch (error) {
      // The next start tries again.
      this.#config.logger.log("warn", "archive_folder_kept", { reason: String(error) });
    }
  }

  /** Forgets archives to which nobody ships, if they keep too much. Never rejects. */
  async #look(): Promise<void> {
    const { shards, placed, clock, logger } = this.#config;
    this.#written.sample();
    // Of placed shards every leader looks, after its own disk.
    const looking = placed?.isPlaced === true ? shards() : shards().slice(0, 1);
    if (!looking.some(({ group }) => group.isLeader)) return;
    for (const archive of this.states()) {
      const { target, position } = archive;
      try {
        // A node that knows the archive claims it, and looks after it.
        if (this.#archivers.has(target) || !this.#isTooMuch(position)) continue;
        if (await this.#isWorkedFor(archive)) continue;
        const deadlineMs = clock.monotonicMs() + proposalMsMax;
        await this.#forget(archive, "the backlog is too large", { deadlineMs });
      } catch (error) {
        if (this.#stopping.signal.aborted) return;
        logger.log("info", "archive_kept", { reason: String(error) });
      }
    }
  }

  #isTooMuch(position: number): boolean {
    const { disk, dataDirectory } = this.#config;
    const freeBytes = disk.freeSpaceBytes(dataDirectory) ?? Infinity;
    return this.#written.since(position) > Math.min(backlogBytesDefault, freeBytes) ||
      isAnyDiskFull(this.#config);
  }

  #forget(
    { target, epoch, past }: ArchiveState,
    why: string,
    options: { readonly deadlineMs: number },
  ): Promise<AdminOutcome> {
    const reason =
      `no node archives to ${target} any more, so it no longer pins old versions: ${why}`;
    const event = eventOf("archive_forgotten", reason);
    return this.#config.control.propose(
      { kind: "archive", change: { target, epoch, past }, event },
      options,
    );
  }
}
