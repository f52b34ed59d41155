/**
 * An {@linkcode ObjectStore} in a folder: an object is a file of its name.
 *
 * A file is written under another name, synced, renamed, and then its folder is synced. So an object is there
 * whole, or not at all. Whoever uses a folder for the first time removes the parts that other writers have left in it.
 * If one of them is still at work, its rename fails, and it puts the object again.
 *
 * @module
 */
import { type Clock, type Disk, DiskError, SyncPacer, withFile } from "../env/mod.ts";
import {
  ArchiveError,
  type ListOptions,
  type ObjectStore,
  type StoredObject,
} from "./object_store.ts";

/** The end of a file's name until it is whole. */
const partSuffix = ".part";
/** Such a name: that of the object, then the writer and its counter. */
const partPattern = /^(.+)-\w+-\d+\.part$/;

/** Work between two chances for requests to run: bytes that are read, and files that are listed. */
const readBytesPerTurn = 1 << 20;
const listedCountPerTurn = 64;

/** A larger object is removed off the thread. */
const removedAtOnceBytesMax = 1 << 20;

/** Options of a {@linkcode FolderStore}. */
export interface FolderStoreOptions {
  /** Different for each process that writes into the same folder. */
  readonly writer?: string;
  /** Tells whether a file, or a folder with a "/" at its end, belongs to the store. Others are never opened. */
  readonly isOwn?: (name: string) => boolean;
  /** Lets requests in between long reads and many deletes, and has large objects synced in pieces. */
  readonly clock?: Pick<Clock, "yield" | "monotonicMs">;
}

/** Keeps objects in a folder. */
export class FolderStore implements ObjectStore {
  readonly #disk: Disk;
  readonly #directory: string;
  readonly #options: FolderStoreOptions;
  /** Folders whose names are durable, or will be. */
  readonly #made = new Map<string, Promise<void>>();
  /** Deletes until a folder may be empty, by its path. */
  readonly #leftCounts = new Map<string, number>();
  /** Paths of files on their way. */
  readonly #parts = new Set<string>();
  #partCount = 0;

  /** @param directory Created with the first object. */
  constructor(disk: Disk, directory: string, options: FolderStoreOptions = {}) {
    this.#disk = disk;
    this.#directory = directory;
    this.#options = options;
  }

  put(name: string, bytes: Uint8Array): Promise<void> {
    return this.#attempt(`write ${name}`, async () => {
      const disk = this.#disk;
      const path = this.#pathOf(name);
      const folder = parentOf(path);
      await this.#folder(folder);
      const { writer = "0" } = this.#options;
      const part = `${path}-${writer}-${this.#partCount++}${partSuffix}`;
      this.#parts.add(part);
      try {
        await writeFile(disk, { path: part, bytes, clock: this.#options.clock });
        disk.rename(part, path);
      } catch (error) {
        // Another process may have removed the folder, as it was empty.
        this.#made.clear();
        unlessGone(() => disk.remove(part));
        throw error;
      } finally {
        this.#parts.delete(part);
      }
      await disk.syncDirectory(folder);
    });
  }

