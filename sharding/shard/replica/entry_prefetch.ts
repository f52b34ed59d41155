/**
 * Loads the blocks that applying an entry will read, and pins them until it is applied.
 *
 * It is a hint. It cannot see the effects of earlier commands that are not applied yet, and it gives up at the first
 * error. Applying reads synchronously whatever is missing, and reports the error.
 *
 * @module
 */
import type { EntryPrefetch } from "../../../consensus/mod.ts";
import {
  ByteReader,
  type Clock,
  finishSteps,
  MalformedBytesError,
  StepMeter,
} from "../../../storage/env/mod.ts";
import {
  type LoadSteps,
  lockSpace,
  ReadTask,
  runLoadSteps,
  StorageError,
  versionMax,
} from "../../../storage/mod.ts";
import { decodeCommand, type DecodedCommand, footprint } from "../commands/command.ts";
import { entryHeaderSizeBytes } from "../commands/entry_header.ts";
import {
  type Footprint,
  liveTreeKeys,
  noKeys,
  probeKeys,
  requestKeysOf,
} from "../commands/footprint.ts";
import { treeKeysOfImport } from "../commands/import.ts";
import type { Locks } from "../commands/locks.ts";
import { recordKeysOf } from "../commands/round.ts";
import { hasFreeClaims, mayClaim, readForBuild } from "../indexes/claims.ts";
import { probeIndexed } from "../indexes/collapse.ts";
import { treeKeyOf, userKeyOf } from "../model/key_codec.ts";
import { Foresight, type TriedReplica } from "./foresight.ts";

/** A replica, as its entries are prefetched. */
export interface PrefetchedReplica extends TriedReplica {
  readonly locks: Locks;
  readonly appliedIndex: number;
  readonly durableIndex: number;
  readonly isLeading?: boolean;
}

/**
 * Bytes that all entries of a thread may pin: enough for the largest transaction, and less for entries that are not
 * next or on a small node. Further blocks are loaded and dropped, which leaves them in the operating system's page cache.
 */
const pinnedBytesMax = 96 * 1_048_576;
const pinnedAheadBytesMax = 16 * 1_048_576;

/** Pinned bytes by read policy, which the trees of a thread share. */
const pinnedBytes = new WeakMap<object, number>();

/** The prefetch of one entry. It begins at once. */
export class ReplicaPrefetch implements EntryPrefetch {
  readonly #replica: PrefetchedReplica;
  readonly #entry: { readonly index: number; readonly payload: Uint8Array };
  readonly #clock: Clock;
  readonly #task = new ReadTask({ mayKeep: (sizeBytes) => this.#reserve(sizeBytes) });
  /** The state in which it began; undefined once it has been compared. */
  #assumed: Pick<PrefetchedReplica, "catalog" | "durableIndex"> | undefined;
  #isIncomplete = false;
  #sizeBytes = 0;
  #steps: LoadSteps | undefined;
  #running: Promise<void> | undefined;

  constructor(
    replica: PrefetchedReplica,
    entry: { readonly index: number; readonly payload: Uint8Array },
    { clock }: { readonly clock: Clock },
  ) {
    this.#replica = replica;
    this.#entry = entry;
    this.#clock = clock;
    this.#assumed = { catalog: replica.catalog, durableIndex: replica.durableIndex };
    this.#start();
  }

  whenReady(): Promise<void> | undefined {
    const assumed = this.#assumed;
    if (this.#running !== undefined || assumed === undefined) return this.#running;
    this.#assumed = undefined;
    // A new index adds reads, and a flush moves keys from memory to disk.
    const { catalog, durableIndex } = this.#replica;
    const isStale = catalog !== assumed.catalog || durableIndex !== assumed.durableIndex;
    if (isStale || this.#isIncomplete) this.#start();
    return this.#running;
  }

  release(): void {
    this.#steps?.return();
    this.#task[Symbol.dispose]();
    this.#charge(-this.#sizeBytes);
  }

  get #isNext(): boolean {
    return this.#entry.index === this.#replica.appliedIndex + 1;
  }

  #start(): void {
    this.#steps = this.#load();
    const running = runLoadSteps(this.#steps, this.#clock);
    if (running instanceof Promise) this.#running = running.then(() => this.#running = undefined);
    // A bug is reported through `whenReady`.
    this.#running?.catch(() => {});
  }

  #reserve(sizeBytes: number): boolean {
    const allowedBytes = this.#replica.readPolicy?.prefetchBytesMax ?? Infinity;
    const nextBytesMax = Math.max(pinnedAheadBytesMax, Math.min(pinnedBytesMax, allowedBytes));
    if (this.#charge(sizeBytes) <= (this.#isNext ? nextBytesMax : pinnedAheadBytesMax)) return true;
    this.#charge(-sizeBytes);
    this.#isIncomplete ||= !this.#isNext;
    return false;
  }

  /** Returns the new total of the thread. */
  #charge(sizeBytes: number): number {
    const owner = this.#replica.readPolicy ?? this.#replica;
    const total = (pinnedBytes.get(owner) ?? 0) + sizeBytes;
    pinnedBytes.set(owner, total);
    this.#sizeBytes += sizeBytes;
    return total;
  }

