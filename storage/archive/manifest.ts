/**
 * The manifest of a backup lists its tables and describes its cluster. It is written last, and so completes the backup.
 *
 * ```
 * {"format":1,"checksum":"<8 hex digits>","backup":{…}}
 * ```
 *
 * The checksum covers the JSON text of `backup`, and is seeded with the object's name. A backup with catalog changes has
 * format 2, so that a release without catalogs refuses it. All fields are on disk.
 *
 * @module
 */
import type { RetentionRule } from "../model/key_space.ts";
import type { TableMeta } from "../sstable/table_footer.ts";
import { type CatalogChanges, isCatalogChanges } from "./catalog_changes.ts";
import { ArchiveError, corrupt } from "./object_store.ts";
import { checksumText } from "./segment.ts";
import { parseJsonObject } from "./metadata_object.ts";

/** A table of a backup. */
export interface ArchivedTable {
  /** The file name in the folder of the backup. */
  readonly name: string;
  /** CRC-32 of all its bytes. */
  readonly crc32: number;
  /** The tree that it belongs to, counted from 0. Tables of different trees may have the same number. */
  readonly tree: number;
  /** Its level in that tree. Only the tables of level 0 overlap, and there a higher number is newer. */
  readonly level: number;
  readonly meta: TableMeta;
}

/** The facts about a cluster that a restore needs. */
export interface ArchivedCluster {
  readonly clusterId: string;
  readonly shardCount: number;
  /** Set once shards were split or merged. Their hash ranges then differ from those of a new cluster. */
  readonly isResharded?: true;
  /** The rule for the part of a key that determines its shard. */
  readonly partition: { readonly kind: string; readonly count?: number };
}

/** The content of a manifest. */
export interface Backup {
  readonly kind: "full" | "incremental" | "differential";
  /** The backup covers the versions in (from, to]. */
  readonly from: number;
  readonly to: number;
  readonly cluster: ArchivedCluster;
  /** The retention rules as of `to`. */
  readonly rules: readonly RetentionRule[];
  /** The catalog changes in that range, if there are any. */
  readonly changes?: CatalogChanges;
  /** A base backup has exact copies of the trees' tables, which may include entries after `to`. */
  readonly tables: readonly ArchivedTable[];
  /** The start of the backup, in milliseconds since the Unix epoch. */
  readonly startedAtMs: number;
  readonly tookMs: number;
}

const manifestFormat = 2;

/** Encodes a manifest for the object `name`. */
export function encodeManifest(name: string, backup: Backup): Uint8Array {
  const text = JSON.stringify(backup);
  const head = `{"format":${formatOf(backup)},"checksum":"${checksumText(name, text)}"`;
  return new TextEncoder().encode(`${head},"backup":${text}}\n`);
}

/** Reads a manifest. @throws {ArchiveError} `object_damaged`, `invalid_archive` for a later format. */
export function decodeManifest(name: string, bytes: Uint8Array): Backup {
  const { format, checksum, backup } = parseJsonObject(name, bytes);
  if (typeof format === "number" && format > manifestFormat) {
    const message = `Cannot read ${name}: its format is ${format}, expected ${manifestFormat}`;
    throw new ArchiveError("invalid_archive", message);
  }
  const wanted = checksumText(name, JSON.stringify(backup) ?? "");
  if (format !== formatOf(Object(backup))) throw corrupt(name, `its format is ${String(format)}`);
  if (checksum !== wanted) {
    throw corrupt(name, `its checksum is ${String(checksum)}, want ${wanted}`);
  }
  // A valid checksum does not prove a valid shape, and one malformed manifest must not break the list of backups.
  if (!isWellFormed(backup)) throw corrupt(name, "it lacks its cluster, its rules or its tables");
  return backup;
}

/** Returns the version of the oldest write in some backups. Restores and promotions preserve versions. */
export function oldestVersionOf(backups: readonly Backup[]): number {
  return backups.flatMap(({ tables }) => tables)
    .reduce((oldest, { meta }) => Math.min(oldest, meta.oldestVersion), Infinity);
}

function formatOf({ changes }: Pick<Backup, "changes">): number {
  return changes === undefined ? 1 : manifestFormat;
}

/** Validates the fields that the inventory reads. A table's metadata is checked when the table is downloaded. */
function isWellFormed(backup: unknown): backup is Backup {
  const { cluster, rules, tables, changes } = Object(backup);
  if (changes !== undefined && !isCatalogChanges(changes)) return false;
  // A restore creates a tree for each shard, so an impossible number must not pass.
  const { shardCount = 1 } = Object(cluster);
  if (!Number.isInteger(shardCount) || shardCount < 1 || shardCount > 1_024) return false;
  return typeof cluster?.clusterId === "string" && Array.isArray(rules) &&
    Array.isArray(tables) &&
    tables.every((table) =>
      typeof table?.name === "string" && typeof table.meta?.sizeBytes === "number"
    );
}
