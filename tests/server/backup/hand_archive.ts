/**
 * An archive made by hand, out of commits that a test has drawn.
 *
 * @module
 */
import { crc32 } from "node:zlib";
import type {
  ArchivedCluster,
  CatalogChanges,
  ObjectStore,
  RetentionRule,
} from "../../../storage/mod.ts";
import { changesWithin, EntryKind } from "../../../storage/mod.ts";
import { FolderStore } from "../../../storage/archive/folder_store.ts";
import { encodeManifest } from "../../../storage/archive/manifest.ts";
import { type Segment, segmentName } from "../../../storage/archive/segment.ts";
import { type SegmentWrite, writeLogSegment } from "../../../storage/archive/log_segment.ts";
import { openScratch, type Scratch } from "../../../storage/archive/scratch.ts";
import { SstableWriter } from "../../../storage/sstable/sstable_writer.ts";
import { treeOptionsDefault } from "../../../storage/model/options.ts";
import { treeKeyOf } from "../../../sharding/shard/model/key_codec.ts";
import {
  encodeHead,
  encodeTombstone,
  expiryFlag,
  TombstoneCause,
} from "../../../sharding/shard/model/value.ts";
import { ByteWriter, type Disk, SystemClock } from "../../../storage/env/mod.ts";
import { MemoryDisk } from "../../support/storage/memory_disk.ts";

/** The past of all archives made here. */
export const folder = "20261223T071405-3f2a91c4/";

/** Returns the write of a text, or the delete of a key without one. */
export function write(
  key: string,
  version: number,
  text: string | undefined,
  { expiresAt, writer = "node1/ann", contentType = "text/plain" }: {
    readonly contentType?: string;
    readonly expiresAt?: number;
    readonly writer?: string;
  } = {},
): SegmentWrite {
  if (text === undefined) {
    const value = encodeTombstone(TombstoneCause.deleted, writer);
    return { key: treeKeyOf(key), version, kind: EntryKind.tombstone, value };
  }
  const out = new ByteWriter();
  encodeHead(out, { contentType, expiry: expiresAt, writer });
  out.bytes(new TextEncoder().encode(text));
  return { key: treeKeyOf(key), version, kind: EntryKind.value, value: out.copy() };
}

/** An archive in a folder; in memory unless a disk is given. */
export class HandArchive {
  readonly store: ObjectStore;
  readonly #scratch: Scratch;
  readonly #note: { readonly clusterId: string; readonly rules: readonly RetentionRule[] };
  readonly #cluster: ArchivedCluster;
  readonly #changes: CatalogChanges | undefined;

  constructor(
    { disk = new MemoryDisk(), directory = "", shardCount = 1, rules = [], changes }: {
      readonly disk?: Disk;
      readonly directory?: string;
      readonly shardCount?: number;
      readonly rules?: readonly RetentionRule[];
      /** Each piece gets those of its span. */
      readonly changes?: CatalogChanges;
    } = {},
  ) {
    const clusterId = "c".repeat(32);
    this.store = new FolderStore(disk, `${directory}/archive`);
    this.#scratch = openScratch({ disk, directory: `${directory}/scratch` });
    this.#changes = changes;
    this.#note = { clusterId, rules };
    this.#cluster = { clusterId, shardCount, partition: { kind: "tag" } };
  }

  /** Puts a piece of the log with the writes in (from, to]. */
  async log(
    writes: readonly SegmentWrite[],
    from: number,
    to: number,
    past = folder,
  ): Promise<Segment> {
    const segment: Segment = { folder: past, from, to, job: undefined };
    const inside = writes.filter(({ version }) => version > from && version <= to);
    const metadata = { ...this.#note, changes: changesWithin(this.#changes, { after: from, to }) };
    const options = { scratch: this.#scratch, metadata, clock: new SystemClock() };
    await this.store.put(segmentName(segment), await writeLogSegment(segment, inside, options));
    return segment;
  }

  /** Puts a full backup with the writes up to `to`: one table with all of them. */
  async full(
    writes: readonly SegmentWrite[],
    to: number,
    { past = folder, clusterId = this.#cluster.clusterId } = {},
  ): Promise<Segment> {
    const segment: Segment = { folder: past, from: 0, to, job: "1a2b" };
    const { disk, directory } = this.#scratch;
    const path = `${directory}/full.sst`;
    const options = { ...treeOptionsDefault.table, expiryFlag };
    const writer = new SstableWriter({ disk, path, tableNumber: 7, options });
    const inside = writes.filter(({ version }) => version <= to).sort((left, right) =>
      left.key === right.key ? right.version - left.version : left.key < right.key ? -1 : 1
    );
    const tables = [];
    for (const { key, version, kind, value } of inside) {
      writer.add(key, version, kind, value, 0, value.length);
    }
    if (inside.length > 0) {
      const meta = await writer.finish();
      const file = disk.open(path, "read");
      const bytes = new Uint8Array(meta.sizeBytes);
      file.readSync(bytes, 0);
      file.close();
      await this.store.put(`${segmentName(segment)}1-2-000007.sst`, bytes);
      // Level 0 is always merged, which distributes the keys to their shards and indexes their expiry.
      tables.push({ name: "1-2-000007.sst", crc32: crc32(bytes), tree: 0, level: 0, meta });
    }
    const name = `${segmentName(segment)}manifest.json`;
    const manifest = encodeManifest(name, {
      kind: "full",
      from: 0,
      to,
      cluster: { ...this.#cluster, clusterId },
      rules: this.#note.rules,
      changes: changesWithin(this.#changes, { after: 0, to }),
      tables,
      startedAtMs: 0,
      tookMs: 1,
    });
    await this.store.put(name, manifest);
    return segment;
  }
}
