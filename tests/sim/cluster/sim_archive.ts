/**
 * The archive of a simulated cluster: a store that fails, and what clients have seen of the data, so that a
 * restore can be held against it.
 *
 * @module
 */
import { crc32 } from "node:zlib";
import type { ArchiveTarget } from "../../../server/backup/archiving/archive_context.ts";
import { expireTimelines } from "../../../storage/archive/expire.ts";
import { LogConsolidator } from "../../../storage/archive/consolidation.ts";
import { ArchiveError } from "../../../storage/archive/object_store.ts";
import { openScratch } from "../../../storage/archive/scratch.ts";
import { FolderStore } from "../../../storage/archive/folder_store.ts";
import type { Random } from "../../../storage/env/mod.ts";
import { FaultyStore } from "../../support/faulty_store.ts";
import { MemoryDisk } from "../../support/storage/memory_disk.ts";
import { allKeys, scanToLimit } from "../checkers/scan_to_limit.ts";
import type { Scheduler } from "../time/scheduler.ts";
import { SimClock } from "../time/sim_clock.ts";
import { ask, type ClusterStage, memberOf, sleep } from "./cluster_clients.ts";
import type { SimMember } from "./sim_member.ts";

/** Of so many runs one has an archive. */
const archivedShare = 3;
/** Of so many archives one loses tables that it has acknowledged. */
const lossyShare = 4;
/** Of so many archives one has only a few seconds that must stay. */
const expiringShare = 3;
const keptMs = 2_000;
/** States that are read in a run, and jobs, about. */
const stateCount = 5;
const jobCount = 6;
const awayMsMax = 4_000;
/** Longest pause after the end of the stage: in a run of an hour, pauses take many minutes. */
const restMsMax = 5_000;
const readMs = 8_000;

/** Name of the archive on all members. */
export const archiveTarget = "s3://backup";

/** All data at one version: version and checksum of each value, by its key. */
export interface SeenState {
  readonly version: number;
  readonly entries: ReadonlyMap<string, string>;
}

/** Has an hour in six seconds, after which gathering deletes what it has replaced. */
class HurriedClock extends SimClock {
  override monotonicMs(): number {
    return super.monotonicMs() * 600;
  }
}

/** A repository that members share. */
export class SimArchive {
  readonly store: FaultyStore;
  readonly clock: SimClock;
  /** It may lose tables of backups: then not every moment has to come back. */
  readonly isLossy: boolean;
  /** Old moments are given up, by anybody at any time. */
  readonly isExpiring: boolean;
  readonly seen: SeenState[] = [];
  readonly #random: Random;
  readonly #scheduler: Scheduler;
  readonly #gatherers = new Map<string, LogConsolidator>();

  constructor(scheduler: Scheduler, random: Random) {
    this.#scheduler = scheduler;
    this.clock = new SimClock(scheduler);
    this.isLossy = random.below(lossyShare) === 0;
    this.isExpiring = random.below(expiringShare) === 0;
    this.#random = random;
    this.store = new FaultyStore(new FolderStore(new MemoryDisk(), "/archive"), {
      clock: this.clock,
      random: random.fork("store"),
      failedOneIn: 20,
      stallMs: 5_000,
      staleMs: 5_000,
      mayVanish: (name) => this.isLossy && name.includes("/backup/") && name.endsWith(".sst"),
    });
  }

