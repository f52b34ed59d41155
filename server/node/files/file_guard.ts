/**
 * Notices that another program has deleted, replaced or truncated files of a running node.
 *
 * An open file outlives its name, so the node could go on until a restart finds nothing. The log therefore has its
 * segment verified as it syncs, and a scan visits all files.
 *
 * | File                                | What follows                                                        |
 * | ----------------------------------- | ------------------------------------------------------------------- |
 * | log segment, manifest, other state  | a loss: the node stores nothing until a restart, and serves reads   |
 * | table, lock file                    | a report; the node repairs a table as it does a corrupt one         |
 *
 * Deleted files are written again from their descriptors or from memory. If the whole directory is gone or seems to
 * be another one, that may be intended, so all files are copied to a new directory inside it instead.
 *
 * @module
 */
import { type Disk, DiskError, PeriodicTask, Slices } from "../../../storage/env/mod.ts";
import type { CheckProblem } from "../../../storage/mod.ts";
import { GuardedDisk } from "./guarded_disk.ts";
import type { FileFault, GuardedFile, Inspector } from "./guarded_files.ts";
import { rescueFiles, rewriteFile } from "./rewrite.ts";
import type { HostedFolder } from "../../../sharding/cluster/directory/data_folder.ts";

/** Dependencies of a `FileGuard`. */
export interface FileGuardConfig extends HostedFolder {
  /** Nothing is noticed on a disk without `stat` and `peek`. */
  readonly disk: Disk;
}

/** The open node. */
export interface GuardedNode {
  /** The data directory of its machine. That of a further thread is inside it. */
  readonly machineDirectory: string;
  /** Tells whether other machines may have the data. */
  hasPeers(): boolean;
  /** Makes the log write and sync. */
  probeLog(): void;
  /** Gets the faults and the next step for an operator; undefined once there are none. */
  onChange(report: string | undefined): void;
}

interface Fault {
  readonly fault: FileFault;
  readonly file: GuardedFile;
  rewrite?: "done" | "failed";
}

/** A scan begins this often, unless the files are too many for that. */
const scanMs = 1_000;
/** Bounds of one slice of a scan, and the shortest pause after it. 10,000 files take four seconds. */
export const sliceFileCountMax = 250;
const pauseMsMin = 100;
/** Files are rewritten once no more have vanished for this long, so as not to race with a running `rm -r`. */
const settleMs = 1_000;
const syncInspectionMs = 10;
const listedCountMax = 100;

/** Tells a guard's report from one of corruption. Both reach other threads and nodes as text. */
export function isFilesReport(damage: string): boolean {
  return / was (?:deleted|truncated|replaced) while the node ran/.test(damage);
}

/** Watches the files of one data directory. */
export class FileGuard {
  /** The disk that the node must use. */
  readonly disk: GuardedDisk;
  /** Set for good once the node must not store anything. */
  loss: DiskError | undefined;
  readonly #config: FileGuardConfig;
  readonly #inspector: Inspector | undefined;
  readonly #task: PeriodicTask;
  readonly #faults = new Map<string, Fault>();
  readonly #probed = new WeakSet<GuardedFile>();
  #node: GuardedNode | undefined;
  #scan: Iterator<string, undefined> | undefined;
  #faultAtMs = -Infinity;
  #syncInspectionAtMs = -Infinity;
  #report: string | undefined;
  #rewriting: Promise<void> | undefined;
  /** Set once a copy of all files was attempted. It has a directory if it is complete. */
  #rescue: { readonly directory?: string } | undefined;

