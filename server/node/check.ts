/**
 * Reads every byte that a node relies on, and reports damage as data.
 *
 * Checks a running node or a closed data folder. Works in short slices and changes nothing on the disk.
 * In the log of a running node it reads the entries that a restart would read.
 *
 * @module
 */
import { ConsensusError, NodeLog, segmentsIn } from "../../consensus/mod.ts";
import {
  type Clock,
  type Disk,
  type DiskEntry,
  DiskError,
  type DiskFile,
  type DiskLock,
  type OpenMode,
  type OpenOptions,
  silentLogger,
  Slices,
} from "../../storage/env/mod.ts";
import {
  type CheckProblem,
  type CheckProgress,
  type CheckReport,
  checkTree,
  StorageError,
} from "../../storage/mod.ts";
import {
  dataGroupIds,
  groupDirectory,
  groupIdsIn,
  groupName,
  logDirectory,
  metaGroupId,
} from "../../sharding/cluster/directory/data_folder.ts";
import { checkFolderKeys } from "../../sharding/cluster/directory/folder_keys.ts";
import { type NodeIdentity, readIdentity } from "../../sharding/cluster/directory/identity.ts";
import { readMetaFile } from "../../sharding/cluster/directory/meta_machine.ts";
import { threadDirectory, threadsIn } from "../../sharding/cluster/bootstrap/thread_folders.ts";
import { SharedProgress, sumOf } from "./figures.ts";
import type { ShardParts } from "./shard.ts";
import { ObservedFile } from "./files/guarded_disk.ts";

/** The result of a check. */
export interface NodeCheckReport {
  /** True if there is no damage. */
  readonly isSound: boolean;
  /** Log entries without damage, and their bytes. */
  readonly logEntryCount: number;
  readonly logEntryBytes: number;
  /** Sstables, and the entries in them. */
  readonly tableCount: number;
  readonly tableEntryCount: number;
  /** Bytes of sstables without damage. */
  readonly tableCheckedBytes: number;
  /** Each damage, with its file. */
  readonly problems: readonly CheckProblem[];
}

/** Dependencies of `checkNode`. */
export interface NodeCheckRequest {
  readonly shards: readonly Pick<ShardParts, "groupId" | "engine">[];
  readonly log: NodeLog;
  readonly clock: Clock;
  /** Compares the open files with those that a restart would find. */
  readonly guard?: { check(): Promise<readonly CheckProblem[]> };
  /** Called now and then while sstables are read. */
  readonly onProgress?: (progress: CheckProgress) => void;
}

/** Dependencies of `checkDataFolder`. */
export interface FolderCheckRequest {
  readonly disk: Disk;
  readonly clock: Clock;
  /** The data folder. */
  readonly dataDirectory: string;
  /** Called now and then while sstables are read. The total grows with each shard that is opened. */
  readonly onProgress?: (progress: CheckProgress) => void;
}

interface LogFindings {
  entryCount: number;
  entryBytes: number;
  readonly problems: CheckProblem[];
}

/** Checks a running node. */
export async function checkNode(request: NodeCheckRequest): Promise<NodeCheckReport> {
  const { shards, log, clock, onProgress } = request;
  const found: LogFindings = { entryCount: 0, entryBytes: 0, problems: [] };
  for (const { groupId } of shards) await readEntries(log, { clock, groupId }, found);
  const progress = new SharedProgress(shards.map(({ engine }) => engine.tableSizeBytes));
  const trees = shards.map(({ groupId, engine }) => ({
    groupId,
    check: (tell: TellProgress) => engine.check(tell),
  }));
  const report = await checkTrees(trees, { progress, onProgress });
  found.problems.unshift(...await request.guard?.check() ?? []);
  return reportOf(found, report);
}

type TellProgress = (progress: CheckProgress) => void;

/** Checks one tree after the other. */
async function checkTrees(
  trees: readonly {
    readonly groupId: number;
    check(tell: TellProgress): Promise<CheckReport>;
  }[],
  { progress, onProgress }: { progress: SharedProgress; onProgress?: TellProgress },
): Promise<CheckReport> {
  const reports: CheckReport[] = [];
  for (const [place, { groupId, check }] of trees.entries()) {
    const report = await check(({ checkedBytes, totalBytes }) => {
      const all = progress.at(place, [checkedBytes, totalBytes]);
      onProgress?.({ checkedBytes: all.doneBytes, totalBytes: all.totalBytes });
    });
    const problems = report.problems.map(({ file, message }) => ({
      file: trees.length === 1 ? file : `${groupName(groupId)}/${file}`,
      message,
    }));
    reports.push({ ...report, problems });
  }
  const problems = reports.flatMap((report) => report.problems);
  const none = { tableCount: 0, entryCount: 0, checkedBytes: 0 };
  return { ...sumOf([none, ...reports]), problems };
}

