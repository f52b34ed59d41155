/**
 * An {@linkcode ObjectStore} in a directory, with one file per object. Several processes may share it, as over NFS.
 *
 * A put writes a temporary `.part` file, syncs it, renames it and syncs the directory, so it is atomic and durable.
 * The first put of a process into a directory removes the temporary files of other writers, which may have crashed. A
 * writer that is still running then repeats its put.
 *
 * @module
 */
import { type Clock, type Disk, DiskError, ignore, SyncPacer, withFile } from "../env/mod.ts";
import {
  ArchiveError,
  type ListOptions,
  type ObjectStore,
  type StoredObject,
} from "./object_store.ts";

/** The suffix of a temporary file. */
const partSuffix = ".part";
/** The name of a temporary file: the object's name, the writer's ID and a counter. */
const partPattern = /^(.+)-\w+-\d+\.part$/;

/** The bytes to read, and the files to list, before yielding to the event loop. */
const readBytesPerSlice = 1 << 20;
const listedCountPerSlice = 64;

const putAttemptCountMax = 3;
/**
 * Deleting these objects leaves their directories. Other nodes write there too, and removing a directory would take
 * along a file that has just appeared. They may also have permissions of their own.
 */
const sharedFolderPattern = /^(?:promoted\/|standby\/|check\/probe$)/;

/** A larger file is removed asynchronously. */
const removedAtOnceBytesMax = 1 << 20;

/** Options of a {@linkcode FolderStore}. */
export interface FolderStoreOptions {
  /** Different for each process that writes into the same folder. */
  readonly writer?: string;
  /** Tells whether a file, or a folder with a "/" at its end, belongs to the store. Others are never opened. */
  readonly isOwn?: (name: string) => boolean;
  /** If set, long operations yield to the event loop, and large files are synced incrementally. */
  readonly clock?: Pick<Clock, "yield" | "monotonicMs">;
}

/** Keeps objects in a folder. */
export class FolderStore implements ObjectStore {
  readonly #disk: Disk;
  readonly #directory: string;
  readonly #options: FolderStoreOptions;
  /** By path, the directories that this process has prepared for writing, or is preparing. */
  readonly #made = new Map<string, Promise<void>>();
  /** The directories that this process has begun to create, and whose names may not be durable yet. */
  readonly #unsynced = new Set<string>();
  /** By path, the number of deletes after which a directory may be empty. */
  readonly #leftCounts = new Map<string, number>();
  /** The temporary files that this process is writing. */
  readonly #parts = new Set<string>();
  #partCount = 0;

  /** @param directory Created with the first object. */
  constructor(disk: Disk, directory: string, options: FolderStoreOptions = {}) {
    this.#disk = disk;
    this.#directory = directory;
    this.#options = options;
  }

