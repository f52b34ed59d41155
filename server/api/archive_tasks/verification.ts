/**
 * `ankylo backup verify`: reads an archive, and decides whether what it has found is a failure.
 *
 * A cluster hands the findings to its archiver, and fails exactly if the verdict on its recovery window then has a
 * loss. Without a cluster, every timeline counts, each with the window of its archived policy.
 *
 * @module
 */
import {
  archivedDeclarations,
  checkObject,
  damagedCountMax,
  deleteDamageNotice,
  type EncryptedStore,
  ifReadable,
  ignoreArchiveError,
  isCopied,
  notifyArchivers,
  type ObjectStore,
  readArchivedPolicy,
  readDamageNotices,
  readHistory,
  readInventory,
  reconcileCopy,
  type Scratch,
  timelineOf,
  timelineOfObject,
  trackedDamage,
  verifyArchive,
  withSelectedLogs,
} from "../../node/mod.ts";
import type { Clock } from "../../../storage/env/mod.ts";
import { timeText } from "../../formats/times.ts";
import { failureOfFindings } from "./verification_failure.ts";

/** Unreadable data that the archiver does not track by object. */
interface UntrackedDamage {
  readonly version: number;
  readonly reason: string;
}

/** The cluster on which a verification runs. */
export interface VerifyingCluster {
  /** Its current timeline, and then those that it continues. */
  readonly timelines: readonly string[];
  /**
   * Has the archiver check the reported damage, and returns the losses in its verdict; undefined if it cannot.
   *
   * @param untracked Replaces that of the previous verification.
   * @param isPartial Set if only one timeline was read. An earlier finding then stays.
   */
  findLosses(
    untracked: UntrackedDamage | undefined,
    isPartial: boolean,
  ): Promise<readonly string[] | undefined>;
}

/** The means for a verification. */
export interface VerificationTools {
  /** Its observer receives the findings. */
  readonly store: ObjectStore;
  /** The same store, if it can be encrypted. */
  readonly encrypted?: EncryptedStore;
  readonly clock: Clock;
  /** Absent for `--from`. */
  readonly cluster?: VerifyingCluster;
  scratch(): Scratch;
  onProgress?(progress: { readonly doneBytes: number; readonly totalBytes: number }): void;
}

type Report = Awaited<ReturnType<typeof verifyArchive>>;

/** A gap, and the newest timeline that has it in its history. */
type PlacedGap = Report["gaps"][number] & { readonly heir: string; readonly isExpired: boolean };

/** An idle cluster archives once a minute, so the end of its archive lags behind the present. */
const idleMicrosMax = 120_000_000;

/** Verifies one timeline or all, and returns the result as plain JSON. @throws {ArchiveError} */
export async function runVerification(tools: VerificationTools, past?: string): Promise<object> {
  const { store, encrypted, clock, onProgress } = tools;
  // Only the cluster: the first key of anybody else may be one that it lacks.
  if (tools.cluster !== undefined) await encrypted?.reencryptMetadata();
  encrypted?.usedKeyIds.clear();
  const ownTimelines = tools.cluster && await timelinesOf(store, tools.cluster);
  const own = past === undefined || ownTimelines?.has(timelineOf(past)) ? ownTimelines : undefined;
  const cluster = own && tools.cluster;
  const selected = await withSelectedLogs(store);
  const report = await verifyArchive({
    store: selected,
    clock,
    scratch: tools.scratch(),
    timeline: past,
    onProgress,
    checkChanges: archivedDeclarations,
    toleratesInaccessible: cluster !== undefined,
  });
  const { pieceCount, readBytes, lastGood } = report;
  // With the wrong keys, every object appears to be corrupt.
  const repaired = lastGood === undefined ? [] : await repairMetadata(tools, report.problems);
  const problems = report.problems.filter(({ name }) => !repaired.includes(name));
  const keyIds = [...new Set([...encrypted?.usedKeyIds ?? [], ...report.keyIds])].sort();
  const gaps = await placeGaps(selected, report.gaps, clock);
  const damaged = problems.filter(({ isInaccessible }) => !isInaccessible);
  const open = gaps.filter(({ isDiscarded, isExpired }) => !isDiscarded && !isExpired);
  for (const { name, reason } of damaged) store.observer?.onDamage({ name, reason });
  for (const { heir } of open) store.observer?.onChange(heir);
  if (lastGood === undefined) store.observer?.onChange();
  if (tools.cluster === undefined) {
    await withdrawNotices(store, { past, problems }).catch(ignoreArchiveError);
  }

  const isForeign = (name: string): boolean => own?.has(timelineOfObject(name)) === false;
  const foreign = trackedDamage(damaged.filter(({ name }) => isForeign(name)));
  if (foreign.length > 0 || open.some(({ folder }) => isForeign(folder))) {
    await notifyArchivers(store, { damaged: foreign, nowMicros: clock.wallMicros() })
      .catch(ignoreArchiveError);
  }
  const found = {
    pieceCount,
    readBytes,
    problems: problems.map(({ name, reason, isCovered, version }) => ({
      name,
      reason,
      isCovered,
      time: version === undefined ? null : timeText(version),
      ...isForeign(name) && { isForeign: true },
    })),
    gaps: gaps.map(({ folder, from, to, isDiscarded, isExpired }) => ({
      from: timeText(from),
      to: timeText(to),
      ...isDiscarded && { isDiscarded },
      ...isExpired && { isExpired },
      ...isForeign(folder) && { isForeign: true },
    })),
    lastGood: lastGood === undefined ? null : timeText(lastGood),
    keyIds,
    ...repaired.length > 0 && { repaired },
  };
  const concerning = problems.filter(({ name }) => !isForeign(name));
  const isCurrent = past === undefined || past === cluster?.timelines[0];
  const losses = await cluster?.findLosses(
    untrackedDamage(concerning, {
      current: cluster.timelines[0],
      nowMicros: Math.max(lastGood ?? 0, clock.wallMicros()),
    }),
    past !== undefined,
  );
  if (losses !== undefined && isCurrent) return { ...found, failure: losses.at(0) ?? null };
  const failure = failureOfFindings(found);
  const caveat = cluster === undefined || losses !== undefined
    ? ""
    : "; the archiver could not check this, so the cluster's status may not show it";
  return { ...found, failure: failure === undefined ? null : failure + caveat };
}

