/**
 * An archive in memory, with pieces made of the writes of a model.
 *
 * @module
 */
import { crc32 } from "node:zlib";
import type { CatalogChanges } from "../../../storage/archive/catalog_changes.ts";
import { FolderStore } from "../../../storage/archive/folder_store.ts";
import {
  type ArchivedCluster,
  type ArchivedTable,
  encodeManifest,
} from "../../../storage/archive/manifest.ts";
import type { ObjectStore } from "../../../storage/archive/object_store.ts";
import { type Segment, segmentName } from "../../../storage/archive/segment.ts";
import {
  readScratchFile,
  type SegmentWrite,
  writeLogSegment,
} from "../../../storage/archive/log_segment.ts";
import type { RetentionRule } from "../../../storage/model/key_space.ts";
import { openScratch, type Scratch } from "../../../storage/archive/scratch.ts";
import { type Cursor, EntryKind } from "../../../storage/model/cursor.ts";
import { latin1Bytes, latin1Decode, SystemClock } from "../../../storage/env/mod.ts";
import { SstableWriter } from "../../../storage/sstable/sstable_writer.ts";
import { tableFileName } from "../../../storage/sstable/table_footer.ts";
import { treeOptionsDefault } from "../../../storage/model/options.ts";
import { MemoryDisk } from "../../support/storage/memory_disk.ts";

/** The folder of the past that tests write to. */
export const folder = "19700101T000000-00000001/";

export const metadata = { clusterId: "ab", rules: [] };

export const cluster: ArchivedCluster = {
  clusterId: "ab",
  shardCount: 2,
  partition: { kind: "tag" },
};

/** The tables of a backup: entries in any order. */
export interface TableContent {
  readonly tree?: number;
  readonly level: number;
  readonly writes: readonly SegmentWrite[];
}

/** Returns a write of a tree key; without a value it is a tombstone. */
export function write(key: string, version: number, value?: string): SegmentWrite {
  const kind = value === undefined ? EntryKind.tombstone : EntryKind.value;
  return { key, version, kind, value: latin1Bytes(value ?? "") };
}

/** A store and a scratch folder on a disk in memory. */
export class TestArchive {
  readonly disk = new MemoryDisk();
  readonly clock = new SystemClock();
  readonly store: ObjectStore = new FolderStore(this.disk, "store");
  readonly scratch: Scratch = openScratch({ disk: this.disk, directory: "scratch" });

  /** Returns the content of an object that is there. */
  async get(name: string): Promise<Uint8Array> {
    const bytes = await this.store.get(name);
    if (bytes === undefined) throw new Error(`${name} is missing`);
    return bytes;
  }

  /** Puts a piece of the log. */
  async log(
    from: number,
    to: number,
    writes: readonly SegmentWrite[],
    rules: readonly RetentionRule[] = [],
  ): Promise<Segment> {
    const segment = { folder, from, to, job: undefined };
    const { scratch, clock } = this;
    const options = {
      scratch,
      clock,
      metadata: { ...metadata, rules },
    } as const;
    await this.store.put(segmentName(segment), await writeLogSegment(segment, writes, options));
    return segment;
  }

  /** Puts a backup. In level 0 a later table is newer. */
  async backup(
    { from, to, job = "j1", changes, ...place }: {
      folder?: string;
      from: number;
      to: number;
      job?: string;
      changes?: CatalogChanges;
    },
    contents: readonly TableContent[],
  ): Promise<Segment> {
    const segment = { folder, ...place, from, to, job };
    const tables: ArchivedTable[] = [];
    for (const { tree = 0, level, writes } of contents) {
      if (writes.length === 0) continue;
      const tableNumber = tables.length + 1;
      const path = `${this.scratch.directory}/${tableFileName(this.scratch.reserve(1))}`;
      const options = { ...treeOptionsDefault.table, blockSizeBytes: 128 };
      const writer = new SstableWriter({ disk: this.disk, path, tableNumber, options });
      for (const { key, version, kind, value } of inOrder(writes)) {
        writer.add(key, version, kind, value, 0, value.length);
      }
      const meta = await writer.finish();
      const bytes = readScratchFile(this.scratch, path);
      this.disk.remove(path);
      const name = `${tree}-${tableFileName(tableNumber)}`;
      await this.store.put(segmentName(segment) + name, bytes);
      tables.push({ name, crc32: crc32(bytes), tree, level, meta });
    }
    const kind = from === 0 ? "full" : "incremental";
    const backup = {
      kind,
      from,
      to,
      cluster,
      rules: [],
      changes,
      tables,
      startedAtMs: 1,
      tookMs: 1,
    } as const;
    const name = `${segmentName(segment)}manifest.json`;
    await this.store.put(name, encodeManifest(name, backup));
    return segment;
  }
}

/** Returns writes as a table has them, each once. */
export function inOrder(writes: readonly SegmentWrite[]): SegmentWrite[] {
  const byPlace = new Map(writes.map((one) => [`${one.key}@${one.version}`, one]));
  return [...byPlace.values()].sort((left, right) =>
    left.key === right.key ? right.version - left.version : left.key < right.key ? -1 : 1
  );
}

/** Returns a write as `key@version=value`, with `-` for a tombstone. */
export function textOf({ key, version, kind, value }: SegmentWrite): string {
  const text = kind === EntryKind.value ? latin1Decode(value, 0, value.length) : "-";
  return `${key}@${version}=${text}`;
}

/** Walks a merge to its end, closes it and returns its entries as `textOf` does. */
export function drain(
  merge: { readonly cursor: Cursor | undefined; next(): void; close(): void },
): string[] {
  const seen: string[] = [];
  for (; merge.cursor !== undefined; merge.next()) {
    const { key, version, kind, source, valueStart, valueEnd } = merge.cursor;
    seen.push(textOf({ key, version, kind, value: source.subarray(valueStart, valueEnd) }));
  }
  merge.close();
  return seen;
}

/** Returns the newest write of each key in (after, to], in order. */
export function newestOf(
  writes: readonly SegmentWrite[],
  after: number,
  to: number,
): SegmentWrite[] {
  const seen = new Set<string>();
  return inOrder(writes.filter(({ version }) => version > after && version <= to))
    .filter(({ key }) => !seen.has(key) && seen.add(key));
}
