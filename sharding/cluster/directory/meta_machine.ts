/**
 * The state machine of the meta group: a small state in memory and one file.
 *
 * ```
 * STATE   JSON line: {"format":"peer protocol N","index","term","checksum","state"}, for the cluster version N
 *         formats 1 and 2, of releases up to 0.6.0, have the same fields
 *         with encryption: {"format":3,"checksum","encrypted":"<that line, in base64>"}
 * entry   u64 microseconds since the Unix epoch (the header) | each command as JSON
 * ```
 *
 * The file is written under another name, synced and renamed, and then its folder is synced. So either
 * the old or the new file is there, whole. After a crash the log entries after it are applied again.
 *
 * @module
 */
import { crc32 } from "node:zlib";
import {
  type CommittedEntry,
  type EntryId,
  protocolVersionMax,
  protocolVersionMin,
  type SnapshotSink,
  type SnapshotSource,
  type StateMachine,
} from "../../../consensus/mod.ts";
import {
  type Clock,
  type Disk,
  JobTracker,
  readFile,
  removeQuietly,
} from "../../../storage/env/mod.ts";
import {
  ByteReader,
  ByteWriter,
  decryptWhole,
  DiskError,
  encryptWhole,
  invariant,
  type KeyRing,
  MalformedBytesError,
} from "../../../storage/env/mod.ts";
import { asStorageError, StorageError } from "../../../storage/mod.ts";
import type { AuditSeal } from "../state/access_state.ts";
import { type DataFolder, groupDirectory, metaGroupId } from "./data_folder.ts";
import { protocolOf } from "./identity.ts";
import type { MadeToken } from "../state/made_token.ts";
import type { AdminOutcome } from "../state/member.ts";
import {
  applyMeta,
  emptyMetaState,
  type MetaCommand,
  type MetaState,
} from "../state/meta_state.ts";
import { TokenTable } from "../state/token_table.ts";

/** Dependencies of `MetaMachine`. */
export interface MetaMachineConfig {
  readonly disk: Disk;
  /** The group's folder. */
  readonly directory: string;
  /** The time of events. */
  readonly clock: Pick<Clock, "wallMicros">;
}

const fileName = "STATE";
const unversionedFormats: readonly unknown[] = [1, 2];
const encryptedFormat = 3;
const headerSizeBytes = 8;

/** The contents of the file: the state as of a log entry. */
export interface MetaFile {
  readonly index: number;
  readonly term: number;
  readonly state: MetaState;
  /** Set if it was read from an encrypted file. */
  readonly keyId?: string;
  /** Set if it was read from a file that releases before 0.6.0 accept. */
  readonly isOlder?: true;
}

/** A {@linkcode StateMachine} over a {@linkcode MetaState}. */
export class MetaMachine implements StateMachine<AdminOutcome> {
  readonly checkpoint: JobTracker = new JobTracker();
  readonly headerSizeBytes = headerSizeBytes;
  readonly #config: MetaMachineConfig;
  #applied: MetaFile;
  #durable: MetaFile;
  #lastAtMicros = 0;
  #flushing: Promise<void> | undefined;
  #observers: (() => void)[] = [];

  private constructor(config: MetaMachineConfig, durable: MetaFile) {
    this.#config = config;
    this.#applied = durable;
    this.#durable = durable;
  }

  /**
   * Opens the machine of a folder. A file under another key than the first is written anew.
   *
   * @throws {StorageError} `corruption`, `key_missing`, `disk_full`, `unsupported_format`, `io`, `sync_failed`.
   */
  static async open(config: MetaMachineConfig): Promise<MetaMachine> {
    const { disk, directory } = config;
    const temporary = `${directory}/${fileName}.new`;
    if (disk.exists(temporary)) disk.remove(temporary);
    const durable = readMetaFile(disk, directory);
    if (durable === undefined) {
      return new MetaMachine(config, { index: 0, term: 0, state: emptyMetaState });
    }
    // A killed process may have left a name that is not durable, and the log is cut up to this file.
    await synced(() => disk.syncDirectory(directory));
    const machine = new MetaMachine(config, durable);
    if (durable.keyId !== disk.keys?.firstId) await machine.#write(durable);
    return machine;
  }

  /** Writes the file of a new group whose first entry has left a state. @throws {StorageError} */
  static begin(config: MetaMachineConfig, state: MetaState): Promise<void> {
    return MetaMachine.store(config, { index: 1, term: 1, state });
  }

