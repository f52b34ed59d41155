/**
 * Reads keys at one revision, and converts between etcd's keys and Ankylo's.
 *
 * A revision is a version. The smallest key, one zero byte, records the last compaction and is hidden from etcd's
 * clients. They send it as the start of all keys, so hiding it only moves the start of a range.
 *
 * @module
 */
import { type Clock, latin1Decode } from "../../../storage/env/mod.ts";
import type { AppDatabase } from "../../requests/context/context.ts";
import {
  type Command,
  type CommandResult,
  compactedRevisionIn,
  compactionKey,
  etcdIdOf,
  type Freshness,
  type KeyRange,
  type SnapshotHold,
  type StoredValue,
  writeCountersOf,
} from "../../node/mod.ts";
import type { RequestUsage } from "../../telemetry/request_usage.ts";
import { keyField } from "../../formats/protobuf_encoder.ts";
import type { MaybePromise } from "./and_then.ts";
import { etcdError } from "./errors.ts";
import type { RemainingCounts } from "./remaining_counts.ts";
import type { KeySpan, KeyValue } from "./requests.ts";
import type { Turns } from "./turns.ts";

/** The database as one request uses it. */
export interface Store {
  readonly database: AppDatabase;
  readonly clock: Clock;
  readonly deadlineMs: number;
  /** Owner of its snapshots, for operators. */
  readonly owner: string;
  readonly usage?: RequestUsage;
  /** No serializable read is older. */
  readonly versionMin?: number;
  /** Returns the version to read for a revision that the request names. @throws {ShardError} `version_vacuumed` */
  permittedVersion?(range: KeyRange, revision: number): Promise<number>;
  readonly hasOneShard?: boolean;
  /** Called between the steps of a long read. @throws {RequestError} if the request was cancelled. */
  readonly onStep?: () => void;
  /** Notes the version that the request pins, or that it pins none any more. */
  notePin?(version: number | undefined): void;
  /** Runs a command with the permissions and quotas of the request. */
  submit(command: Command): Promise<CommandResult>;
  /** Accounts for entries that the request keeps in memory, or drops if negative. @throws {RequestError} */
  keep(sizeBytes: number): void;
  /** Encodes entries of a range for the response. */
  encode?(kvs: readonly KeyValue[]): Uint8Array;
  /** Notes that it has dropped all entries. Their memory stays reserved. */
  forget?(): void;
  /** How much more it may keep. */
  readonly freeBytes?: number;
  /** Orders the scans of large values. Side by side, they could all time out. */
  scanTurn?(): Promise<Disposable | undefined> | undefined;
  readonly shared?: {
    /** Orders the transactions that conflict. */
    readonly keyTurns: Turns;
    readonly remainingCounts: RemainingCounts;
  };
}

/** What a snapshot takes from this node's own state. */
interface LocalState {
  readonly freshness?: Freshness;
  /** A key that has been read at its version. */
  readonly known?: { readonly key: string; readonly value: StoredValue | undefined };
}

/** A value with its key. */
export type Entry = StoredValue & { readonly key: string };

/** A range with a first key. It is empty if its end is not above that. */
export type Span = KeyRange & { readonly start: string };

export { compactionKey };

/** The entries of a larger page would outlive the young generation. */
export const pageCountMax = 512;
/** The size of one read of a range, unless a value is larger. */
export const pageSizeBytesMax = 1_048_576;

/** The first page starts with this much, without a reservation. Keeping its entries reserves enough for the rest. */
const firstPageSizeBytes = 262_144;
const firstKey = `${compactionKey}\0`;

/** The state of the database at one version. */
export class Snapshot {
  readonly store: Store;
  readonly version: number;
  readonly local: LocalState | undefined;
  #holds: Map<KeyRange | undefined, SnapshotHold> | undefined;

  constructor(store: Store, version: number, local?: LocalState) {
    this.local = local;
    this.store = store;
    this.version = version;
  }