  get(name: string): Promise<Uint8Array | undefined> {
    return this.#attempt(`read ${name}`, async () => {
      const file = unlessGone(() => this.#disk.open(this.#pathOf(name), "read"));
      if (file === undefined) return undefined;
      try {
        const bytes = new Uint8Array(file.sizeBytes());
        for (let at = 0; at < bytes.length; at += readBytesPerTurn) {
          const count = file.readSync(bytes.subarray(at, at + readBytesPerTurn), at);
          if (count < Math.min(readBytesPerTurn, bytes.length - at)) {
            return bytes.subarray(0, at + count);
          }
          if (bytes.length > readBytesPerTurn) await this.#options.clock?.yield();
        }
        return bytes;
      } finally {
        file.close();
      }
    });
  }

  list(prefix: string, { after = "" }: ListOptions = {}): Promise<readonly StoredObject[]> {
    return this.#attempt(`list ${prefix}`, async () => {
      const found: StoredObject[] = [];
      const folder = prefix.slice(0, prefix.lastIndexOf("/") + 1);
      await this.#listInto(
        found,
        folder,
        (name) => name > after && name.startsWith(prefix) && this.#isOwn(name),
      );
      return found.sort((left, right) => left.name < right.name ? -1 : 1);
    });
  }

  delete(name: string): Promise<void> {
    return this.#attempt(`delete ${name}`, async () => {
      const path = this.#pathOf(name);
      const isLarge = (unlessGone(() =>
        this.#disk.stat?.(path)
      )?.sizeBytes ?? 0) > removedAtOnceBytesMax;
      if (isLarge && this.#disk.removeAsync !== undefined) {
        await this.#disk.removeAsync(path)
          .catch(throwUnlessGone);
      } else unlessGone(() => this.#disk.remove(path));
      this.#dropFolders(name);
      await this.#options.clock?.yield();
    });
  }

  /** Gives the file a second name, where the file system has that. */
  copy(name: string, target: string): Promise<void> {
    return this.#attempt(`copy ${name}`, async () => {
      const path = this.#pathOf(target);
      await this.#folder(parentOf(path));
      try {
        this.#disk.link(this.#pathOf(name), path);
      } catch (error) {
        if (!(error instanceof DiskError)) throw error;
        const bytes = await this.get(name);
        return bytes === undefined ? undefined : await this.put(target, bytes);
      }
      await this.#disk.syncDirectory(parentOf(path));
    });
  }

  /** Adds the wanted files below a folder, whose name ends with "/" or is empty. */
  async #listInto(
    found: StoredObject[],
    folder: string,
    isWanted: (name: string) => boolean,
  ): Promise<void> {
    const directory = this.#pathOf(folder).replace(/\/$/, "");
    if (folder !== "" && !this.#isOwn(folder)) return;
    for (const { name, isDirectory } of unlessGone(() => this.#disk.list(directory)) ?? []) {
      if (isDirectory) await this.#listInto(found, `${folder}${name}/`, isWanted);
      else if (isWanted(folder + name) && !name.endsWith(partSuffix)) {
        const sizeBytes = unlessGone(() => this.#sizeOf(`${directory}/${name}`));
        if (sizeBytes === undefined) continue;
        const count = found.push({ name: folder + name, sizeBytes });
        if (count % listedCountPerTurn === 0) await this.#options.clock?.yield();
      }
    }
  }

  #isOwn(name: string): boolean {
    return this.#options.isOwn?.(name) ?? true;
  }

  /** Names come from requests and manifests too. @throws {ArchiveError} `invalid_archive`. */
  #pathOf(name: string): string {
    if (!name.split("/").includes("..")) return `${this.#directory}/${name}`;
    throw new ArchiveError(
      "invalid_archive",
      `Cannot use ${name}: the path is outside the archive`,
    );
  }

  #sizeOf(path: string): number {
    return withFile(this.#disk, path, (file) => file.sizeBytes());
  }

  /** Creates a folder if it is not there, with durable names up to the root of the store. */
  #folder(folder: string): Promise<void> {
    const known = this.#made.get(folder);
    if (known !== undefined) return known;
    const making = this.#makeFolder(folder);
    this.#made.set(folder, making);
    // The next put tries again.
    making.catch(() => this.#made.delete(folder));
    return making;
  }

  async #makeFolder(folder: string): Promise<void> {
    const disk = this.#disk;
    const parent = parentOf(folder);
    const isInside = folder.length > this.#directory.length;
    const isNew = !disk.exists(folder);
    if (parent !== "" && (isInside || isNew)) await this.#folder(parent);
    // A standby may have the permission to write only some of the subdirectories.
    if (isNew || isInside) disk.createDirectory(folder);
    // Also if it was there: whoever created it may have ended before this.
    if (parent !== "" && (isInside || isNew)) await disk.syncDirectory(parent);
    if (folder.length < this.#directory.length) return;
    for (const { name } of disk.list(folder)) {
      const path = `${folder}/${name}`;
      const object = partPattern.exec(path.slice(this.#directory.length + 1))?.[1];
      if (object === undefined || !this.#isOwn(object) || this.#parts.has(path)) continue;
      unlessGone(() => disk.remove(path));
    }
  }

  /**
   * Removes the folders of a deleted object that are empty. Looks into a folder only once as many objects were
   * deleted as it had: it may have ten thousand.
   */
  #dropFolders(name: string): void {
    for (let slash = name.lastIndexOf("/"); slash > 0; slash = name.lastIndexOf("/", slash - 1)) {
      const folder = `${this.#directory}/${name.slice(0, slash)}`;
      let leftCount = (this.#leftCounts.get(folder) ?? 1) - 1;
      if (leftCount === 0) leftCount = unlessGone(() => this.#disk.list(folder))?.length ?? 0;
      if (leftCount > 0) return void this.#leftCounts.set(folder, leftCount);
      this.#leftCounts.delete(folder);
      if (!this.#disk.exists(folder)) continue;
      this.#disk.removeDirectory(folder);
      this.#made.delete(folder);
    }
  }

  /** Runs a call of the disk. @throws {ArchiveError} `store_unavailable`, `store_refused`. */
  async #attempt<Result>(what: string, run: () => Result | Promise<Result>): Promise<Result> {
    try {
      return await run();
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      const code = error.code === "denied" ? "store_refused" : "store_unavailable";
      const message = `Cannot ${what} in ${this.#directory}: ${error.message}`;
      throw new ArchiveError(code, message, { cause: error });
    }
  }
}

/** Returns the folder that a path is in; "" for a relative path without one. */
function parentOf(path: string): string {
  const slash = path.lastIndexOf("/");
  return slash === 0 && path.length > 1 ? "/" : path.slice(0, Math.max(slash, 0));
}

/** The most that is written at once. */
const writeSizeBytes = 262_144;

/** Writes and syncs a file. With a clock it syncs in pieces, because the folder may share its disk with a log. */
async function writeFile(
  disk: Disk,
  { path, bytes, clock }: { path: string; bytes: Uint8Array; clock?: Pick<Clock, "monotonicMs"> },
): Promise<void> {
  const pacer = clock && new SyncPacer(clock);
  const file = disk.open(path, "create");
  try {
    for (let start = 0, syncedBytes = 0; start < bytes.length; start += writeSizeBytes) {
      if (pacer !== undefined && start - syncedBytes >= pacer.pieceSizeBytes) {
        await pacer.sync(() => file.sync());
        syncedBytes = start;
      }
      await file.write(bytes.subarray(start, start + writeSizeBytes), start);
    }
    await file.sync();
  } finally {
    file.close();
  }
}

/** Runs a call; undefined if another process has removed the file or folder. */
function unlessGone<Result>(run: () => Result): Result | undefined {
  try {
    return run();
  } catch (error) {
    return throwUnlessGone(error);
  }
}

function throwUnlessGone(error: unknown): undefined {
  if (error instanceof DiskError && error.code === "not_found") return undefined;
  throw error;
}