  put(name: string, bytes: Uint8Array): Promise<void> {
    return this.#translateErrors(`write ${name}`, async () => {
      for (let attempt = 1;; attempt++) {
        try {
          return await this.#writeAtomically(this.#pathOf(name), bytes);
        } catch (error) {
          // Another writer may have removed the temporary file. A missing directory is never recreated by a retry,
          // because its file system may have been unmounted.
          const isRemoved = error instanceof DiskError && error.code === "not_found" &&
            this.#disk.exists(parentOf(this.#pathOf(name)));
          if (!isRemoved || attempt === putAttemptCountMax) throw error;
        }
      }
    });
  }

  get(name: string): Promise<Uint8Array | undefined> {
    return this.#translateErrors(`read ${name}`, async () => {
      const file = ignoreMissing(() => this.#disk.open(this.#pathOf(name), "read"));
      if (file === undefined) return undefined;
      try {
        const bytes = new Uint8Array(file.sizeBytes());
        for (let at = 0; at < bytes.length; at += readBytesPerSlice) {
          const count = file.readSync(bytes.subarray(at, at + readBytesPerSlice), at);
          if (count < Math.min(readBytesPerSlice, bytes.length - at)) {
            return bytes.subarray(0, at + count);
          }
          if (bytes.length > readBytesPerSlice) await this.#options.clock?.yield();
        }
        return bytes;
      } finally {
        file.close();
      }
    });
  }

  list(prefix: string, { after = "" }: ListOptions = {}): Promise<readonly StoredObject[]> {
    return this.#translateErrors(`list ${prefix}`, async () => {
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
    return this.#translateErrors(`delete ${name}`, async () => {
      const path = this.#pathOf(name);
      const sizeBytes = ignoreMissing(() => this.#disk.stat?.(path))?.sizeBytes ?? 0;
      const isLarge = sizeBytes > removedAtOnceBytesMax;
      if (isLarge && this.#disk.removeAsync !== undefined) {
        await this.#disk.removeAsync(path)
          .catch(throwUnlessMissing);
      } else ignoreMissing(() => this.#disk.remove(path));
      if (!sharedFolderPattern.test(name)) this.#removeEmptyFolders(name);
      await this.#options.clock?.yield();
    });
  }

  /** Creates a hard link, or copies the content if the file system has none. */
  copy(name: string, target: string): Promise<void> {
    return this.#translateErrors(`copy ${name}`, async () => {
      const path = this.#pathOf(target);
      await this.#ensureFolder(parentOf(path));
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

  async #writeAtomically(path: string, bytes: Uint8Array): Promise<void> {
    const disk = this.#disk;
    const { writer = "0", clock } = this.#options;
    const folder = parentOf(path);
    await this.#ensureFolder(folder);
    const part = `${path}-${writer}-${this.#partCount++}${partSuffix}`;
    this.#parts.add(part);
    try {
      await writeFile(disk, { path: part, bytes, clock });
      disk.rename(part, path);
    } catch (error) {
      // Another process may have removed the directory while it was empty.
      if (!disk.exists(folder)) this.#made.clear();
      ignoreMissing(() => disk.remove(part));
      throw error;
    } finally {
      this.#parts.delete(part);
    }
    await disk.syncDirectory(folder);
  }

  /** Adds the wanted files below a folder, whose name ends with "/" or is empty. */
  async #listInto(
    found: StoredObject[],
    folder: string,
    isWanted: (name: string) => boolean,
  ): Promise<void> {
    const directory = this.#pathOf(folder).replace(/\/$/, "");
    if (folder !== "" && !this.#isOwn(folder)) return;
    for (const { name, isDirectory } of ignoreMissing(() => this.#disk.list(directory)) ?? []) {
      if (isDirectory) await this.#listInto(found, `${folder}${name}/`, isWanted);
      else if (isWanted(folder + name) && !name.endsWith(partSuffix)) {
        const path = `${directory}/${name}`;
        const sizeBytes = ignoreMissing(() => withFile(this.#disk, path, (one) => one.sizeBytes()));
        if (sizeBytes === undefined) continue;
        const count = found.push({ name: folder + name, sizeBytes });
        if (count % listedCountPerSlice === 0) await this.#options.clock?.yield();
      }
    }
  }

  #isOwn(name: string): boolean {
    return this.#options.isOwn?.(name) ?? true;
  }

  /** Names may come from requests and manifests, so they must not leave the directory. @throws {ArchiveError} `invalid_archive`. */
  #pathOf(name: string): string {
    if (!name.split("/").includes("..")) return `${this.#directory}/${name}`;
    throw new ArchiveError(
      "invalid_archive",
      `Cannot use ${name}: the path is outside the archive`,
    );
  }

  /** Creates a directory and its parents durably, once per process. */
  #ensureFolder(folder: string): Promise<void> {
    const known = this.#made.get(folder);
    if (known !== undefined) return known;
    const making = this.#makeFolder(folder);
    this.#made.set(folder, making);
    // The next put tries again.
    making.catch((error) => {
      this.#made.delete(folder);
      // An operator may now create it in a parent that this process can never sync.
      if (error instanceof DiskError && error.code === "denied") this.#unsynced.delete(folder);
    });
    return making;
  }

  async #makeFolder(folder: string): Promise<void> {
    const disk = this.#disk;
    const parent = parentOf(folder);
    const isInside = folder.length > this.#directory.length;
    if (!disk.exists(folder)) this.#unsynced.add(folder);
    const isNew = this.#unsynced.has(folder);
    if (parent !== "" && (isInside || isNew)) await this.#ensureFolder(parent);
    // A standby may have the permission to write only some of the subdirectories.
    if (isNew || isInside) disk.createDirectory(folder);
    // An existing directory is synced too, because its creator may have crashed before the sync.
    if (parent !== "" && (isInside || isNew)) await disk.syncDirectory(parent);
    this.#unsynced.delete(folder);
    if (folder.length >= this.#directory.length) this.#removeLeftParts(folder);
  }

  /** Removes the temporary files of other writers. */
  #removeLeftParts(folder: string): void {
    const disk = this.#disk;
    for (const { name } of disk.list(folder)) {
      const path = `${folder}/${name}`;
      const object = partPattern.exec(path.slice(this.#directory.length + 1))?.[1];
      if (object === undefined || !this.#isOwn(object) || this.#parts.has(path)) continue;
      ignoreMissing(() => disk.remove(path));
    }
  }

  /**
   * Removes the parent directories of a deleted object if they are empty. A directory may have ten thousand files, so
   * it is listed again only after as many deletes as it had entries.
   */
  #removeEmptyFolders(name: string): void {
    for (let slash = name.lastIndexOf("/"); slash > 0; slash = name.lastIndexOf("/", slash - 1)) {
      const folder = `${this.#directory}/${name.slice(0, slash)}`;
      let leftCount = (this.#leftCounts.get(folder) ?? 1) - 1;
      if (leftCount === 0) leftCount = ignoreMissing(() => this.#disk.list(folder))?.length ?? 0;
      if (leftCount > 0) return void this.#leftCounts.set(folder, leftCount);
      this.#leftCounts.delete(folder);
      if (!this.#disk.exists(folder)) continue;
      this.#disk.removeDirectory(folder);
      this.#made.delete(folder);
    }
  }

  /** Runs an operation, and translates its disk errors. @throws {ArchiveError} `store_unavailable`, `store_refused`. */
  async #translateErrors<Result>(
    what: string,
    run: () => Result | Promise<Result>,
  ): Promise<Result> {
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

/** Writes and syncs a file. With a clock it syncs incrementally, so as not to stall a Raft log on the same disk. */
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
function ignoreMissing<Result>(run: () => Result): Result | undefined {
  try {
    return run();
  } catch (error) {
    return throwUnlessMissing(error);
  }
}

const throwUnlessMissing = ignore(DiskError, "not_found");
