/**
 * A Disk in memory that forgets, fails, fills up and takes its time.
 *
 * It lies between a process under test and a {@linkcode DiskImage}: each call is counted, may be
 * made to go wrong by a {@linkcode FaultPlan}, and where it changes something becomes a
 * {@linkcode DiskChange} of the image, kept in `changes`. `freeze()` is the loss of power: nothing
 * answers any more, and `disk_damage.ts` says what the image holds then.
 *
 * @module
 */
import { DiskError, invariant } from "../../../storage/env/mod.ts";
import type { Clock, Disk, DiskEntry, DiskFile, DiskLock } from "../../../storage/env/mod.ts";
import type { FileStatus, OpenMode } from "../../../storage/env/mod.ts";
import type { DiskOperation, FaultRule, OperationKind } from "./disk_faults.ts";
import { failure, FaultPlan } from "./disk_faults.ts";
import type { DiskChange } from "./disk_image.ts";
import { DiskImage, namesOf } from "./disk_image.ts";
import { PowerLossError } from "../time/scheduler.ts";
import { SimDiskFile } from "./sim_disk_file.ts";

/** Options of a {@linkcode SimDisk}. */
export interface SimDiskOptions {
  /** Clock for the delays. Without it asynchronous calls end within the turn. */
  readonly clock?: Clock;
  /** Returns the duration of an asynchronous call (default 0). */
  readonly latencyMs?: (operation: DiskOperation) => number;
  readonly faults?: FaultPlan;
  readonly keys?: Disk["keys"];
  /** Called before each operation. May freeze the disk. */
  readonly onOperation?: (operation: DiskOperation) => void;
  /** Offer `removeAsync`, as the real disk does. */
  readonly hasAsyncRemoval?: boolean;
  /** Keep the changes, so that a second image can follow. */
  readonly keepChanges?: boolean;
  /** Keep one line per operation. */
  readonly keepTrace?: boolean;
}

const pageSizeBytes = 512;

/** A simulated {@linkcode Disk}. */
export class SimDisk implements Disk {
  keys: Disk["keys"];
  readonly image: DiskImage;
  readonly faults: FaultPlan;
  /** Every change, where they are kept. */
  readonly changes: DiskChange[] = [];
  /** One line per operation, where they are kept. */
  readonly trace: string[] = [];
  /** Capacity of the disk. Growth beyond it fails with `disk_full`. */
  capacityBytes: number = Infinity;
  /**
   * A new file finds out at its first sync that it does not fit, and nobody knows before. So do quotas, and
   * file systems that allocate late.
   */
  isFullLate = false;
  removeAsync?: Disk["removeAsync"];
  /** The numbers of the files that a gradual removal has truncated. */
  readonly truncatedFiles: Set<number> = new Set();
  readonly #options: SimDiskOptions;
  readonly #locks = new Set<string>();
  #awaited: { readonly plan: FaultPlan; readonly resolve: () => void } | undefined;
  #operationCount = 0;
  #openFileCount = 0;
  #isFrozen = false;

  constructor(image: DiskImage = new DiskImage(), options: SimDiskOptions = {}) {
    this.keys = options.keys;
    this.image = image;
    this.#options = options;
    this.faults = options.faults ?? new FaultPlan();
    if (options.hasAsyncRemoval) {
      this.removeAsync = (path, given) => this.#removeAsync(path, given?.isGradual === true);
    }
  }

  /** Number of operations so far. */
  get operationCount(): number {
    return this.#operationCount;
  }

  /** Number of open files and locks. */
  get openFileCount(): number {
    return this.#openFileCount;
  }

  /** Set once the power is off. */
  get isFrozen(): boolean {
    return this.#isFrozen;
  }

  /** The power goes: synchronous calls throw {@linkcode PowerLossError}, others never end. */
  freeze(): void {
    this.#isFrozen = true;
  }