/**
 * Checks a closed data folder, with those of its threads.
 *
 * @throws {StorageError} `io` if a process has it open; `key_missing`.
 * @throws {DiskError} if there is no such folder.
 */
export async function checkDataFolder(request: FolderCheckRequest): Promise<NodeCheckReport> {
  const reports: [number, NodeCheckReport][] = [[1, await checkFolder(request)]];
  for (const number of threadsIn(request)) {
    const dataDirectory = threadDirectory(request.dataDirectory, number);
    reports.push([number, await checkFolder({ ...request, dataDirectory })]);
  }
  return joinedChecks(reports);
}

/** Returns the reports of threads, each behind its number, as that of their machine. */
export function joinedChecks(
  reports: readonly (readonly [number, NodeCheckReport])[],
): NodeCheckReport {
  if (reports.length === 1) return reports[0][1];
  const problems = reports.flatMap(([number, { problems }]) =>
    problems.map((one) => number === 1 ? one : { ...one, file: `threads/${number}/${one.file}` })
  );
  const sums = sumOf(reports.map(([, report]) => ({ ...report, problems: [] })));
  return { ...sums, isSound: problems.length === 0, problems };
}

async function checkFolder(request: FolderCheckRequest): Promise<NodeCheckReport> {
  const { disk, clock, dataDirectory, onProgress } = request;
  const lock = lockForCheck(disk, dataDirectory);
  try {
    checkFolderKeys(request);
    const found: LogFindings = { entryCount: 0, entryBytes: 0, problems: [] };
    const identity = noteFailure(found.problems, "NODE", () => {
      const read = readIdentity(disk, dataDirectory);
      if (read === undefined) {
        found.problems.push({ file: "NODE", message: "There is no such file" });
      }
      return read;
    });
    const groupIds = identity === undefined
      ? groupIdsIn(disk, dataDirectory)
      : dataGroupIds(identity);
    noteFailure(found.problems, "STATE", () => {
      readMetaFile(disk, groupDirectory(dataDirectory, metaGroupId));
    });
    const arrivedIds = await checkLogFolder(request, found, { identity, groupIds }) ?? groupIds;
    const progress = new SharedProgress(arrivedIds.map(() => 0));
    const trees = arrivedIds.map((groupId) => ({
      groupId,
      check: (onProgress: TellProgress) => {
        const directory = groupDirectory(dataDirectory, groupId);
        return checkTree({ disk, clock, directory, onProgress });
      },
    }));
    return reportOf(found, await checkTrees(trees, { progress, onProgress }));
  } finally {
    lock.release();
  }
}

/** Opens the log as a start would, over a disk that drops the writes of the recovery. */
export function openLog(
  { disk, clock, dataDirectory }: FolderCheckRequest,
  lastSegment: number,
): Promise<NodeLog> {
  return NodeLog.open({
    ...{ disk: new CheckDisk(disk), clock, logger: silentLogger, onFatal: () => {} },
    directory: logDirectory(dataDirectory),
    newest: { number: lastSegment, keep: () => Promise.resolve() },
  });
}

/** Locks a closed folder. @throws {StorageError} `io` if a process has it open. @throws {DiskError} */
export function lockForCheck(disk: Disk, dataDirectory: string): DiskLock {
  if (!disk.exists(dataDirectory)) {
    throw new DiskError("not_found", `Cannot check ${dataDirectory}: there is no such directory`);
  }
  try {
    return disk.lock(`${dataDirectory}/LOCK`);
  } catch (error) {
    if (!(error instanceof DiskError) || error.code !== "locked") throw error;
    const message = `Cannot check ${dataDirectory}: another process has it open`;
    throw new StorageError("io", message, { cause: error });
  }
}

/**
 * Tells whether a replica has not arrived yet. `NODE` lists a new one before its tree is created, and the tree precedes
 * its first record in the log. So a missing tree was lost only if the log knows its group.
 */
export function isAwaited(
  { disk, dataDirectory }: FolderCheckRequest,
  { identity, log }: { readonly identity: NodeIdentity | undefined; readonly log: NodeLog },
  groupId: number,
): boolean {
  const { placed, coming = [] } = identity?.shards ?? {};
  if (placed === undefined && !coming.some((record) => record.groupId === groupId)) return false;
  const { hardState, lastIndex } = log.storedLog(groupId);
  return hardState === undefined && lastIndex === 0 &&
    !disk.exists(`${groupDirectory(dataDirectory, groupId)}/CURRENT`);
}

