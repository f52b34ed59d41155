/**
 * A ReplicaStore over a sorted list: what applying is tested against.
 *
 * It says of every version what the tree says, without memtables and files: expired values are out
 * of sight, and what lies below a key's horizon is refused, unless its rule has surely kept it.
 *
 * @module
 */
import { valueExpiry } from "../../../sharding/shard/model/value.ts";
import { EntryKind, versionMax } from "../../../storage/model/cursor.ts";
import {
  type Drop,
  hiddenThrough,
  horizonOf,
  horizonOver,
  type Horizons,
  indexSpace,
  ruleOf,
  StorageError,
  userSpace,
} from "../../../storage/mod.ts";
import { noHorizons } from "../../../storage/mvcc/retention.ts";
import { Collector } from "../../../storage/mvcc/collect.ts";
import type {
  ReplicaStore,
  StoreCursor,
  StoreEntry,
  StoreRange,
  StoreValue,
} from "../../../sharding/shard/model/replica_store.ts";

/** One version of a tree key. */
export interface ModelVersion {
  readonly version: number;
  readonly kind: EntryKind;
  readonly bytes: Uint8Array;
}

/** Keeps every version of every key, until it is vacuumed. */
export class ModelStore implements ReplicaStore {
  /** Versions of each tree key, newest last. */
  readonly written = new Map<string, ModelVersion[]>();
  /** Late writes since the last commit. */
  late: { readonly key: string; readonly version: number }[] = [];
  /** Horizons of reads. */
  horizons: Horizons = noHorizons;
  /** Drops that reads heed. */
  drops: readonly Drop[] = [];

  heedDrops(drops: readonly Drop[]): void {
    this.drops = drops;
  }

  get(key: string, version: number): StoreValue | undefined {
    const newest = this.#newest(key, version);
    if (version < horizonOf(this.horizons, key)) this.#checkCounted(key, version, newest);
    return newest === undefined || !this.#isShown(key, newest, version) ? undefined : newest;
  }

  sizeOf(range: { start: string; end: string }): { count: number; sizeBytes: number } {
    const size = { count: 0, sizeBytes: 0 };
    const cursor = this.cursor({ ...range, version: Number.MAX_SAFE_INTEGER });
    for (; cursor.isValid; cursor.next()) {
      size.count++;
      size.sizeBytes += cursor.key.length + cursor.valueEnd - cursor.valueStart;
    }
    cursor.close();
    return size;
  }

  entry(key: string, version: number): StoreEntry | undefined {
    const newest = this.#newest(key, version);
    return newest === undefined ? undefined : storeEntry(newest);
  }

  versions(key: string, from: number): Iterable<StoreEntry> {
    const kept = (this.written.get(key) ?? []).filter(({ version }) => version <= from);
    return kept.reverse().map(storeEntry);
  }

  writeLate(...written: Parameters<ReplicaStore["write"]>): void {
    const [key, version] = written;
    this.late.push({ key, version });
    this.write(...written);
  }

  write(
    key: string,
    version: number,
    kind: EntryKind,
    source: Uint8Array,
    start: number,
    end: number,
  ): void {
    const versions = this.written.get(key) ?? [];
    const last = versions.at(-1);
    if (last !== undefined && last.version >= version) {
      throw new Error(`${key} has version ${last.version} and gets ${version}`);
    }
    versions.push({ version, kind, bytes: source.slice(start, end) });
    this.written.set(key, versions);
  }

  cursor(range: StoreRange): StoreCursor {
    const { start, end, version, reverse } = range;
    checkHorizon(version, horizonOver(this.horizons, start, end));
    const found = [...this.written.keys()]
      .filter((key) => key >= start && (end === undefined || key < end))
      .flatMap((key) => {
        const newest = this.#newest(key, version);
        return newest !== undefined && this.#isShown(key, newest, version)
          ? [{ key, found: newest }]
          : [];
      })
      .sort((left, right) => left.key < right.key ? -1 : 1);
    if (reverse === true) found.reverse();
    return new ModelCursor(found);
  }

