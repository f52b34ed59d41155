/**
 * Files of the node log: made of zeros beforehand, filled with frames, removed as a whole.
 *
 * Synced appends into blocks that exist already cost a third less than growing a file, and a full disk is
 * met while a segment is made, not in the middle of a frame.
 *
 * Invariants:
 *
 *  1. A segment has its name only once all of its zeros and its header are durable. So one of another size
 *     than its header says, or with a damaged header, is corrupt, never torn.
 *  2. A segment's size never changes.
 *  3. An encrypted segment is longer than its header says, by what its stamp and one unit take. So it holds
 *     the largest entry of a node without keys.
 *
 * @module
 */
import {
  ByteReader,
  ByteWriter,
  type Clock,
  type Disk,
  DiskError,
  type DiskFile,
  type FileCipher,
  invariant,
  KeyRing,
  MalformedBytesError,
  noKeyId,
  removeQuietly,
  stampSizeBytesMax,
  sumByKeyId,
  SyncPacer,
} from "../../storage/env/mod.ts";
import {
  attempt,
  frameAlignmentBytes,
  frameHeaderSizeBytes,
  FrameReader,
  frameSizeBytes,
  FrameWriter,
  type LogMark,
  logMarkNone,
  StorageError,
} from "../../storage/log/mod.ts";
import { ConsensusError } from "../errors.ts";
import { FrameLoader } from "./frame_loader.ts";
import {
  logFormatVersion,
  logFormatVersionEncrypted,
  logFormatVersionMin,
  readSegmentHeader,
  writeSegmentHeader,
} from "./record.ts";

export interface Segment {
  readonly number: number;
  readonly file: DiskFile;
  /** The size in its header. */
  readonly sizeBytes: number;
  /** Position of the first frame with records, and size of the file. */
  readonly start: number;
  readonly end: number;
  /** Undefined if it is not encrypted. */
  readonly cipher: FileCipher | undefined;
  /** Groups with entries or a base in it. Some may be removed. */
  readonly groupIds: Set<number>;
  readonly formatVersion: number;
}

// kind 1 + format version 4 + number 8 + size 8
/** Start of the first frame after the header. */
export const segmentHeaderSizeBytes: number = frameSizeBytes(21);

/** The same in an encrypted segment, where a frame with the stamp follows the header. On disk. */
const encryptedStart = segmentHeaderSizeBytes + frameSizeBytes(stampSizeBytesMax);

// frame of the stamp 96 + overhead of a unit 24 + padding 8
const encryptedExtraBytes = 128;

/** Upper bound of what a frame adds to its records, in bytes. */
export const frameOverheadSizeBytesMax: number = frameHeaderSizeBytes + frameAlignmentBytes;

/** Ending of the name of a half-made segment. */
export const segmentTemporarySuffix = ".tmp";

const zeros = new Uint8Array(1_048_576);

/** The least that is zero-filled between two syncs once appends are about to need the segment. */
const urgentPieceSizeBytes = 4 * 1_048_576;

/** The next segment is begun when the current one is half full, and is urgent from this fraction on. */
const urgentFillFraction = 5 / 8;

/**
 * The number of the newest segment, kept outside the folder of the log. A log that has lost its newest
 * segments, or all of them, looks whole by itself.
 */
export interface NewestSegment {
  /** As of the start; 0 before the log has begun. */
  readonly number: number;
  /** Stores another number, durably. Nothing is written to that segment before. @throws {DiskError} */
  keep(number: number): Promise<void>;
}

/** Returns the name of a segment: sixteen hex digits. */
export function segmentName(number: number): string {
  return `${number.toString(16).padStart(16, "0")}.log`;
}

/** Returns the number in the name of a segment; undefined if it is another name. */
export function segmentNumberOf(name: string): number | undefined {
  if (!/^[0-9a-f]{16}\.log$/.test(name)) return undefined;
  const number = Number.parseInt(name.slice(0, 16), 16);
  return Number.isSafeInteger(number) ? number : undefined;
}

/** Options of {@linkcode createSegment}. */
export interface NewSegmentOptions {
  readonly directory: string;
  readonly number: number;
  readonly sizeBytes: number;
  /** Sizes the pieces in which the zeros are synced. Without it, each write is synced. */
  readonly syncPacer?: SyncPacer;
  /** Called before each write; true leaves nothing behind. */
  isCancelled?(): boolean;
  /** Called before each write; true makes the pieces larger. */
  isUrgent?(): boolean;
}

