/**
 * Planted bugs of drops, indexes and partitions in archives.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

const restored = ["tests/sharding/backup/restored_catalog_test.ts"];
const follower = ["tests/server/backup/standby/archive_follower_test.ts"];
const builder = ["tests/storage/archive/tree_builder_test.ts"];
const changes = ["tests/storage/archive/catalog_changes_test.ts"];

/** Every one of them. */
export const archivedCatalogBugs: readonly PlantedBug[] = [
  {
    name: "a drop waits for the next write before it is archived",
    file: "sharding/backup/log_reader.ts",
    find: " && changes === undefined",
    replace: "",
    tests: restored,
    filter: "no other write",
  },
  {
    name: "a full backup has no drops and no indexes",
    file: "server/backup/archiving/base_backup.ts",
    find: ", changes: changesOfTrees(snapshots, to)",
    replace: "",
    tests: restored,
    filter: "Backups alone",
  },
  {
    name: "a full backup of placed shards has no drops",
    file: "sharding/backup/placed_data.ts",
    find: "{ ...facts, changes, tables:",
    replace: "{ ...facts, tables:",
    tests: restored,
    filter: "placed shards",
  },
  {
    name: "the log of placed shards has no drops",
    file: "sharding/backup/log_reader.ts",
    find: ", ...changes && { changes } }",
    replace: " }",
    tests: restored,
    filter: "placed shards",
  },
  {
    name: "an incremental backup has no drops",
    file: "storage/archive/incremental_backup.ts",
    find: "rules, changes, tables",
    replace: "rules, tables",
    tests: restored,
    filter: "Backups alone",
  },
  {
    name: "a gathered piece has the drops of its last part only",
    file: "storage/archive/consolidation.ts",
    find: "{ ...last.metadata, changes: changesOfSteps(steps) }",
    replace: "last.metadata",
    tests: changes,
  },
  {
    name: "a restore to the moment of a drop misses it",
    file: "storage/archive/catalog_changes.ts",
    find: "version > after && version <= to",
    replace: "version > after && version < to",
    tests: changes,
  },
  {
    name: "an older program restores what was dropped",
    file: "storage/archive/log_segment.ts",
    find: "metadata.changes === undefined ? archiveSpace : catalogMetadataKey",
    replace: "archiveSpace",
    tests: changes,
  },
  {
    name: "a table that is installed as it is brings dropped keys back",
    file: "storage/archive/tree_builder.ts",
    find: "!mayHaveDropped && ",
    replace: "",
    tests: builder,
  },
  {
    name: "keys in the deep tables of a backup get no entries",
    file: "storage/archive/tree_builder.ts",
    find: "  if (entriesOf !== undefined) return [];\n",
    replace: "",
    tests: builder,
  },
  {
    name: "a restore of a prefix brings dropped keys back",
    file: "server/backup/restore/archived_keys.ts",
    find: " || merge.isDropped",
    replace: "",
    tests: restored,
    filter: "no other write",
  },
  {
    name: "a restored rule drops what was restored",
    file: "sharding/backup/restored_catalog.ts",
    find: "restoredJournal(journal, this.#to)",
    replace: "journal",
    tests: restored,
    filter: "no other write",
  },
  {
    name: "restored entries outlive their keys",
    file: "sharding/backup/restored_catalog.ts",
    find: "entryValue(entries, due)",
    replace: "entryValue(entries, Infinity)",
    tests: restored,
    filter: "Backups alone",
  },
  {
    name: "a standby builds an index that imports do not keep",
    file: "sharding/shard/maintenance/builder.ts",
    find: "if (replica.isFollowing) return undefined;",
    replace: "",
    tests: follower,
    filter: "brings drops",
  },
  {
    name: "a promotion ends before its indexes are whole",
    file: "server/backup/standby/shard_release.ts",
    find: "while (this.#imports.catalogs.some(isBuilding))",
    replace: "while (false)",
    tests: follower,
    filter: "ends a restore",
  },
  {
    name: "behind a gap a standby keeps an index that was dropped",
    file: "server/backup/standby/step_import.ts",
    find: "replacesAll ? [] : declarations",
    replace: "declarations",
    tests: follower,
    filter: "has a drop",
  },
  {
    name: "the next catalog of a standby takes back its drops",
    file: "sharding/shard/commands/import.ts",
    find: "mergeCatalogChanges([commit.catalog, catalog])",
    replace: "mergeCatalogChanges([catalog])",
    tests: follower,
    filter: "brings drops",
  },
];
