/**
 * What a node remembers of each of its files, and how it tells that the name no longer leads to that file.
 *
 * A false alarm stops writes. So a changed inode number or modification time is only a reason to look closer: some
 * file systems renumber their files, and backup tools touch and link them. A fault needs proof: a missing name,
 * another size, other bytes, or an open file that has no name left.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import type { Disk, DiskFile, FileStatus } from "../../../storage/env/mod.ts";

/** What another program has done to a file. */
export type FileFault = "deleted" | "truncated" | "replaced";

/** The calls with which files are inspected. */
export type Inspector = Required<Pick<Disk, "stat" | "peek">>;

/** A file that a restart needs. */
export interface GuardedFile {
  readonly kind: "segment" | "table" | "metadata" | "lock";
  /** Compares the file with what its name leads to. @throws {DiskError} if that is unknown. */
  inspect(disk: Inspector, path: string, status: FileStatus): FileFault | undefined;
  /** The content that the process can still read, if any. */
  readonly source?: { readonly sizeBytes: number; readonly file: Pick<DiskFile, "readSync"> };
}

/** The start of a write to the log: the header of a frame, with its checksum. */
interface Witness {
  readonly position: number;
  readonly bytes: Uint8Array;
}

const witnessSizeBytes = 32;
/** Far more than the writes between two inspections. It bounds a segment that is never inspected. */
const witnessCountMax = 1_024;

const scratch = new Uint8Array(witnessSizeBytes);

/** An open table. Its size never changes, and checksums cover its content. */
export class GuardedTable implements GuardedFile {
  readonly kind: GuardedFile["kind"] = "table";
  readonly source: { readonly sizeBytes: number; readonly file: DiskFile };
  readonly #countsLinks: boolean;
  /** The last id that has turned out to be harmless. */
  protected id: string | undefined;

  constructor(file: DiskFile, status: FileStatus | undefined) {
    this.source = { file, sizeBytes: file.sizeBytes() };
    this.#countsLinks = status !== undefined && status.linkCount > 0;
    this.id = status?.id;
  }

  inspect(_disk: Inspector, _path: string, status: FileStatus): FileFault | undefined {
    const { file, sizeBytes } = this.source;
    if (status.sizeBytes < sizeBytes) return "truncated";
    if (status.sizeBytes > sizeBytes) return "replaced";
    if (status.id === this.id) return undefined;
    if (this.#countsLinks && file.linkCount?.() === 0) return "replaced";
    this.id = status.id;
    return undefined;
  }
}

/**
 * An open log segment. The file under its name must have the write that was verified last, and all later ones: a
 * copy that overwrites it in place erases some of them, and those that follow are written into it as usual.
 */
export class GuardedSegment extends GuardedTable {
  override readonly kind = "segment";
  readonly #firstId: string | undefined;
  /** Oldest first. */
  #witnesses: Witness[] = [];
  /** The name has led to another inode number at some time. */
  isRenumbered = false;

  constructor(file: DiskFile, status: FileStatus | undefined) {
    super(file, status);
    this.#firstId = status?.id;
  }

  /** Forgets the bytes that a write is about to change. */
  willWrite(position: number, sizeBytes: number): void {
    const isKept = (witness: Witness) =>
      witness.position + witness.bytes.length <= position ||
      witness.position >= position + sizeBytes;
    if (!this.#witnesses.every(isKept)) this.#witnesses = this.#witnesses.filter(isKept);
  }

  wrote(source: Uint8Array, position: number): void {
    const bytes = new Uint8Array(source.subarray(0, witnessSizeBytes));
    if (this.#witnesses.push({ position, bytes }) > witnessCountMax) this.#witnesses.splice(1, 1);
  }

  /** Tells whether the open file still has its content, whatever its name leads to. @throws {DiskError} */
  isIntact(): boolean {
    const { file, sizeBytes } = this.source;
    return file.sizeBytes() === sizeBytes &&
      this.#hasWitnesses((target, position) => file.readSync(target, position));
  }

  override inspect(disk: Inspector, path: string, status: FileStatus): FileFault | undefined {
    const fault = super.inspect(disk, path, status);
    if (fault !== undefined) return fault;
    const { file } = this.source;
    this.isRenumbered ||= status.id !== this.#firstId;
    const isSameInode = status.id !== undefined && !this.isRenumbered;
    const hasWitnesses = this.#hasWitnesses((target, position) =>
      isSameInode && file.peek !== undefined
        ? file.peek(target, position)
        : disk.peek(path, target, position)
    );
    if (!hasWitnesses) return "replaced";
    this.#witnesses = this.#witnesses.slice(-1);
    return undefined;
  }

  #hasWitnesses(read: (target: Uint8Array, position: number) => number): boolean {
    return this.#witnesses.every((witness) => {
      const found = scratch.subarray(0, witness.bytes.length);
      return read(found, witness.position) === found.length && isEqual(found, witness.bytes);
    });
  }
}