/**
 * Makes a segment, durable with its name before it is returned.
 *
 * @throws {DiskError} if it cannot be written: there is no segment then.
 * @throws {StorageError} `sync_failed`: the process must end.
 */
export async function createSegment(
  disk: Disk,
  options: NewSegmentOptions,
): Promise<Segment> {
  const { directory, number, sizeBytes, syncPacer } = options;
  const path = `${directory}/${segmentName(number)}`;
  const temporary = path + segmentTemporarySuffix;
  const freeBytes = disk.freeSpaceBytes(directory);
  if (freeBytes !== undefined && freeBytes < sizeBytes) {
    throw new DiskError(
      "disk_full",
      `Cannot create ${path}: ${sizeBytes} bytes are needed, ${freeBytes} are free`,
    );
  }
  const cipher = disk.keys?.newCipher(segmentName(number));
  const formatVersion = cipher === undefined ? logFormatVersion : logFormatVersionEncrypted;
  const layout = layoutOf(sizeBytes, cipher);
  const file = disk.open(temporary, "create");
  try {
    const header = new ByteWriter();
    writeSegmentHeader(header, { formatVersion, number, sizeBytes });
    const writer = new FrameWriter(file, { fileNumber: number, position: 0 });
    writer.append(header.view(), logMarkNone);
    if (cipher !== undefined) {
      const stamp = new Uint8Array(stampSizeBytesMax);
      stamp.set(cipher.stamp);
      writer.append(stamp, logMarkNone);
    }
    // The disk may turn out to be full only at a sync.
    const sync = () => syncOrFail(file.path, () => file.sync(), { isNew: true });
    for (let at = layout.start, syncedEnd = at; at < layout.end;) {
      if (options.isCancelled?.()) throw new DiskError("io", `Cannot create ${path}: cancelled`);
      const pieceSizeBytes = Math.max(
        syncPacer?.pieceSizeBytes ?? zeros.length,
        options.isUrgent?.() ? urgentPieceSizeBytes : 0,
      );
      const bytes = zeros.subarray(0, Math.min(pieceSizeBytes, layout.end - at));
      await file.write(bytes, at);
      at += bytes.length;
      if (at < layout.end && at - syncedEnd < pieceSizeBytes) continue;
      await (syncPacer?.sync(sync) ?? sync());
      syncedEnd = at;
    }
  } catch (error) {
    file.close();
    // One that stays is removed when the log is opened again.
    removeQuietly(disk, temporary);
    if (!(error instanceof DiskError) || error.code !== "disk_full") throw error;
    const message = `Cannot create ${path}: ${sizeBytes} bytes are needed; ${error.message}`;
    throw new DiskError("disk_full", message, { cause: error });
  }
  file.close();
  disk.rename(temporary, path);
  await syncOrFail(directory, () => disk.syncDirectory(directory));
  return { number, file: disk.open(path, "modify"), ...layout, formatVersion, groupIds: new Set() };
}

/**
 * Opens a segment and checks its header against its name and size.
 *
 * @throws {ConsensusError} `corruption`, `unsupported_format`. @throws {StorageError} `key_missing`.
 */
export function openSegment(disk: Disk, directory: string, number: number): Segment {
  const name = segmentName(number);
  const file = disk.open(`${directory}/${name}`, "modify");
  try {
    const header = readHead(file, { number, position: 0 }, readSegmentHeader);
    const { formatVersion, number: found } = header;
    const sizeBytes = file.sizeBytes();
    if (formatVersion < logFormatVersionMin || formatVersion > logFormatVersionEncrypted) {
      throw new ConsensusError(
        "unsupported_format",
        `Cannot read ${file.path}: its format is ${formatVersion}, not ${logFormatVersionMin} to ` +
          `${logFormatVersionEncrypted}`,
      );
    }
    const readStamp = (body: Uint8Array) =>
      attempt(() => KeyRing.cipherOf(disk.keys, new ByteReader(body), { name, path: file.path }));
    const cipher = formatVersion === logFormatVersionEncrypted
      ? readHead(file, { number, position: segmentHeaderSizeBytes }, readStamp)
      : undefined;
    const layout = layoutOf(header.sizeBytes, cipher);
    const wanted = layout.end;
    if (found !== number || wanted !== sizeBytes) {
      throw new ConsensusError(
        "corruption",
        `Cannot read ${file.path}: it has ${sizeBytes} bytes, and its header says segment ` +
          `${found} of ${wanted} bytes`,
      );
    }
    return { number, file, ...layout, formatVersion, groupIds: new Set() };
  } catch (error) {
    file.close();
    throw error;
  }
}

