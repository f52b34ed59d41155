/**
 * A disk that fails on request and forgets what was not synced, and a clock that stands until it is
 * moved.
 *
 * @module
 */
import type {
  Disk,
  DiskEntry,
  DiskFile,
  DiskLock,
  OpenMode,
  Random,
} from "../../storage/env/mod.ts";
import { latin1Decode, silentLogger } from "../../storage/env/mod.ts";
import type { NodeLogOptions } from "../../consensus/log/options.ts";
import { NodeLog } from "../../consensus/log/node_log.ts";
import type { PlacedEntry } from "../../consensus/log/record.ts";
import { ManualClock } from "../support/manual_clock.ts";
import { MemoryDisk } from "../support/storage/memory_disk.ts";

/** Small segments, so that a few entries rotate. */
export const smallLog: Partial<NodeLogOptions> = {
  segmentSizeBytes: 1_024,
  logSizeBytesMax: 4_096,
  markDelayMs: 50,
};

/** Returns a manual clock that starts at zero, and batches deferred work as a real node does. */
export function clockAtZero(): ManualClock {
  return new ManualClock({ startMs: 0, wallAheadMs: 0, usesEventLoop: true });
}

/** A disk in memory with hooks that may throw or wait. It remembers the synced bytes. */
export class FaultDisk implements Disk {
  readonly memory = new MemoryDisk();
  /** Called before each write. When it throws, half of the bytes have been written. */
  onWrite: (path: string, position: number, sizeBytes: number) => void = () => {};
  /** Called before each sync of a file or folder. */
  onSync: (path: string) => Promise<void> | void = () => {};
  /** Number of file syncs. */
  syncCount = 0;
  readonly #durable = new Map<string, Uint8Array>();
  #durableNames = new Map<string, Uint8Array>();

  open(path: string, mode: OpenMode): DiskFile {
    const file = this.memory.open(path, mode);
    const write = (source: Uint8Array, position: number) => {
      try {
        this.onWrite(path, position, source.length);
      } catch (error) {
        file.writeSync(source.subarray(0, source.length >> 1), position);
        throw error;
      }
      file.writeSync(source, position);
    };
    return {
      path,
      readSync: (target, position) => file.readSync(target, position),
      read: (target, position) => file.read(target, position),
      writeSync: write,
      write: (source, position) => Promise.resolve().then(() => write(source, position)),
      sync: async () => {
        this.syncCount++;
        await this.onSync(path);
        this.#durable.set(path, readAll(this.memory, path));
        if (this.#durableNames.has(path)) {
          this.#durableNames.set(path, readAll(this.memory, path));
        }
      },
      sizeBytes: () => file.sizeBytes(),
      close: () => file.close(),
    };
  }

  list(directory: string): DiskEntry[] {
    return this.memory.list(directory);
  }
  createDirectory(directory: string): void {
    this.memory.createDirectory(directory);
  }
  exists(path: string): boolean {
    return this.memory.exists(path);
  }
  remove(path: string): void {
    this.memory.remove(path);
  }
  removeDirectory(directory: string): void {
    this.memory.removeDirectory(directory);
  }
  rename(source: string, target: string): void {
    this.memory.rename(source, target);
    const durable = this.#durable.get(source);
    if (durable !== undefined) this.#durable.set(target, durable);
  }
  link(source: string, target: string): void {
    this.memory.link(source, target);
    const durable = this.#durable.get(source);
    if (durable !== undefined) this.#durable.set(target, durable);
  }
  async syncDirectory(directory: string): Promise<void> {
    await this.onSync(directory);
    this.#durableNames = new Map();
    for (const { name } of this.memory.list(directory)) {
      const path = `${directory}/${name}`;
      const durable = this.#durable.get(path);
      if (durable !== undefined) this.#durableNames.set(path, durable);
    }
  }
  lock(path: string): DiskLock {
    return this.memory.lock(path);
  }
  freeSpaceBytes(): number | undefined {
    return undefined;
  }

  /**
   * Returns the disk after a power cut: synced bytes, and any sectors of the rest, old, new or
   * garbage.
   */
  afterPowerCut(directory: string, random: Random): FaultDisk {
    const left = new FaultDisk();
    left.createDirectory(directory);
    for (const [path, durable] of this.#durableNames) {
      const bytes = durable.slice();
      const now = this.exists(path) ? readAll(this.memory, path) : durable;
      for (let at = 0; at < bytes.length; at += 64) {
        const isDirty = now.subarray(at, at + 64).some((byte, offset) =>
          byte !== bytes[at + offset]
        );
        if (!isDirty || random.below(3) === 0) continue;
        for (let offset = at; offset < Math.min(at + 64, bytes.length); offset++) {
          if (now[offset] !== bytes[offset]) bytes[offset] = now[offset];
        }
      }
      writeAll(left, path, bytes);
      left.#durable.set(path, bytes);
      left.#durableNames.set(path, bytes);
    }
    return left;
  }
}

/** Returns a file's bytes. */
export function readAll(disk: Disk, path: string): Uint8Array {
  const file = disk.open(path, "read");
  const bytes = new Uint8Array(file.sizeBytes());
  file.readSync(bytes, 0);
  file.close();
  return bytes;
}

/** Replaces a file. */
export function writeAll(disk: Disk, path: string, bytes: Uint8Array): void {
  const file = disk.open(path, "create");
  file.writeSync(bytes, 0);
  file.close();
}

/** Returns a memory disk with the same files in one folder. */
export function copyOf(disk: Disk, directory: string): FaultDisk {
  const copy = new FaultDisk();
  copy.createDirectory(directory);
  for (const { name } of disk.list(directory)) {
    writeAll(copy, `${directory}/${name}`, readAll(disk, `${directory}/${name}`));
  }
  return copy;
}

/** Dependencies of an open log, and the errors that it reported. */
export interface OpenedLog {
  readonly log: NodeLog;
  readonly clock: ManualClock;
  readonly fatal: unknown[];
}

/** Opens the log in the folder `log`. */
export async function openLog(
  disk: Disk,
  options: Partial<NodeLogOptions> = smallLog,
): Promise<OpenedLog> {
  const clock = clockAtZero();
  const fatal: unknown[] = [];
  const log = await NodeLog.open({
    disk,
    directory: "log",
    clock,
    logger: silentLogger,
    options,
    onFatal: (error) => fatal.push(error),
  });
  return { log, clock, fatal };
}

/** Returns an entry of one group whose payload is a text. */
export function entryOf(index: number, text: string, groupId = 2): {
  kind: "entry";
  groupId: number;
  term: number;
  index: number;
  payload: Uint8Array;
} {
  const payload = new TextEncoder().encode(text);
  return { kind: "entry", groupId, term: 1, index, payload };
}

/** Returns an entry as it is in a frame. */
export function placedEntry(
  given: { readonly index: number; readonly term: number } & Partial<PlacedEntry>,
): PlacedEntry {
  return {
    kind: "entry",
    groupId: 7,
    entryKind: given.membership === undefined ? "command" : "membership",
    previousTerm: 0,
    start: 0,
    end: 1,
    membership: undefined,
    ...given,
  };
}

/** Returns a group's entries as `index:text`. */
export function textsOf(log: NodeLog, groupId = 2): string[] {
  const { base } = log.storedLog(groupId);
  return [...log.entriesOf(groupId, base.index + 1)].map(({ index, payload }) =>
    `${index}:${latin1Decode(payload, 0, payload.length)}`
  );
}

/** Lets all pending callbacks run. */
export async function settle(): Promise<void> {
  for (let round = 0; round < 5; round++) await new Promise((resolve) => setImmediate(resolve));
}