/** A small file that is opened for each use. A copy with the same bytes is as good as the original. */
export class GuardedMetadata implements GuardedFile {
  readonly kind = "metadata";
  /** Undefined if it is too large, or unknown after a failed write. */
  #content: Uint8Array | undefined;
  #sizeBytes: number;
  /** The status with which the content was last found intact. */
  #seen: FileStatus | undefined;
  #writeCount = 0;
  readonly #sizeBytesMax: () => number;

  /** @param options.sizeBytesMax A file that grows larger is compared by size only, and cannot be rewritten. */
  constructor(
    { content = new Uint8Array(0), seen, sizeBytesMax = () => Infinity }: {
      readonly content?: Uint8Array;
      readonly seen?: FileStatus;
      readonly sizeBytesMax?: () => number;
    },
  ) {
    this.#sizeBytesMax = sizeBytesMax;
    this.#content = content;
    this.#sizeBytes = content.length;
    this.#seen = seen;
  }

  get source(): GuardedFile["source"] {
    const content = this.#content;
    if (content === undefined) return undefined;
    const readSync = (target: Uint8Array, position: number) => {
      const part = content.subarray(position, position + target.length);
      target.set(part);
      return part.length;
    };
    return { sizeBytes: content.length, file: { readSync } };
  }

  willWrite(): void {
    this.#writeCount++;
    this.#seen = undefined;
  }

  /** @param source Undefined if the write has failed. */
  wrote(source: Uint8Array | undefined, position: number): void {
    this.#writeCount--;
    const before = this.#content;
    this.#content = undefined;
    if (source === undefined) return;
    this.#sizeBytes = Math.max(this.#sizeBytes, position + source.length);
    if (before === undefined || this.#sizeBytes > this.#sizeBytesMax()) return;
    // A manifest grows by many small edits.
    const fits = this.#sizeBytes <= before.buffer.byteLength;
    const buffer = fits ? before.buffer : new ArrayBuffer(Math.ceil(1.25 * this.#sizeBytes));
    this.#content = new Uint8Array(buffer, 0, this.#sizeBytes);
    if (!fits) this.#content.set(before);
    this.#content.set(source, position);
  }

  inspect(disk: Inspector, path: string, status: FileStatus): FileFault | undefined {
    if (this.#writeCount > 0) return undefined;
    const seen = this.#seen;
    const isUnchanged = seen !== undefined && status.id === seen.id &&
      status.sizeBytes === seen.sizeBytes && status.modifiedMs === seen.modifiedMs;
    if (isUnchanged) return undefined;
    // By reading: the size in a status may lag behind a write on a network file system.
    const content = this.#content;
    if (content !== undefined) {
      const found = new Uint8Array(content.length + 1);
      const count = disk.peek(path, found, 0);
      if (!isEqual(found.subarray(0, count), content)) {
        const isStart = isEqual(found.subarray(0, count), content.subarray(0, count));
        return isStart ? "truncated" : "replaced";
      }
    } else if (this.#sizeBytes > 0) {
      if (disk.peek(path, scratch.subarray(0, 1), this.#sizeBytes - 1) === 0) return "truncated";
    }
    this.#seen = status;
    return undefined;
  }
}

/** The lock file has no content. Without its name, a second process could open the directory. */
export const guardedLock: GuardedFile = { kind: "lock", inspect: () => undefined };

function isEqual(left: Uint8Array, right: Uint8Array): boolean {
  if (left.length !== right.length) return false;
  // A manifest is compared before each edit. The native call pays off only for such long contents.
  if (left.length > witnessSizeBytes) return Buffer.compare(left, right) === 0;
  for (let at = 0; at < left.length; at++) if (left[at] !== right[at]) return false;
  return true;
}