/**
 * Runs a sync.
 *
 * @param options.isNew Nothing rests on the file yet.
 * @throws {StorageError} `sync_failed` if it fails. @throws {DiskError} `disk_full` for a new file.
 */
export async function syncOrFail(
  what: string,
  sync: () => Promise<void>,
  { isNew = false }: { readonly isNew?: boolean } = {},
): Promise<void> {
  try {
    await sync();
  } catch (error) {
    if (isNew && error instanceof DiskError && error.code === "disk_full") throw error;
    throw new StorageError("sync_failed", `Cannot sync ${what}: ${String(error)}`, {
      cause: error,
    });
  }
}

/** Open segments of a log, and the place of its next frame. */
export class SegmentList {
  readonly #disk: Disk;
  readonly #directory: string;
  readonly #segmentSizeBytes: number;
  readonly #newest: NewestSegment | undefined;
  readonly #syncPacer: SyncPacer | undefined;
  readonly #segments: Segment[];
  /** Segments up to this number take no more frames, and are removed early: those of another key, and purged ones. */
  retiredThrough: number;
  readonly loader: FrameLoader = new FrameLoader((number) =>
    this.#isClosing ? undefined : this.#segments[number - this.oldest.number]?.file
  );
  #currentAt = 0;
  #writer: FrameWriter;
  #preparing: Promise<void> | undefined;
  /** An append is waiting for the next segment. */
  #isAwaited = false;
  /** A segment whose number is not kept yet. */
  #made: Segment | undefined;
  #isClosing = false;
  /** The failure of the last attempt to make a segment ahead of time: the disk has no room. */
  spareFailure: DiskError | undefined;

  /** @param segments Oldest first, at least one; owned by the list from now on. */
  constructor(
    config: {
      disk: Disk;
      clock?: Clock;
      directory: string;
      segmentSizeBytes: number;
      newest?: NewestSegment;
    },
    segments: Segment[],
  ) {
    this.#disk = config.disk;
    this.#directory = config.directory;
    this.#segmentSizeBytes = config.segmentSizeBytes;
    this.#newest = config.newest;
    this.#syncPacer = config.clock && new SyncPacer(config.clock);
    this.#segments = segments;
    const firstId = config.disk.keys?.firstId;
    this.retiredThrough = segments.findLast(({ cipher }) => cipher?.keyId !== firstId)?.number ?? 0;
    this.#writer = this.#writerAt(this.current.start);
  }

  get current(): Segment {
    return this.#segments[this.#currentAt];
  }

  get writer(): FrameWriter {
    return this.#writer;
  }

  get oldest(): Segment {
    return this.#segments[0];
  }

  /** Number of segments, with the one made ahead of time. */
  get count(): number {
    return this.#segments.length;
  }

  get sizeBytes(): number {
    return this.#segments.reduce((sum, segment) => sum + segment.sizeBytes, 0);
  }

