/**
 * Deletes the large files that a crash has left behind, without delaying the start of the node.
 *
 * Freeing a file takes time in proportion to its size, but renaming it does not. Code that cleans up at the start
 * therefore offers each file to the trash, and deletes only those that it refuses. The old name can be used again at
 * once, and the trash deletes nothing outside its own folder. What a shutdown leaves there is deleted after the next start.
 *
 * @module
 */
import { type Clock, type Disk, DiskError, ignoring, type Logger, type Timer } from "../env/mod.ts";
import { attempt, StorageError } from "./errors.ts";
import { folderLayouts, ownEntries, ownFiles, type OwnFolder } from "./own_files.ts";

/** Dependencies and options of a {@linkcode Trash}. */
export interface TrashConfig {
  readonly disk: Disk;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Created on demand. Its parent must be locked until `stop` has resolved. */
  readonly directory: string;
  /** With less free space than this, no deletion is postponed. */
  readonly freeBytesMin: number;
}

/** Deleting a smaller file costs about as much as renaming it. */
const sizeBytesMin = 1_048_576;
const retryMs = 10_000;

/** The trash of one data folder. */
export class Trash {
  readonly #config: TrashConfig;
  /** The paths of the files in the folder. */
  readonly #paths = new Set<string>();
  #lastNumber = 0;
  #state: "opening" | "started" | "stopped" = "opening";
  #emptying: Promise<void> | undefined;
  #retry: Timer | undefined;
  #failure: string | undefined;

  /** Finds the files of earlier runs, and deletes as many as a shortage of space requires. @throws {StorageError} */
  constructor(config: TrashConfig) {
    this.#config = config;
    const { disk, directory } = config;
    const layout = folderLayouts.trash;
    for (const { name } of attempt(() => ownEntries({ disk, directory, layout }))) {
      const path = `${directory}/${name}`;
      this.#lastNumber = Math.max(this.#lastNumber, Number.parseInt(name));
      this.#paths.add(path);
      if (!this.#isDiskShort) continue;
      ignoring(DiskError, () => {
        disk.remove(path);
        this.#paths.delete(path);
      });
    }
  }

  /** Why a file could not be deleted; undefined once a later attempt has deleted all. */
  get failure(): string | undefined {
    return this.#failure;
  }

  /**
   * Moves a file that nothing has open into the trash. A crash may bring it back under its old name, truncated.
   *
   * @returns False if the caller must delete the file.
   */
  take(path: string): boolean {
    const { disk, directory } = this.#config;
    if (this.#state !== "opening") return false;
    return ignoring(DiskError, () => {
      if ((disk.stat?.(path)?.sizeBytes ?? 0) < sizeBytesMin || this.#isDiskShort) return false;
      const target = `${directory}/${++this.#lastNumber}.leftover`;
      disk.createDirectory(directory);
      // A failed rename may have happened.
      this.#paths.add(target);
      disk.rename(path, target);
      return true;
    }) ?? false;
  }

  /** Offers each of Ankylo's files in and below a folder to `take`. The caller deletes the rest. */
  takeFrom(folder: OwnFolder): void {
    if (this.#state !== "opening") return;
    for (const path of ignoring(DiskError, () => ownFiles(folder)) ?? []) this.take(path);
  }

  /** Begins to delete in the background. From now on the trash takes no files. */
  start(): void {
    this.#state = "started";
    this.#wake();
  }

  /** Waits until all files are deleted. @throws {StorageError} `io` if one remains, `closed`. */
  async empty(): Promise<void> {
    this.#wake();
    await this.#emptying;
    if (this.#paths.size === 0) return;
    const message = `Cannot empty ${this.#config.directory}`;
    throw this.#state === "stopped"
      ? new StorageError("closed", `${message}: the node is stopping`)
      : new StorageError("io", `${message}: ${this.#failure}`);
  }

  /** Waits only for the file that is being deleted. */
  async stop(): Promise<void> {
    this.#state = "stopped";
    await this.#emptying;
    this.#retry?.cancel();
  }

  get #isDiskShort(): boolean {
    const { disk, directory, freeBytesMin } = this.#config;
    const parent = directory.slice(0, directory.lastIndexOf("/"));
    return (disk.freeSpaceBytes(parent) ?? Infinity) < freeBytesMin;
  }

  #wake(): void {
    if (this.#state !== "started" || this.#paths.size === 0) return;
    this.#retry?.cancel();
    this.#emptying ??= this.#removeAll().finally(() => this.#emptying = undefined);
  }

  /** Tries each file once. Rejects only for a bug. */
  async #removeAll(): Promise<void> {
    const { disk, clock, directory } = this.#config;
    for (const path of this.#paths) {
      if (this.#state === "stopped") return;
      await this.#remove(path);
    }
    if (this.#paths.size > 0) {
      this.#retry = clock.setTimer(retryMs, () => this.#wake());
      return;
    }
    this.#failure = undefined;
    ignoring(DiskError, () => {
      if (disk.list(directory).length === 0) disk.removeDirectory(directory);
    });
  }

  async #remove(path: string): Promise<void> {
    const { disk, logger } = this.#config;
    try {
      if (disk.removeAsync === undefined) disk.remove(path);
      else await disk.removeAsync(path, { isGradual: true });
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      if (error.code !== "not_found") {
        const { message } = error;
        if (this.#failure === undefined) {
          logger.log("warn", "orphan_not_removed", { path, message });
        }
        this.#failure = message;
        return;
      }
    }
    this.#paths.delete(path);
  }
}