  /** Writes the file of a group that is not open, in the current format. @throws {StorageError} */
  static async store(config: MetaMachineConfig, file: MetaFile): Promise<void> {
    await new MetaMachine(config, file).#write(file);
  }

  /** The state as of `appliedIndex`. */
  get state(): MetaState {
    return this.#applied.state;
  }

  /** The state as of `durableIndex`. */
  get durableState(): MetaState {
    return this.#durable.state;
  }

  get appliedIndex(): number {
    return this.#applied.index;
  }

  get appliedTerm(): number {
    return this.#applied.term;
  }

  get durableIndex(): number {
    return this.#durable.index;
  }

  /** Calls `changed` after every change of the state. */
  observe(changed: () => void): void {
    this.#observers.push(changed);
  }

  sealHeader(target: Uint8Array, position: number): void {
    this.#lastAtMicros = Math.max(this.#lastAtMicros, this.#config.clock.wallMicros());
    const out = new ByteWriter(headerSizeBytes);
    out.u64(this.#lastAtMicros);
    target.set(out.view(), position);
  }

  skip({ index, term }: EntryId): void {
    this.#applied = { ...this.#applied, index, term };
  }

  apply({ index, term, payload }: CommittedEntry): AdminOutcome[] {
    invariant(index === this.appliedIndex + 1, () => `${index} follows ${this.appliedIndex}`);
    const reader = new ByteReader(payload);
    const atMicros = reader.u64();
    const outcomes: AdminOutcome[] = [];
    // Time never runs back under the next leader.
    this.#lastAtMicros = Math.max(this.#lastAtMicros, atMicros);
    let { state } = this.#applied;
    while (reader.remaining > 0) {
      const command = JSON.parse(decoder.decode(reader.bytes(reader.u32()))) as MetaCommand;
      const applied = applyMeta(state, command, atMicros);
      state = applied.state;
      outcomes.push(applied.outcome);
    }
    this.#applied = { index, term, state };
    this.#tell();
    return outcomes;
  }

  async flush(): Promise<void> {
    while (this.#flushing !== undefined) await this.#flushing;
    // A raft snapshot may have installed a newer state meanwhile.
    if (this.#durable.index < this.#applied.index) {
      await this.checkpoint.track(this.#keep(this.#applied));
    } else this.checkpoint.succeed();
  }

  snapshot(): SnapshotSource {
    const { index, term } = this.#durable;
    const bytes = encode(this.#durable);
    return {
      index,
      term,
      head: new Uint8Array(0),
      parts: [bytes.length],
      read: (_part, position, sizeBytes) => bytes.slice(position, position + sizeBytes),
      release: () => {},
    };
  }

  receive(_head: Uint8Array): SnapshotSink {
    const received = new ByteWriter(1_024);
    return {
      get received() {
        return [received.length];
      },
      write: (_part, bytes) => {
        received.bytes(bytes);
        return Promise.resolve();
      },
      install: async () => {
        const durable = parse(decoder.decode(received.view()), "a raft snapshot");
        // Only one write at a time. The result of the running flush no longer matters.
        while (this.#flushing !== undefined) await this.#flushing.catch(() => {});
        await this.#keep(durable);
        this.#applied = durable;
        this.#tell();
      },
      abort: () => Promise.resolve(),
    };
  }

  #tell(): void {
    for (const changed of this.#observers) changed();
  }

  async #keep(durable: MetaFile): Promise<void> {
    this.#flushing = this.#write(durable).finally(() => this.#flushing = undefined);
    await this.#flushing;
  }

  async #write(durable: MetaFile): Promise<void> {
    const { disk, directory } = this.#config;
    const path = `${directory}/${fileName}`;
    const temporary = `${path}.new`;
    try {
      const file = disk.open(temporary, "create");
      try {
        await file.write(encrypted(encode(durable), disk.keys), 0);
        // Nothing rests on the new file yet: a full disk is no failure of the old one.
        await synced(() => file.sync(), { isNew: true });
      } finally {
        file.close();
      }
      disk.rename(temporary, path);
      await synced(() => disk.syncDirectory(directory));
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      // One that stays is overwritten the next time.
      removeQuietly(disk, temporary);
      const code = error.code === "disk_full" ? "disk_full" : "io";
      throw new StorageError(code, `Cannot write ${path}: ${error.message}`, { cause: error });
    }
    this.#durable = durable;
  }
}

/**
 * Reads the file in a group's folder. Returns `undefined` if there is none.
 *
 * @throws {StorageError} `corruption`, `unsupported_format`, `key_missing`.
 */
export function readMetaFile(disk: Disk, directory: string): MetaFile | undefined {
  const path = `${directory}/${fileName}`;
  if (!disk.exists(path)) return undefined;
  return parse(decoder.decode(readFile(disk, path)), path, disk.keys);
}

/** Returns the state that a data folder has stored, if any. @throws {StorageError} */
export function storedMetaState({ disk, dataDirectory }: DataFolder): MetaState | undefined {
  return readMetaFile(disk, groupDirectory(dataDirectory, metaGroupId))?.state;
}

/** Returns the seals of the audit that a data folder has stored. @throws {StorageError} */
export function readSeals(disk: Disk, dataDirectory: string): readonly AuditSeal[] {
  return readMetaFile(disk, groupDirectory(dataDirectory, metaGroupId))?.state.access?.seals ?? [];
}

const decoder = new TextDecoder();

export function encodeMetaCommand(out: ByteWriter, command: MetaCommand): void {
  out.bytes(new TextEncoder().encode(JSON.stringify(command)));
}

function encode({ index, term, state }: MetaFile): Uint8Array {
  const text = JSON.stringify(state);
  const checksum = crc32(`${index} ${term} ${text}`);
  const format = `peer protocol ${Math.max(protocolVersionMin, state.finalizedProtocol ?? 0)}`;
  const head = JSON.stringify({ format, index, term, checksum });
  return new TextEncoder().encode(`${head.slice(0, -1)},"state":${text}}\n`);
}

function encrypted(line: Uint8Array, keys: KeyRing | undefined): Uint8Array {
  if (keys === undefined) return line;
  const encrypted = encryptWhole(keys, fileName, line).toBase64();
  const fields = { format: encryptedFormat, checksum: crc32(encrypted), encrypted };
  return new TextEncoder().encode(`${JSON.stringify(fields)}\n`);
}

function parse(text: string, path: string, keys?: KeyRing): MetaFile {
  const corrupt = (why: string) => new StorageError("corruption", `Cannot read ${path}: ${why}`);
  let fields: Partial<Record<string, unknown>>;
  try {
    fields = JSON.parse(text);
  } catch {
    throw corrupt("it is not JSON");
  }
  const { format, index, term, checksum, state, encrypted } = fields;
  if (format === encryptedFormat) {
    // First, so that damage is never taken for another key.
    if (checksum !== crc32(String(encrypted))) throw corrupt("its checksum is wrong");
    try {
      const bytes = Uint8Array.fromBase64(String(encrypted));
      const { keyId, content } = decryptWhole(keys, bytes, { name: fileName, path });
      return { ...parse(decoder.decode(content), path), keyId };
    } catch (error) {
      const isMalformed = error instanceof MalformedBytesError || error instanceof SyntaxError;
      throw isMalformed ? corrupt(error.message) : asStorageError(error);
    }
  }
  const isUnversioned = unversionedFormats.includes(format);
  if (!isUnversioned && (protocolOf(format) ?? Infinity) > protocolVersionMax) {
    throw new StorageError(
      "unsupported_format",
      `Cannot read ${path}: it has format ${String(format)}, which requires a newer release`,
    );
  }
  const found = crc32(`${String(index)} ${String(term)} ${JSON.stringify(state)}`);
  if (checksum !== found) throw corrupt(`checksum is ${String(checksum)}, want ${found}`);
  // The checksum is right, so this module wrote it, but perhaps before a field was added.
  const stored = state as MetaState & { access?: { tokens: readonly MadeToken[] } };
  const { access } = stored;
  const whole = {
    ...emptyMetaState,
    ...stored,
    ...access && { access: { ...access, tokens: TokenTable.of(access.tokens) } },
  };
  const file = { index: Number(index), term: Number(term), state: whole };
  const isOlder = isUnversioned || (protocolOf(format) ?? 0) < protocolVersionMin;
  return isOlder ? { ...file, isOlder } : file;
}

/** Runs a sync. A failure ends the process, unless there is no room for a new file. */
async function synced(sync: () => Promise<void>, { isNew = false } = {}): Promise<void> {
  try {
    await sync();
  } catch (error) {
    if (!(error instanceof DiskError) || (isNew && error.code === "disk_full")) throw error;
    const message = `Cannot persist the cluster metadata: ${error.message}`;
    throw new StorageError("sync_failed", message, { cause: error });
  }
}
