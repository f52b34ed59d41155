/**
 * Rebuilds the change records of replayed writes, so that watches can resume on a standby after a switchover.
 *
 * An archive is sorted by key, so the changes are sorted again by version. Each commit gets its own record in each
 * shard. The records therefore do not depend on where a step begins or ends, and a repeated step yields the same ones.
 *
 * @module
 */
import { type Clock, Slices } from "../../storage/env/mod.ts";
import {
  changeSpace,
  endOfPrefix,
  EntryKind,
  EntrySorter,
  linkSpace,
  type Scratch,
  SegmentMerge,
  type SortedEntry,
} from "../../storage/mod.ts";
import { importedName, type ImportedWrite } from "../shard/commands/import.ts";
import {
  type Change,
  ChangeKind,
  ChangeRecordBuilder,
  changeTreeKey,
} from "../shard/model/change_record.ts";
import { treeKeyOf, versionCharacters } from "../shard/model/key_codec.ts";
import type { ShardMap } from "../shard/model/shard_map.ts";

/** Dependencies of {@linkcode ReplayedChanges}. */
export interface ReplayedChangesConfig {
  readonly map: ShardMap;
  readonly scratch: Scratch;
  readonly clock: Clock;
}

/** Consecutive changes of one commit. */
interface CommitPart {
  readonly version: number;
  /** Counts the parts of the commit, from 0. */
  readonly number: number;
  readonly changes: Change[];
  sizeBytes: number;
}

/**
 * A larger commit has several records, because each must fit in a Raft entry. Never change it: a step may be completed
 * by another release.
 */
const partSizeBytes = 262_144;
const prefixLength = changeTreeKey(0).length;
/** The sorter's value for each `ChangeKind`. Its key is the change's version followed by the changed key. */
const kindBytes: readonly Uint8Array[] = Object.values(ChangeKind).map((kind) =>
  Uint8Array.of(kind)
);

/** The changes of one replay step. */
export class ReplayedChanges implements Disposable {
  readonly #config: ReplayedChangesConfig;
  readonly #sorter: EntrySorter;
  readonly #builder = new ChangeRecordBuilder((_key, _version, bytes) =>
    this.#built = bytes.slice()
  );
  /** The record that the builder has flushed last. */
  #built: Uint8Array = new Uint8Array(0);

  constructor(config: ReplayedChangesConfig) {
    this.#config = config;
    this.#sorter = new EntrySorter(config.scratch);
  }

  /** Notes a write, in any order. Returns a promise if the caller has to wait. */
  add({ key, entry, version, kind }: ImportedWrite): Promise<void> | undefined {
    // Only user keys and the entries of links have change records.
    if (entry !== undefined && entry[0] !== linkSpace) return undefined;
    const ofKey = kind === EntryKind.value ? ChangeKind.set : ChangeKind.delete;
    const value = kindBytes[entry === undefined ? ofKey : ChangeKind.link];
    this.#sorter.add({ key: changeTreeKey(version) + (entry ?? treeKeyOf(key)), value }, version);
    return this.#sorter.isFull ? this.#sorter.writeRun() : undefined;
  }

  /** Yields the change records of all writes. The `key` of a record selects its shard. */
  async *records(): AsyncGenerator<ImportedWrite, void, undefined> {
    const slices = new Slices(this.#config.clock);
    let part: CommitPart = { version: 0, number: 0, changes: [], sizeBytes: 0 };
    for await (const { key, version, value } of this.#sorted()) {
      if (version !== part.version || part.sizeBytes >= partSizeBytes) {
        yield* this.#recordsOf(part);
        const number = version === part.version ? part.number + 1 : 0;
        part = { version, number, changes: [], sizeBytes: 0 };
        await slices.next();
      }
      part.changes.push({ ...importedName(key.slice(prefixLength)), kind: value[0] as ChangeKind });
      part.sizeBytes += key.length;
    }
    yield* this.#recordsOf(part);
  }

  [Symbol.dispose](): void {
    this.#sorter.remove();
  }

  /** Yields the changes by version, from memory or from the runs that the sorter has spilled to disk. */
  async *#sorted(): AsyncGenerator<SortedEntry, void, undefined> {
    if (!this.#sorter.hasSpilled) return yield* this.#sorter.takeBuffered();
    const { scratch, clock } = this.#config;
    const range = { start: changeSpace, end: endOfPrefix(changeSpace) };
    const runs = await this.#sorter.finish();
    using merge = await SegmentMerge.open([runs], { scratch, clock, keeps: "all", range });
    for (; merge.cursor !== undefined; merge.next()) {
      const { key, version, source, valueStart } = merge.cursor;
      yield { key, version, value: kindBytes[source[valueStart]] };
    }
  }

  /** Yields one record for each shard that has a key in the part. */
  *#recordsOf({ version, number, changes }: CommitPart): Generator<ImportedWrite, void, undefined> {
    const entry = changeTreeKey(version) + (number === 0 ? "" : versionCharacters(number));
    const builder = this.#builder;
    for (const own of Map.groupBy(changes, ({ key }) => this.#config.map.shardOf(key)).values()) {
      builder.discard();
      // Readers take the writer from the value or the tombstone.
      builder.begin(version, { writer: "", changeCount: own.length });
      for (const change of own) builder.add(change.entry ?? change.key, change.kind);
      builder.flush();
      yield { key: own[0].key, entry, version, kind: EntryKind.value, value: this.#built };
    }
  }
}