  /** Returns who gathers the log of a past. It remembers what it has replaced. */
  gatherer(past: string): LogConsolidator {
    const known = this.#gatherers.get(past);
    if (known !== undefined) return known;
    const scratch = openScratch({ disk: new MemoryDisk(), directory: "/gathering" });
    const clock = new HurriedClock(this.#scheduler);
    const made = new LogConsolidator({ store: this.store, folder: `${past}/`, scratch, clock });
    this.#gatherers.set(past, made);
    return made;
  }

  /** Returns the archive as a member is given it at a start. */
  target(): ArchiveTarget {
    const { store } = this;
    const every = (periodMs: number) => (afterMs: number) => afterMs + periodMs;
    return {
      target: archiveTarget,
      store,
      everyMs: [100, 1_000, 1_000, 3_000][this.#random.below(4)],
      // A gap begins where the store is away for a moment.
      backlogBytesMax: this.#random.below(6) === 0 ? 20_000 : 2 ** 30,
      flags: { keepMs: 3_600_000 },
      nextTime: (_cron, afterMs) => every(60_000)(afterMs),
    };
  }
}

/** Gives some runs an archive. */
export function drawArchive(scheduler: Scheduler, random: Random): SimArchive | undefined {
  const drawn = random.fork("archive");
  return drawn.below(archivedShare) === 0 ? new SimArchive(scheduler, drawn) : undefined;
}

/** Reads all data again and again, at any node, until the stage is over. */
export async function runWholeStates(stage: ClusterStage, archive: SimArchive): Promise<void> {
  while (!stage.isOver) {
    await rest(stage, 1 + stage.random.below(2 * stage.kind.durationMs / stateCount));
    const member = memberOf(stage);
    if (member !== undefined) await readState(stage, archive, member);
  }
}

/** Reads all data of a member at one version. Returns that, or undefined where it was refused. */
export async function readState(
  stage: ClusterStage,
  archive: SimArchive,
  member: SimMember,
): Promise<SeenState | undefined> {
  const options = { ...member.deadline(readMs), limit: allKeys };
  const read = await ask(stage, member, (node) => scanToLimit(node.database, {}, options));
  if (read === undefined) return undefined;
  const entries = new Map(
    read.entries.map(({ key, version, bytes }) => [key, `${version} ${crc32(bytes)}`]),
  );
  const state = { version: read.version, entries };
  archive.seen.push(state);
  return state;
}

/** Runs jobs on the archive, and takes its store away now and then, until the stage is over. */
export async function runArchiveJobs(stage: ClusterStage, archive: SimArchive): Promise<void> {
  const { random } = stage;
  const { store, clock } = archive;
  while (!stage.isOver) {
    await rest(stage, 1 + random.below(2 * stage.kind.durationMs / jobCount));
    const choice = random.below(8);
    if (choice === 0) {
      store.isAway = true;
      await sleep(stage, random.below(awayMsMax));
      store.isAway = false;
    } else if (choice < 4) {
      const state = memberOf(stage)?.node?.archives.states().at(0);
      if (state === undefined) continue;
      const { past, position } = state;
      if (archive.isExpiring && choice === 1) {
        await borne(
          expireTimelines({
            isSingleTimeline: true,
            store,
            clock,
            timeline: past,
            keepMs: keptMs,
            keepFullCount: 1,
          }),
        );
        continue;
      }
      await borne(archive.gatherer(past).run({ position }));
    } else {
      const kind = (["full", "full", "incremental", "differential"] as const)[random.below(4)];
      await runJob(stage, kind);
    }
  }
}

/** Runs a job on the archiver. Returns false if it has failed, or nobody is the archiver. */
export async function runJob(
  stage: ClusterStage,
  kind: "full" | "incremental" | "differential",
): Promise<boolean> {
  const archives = archiverOf(stage)?.node?.archives;
  if (archives === undefined) return false;
  let isDone = false;
  const work = archives.run(archiveTarget, kind).then(() => isDone = true, () => {});
  // One that dies never answers.
  await Promise.race([work, sleep(stage, 10_000)]);
  return isDone;
}

/** Returns the member that works for the archive. */
export function archiverOf({ members }: ClusterStage): SimMember | undefined {
  return members().find(({ node }) => node?.archives.status(archiveTarget) !== undefined);
}

/** Waits, not much longer than the stage. */
async function rest(stage: ClusterStage, durationMs: number): Promise<void> {
  for (let leftMs = durationMs; leftMs > 0 && !stage.isOver; leftMs -= restMsMax) {
    await sleep(stage, Math.min(leftMs, restMsMax));
  }
}

async function borne(work: Promise<unknown>): Promise<void> {
  try {
    await work;
  } catch (error) {
    if (!(error instanceof ArchiveError)) throw error;
  }
}