  constructor(config: FileGuardConfig) {
    const { disk, clock, dataDirectory: directory } = config;
    this.#config = config;
    const [stat, peek] = [disk.stat?.bind(disk), disk.peek?.bind(disk)];
    this.#inspector = stat && peek && { stat, peek };
    this.disk = new GuardedDisk(disk, { directory, guard: this });
    this.#task = new PeriodicTask({
      clock,
      periodMs: () => this.#scan === undefined ? scanMs : pauseMsMin,
      run: () => this.#scanSlice(),
    });
  }

  /** The number of files that are not as the node has left them. */
  get faultCount(): number {
    return this.#faults.size;
  }

  /** Begins to judge. Until then the node may move damaged data aside. */
  start(node: GuardedNode): void {
    this.#node = node;
    const { disk, logger, dataDirectory } = this.#config;
    const path = `${dataDirectory}/rescued`;
    if (disk.exists(`${path}/NODE`)) {
      const advice = "an earlier process saved its data here after its files were lost; this one " +
        "does not use it. See docs/runbooks/deleted_files.md";
      logger.log("warn", "rescued_data_found", { path, advice });
    }
    if (this.#inspector !== undefined) this.#task.start();
  }

  /** Rewrites what was deleted, while the files are still open. */
  async stop(): Promise<void> {
    this.#task.stop();
    await this.#rewriting;
    for (const path of this.disk.files.keys()) this.#inspect(path);
    if (this.#faults.size > 0) await this.#rewriteAll();
    this.#node = undefined;
  }

  /** Inspects one file now. */
  verify(path: string): void {
    if (this.#inspect(path)) this.#publish();
  }

  verifyName(path: string): void {
    if (!this.#config.disk.exists(path)) this.verify(path);
  }

  /**
   * Makes a busy log pay for an inspection only now and then: after a `stat`, Linux updates the inode on the next
   * write, which slows a small sync by a quarter. Replacing a segment loses the writes during its copy in any case.
   */
  verifySynced(path: string): void {
    const nowMs = this.#config.clock.monotonicMs();
    if (nowMs < this.#syncInspectionAtMs) return;
    this.#syncInspectionAtMs = nowMs + syncInspectionMs;
    this.verify(path);
  }

  forgot(path: string): void {
    if (this.loss === undefined && this.#faults.delete(path)) this.#publish();
  }

  missed(directory: string): void {
    for (const path of this.disk.files.keys()) {
      if (path.startsWith(`${directory}/`)) this.#inspect(path);
    }
    this.#publish();
  }

  /** Inspects all files, and returns the faults. */
  async check(): Promise<readonly CheckProblem[]> {
    await this.#inspectAll();
    const faults = [...this.#faults].slice(0, listedCountMax);
    return faults.map(([path, { fault, rewrite }], place) => {
      const what = `It was ${fault} while the node ran${
        rewrite === "done" ? ", and has been rewritten" : ""
      }`;
      const message = place === 0 ? `${what}. ${this.#advice()}` : what;
      return { file: this.disk.nameOf(path), message };
    });
  }

  #scanSlice(): void {
    const { clock } = this.#config;
    const { files, segments } = this.disk;
    for (const [path, segment] of segments) {
      this.#inspect(path);
      // A copy of an idle log has all its bytes. Only another write tells it from the renumbered original.
      if (!segment.isRenumbered || this.#probed.has(segment)) continue;
      this.#probed.add(segment);
      if (this.loss === undefined) this.#node?.probeLog();
    }
    const slices = new Slices(clock);
    const scan = this.#scan ??= files.keys();
    for (let count = 0; count < sliceFileCountMax; count++) {
      const path = scan.next().value;
      if (path === undefined) this.#scan = undefined;
      else if (!segments.has(path)) this.#inspect(path);
      if (path === undefined || slices.isOver) break;
    }
    if (this.#faults.size === 0) return;
    this.#publish();
    const isDue = this.#rewriting === undefined &&
      clock.monotonicMs() - this.#faultAtMs >= settleMs &&
      (this.#rewritable().length > 0 || this.#needsRescue());
    if (!isDue) return;
    this.#rewriting = this.#inspectAll().then(() => this.#rewriteAll())
      .finally(() => this.#rewriting = undefined);
  }

  async #inspectAll(): Promise<void> {
    for (const [place, path] of [...this.disk.files.keys()].entries()) {
      this.#inspect(path);
      if ((place + 1) % sliceFileCountMax === 0) await this.#config.clock.yield();
    }
    this.#publish();
  }

  /** Returns true if it has found a new fault. */
  #inspect(path: string): boolean {
    const file = this.disk.files.get(path);
    const inspector = this.#inspector;
    if (file === undefined || inspector === undefined || this.#node === undefined) return false;
    const known = this.#faults.get(path);
    if (known !== undefined && known.rewrite !== "done") return false;
    let fault: FileFault | undefined;
    try {
      const status = inspector.stat(path);
      if (status === undefined) fault = "deleted";
      // A rewritten file is not the open one, but it may be deleted again.
      else if (known === undefined) fault = file.inspect(inspector, path, status);
    } catch (error) {
      // A failed call proves nothing.
      if (!(error instanceof DiskError)) throw error;
    }
    if (fault === undefined) return false;
    this.#faults.set(path, { fault, file });
    this.#faultAtMs = this.#config.clock.monotonicMs();
    if (file.kind === "segment" || file.kind === "metadata") {
      const message = `${path} was ${fault} while the node ran, so it stores no more writes. ` +
        "See `ankylo status` before restarting it";
      this.loss ??= new DiskError("lost", message);
    }
    return true;
  }

  /** Tells whether the directory is gone, or has files that the node has not written. */
  #isForeign(): boolean {
    return this.#faults.size >= this.disk.files.size ||
      this.#faults.values().some(({ fault, file }) => fault !== "deleted" && file.kind !== "table");
  }

  #needsRescue(): boolean {
    return this.#rescue === undefined && this.loss !== undefined && this.#isForeign();
  }

  /** Returns the deleted files that can be written again, and have not been tried. */
  #rewritable(): [string, Fault][] {
    return (this.#isForeign() ? [] : [...this.#faults]).filter(([, { fault, file, rewrite }]) =>
      fault === "deleted" && rewrite === undefined && file.source !== undefined
    );
  }

  async #rewriteAll(): Promise<void> {
    const { disk, logger, dataDirectory: root } = this.#config;
    for (const [path, found] of this.#rewritable()) {
      const { source } = found.file;
      if (source === undefined || !disk.exists(root)) continue;
      try {
        const isWanted = () => this.disk.files.get(path) === found.file;
        await rewriteFile(disk, { path, root, source, isWanted });
        found.rewrite = "done";
      } catch (error) {
        if (!(error instanceof DiskError)) throw error;
        found.rewrite = "failed";
        logger.log("warn", "data_file_not_rewritten", { path, reason: error.message });
      }
    }
    if (this.#needsRescue()) await this.#rescueAll();
    this.#publish();
  }

  async #rescueAll(): Promise<void> {
    const { disk, logger, dataDirectory: directory } = this.#config;
    const root = this.#node?.machineDirectory ?? directory;
    this.#rescue = {};
    try {
      this.#rescue = {
        directory: await rescueFiles(disk, { guarded: this.disk, root, directory }),
      };
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      logger.log("warn", "data_file_not_rewritten", { path: directory, reason: error.message });
    }
  }

  #publish(): void {
    const [first] = this.#faults;
    const others = this.#faults.size > 1 ? ` (files affected: ${this.#faults.size})` : "";
    const what = first && `${first[0]} was ${first[1].fault} while the node ran${others}`;
    const report = what && `${what}. ${this.#advice()}`;
    if (report === this.#report) return;
    this.#report = report;
    const { logger } = this.#config;
    if (what === undefined) logger.log("info", "data_files_sound");
    else logger.log("error", "data_files_lost", { reason: what, advice: this.#advice() });
    this.#node?.onChange(report);
  }

  /** Returns the next step. It must never destroy what may be the last copy. */
  #advice(): string {
    const state = this.loss === undefined ? "" : "The node stores no more writes. ";
    const hasPeers = this.#node?.hasPeers() === true;
    const rescued = this.#rescue?.directory;
    if (rescued !== undefined) {
      return `${state}It has saved its data in ${rescued}. Stop the node, move NODE, log and ` +
        `groups from there into ${this.#config.dataDirectory}, and start it`;
    }
    const isWhole = this.#faults.values().every(({ file, rewrite }) =>
      rewrite === "done" || file.kind === "lock"
    );
    if (isWhole) {
      return `${state}All data is on disk again. Stop the program that removes the files, ` +
        "then restart the node";
    }
    const step = hasPeers
      ? "Restart it only while a majority of the members is healthy. Otherwise it may have"
      : "Do not stop it yet, because it may have";
    return `${state}${step} the last copy: first save the data with \`ankylo export\``;
  }
}