  /** Drops all that VACUUM may drop by now. */
  vacuum(): void {
    const collector = new Collector({ horizons: this.horizons, deeperRanges: [] });
    for (
      const [key, versions] of [...this.written].sort(([left], [right]) => left < right ? -1 : 1)
    ) {
      const kept = versions.toReversed().filter(({ version, kind, bytes }) =>
        !collector.drops(key, version, kind, expiryIn(key, kind, bytes))
      );
      this.written.set(key, kept.reverse());
      if (kept.length === 0) this.written.delete(key);
    }
  }

  /** Every version of every key, in order, as text: two stores are equal where these are. */
  dump(space = ""): string[] {
    return [...this.written].filter(([key]) => key.startsWith(space))
      .sort(([left], [right]) => left < right ? -1 : 1).flatMap(([key, versions]) =>
        versions.map((entry) => `${key} ${entry.version} ${entry.kind} ${entry.bytes.toHex()}`)
      );
  }

  #isShown(key: string, entry: ModelVersion, version: number): boolean {
    return isLive(key, entry, version) && entry.version > hiddenThrough(this.drops, key, version);
  }

  #newest(key: string, version: number): ModelVersion | undefined {
    return this.written.get(key)?.findLast((entry) => entry.version <= version);
  }

  /** Below its horizon a key can be read as far as its rule counts. */
  #checkCounted(key: string, version: number, newest: ModelVersion | undefined): void {
    const rule = ruleOf(this.horizons, key);
    const newerCount =
      (this.written.get(key) ?? []).filter((entry) => entry.version > (newest?.version ?? 0))
        .length;
    const isCounted = newest !== undefined && newerCount < (rule?.versionCount ?? 0) &&
      version >= (rule?.countedFrom ?? Infinity) &&
      newest.version > hiddenThrough(this.drops, key, horizonOf(this.horizons, key));
    const isLetGo = rule?.versionCount === 1 && newest !== undefined &&
      expiryIn(key, newest.kind, newest.bytes) <= rule.version;
    if (!isCounted || isLetGo) checkHorizon(version, horizonOf(this.horizons, key));
  }
}

function checkHorizon(version: number, oldestVersion: number): void {
  if (version >= oldestVersion) return;
  const reason = `Cannot read at version ${version}: the oldest retained is ${oldestVersion}`;
  throw new StorageError("version_vacuumed", reason, { oldestVersion });
}

function isLive(key: string, { kind, bytes }: ModelVersion, version: number): boolean {
  return kind !== EntryKind.tombstone &&
    expiryIn(key, kind, bytes) > Math.min(version, versionMax);
}

function expiryIn(key: string, kind: EntryKind, bytes: Uint8Array): number {
  const mayExpire = (key[0] === userSpace || key[0] === indexSpace) && kind === EntryKind.value;
  return mayExpire ? valueExpiry(bytes, 0, bytes.length) : Infinity;
}

function storeEntry({ version, kind, bytes }: ModelVersion): StoreEntry {
  return { version, kind, source: bytes, valueStart: 0, valueEnd: bytes.length };
}

class ModelCursor implements StoreCursor {
  readonly #entries: readonly { key: string; found: ModelVersion }[];
  #index = 0;

  constructor(entries: readonly { key: string; found: ModelVersion }[]) {
    this.#entries = entries;
  }

  get isValid(): boolean {
    return this.#index < this.#entries.length;
  }

  get key(): string {
    return this.#entries[this.#index].key;
  }

  get version(): number {
    return this.#entries[this.#index].found.version;
  }

  get source(): Uint8Array {
    return this.#entries[this.#index].found.bytes;
  }

  readonly valueStart = 0;

  get valueEnd(): number {
    return this.source.length;
  }

  next(): void {
    this.#index++;
  }

  readonly isPaused = false;

  resume(): void {}

  close(): void {
    this.#index = this.#entries.length;
  }
}
