/**
 * The manifest: the durable log of version edits. `CURRENT` names the manifest in force.
 *
 * ```
 * CURRENT            "ankylo-tree 3 MANIFEST-000007 1a2b3c4d\n"
 *                     format version ─┘                 └─ CRC-32 of all before it, in hex
 * MANIFEST-000007    frames of storage/log, file number 7: a full edit, then changes, and after
 *                    each an empty frame with the mark that it is durable
 * ```
 *
 * An encrypted manifest has format version 4 in `CURRENT`, and begins with a frame that holds its stamp.
 *
 * An edit counts once its frame is synced. The empty frame after it is not synced. It tells a
 * later reader that a damaged last edit was durable, and not cut off by a crash.
 *
 * The file is open only during an edit, because a node may have more trees than file descriptors.
 *
 * Only the process that created a manifest appends to it. A new one is created
 *
 *  1. at every open: the old one may be in the page cache only, after a failed sync;
 *  2. when the old one has reached its size limit;
 *  3. after a failed append: the failed edit may or may not be on the disk.
 *
 * A new manifest comes into force in these steps: write, sync, sync the folder; write
 * `CURRENT.tmp`, sync, rename it to `CURRENT`, sync the folder. A crash in between leaves the old
 * one in force.
 *
 * Marks must not cover the unsynced empty frame, or a power failure between two edits would look
 * like corruption. Recording the manifest's end in `CURRENT` instead would cost a rename per edit.
 *
 * @module
 */
import { crc32 } from "node:zlib";
import { type Disk, type DiskFile, type FileCipher, removeQuietly } from "../env/mod.ts";
import {
  ByteReader,
  DiskError,
  invariant,
  KeyRing,
  latin1Bytes,
  latin1Decode,
  MalformedBytesError,
  UnknownFormatError,
} from "../env/mod.ts";
import {
  asStorageError,
  attempt,
  StorageError,
  syncFile,
  syncNames,
  syncNewFile,
} from "../model/errors.ts";
import { contentOf, FrameWriter, logMarkNone, scanLog } from "../log/mod.ts";
import { decodeEdit, EditFold, encodeEdit, type VersionEdit } from "./version_edit.ts";
import { folderLayouts, ownEntries } from "../model/own_files.ts";

/** The file that names the manifest in force. */
export const currentFileName = "CURRENT";
/** The next `CURRENT` before its rename. */
export const currentTemporaryFileName = "CURRENT.tmp";

/** The written version of all formats of a tree's folder. On disk. */
const treeFormatVersion = 3;
/** The same with an encrypted manifest. */
const treeFormatVersionEncrypted = 4;
/** The oldest version that is read: it has no seeds of tables. */
const treeFormatVersionMin = 2;

/** The size limit of a manifest. One with a large full edit may grow to four times that edit. */
const sizeBytesMax = 1_048_576;
const currentSizeBytesMax = 256;
const noBytes = new Uint8Array(0);

/** Returns the number in the name of a manifest, or undefined for any other name. */
export function manifestNumberOf(name: string): number | undefined {
  const match = /^MANIFEST-(\d{6,15})$/.exec(name);
  return match === null ? undefined : Number(match[1]);
}

function manifestFileName(number: number): string {
  return `MANIFEST-${String(number).padStart(6, "0")}`;
}

/**
 * Reads the manifest in force.
 *
 * @returns Its number and the result of its edits; undefined for a folder without `CURRENT`.
 * @throws {StorageError} `corruption`, `unsupported_format`, `key_missing`, `io`.
 */