  get bytesByKeyId(): Record<string, number> {
    return sumByKeyId(this.#segments.map(({ cipher, end }) => [cipher?.keyId ?? noKeyId, end]));
  }

  get(number: number): Segment {
    const segment = this.#segments[number - this.oldest.number];
    invariant(segment?.number === number, () => `Segment ${number} is open`);
    return segment;
  }

  continueAt(place: LogMark): void {
    this.#currentAt = this.#segments.indexOf(this.get(place.fileNumber));
    this.#writer = this.#writerAt(place.position);
  }

  /**
   * Returns whether the current segment has room for a frame. One of an older format has none: a version
   * that reads only those must not find records in it that it does not know. Nor has a retired one.
   */
  hasRoom(sizeBytes: number): boolean {
    return this.#isOfThisFormat && this.#writer.position + sizeBytes <= this.current.end;
  }

  /** The current segment is the last one, of the size made now, and empty. */
  get isFresh(): boolean {
    return this.#currentAt === this.#segments.length - 1 && this.#isOfThisFormat &&
      this.current.sizeBytes === this.#segmentSizeBytes &&
      this.#writer.position === this.current.start;
  }

  get isRunningOut(): boolean {
    return this.#currentAt === this.#segments.length - 1 &&
      this.#writer.position * 2 > this.current.sizeBytes;
  }

  /** The last segment is half full, and the disk has no room for another. */
  get isShort(): boolean {
    return this.spareFailure !== undefined && this.isRunningOut;
  }

  /** The size of the next segment if it is yet to be made and will be soon, and otherwise 0. */
  get growthBytes(): number {
    const isNear = this.#currentAt === this.#segments.length - 1 &&
      this.#writer.position * 4 > this.current.sizeBytes;
    return isNear ? this.#segmentSizeBytes : 0;
  }

  /** It is time to make the next segment, and it is not in the making. */
  get wantsSpare(): boolean {
    return this.isRunningOut && this.#preparing === undefined;
  }

  /**
   * Goes on to the next segment, made now unless it was made ahead of time.
   *
   * @throws {DiskError} if it cannot be made; the next call tries again.
   * @throws {StorageError} `sync_failed`.
   */
  async advance(): Promise<void> {
    if (this.#currentAt === this.#segments.length - 1) {
      this.#isAwaited = true;
      await this.prepare();
    }
    this.#currentAt++;
    this.#writer = this.#writerAt(this.current.start);
  }

  /** Makes the next segment ahead of time. Calls meanwhile share the result. Fails as `advance` does. */
  prepare(): Promise<void> {
    this.#preparing ??= this.#make().finally(() => {
      this.#preparing = undefined;
      this.#isAwaited = false;
    });
    return this.#preparing;
  }

  /** Retires the segments written so far. It makes the next one first, so that a full disk stops no append. Fails as `advance` does. */
  async retire(): Promise<void> {
    const { number } = this.current;
    if (this.#currentAt === this.#segments.length - 1) {
      this.#isAwaited = true;
      await this.prepare();
    }
    this.retiredThrough = Math.max(this.retiredThrough, number);
  }

  async #make(): Promise<void> {
    // One whose number could not be kept is there for the next attempt: it may have all the room left.
    this.#made ??= await createSegment(this.#disk, {
      directory: this.#directory,
      number: this.oldest.number + this.#segments.length,
      sizeBytes: this.#segmentSizeBytes,
      syncPacer: this.#syncPacer,
      isCancelled: () => this.#isClosing,
      isUrgent: () =>
        this.#isAwaited || this.#writer.position > urgentFillFraction * this.current.sizeBytes,
    });
    await this.#newest?.keep(this.#made.number);
    this.#segments.push(this.#made);
    this.#made = undefined;
  }

  /**
   * Removes the oldest segment, durably. Removing the name of an open file is quick. Its blocks are freed afterwards,
   * off the thread, when no crash can bring it back.
   *
   * @throws {DiskError} if the name cannot be removed: the segment stays. @throws {StorageError} `sync_failed`.
   */
  async removeOldest(): Promise<void> {
    invariant(this.#currentAt > 0, `The segment that is written stays: ${this.current.number}`);
    const oldest = this.oldest;
    this.#disk.remove(`${this.#directory}/${segmentName(oldest.number)}`);
    this.#segments.shift();
    this.#currentAt--;
    await this.loader.whenIdle();
    try {
      await syncOrFail(this.#directory, () => this.#disk.syncDirectory(this.#directory));
    } catch (error) {
      oldest.file.close();
      throw error;
    }
    if (oldest.file.closeRemoved === undefined) oldest.file.close();
    else await oldest.file.closeRemoved();
  }

  /** Gives up a segment in the making, and closes the files. */
  async close(): Promise<void> {
    this.#isClosing = true;
    // The caller of `prepare` gets its error.
    await this.#preparing?.catch(() => {});
    await this.loader.whenIdle();
    this.#made?.file.close();
    for (const segment of this.#segments) segment.file.close();
    this.#segments.length = 0;
  }

  get #isOfThisFormat(): boolean {
    const { formatVersion, number } = this.current;
    return formatVersion >= logFormatVersion && number > this.retiredThrough;
  }

  #writerAt(position: number): FrameWriter {
    const { file, number, cipher } = this.current;
    return new FrameWriter(file, { fileNumber: number, position, cipher });
  }
}

function layoutOf(sizeBytes: number, cipher: FileCipher | undefined) {
  return cipher === undefined
    ? { sizeBytes, cipher, start: segmentHeaderSizeBytes, end: sizeBytes }
    : { sizeBytes, cipher, start: encryptedStart, end: sizeBytes + encryptedExtraBytes };
}

/** Reads the header or the stamp. */
function readHead<Content>(
  file: DiskFile,
  { number, position }: { number: number; position: number },
  decode: (body: Uint8Array) => Content,
): Content {
  const frame = new FrameReader(file, { fileNumber: number, chunkSizeBytes: 64 }).frameAt(position);
  try {
    if (frame !== undefined) return decode(frame.body);
  } catch (error) {
    if (!(error instanceof MalformedBytesError)) throw error;
  }
  throw new ConsensusError("corruption", `Cannot read ${file.path}: its header is corrupt`);
}