  *#load(): LoadSteps {
    const replica = this.#replica;
    const { payload } = this.#entry;
    const claiming: Uint8Array[] = [];
    const meter = new StepMeter();
    try {
      for (const reader = new ByteReader(payload, entryHeaderSizeBytes); reader.remaining > 0;) {
        const bytes = reader.bytes(reader.u32());
        const decoded = decodeCommand(bytes, 0, bytes.length);
        const touched = footprint(decoded.command);
        yield* this.#loadCommand(decoded, touched);
        // Among several shards, claims and their owners are part of the footprint.
        const hasClaims = !replica.isShared &&
          (decoded.command.kind === "claim" || mayClaim(replica.catalog, touched.writes));
        if (hasClaims) claiming.push(bytes);
        if (meter.isDue(bytes.length)) yield;
      }
      yield* this.#task.flush();
      if (claiming.length > 0) yield* new Foresight(replica).foreseeAll(claiming, this.#task);
    } catch (error) {
      if (!(error instanceof StorageError || error instanceof MalformedBytesError)) throw error;
    }
  }

  *#loadCommand({ command, request }: DecodedCommand, touched: Footprint): LoadSteps {
    const [replica, task] = [this.#replica, this.#task];
    const home = command.kind === "decide"
      ? { reads: noKeys, writes: [command.attempt.firstKey] }
      : touched;
    for (const treeKey of requestKeysOf(home, request)) yield* this.#loadKey(treeKey);
    const { past } = touched;
    if (past !== undefined) yield* this.#loadKey(treeKeyOf(past.key), past.version);
    switch (command.kind) {
      case "import":
        for (const key of treeKeysOfImport(command)) yield* this.#loadKey(key, versionMax);
        break;
      case "build": {
        // A leader's builder has just made the same reads, and would have noticed a slow disk.
        if (replica.isLeading === true && replica.readPolicy?.isSlow !== true) break;
        const { store, catalog, newestVersion: version } = replica;
        const range = { start: command.start, end: command.end, version, task };
        const built = catalog.indexes.filter((index) => index.version === command.indexVersion);
        // A leader's builder has just read them.
        const loadsClaims = command.takesClaims === true && replica.isLeading !== true;
        for (const treeKey of yield* task.scan(liveTreeKeys(store, range, command))) {
          const key = userKeyOf(treeKey);
          yield* task.enqueue(() => {
            const { newestVersion: version } = replica;
            probeIndexed(store, built, { key, version });
            const envelope = loadsClaims ? store.get(treeKey, version)?.bytes : undefined;
            if (envelope === undefined || built.length === 0) return;
            const value = finishSteps(readForBuild(built[0], key, envelope));
            hasFreeClaims(value, { store, version });
          });
        }
        break;
      }
      case "settle":
        yield* this.#loadLocked(command.name, { isCommitted: command.version > 0 });
        break;
      case "settle_round": {
        const names = replica.locks.membersOf(command.round);
        this.#isIncomplete ||= names.length === 0 && !this.#isNext;
        for (const name of names) yield* this.#loadLocked(name, { isCommitted: true });
        break;
      }
      case "prepare_round":
      case "decide_member":
        for (const treeKey of recordKeysOf(command)) yield* this.#loadKey(treeKey);
        yield* probeKeys(touched, { replica, task });
        break;
      case "reshard":
        break;
      default:
        yield* probeKeys(touched, { replica, task });
    }
  }

  *#loadLocked(name: string, { isCommitted }: { readonly isCommitted: boolean }): LoadSteps {
    const [replica, task] = [this.#replica, this.#task];
    const held = replica.locks.writesOf(name);
    // Its prepare may still be waiting to be applied.
    if (held === undefined) return void (this.#isIncomplete ||= !this.#isNext);
    const { keys: writes, isRange } = held;
    for (const key of writes) yield* this.#loadKey(lockSpace + name + key);
    if (!isCommitted) return;
    yield* probeKeys({ reads: isRange ? writes : noKeys, writes }, { replica, task });
  }

  #loadKey(treeKey: string, version = this.#replica.newestVersion): LoadSteps {
    return this.#task.enqueue(() => this.#replica.store.entry(treeKey, version));
  }
}