export function readManifest(
  { disk, directory }: { disk: Disk; directory: string },
): { number: number; fold: EditFold } | undefined {
  const current = readCurrent(disk, `${directory}/${currentFileName}`);
  if (current === undefined) return undefined;
  const { number, isEncrypted } = current;
  const name = manifestFileName(number);
  const path = `${directory}/${name}`;
  const file = openToRead(disk, path);
  if (file === undefined) {
    throw new StorageError("corruption", `Cannot open ${path}: CURRENT names it and it is missing`);
  }
  const fold = new EditFold();
  let cipher: FileCipher | undefined;
  try {
    scanLog(file, {
      fileNumber: number,
      onFrame(frame) {
        if (isEncrypted && cipher === undefined) {
          cipher = KeyRing.cipherOf(disk.keys, new ByteReader(frame.body), { name, path });
        } else if (frame.body.length > 0) fold.add(decodeEdit(contentOf(frame, cipher)));
      },
    });
  } catch (error) {
    if (!(error instanceof MalformedBytesError)) throw asStorageError(error);
    // The checksum of the frame was right.
    const code = error instanceof UnknownFormatError ? error.code : "corruption";
    throw new StorageError(code, `Cannot read ${path}: ${error.message}`, { cause: error });
  } finally {
    file.close();
  }
  if (!fold.isStarted) {
    throw new StorageError("corruption", `Cannot read ${path}: it does not begin with a full edit`);
  }
  return { number, fold };
}

function readCurrent(
  disk: Disk,
  path: string,
): { number: number; isEncrypted: boolean } | undefined {
  const file = openToRead(disk, path);
  if (file === undefined) return undefined;
  const bytes = new Uint8Array(currentSizeBytesMax);
  let text: string;
  try {
    text = latin1Decode(bytes, 0, attempt(() => file.readSync(bytes, 0)));
  } finally {
    file.close();
  }
  const match = /^(ankylo-tree (\d{1,9}) (\S+)) ([0-9a-f]{8})\n$/.exec(text);
  if (match === null || checksumOf(match[1]) !== match[4]) {
    throw new StorageError("corruption", `Cannot read ${path}: it is ${JSON.stringify(text)}`);
  }
  const version = Number(match[2]);
  if (version < treeFormatVersionMin || version > treeFormatVersionEncrypted) {
    throw new StorageError(
      "unsupported_format",
      `Cannot read ${path}: its format version is ${version}, want ${treeFormatVersionMin} to ` +
        `${treeFormatVersionEncrypted}`,
    );
  }
  const number = manifestNumberOf(match[3]);
  if (number === undefined) {
    throw new StorageError("corruption", `Cannot read ${path}: it names ${match[3]}`);
  }
  return { number, isEncrypted: version === treeFormatVersionEncrypted };
}

function openToRead(disk: Disk, path: string): DiskFile | undefined {
  try {
    return disk.open(path, "read");
  } catch (error) {
    if (error instanceof DiskError && error.code === "not_found") return undefined;
    throw asStorageError(error);
  }
}

function currentText(number: number, { keys }: Disk): string {
  const version = keys === undefined ? treeFormatVersion : treeFormatVersionEncrypted;
  const text = `ankylo-tree ${version} ${manifestFileName(number)}`;
  return `${text} ${checksumOf(text)}\n`;
}

function checksumOf(text: string): string {
  return crc32(latin1Bytes(text)).toString(16).padStart(8, "0");
}

/** The manifest that this process appends to. */
interface OpenManifest {
  readonly path: string;
  readonly cipher: FileCipher | undefined;
  sizeBytes: number;
  readonly fullSizeBytes: number;
  /** The end of the last synced edit: the empty frame after it is not durable. */
  syncedEnd: number;
}

/** Writes version edits. Calls do not overlap. */
export class Manifest {
  readonly #disk: Disk;
  readonly #directory: string;
  #number: number;
  /** Undefined if the next edit needs a new manifest. */
  #open: OpenManifest | undefined;
  #isUncertain = false;

  /** @param options `lastNumber` is the highest number of a manifest in the folder. */
  constructor(options: { disk: Disk; directory: string; lastNumber: number }) {
    this.#disk = options.disk;
    this.#directory = options.directory;
    this.#number = options.lastNumber;
  }

  /** True while a failed edit may come into force after a crash. Its files must stay until then. */
  get isUncertain(): boolean {
    return this.#isUncertain;
  }

  /** The size of the manifest that this process appends to; 0 if there is none. */
  get sizeBytes(): number {
    return this.#open?.sizeBytes ?? 0;
  }