/** Returns the groups whose replicas have arrived; undefined if the log cannot tell. */
async function checkLogFolder(
  request: FolderCheckRequest,
  found: LogFindings,
  { identity, groupIds }: { identity: NodeIdentity | undefined; groupIds: readonly number[] },
): Promise<number[] | undefined> {
  const { disk, clock } = request;
  const directory = logDirectory(request.dataDirectory);
  if (segmentsIn({ disk, directory }).length === 0) {
    found.problems.push({ file: "log", message: "It contains no log segment" });
    return undefined;
  }
  try {
    const log = await openLog(request, identity?.lastSegment ?? 0);
    try {
      for (const groupId of groupIds) await readEntries(log, { clock, groupId }, found);
      return groupIds.filter((groupId) => !isAwaited(request, { identity, log }, groupId));
    } finally {
      await log.close();
    }
  } catch (error) {
    found.problems.push({ file: "log", message: messageOf(error) });
    return undefined;
  }
}

/** Reads the entries of a group in slices. A flush may drop entries between two slices. */
async function readEntries(
  log: NodeLog,
  { clock, groupId }: { readonly clock: Clock; readonly groupId: number },
  found: LogFindings,
): Promise<void> {
  let next = 1;
  try {
    for (;;) {
      const { base, lastIndex } = log.storedLog(groupId);
      next = Math.max(next, base.index + 1);
      if (next > lastIndex) return;
      const slices = new Slices(clock);
      for (const { index, payload } of log.entriesOf(groupId, next)) {
        found.entryCount++;
        found.entryBytes += payload.length;
        next = index + 1;
        if (slices.isOver) break;
      }
      await clock.yield();
    }
  } catch (error) {
    found.problems.push({ file: "log", message: messageOf(error) });
  }
}

/** Returns what was read; `undefined` if that fails, which is noted. */
function noteFailure<Read>(
  problems: CheckProblem[],
  file: string,
  read: () => Read,
): Read | undefined {
  try {
    return read();
  } catch (error) {
    problems.push({ file, message: messageOf(error) });
    return undefined;
  }
}

/** Returns the text of a storage, log or disk error. Throws any other error again. */
function messageOf(error: unknown): string {
  const isWorld = error instanceof ConsensusError || error instanceof StorageError ||
    error instanceof DiskError;
  if (!isWorld) throw error;
  return error.message;
}

function reportOf(found: LogFindings, tree: CheckReport): NodeCheckReport {
  const problems = [...found.problems, ...tree.problems];
  return {
    isSound: problems.length === 0,
    logEntryCount: found.entryCount,
    logEntryBytes: found.entryBytes,
    tableCount: tree.tableCount,
    tableEntryCount: tree.entryCount,
    tableCheckedBytes: tree.checkedBytes,
    problems,
  };
}

/** A {@linkcode Disk} that never changes the files of the disk below. */
export class CheckDisk implements Disk {
  readonly keys: Disk["keys"];
  readonly #disk: Disk;

  constructor(disk: Disk) {
    this.keys = disk.keys;
    this.#disk = disk;
  }

  open(path: string, mode: OpenMode, options?: OpenOptions): DiskFile {
    if (mode === "create") throw readOnly("create", path);
    return new CheckFile(this.#disk.open(path, "read", options), {});
  }

  list(directory: string): DiskEntry[] {
    return this.#disk.list(directory);
  }

  createDirectory(directory: string): void {
    if (!this.#disk.exists(directory)) throw readOnly("create", directory);
  }

  exists(path: string): boolean {
    return this.#disk.exists(path);
  }

  /** Does nothing: recovery removes only half-written files, which the check does not read. */
  remove(_path: string): void {}

  removeDirectory(directory: string): void {
    throw readOnly("remove", directory);
  }

  rename(source: string, _target: string): void {
    throw readOnly("rename", source);
  }

  link(source: string, _target: string): void {
    throw readOnly("link", source);
  }

  syncDirectory(_directory: string): Promise<void> {
    return Promise.resolve();
  }

  lock(path: string): DiskLock {
    return this.#disk.lock(path);
  }

  freeSpaceBytes(directory: string): number | undefined {
    return this.#disk.freeSpaceBytes(directory);
  }
}

/** Passes reads to a file, and discards all changes. */
class CheckFile extends ObservedFile {
  override writeSync(_source: Uint8Array, _position: number): void {}

  override write(_source: Uint8Array, _position: number): Promise<void> {
    return Promise.resolve();
  }

  override sync(): Promise<void> {
    return Promise.resolve();
  }

  override closeRemoved(): Promise<void> {
    return Promise.resolve(this.close());
  }
}

function readOnly(action: string, path: string): DiskError {
  return new DiskError("io", `Cannot ${action} ${path}: a check is read-only`);
}