  /** Keeps this version and all later ones readable until disposal. Other ranges may have a shorter retention. */
  async hold(range?: KeyRange): Promise<void> {
    const { store: { database, owner }, version } = this;
    this.#holds ??= new Map();
    if (this.#holds.has(range)) return;
    this.#holds.set(range, await database.hold({ kind: "read", owner }, { version, range }));
    this.store.notePin?.(version);
  }

  get(key: string): MaybePromise<Entry | undefined> {
    if (key === compactionKey) return undefined;
    const { database, deadlineMs } = this.store;
    const known = this.local?.known;
    if (known?.key === key) return entryOf(key, known.value);
    return database.get(key, { at: this.version, deadlineMs }).then(({ value }) =>
      entryOf(key, value)
    );
  }

  async count(span: Span): Promise<number> {
    const { database, deadlineMs, onStep } = this.store;
    if (isEmpty(span)) return 0;
    const { count } = await database.count(span, { at: this.version, deadlineMs, onStep });
    this.store.usage?.scanned(count);
    return count;
  }

  /** Yields the entries of a span in pages. @param options.wanted The number that the caller expects to need. */
  async *pages(
    span: Span,
    { keysOnly = false, reverse = false, wanted = Infinity } = {},
  ): AsyncGenerator<readonly Entry[]> {
    if (isOneKey(span)) {
      const entry = await this.get(span.start);
      return yield entry === undefined ? [] : [entry];
    }
    const { database, deadlineMs, onStep } = this.store;
    const options = { at: this.version, deadlineMs, onStep, keysOnly, reverse };
    using stack = new DisposableStack();
    let turn: Disposable | undefined;
    let limit = Math.min(wanted, pageCountMax);
    let sizeBytesMax = firstPageSizeBytes;
    for (let rest = span; !isEmpty(rest);) {
      onStep?.();
      const page = await database.scan(rest, { ...options, limit, sizeBytesMax });
      this.store.usage?.scanned(page.entries.length);
      yield page.entries;
      if (!page.hasMore) return;
      await this.hold(span);
      const missingCount = limit - page.entries.length;
      const isPart = rest === span && missingCount > 0 &&
        page.entries[0].bytes.length < firstPageSizeBytes;
      if (missingCount > 0 && !isPart) turn ??= stack.use(await this.store.scanTurn?.());
      limit = isPart ? missingCount : pageCountMax;
      sizeBytesMax = pageSizeBytesMax - (isPart ? firstPageSizeBytes : 0);
      await this.store.clock.yield();
      const { key } = page.entries[page.entries.length - 1];
      rest = reverse ? { ...rest, end: key } : { ...rest, start: `${key}\0` };
    }
  }

  /** Runs some work, and disposes of the snapshot when it has ended. */
  disposeAfter<Result>(work: () => MaybePromise<Result>): MaybePromise<Result> {
    const result = work();
    // A hold takes a wait, so work that ends at once has none.
    return result instanceof Promise ? result.finally(() => this[Symbol.dispose]()) : result;
  }

  [Symbol.dispose](): void {
    if (this.#holds === undefined) return;
    this.#holds.forEach((hold) => hold.release());
    this.store.notePin?.(undefined);
  }
}

/** Returns a current snapshot for reading only one key; undefined if that takes a wait. */
export function keySnapshotNow(store: Store, key: string): Snapshot | undefined {
  // With several shards, the version of a key's shard is not the cluster's revision.
  const found = store.hasOneShard === true ? store.database.getNow(key) : undefined;
  if (found === undefined || found.version === 0) return undefined;
  return new Snapshot(store, found.version, { known: { key, value: found.value } });
}

/** Returns the revision that a linearizable read of all keys sees. Naming the range keeps it above 0. */
export function currentRevision(
  { database, deadlineMs }: Pick<Store, "database" | "deadlineMs">,
): number | Promise<number> {
  return database.fresh({ deadlineMs, range: {} });
}

/** Returns the revision of the last compaction, or 0. */
export async function compactedRevision(
  { database, deadlineMs }: Pick<Store, "database" | "deadlineMs">,
  freshness?: Freshness,
): Promise<number> {
  const { value } = await database.get(compactionKey, { deadlineMs, freshness });
  return compactedRevisionIn(value);
}

/** Checks that a revision can be read by a request at the `current` one. @throws {RequestError} */
export async function checkRevision(revision: bigint, current: Snapshot): Promise<void> {
  if (revision > current.version) throw etcdError("futureRevision");
  if (revision < await compactedRevision(current.store, current.local?.freshness)) {
    throw etcdError("compacted");
  }
}

/** Returns bytes as a key. */
export function keyOf(bytes: Uint8Array): string {
  return latin1Decode(bytes, 0, bytes.length);
}

/** Returns the visible keys of a request. */
export function spanOf({ key, rangeEnd }: KeySpan): Span {
  const given = keyOf(key);
  const start = given < firstKey ? firstKey : given;
  const end = rangeEnd.length === 0 ? `${given}\0` : keyOf(rangeEnd);
  return rangeEnd.length === 1 && rangeEnd[0] === 0 ? { start } : { start, end };
}

export function isEmpty({ start, end }: Span): boolean {
  return end !== undefined && end <= start;
}

export function isOneKey({ start, end }: Span): boolean {
  return end?.length === start.length + 1 && end === `${start}\0`;
}

/** Returns a value as etcd's clients see it. */
export function keyValueOf(key: string, value: StoredValue): KeyValue {
  const { createdAt, writeCount } = writeCountersOf(value);
  return {
    key: keyField(key),
    createRevision: BigInt(createdAt),
    modRevision: BigInt(value.version),
    version: BigInt(writeCount),
    value: value.bytes,
    lease: value.lease === undefined ? 0n : etcdIdOf(value.lease),
  };
}

function entryOf(key: string, value: StoredValue | undefined): Entry | undefined {
  return value && { key, ...value };
}