  /**
   * Makes an edit durable.
   *
   * @param full Returns the whole tree with the edit, for a new manifest.
   * @throws {StorageError} `disk_full`, `io`: see `isUncertain`; `sync_failed`.
   */
  async append(edit: VersionEdit, full: () => VersionEdit): Promise<void> {
    const open = this.#open;
    const isFull = open === undefined ||
      open.sizeBytes >= Math.max(sizeBytesMax, 4 * open.fullSizeBytes);
    if (isFull) return await this.rewrite(full());
    invariant(!edit.isFull, "A change follows a full edit");
    const mark = { fileNumber: this.#number, position: open.syncedEnd };
    let file: DiskFile | undefined;
    try {
      file = this.#disk.open(open.path, "modify");
      const writer = new FrameWriter(file, { ...mark, cipher: open.cipher });
      // The same empty frame again: if its writeback failed while the file was closed, no sync would report that.
      writer.append(noBytes, mark);
      writer.append(encodeEdit(edit), mark);
      await syncFile(file);
      open.syncedEnd = writer.position;
      this.#appendMark(open, writer);
    } catch (error) {
      this.#isUncertain = true;
      this.close();
      throw asStorageError(error);
    } finally {
      file?.close();
    }
  }

  /** Creates a new manifest from one full edit and puts it in force. @throws As `append`. */
  async rewrite(full: VersionEdit): Promise<void> {
    invariant(full.isFull, "A manifest begins with a full edit");
    this.close();
    const number = ++this.#number;
    const path = `${this.#directory}/${manifestFileName(number)}`;
    let file: DiskFile | undefined;
    let isOffered = false;
    try {
      file = this.#disk.open(path, "create");
      let writer = new FrameWriter(file, { fileNumber: number, position: 0 });
      const cipher = this.#disk.keys?.newCipher(manifestFileName(number));
      if (cipher !== undefined) {
        writer.append(cipher.stamp, logMarkNone);
        writer = new FrameWriter(file, { fileNumber: number, position: writer.position, cipher });
      }
      writer.append(encodeEdit(full), logMarkNone);
      await syncNewFile(file);
      await syncNames(this.#disk, this.#directory);
      await this.#writeCurrentTemporary(number);
      // From here on a crash may find it in force, even if the rename fails.
      isOffered = true;
      this.#isUncertain = true;
      const source = `${this.#directory}/${currentTemporaryFileName}`;
      this.#disk.rename(source, `${this.#directory}/${currentFileName}`);
      await syncNames(this.#disk, this.#directory);
      this.#isUncertain = false;
      const end = writer.position;
      this.#open = { path, cipher, sizeBytes: end, fullSizeBytes: end, syncedEnd: end };
      this.#appendMark(this.#open, writer);
    } catch (error) {
      file?.close();
      // One that stays is removed with the next new manifest.
      if (!isOffered) removeQuietly(this.#disk, path);
      throw asStorageError(error);
    }
    file.close();
    this.#removeOthers();
  }

  close(): void {
    this.#open = undefined;
  }

  /** Marks the last edit as durable. It is in force already, so a failure is harmless. */
  #appendMark(open: OpenManifest, writer: FrameWriter): void {
    try {
      writer.append(noBytes, { fileNumber: this.#number, position: open.syncedEnd });
      open.sizeBytes = writer.position;
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      this.close();
    }
  }

  async #writeCurrentTemporary(number: number): Promise<void> {
    const file = this.#disk.open(`${this.#directory}/${currentTemporaryFileName}`, "create");
    try {
      file.writeSync(latin1Bytes(currentText(number, this.#disk)), 0);
      await syncNewFile(file);
    } finally {
      file.close();
    }
  }

  #removeOthers(): void {
    try {
      const folder = { disk: this.#disk, directory: this.#directory, layout: folderLayouts.group };
      for (const { name } of ownEntries(folder)) {
        const number = manifestNumberOf(name);
        if (number === undefined || number === this.#number) continue;
        removeQuietly(this.#disk, `${this.#directory}/${name}`);
      }
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
    }
  }
}