  /** Resolves when a matching operation begins, so that a crash can interrupt it. Replaces an earlier wait. */
  nextOperation(rule: Pick<FaultRule, "kinds" | "path" | "skipCount">): Promise<void> {
    return new Promise((resolve) => this.#awaited = { plan: new FaultPlan([rule]), resolve });
  }

  /** Returns the size of all files, in whole pages. */
  usedBytes(): number {
    let usedBytes = 0;
    // A file may have several names.
    for (const file of new Set(this.image.files().map(({ file }) => file))) {
      usedBytes += Math.ceil(file.writtenEnd / pageSizeBytes) * pageSizeBytes;
    }
    return usedBytes;
  }

  open(path: string, mode: OpenMode): DiskFile {
    this.begin(mode === "create" ? "create" : "open", path);
    const found = this.image.find(path);
    if (found?.kind === "directory") throw new DiskError("io", `Cannot open ${path}: a folder`);
    if (found === undefined && mode !== "create") throw notFound("open", path);
    if (found === undefined) this.change({ kind: "create", path });
    else if (mode === "create") {
      this.change({ kind: "resize", file: found.number, sizeBytes: 0 });
    }
    const node = this.image.find(path);
    invariant(node?.kind === "file", `${path} is a file`);
    this.#openFileCount++;
    const onClose = () => this.#openFileCount--;
    return new SimDiskFile({ disk: this, node, path, mode, onClose });
  }

  list(directory: string): DiskEntry[] {
    this.begin("list", directory);
    const node = this.image.find(directory);
    if (node?.kind !== "directory") throw notFound("list", directory);
    return [...node.current]
      .map(([name, inner]) => ({ name, isDirectory: inner.kind === "directory" }))
      .sort((left, right) => left.name < right.name ? -1 : 1);
  }

  createDirectory(directory: string): void {
    this.begin("create_directory", directory);
    let path = "";
    for (const name of namesOf(directory)) {
      path += `/${name}`;
      const found = this.image.find(path);
      if (found === undefined) this.change({ kind: "create_directory", path });
      else if (found.kind === "file") throw new DiskError("already_exists", `${path} is a file`);
    }
  }

  exists(path: string): boolean {
    if (this.#isFrozen) throw new PowerLossError();
    return this.image.find(path) !== undefined;
  }

  /** Like `exists`, it is no operation: it takes no time and never fails. */
  stat(path: string): FileStatus | undefined {
    const node = this.image.find(path);
    if (node?.kind !== "file") return undefined;
    return { id: `${node.number}`, sizeBytes: node.current.sizeBytes, modifiedMs: 0, linkCount: 1 };
  }

  peek(path: string, target: Uint8Array, position: number): number {
    const node = this.image.find(path);
    if (node?.kind !== "file") throw notFound("read", path);
    const bytes = node.current.view().subarray(position, position + target.length);
    target.set(bytes);
    return bytes.length;
  }

  /** Returns the number of names of a file. */
  linkCountOf(number: number): number {
    return this.image.files().filter(({ file }) => file.number === number).length;
  }

  remove(path: string): void {
    this.begin("remove", path);
    if (this.image.find(path)?.kind !== "file") throw notFound("remove", path);
    this.change({ kind: "remove", path });
  }

  /** Unlinks, then truncates in two steps. Neither is synced, so a crash may keep the truncation alone. */
  async #removeAsync(path: string, isGradual: boolean): Promise<void> {
    const { operation } = this.begin("remove", path);
    await this.pass(operation);
    const node = this.image.find(path);
    if (node?.kind !== "file") throw notFound("remove", path);
    this.change({ kind: "remove", path });
    if (!isGradual || this.linkCountOf(node.number) > 0) return;
    for (const sizeBytes of [node.current.sizeBytes >>> 1, 0]) {
      await this.pass(operation);
      this.truncatedFiles.add(node.number);
      this.change({ kind: "resize", file: node.number, sizeBytes });
    }
  }

  removeDirectory(directory: string): void {
    this.begin("remove", directory);
    const removeAll = (path: string) => {
      const node = this.image.find(path);
      if (node === undefined) return;
      if (node.kind === "directory") {
        for (const name of [...node.current.keys()]) removeAll(`${path}/${name}`);
      }
      this.change({ kind: "remove", path });
    };
    removeAll(directory);
  }

  rename(source: string, target: string): void {
    this.begin("rename", source);
    const folderOf = (path: string) => path.slice(0, path.lastIndexOf("/"));
    if (folderOf(source) === folderOf(target)) {
      return this.change({ kind: "rename", source, target });
    }
    // After a crash a file that has changed its folder may be in both, or in none.
    this.change({ kind: "link", source, target });
    this.change({ kind: "remove", path: source });
  }

  link(source: string, target: string): void {
    this.begin("link", source);
    this.change({ kind: "link", source, target });
  }

  async syncDirectory(path: string): Promise<void> {
    const { operation, rule } = this.begin("sync_directory", path, { isDeferred: true });
    if (this.image.find(path)?.kind !== "directory") throw notFound("sync", path);
    const upTo = this.image.changeCount;
    await this.pass(operation);
    // A folder removed in between has no names left to make durable.
    if (this.image.find(path) === undefined) return;
    this.change({ kind: "sync_directory", path, upTo, isFailed: rule !== undefined });
    if (rule !== undefined) throw failure(operation, rule);
  }

  lock(path: string): DiskLock {
    this.begin("lock", path);
    if (this.#locks.has(path)) {
      throw new DiskError("locked", `Cannot lock ${path}: another process holds it`);
    }
    if (this.image.find(path) === undefined) this.change({ kind: "create", path });
    this.#locks.add(path);
    this.#openFileCount++;
    return {
      release: () => {
        this.#locks.delete(path);
        this.#openFileCount--;
      },
    };
  }

  freeSpaceBytes(_directory: string): number | undefined {
    if (this.capacityBytes === Infinity || this.isFullLate) return undefined;
    return Math.max(0, this.capacityBytes - this.usedBytes());
  }

  /**
   * Counts an operation and lets it go wrong where a rule says so: at once, unless `isDeferred`
   * leaves that to the caller.
   */
  begin(
    kind: OperationKind,
    path: string,
    options: { isDeferred?: boolean } = {},
  ): { operation: DiskOperation; rule: FaultRule | undefined } {
    if (this.#isFrozen) throw new PowerLossError();
    const operation = { number: ++this.#operationCount, kind, path };
    if (this.#options.keepTrace) this.trace.push(`${operation.number} ${kind} ${path}`);
    this.#options.onOperation?.(operation);
    if (this.#isFrozen) throw new PowerLossError();
    if (this.#awaited?.plan.meet(operation) !== undefined) this.#awaited.resolve();
    const rule = this.faults.meet(operation);
    if (rule !== undefined && !options.isDeferred) throw failure(operation, rule);
    return { operation, rule };
  }

  /** Makes a change of the image, and keeps it where changes are kept. */
  change(change: DiskChange): void {
    this.image.apply(change);
    if (this.#options.keepChanges) this.changes.push(change);
  }

  /** Lets an asynchronous operation take its time. Never resolves once the power is gone. */
  async pass(operation: DiskOperation): Promise<void> {
    const { clock, latencyMs } = this.#options;
    if (clock === undefined) await Promise.resolve();
    else await clock.sleep(latencyMs?.(operation) ?? 0);
    if (this.#isFrozen) await new Promise<never>(() => {});
  }

  /** Returns how many of the bytes still fit. */
  roomFor(growthBytes: number): number {
    if (this.capacityBytes === Infinity) return growthBytes;
    return Math.min(growthBytes, Math.max(0, this.capacityBytes - this.usedBytes()));
  }
}

function notFound(action: string, path: string): DiskError {
  return new DiskError("not_found", `Cannot ${action} ${path}: there is no such name`);
}