/** Repairs the objects that have a copy, and returns their names. The archive of a lost cluster has no archiver for that. */
async function repairMetadata(
  { store, clock, scratch }: VerificationTools,
  problems: Report["problems"],
): Promise<string[]> {
  const repaired: string[] = [];
  const repair = async (name: string): Promise<void> => {
    await reconcileCopy(store, name);
    if (await checkObject(name, { store, clock, scratch: scratch() }) !== undefined) return;
    repaired.push(name);
    store.observer?.onChange();
  };
  for (const { name } of problems) if (isCopied(name)) await repair(name).catch(ignoreArchiveError);
  return repaired;
}

async function timelinesOf(
  store: ObjectStore,
  { timelines }: VerifyingCluster,
): Promise<ReadonlySet<string>> {
  const history = await readHistory(store, timelines[0]);
  return new Set([...timelines, ...history.map(({ folder }) => timelineOf(folder))]);
}

/** Returns the newest object that a cluster may not read, or that is one of too many damaged ones. */
function untrackedDamage(
  problems: Report["problems"],
  { current, nowMicros }: {
    readonly current: string;
    readonly nowMicros: number;
  },
): UntrackedDamage | undefined {
  return problems.flatMap(({ name, version, reason, isCovered, isInaccessible }) => {
    const isCurrent = timelineOfObject(name) === current;
    if (version === undefined || name.includes("/kept/")) {
      // These do not leave the window with their age.
      return isInaccessible ? { version: nowMicros, reason } : [];
    }
    const isOneOfMany = problems.length > damagedCountMax && isCurrent && !isCovered;
    return isInaccessible || isOneOfMany ? { version, reason } : [];
  }).sort((left, right) => right.version - left.version).at(0);
}

/** Finds the recovery window that each gap belongs to. As for expiry, that of a dead cluster ends with its archive. */
async function placeGaps(
  store: ObjectStore,
  gaps: Report["gaps"],
  clock: Clock,
): Promise<PlacedGap[]> {
  const inventory = gaps.length === 0 ? [] : await readInventory(store, { examined: [] });
  const placed: PlacedGap[] = [];
  const starts = new Map<string, number>();
  for (const gap of gaps) {
    const { folder = gap.folder, logEnd = 0 } =
      inventory.findLast(({ history }) =>
        history.some(({ folder, through }) => folder === gap.folder && gap.from < through)
      ) ?? {};
    const heir = timelineOf(folder);
    if (!starts.has(heir)) {
      const keepMs = (await ifReadable(readArchivedPolicy(store, heir)))?.keepMs ?? Infinity;
      starts.set(heir, Math.min(clock.wallMicros(), logEnd + idleMicrosMax) - keepMs * 1_000);
    }
    // A gap at the end of the log leaves the whole window without a backup.
    const isExpired = gap.to < logEnd && gap.to <= (starts.get(heir) ?? 0);
    placed.push({ ...gap, heir, isExpired });
  }
  return placed;
}

/** Deletes the notices about objects that a verification has found intact. Archivers check them again. */
async function withdrawNotices(
  store: ObjectStore,
  { past, problems }: { readonly past?: string; readonly problems: readonly { name: string }[] },
): Promise<void> {
  for (const { name } of await readDamageNotices(store)) {
    if (!name.startsWith(past ?? "") || problems.some((one) => one.name === name)) continue;
    store.observer?.onChange();
    await deleteDamageNotice(store, name);
  }
}
