/**
 * Planted bugs of backup and recovery: ways to lose data, or to bring back something else.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

const fullBackup = {
  file: "server/backup/archiving/base_backup.ts",
  tests: ["tests/server/backup/archiving/base_backup_test.ts"],
};

const gatherer = {
  file: "storage/archive/consolidation.ts",
  tests: ["tests/storage/archive/consolidation_test.ts"],
};

const pieceMerge = {
  file: "storage/archive/segment_merge.ts",
  tests: ["tests/storage/archive/segment_merge_test.ts"],
};

const treeBuilder = {
  file: "storage/archive/tree_builder.ts",
  tests: ["tests/storage/archive/tree_builder_test.ts"],
};

const shipping = {
  file: "server/backup/archiving/log_shipping.ts",
  tests: ["tests/server/backup/archiving/log_shipping_test.ts"],
};
const archiver = {
  file: "server/backup/archiving/archiver.ts",
  tests: ["tests/server/backup/archiving/log_shipping_test.ts"],
};
const drawing = {
  file: "sharding/shard/replica/horizon_drawing.ts",
  tests: ["tests/sharding/shard/replica/horizon_drawing_test.ts"],
};
const damages = ["tests/fuzz/damaged_archive_test.ts"];

/** Every one of them. */
export const backupBugs: readonly PlantedBug[] = [
  {
    ...drawing,
    name: "VACUUM passes what an archive lacks",
    find: "this.#keptForOthers, this.#archived.version),",
    replace: "this.#keptForOthers),",
  },
  {
    ...drawing,
    name: "the horizon of a rule passes what an archive lacks",
    find: "      this.#archived.version,\n",
    replace: "",
  },
  {
    name: "a new leader draws horizons before it knows of the archives",
    file: "sharding/cluster/archive_positions.ts",
    find: "if (!this.#knowsAll()) return 0;",
    replace: "",
    tests: ["tests/sharding/cluster/archive_positions_test.ts"],
  },
  {
    name: "a recovered cluster goes on in the archive of the one that was lost",
    file: "sharding/cluster/state/meta_state.ts",
    find: "    archives: [],\n    ...kind",
    replace: "    ...kind",
    tests: ["tests/sharding/cluster/state/meta_state_test.ts"],
  },
  {
    name: "a piece of the log lacks the commit at its end",
    file: "sharding/backup/log_reader.ts",
    find: "changesOf(store, { after, through }, task)",
    replace: "changesOf(store, { after, through: through - 1 }, task)",
    tests: ["tests/sharding/backup/log_reader_test.ts"],
  },
  {
    name: "what a transaction settles late is left out of the log",
    file: "sharding/backup/log_reader.ts",
    find: "reading.replica.closedVersion < span.through",
    replace: "reading.replica.closedVersion < 0",
    tests: ["tests/sharding/backup/log_reader_test.ts"],
  },
  {
    name: "a large piece of the log ends inside a commit",
    file: "sharding/backup/log_reader.ts",
    find: "    reached = version;\n",
    replace: "    reached = version + 1;\n",
    tests: ["tests/sharding/backup/log_reader_test.ts"],
  },
  {
    name: "a raft snapshot makes a gap in the log that is archived",
    file: "sharding/backup/log_reader.ts",
    find: "if (hold.isEnded) return nothing;",
    replace: "if (hold.isEnded) return undefined;",
    tests: ["tests/sharding/backup/log_reader_test.ts"],
  },
  {
    ...shipping,
    name: "an archiver that was stuck once is taken for stuck for ever",
    file: "server/backup/archiving/shipping_failures.ts",
    find: "    this.#failingSinceMs = Infinity;\n",
    replace: "",
  },
  {
    ...shipping,
    name: "the position moves before the put",
    find: "await this.#send(upload);",
    replace: "await claim.commit({ position: upload.segment.to });\nawait this.#send(upload);",
  },
  {
    ...shipping,
    name: "a piece ends above what all shards have settled",
    file: "server/backup/archiving/segment_source.ts",
    find: "return replica.closedVersion;",
    replace: "return newestAppliedVersion(context);",
  },
  {
    ...shipping,
    name: "the log is let go up to a version below which commits may still come",
    find: "const to = await this.#context.currentVersion();",
    replace: "const to = newestAppliedVersion(this.#context);",
  },
  {
    ...shipping,
    name: "a part of the log is let go that was never compared",
    find: "if (!claim.state.isCompared) {",
    replace: "if (false) {",
  },
  {
    ...shipping,
    name: "an archiver does not compare what the archive has with the cluster",
    find: 'this.#phase = "comparing";',
    replace: 'this.#phase = "opening";',
  },
  {
    ...shipping,
    name: "an archive counts as compared before a copy of the cluster could see a piece",
    find: "{ position: this.#position }",
    replace: "{ position: this.#position, isCompared: true }",
  },
  {
    ...shipping,
    name: "an archiver that was silent does not look for a copy of its cluster",
    file: "server/backup/archiving/clone_checks.ts",
    find: "if (!this.#toleratesOthers &&",
    replace: "if (false &&",
  },
  {
    name: "an empty folder is taken for the archive whose disk is not mounted",
    file: "server/backup/archiving/mount_check.ts",
    find: "if (needsCheck)",
    replace: "if (false)",
    tests: ["tests/server/backup/archiving/mount_check_test.ts"],
  },
  {
    name: "a node that ends the majority lets the others write during its last flush",
    file: "server/backup/archiving/stop_peers.ts",
    find: "writes.set(source, hold);",
    replace: "writes.set(source, undefined);",
    tests: ["tests/server/backup/archiving/clean_stop_test.ts"],
  },
  {
    ...archiver,
    name: "a copy of a cluster does not watch before it writes",
    file: "server/backup/archiving/archiver_election.ts",
    find: "isCompared: this.isWarm(known)",
    replace: "isCompared: known.isCompared",
  },
  {
    ...archiver,
    name: "an archiver does not compare because its past is young",
    find: "isNew = epoch === 1",
    replace: "isNew = state?.began.at === state?.position",
  },
  {
    ...fullBackup,
    name: "the manifest of a full backup is written before its tables",
    find: "await this.#uploadTables();",
    replace: 'await this.#put("manifest.json", new Uint8Array(1));\nawait this.#uploadTables();',
  },
  {
    ...fullBackup,
    name: "a full backup has tables of two snapshots of a tree",
    file: "sharding/backup/tree_snapshots.ts",
    find: "const snapshots = engines.map((engine) => engine.snapshot());",
    replace: `const older = engines.map((engine) => engine.snapshot());
  for (const engine of engines) await engine.vacuum();
  const snapshots = engines.map((engine, tree): EngineSnapshot => {
    const newer = engine.snapshot();
    const parts = [newer, older[tree]].flatMap((snapshot) =>
      snapshot.tables.map((table, part) => ({ snapshot, table, part }))
        .filter(({ table }) => (table.level > 0) === (snapshot === older[tree]))
    );
    return {
      ...newer,
      tables: parts.map(({ table }) => table),
      pathOf: (place) => parts[place].snapshot.pathOf(parts[place].part),
    };
  });`,
  },
  {
    ...fullBackup,
    name: "a full backup does not wait for what is on its way and for locks",
    find: "await context.currentVersion();",
    replace: "context.shards()[0].replica.versionNow + 1;",
  },
  {
    ...fullBackup,
    name: "a full backup goes on though VACUUM has passed its version",
    file: "sharding/backup/tree_snapshots.ts",
    find: " && horizonOver(applied.horizons, start, end) <= version",
    replace: "",
  },
  {
    ...fullBackup,
    name: "a full backup counts before the log has passed it",
    find: "await this.#context.archived(to + 1);",
    replace: "",
  },
  {
    ...fullBackup,
    name: "a full backup counts though a gap has passed it",
    find: "!await this.isContinuedByLog()",
    replace: "false",
  },
  {
    name: "a full backup goes on after a restart though a table is lost",
    file: "storage/archive/pinned_tables.ts",
    find: "backup?.tables.every(({ name }) => present.has(name))",
    replace: "backup !== undefined",
    tests: ["tests/storage/archive/pinned_tables_test.ts"],
  },
  {
    name: "a full backup that was broken off before its note lets no other one begin",
    file: "storage/archive/pinned_tables.ts",
    find: "draftName === undefined",
    replace: "false",
    tests: ["tests/storage/archive/pinned_tables_test.ts"],
  },
  {
    ...pieceMerge,
    name: "a restore to a version leaves out that version",
    find: "this.version <= to",
    replace: "this.version < to",
  },
  {
    ...pieceMerge,
    name: "a piece is read below the state that is there",
    find: "this.version > after && ",
    replace: "",
  },
  {
    ...treeBuilder,
    name: "a restore lets an older write win over a newer one",
    find: "const level = this.isLayered ? 1 :",
    replace: "const level = this.isLayered ? levelCount - 1 :",
  },
  {
    ...treeBuilder,
    name: "a restore brings deleted keys back",
    find: "if (kind === EntryKind.tombstone && !tree.isLayered) continue;",
    replace: "if (kind === EntryKind.tombstone) continue;",
  },
  {
    ...treeBuilder,
    name: "a restore takes locks along, without the tombstones that end them",
    find: "newestVersion <= to && smallestKey[0] === largestKey[0] &&",
    replace: "newestVersion <= to &&",
  },
  {
    ...treeBuilder,
    name: "a restore takes what the tables of a full backup have beyond its version",
    find: "newestVersion <= to && smallestKey[0] === largestKey[0] &&",
    replace: "smallestKey[0] === largestKey[0] &&",
  },
  {
    name: "a restore goes on behind a gap",
    file: "storage/archive/segment.ts",
    find: "sorted[index].from <= reached",
    replace: "sorted[index].from <= to",
    tests: ["tests/storage/archive/segment_test.ts"],
  },
  {
    name: "a backup is cut at a version inside it",
    file: "storage/archive/segment.ts",
    find: "      if (segment.to > to && !isLog) continue;\n",
    replace: "",
    tests: ["tests/storage/archive/segment_test.ts"],
  },
  {
    name: "a restore passes over a table that is missing",
    file: "storage/archive/fetched_segment.ts",
    find: "(table) => fetchTable(name, table, download)",
    replace: "(table) => fetchTable(name, table, download).catch(() => {})",
    tests: damages,
  },
  {
    name: "a piece of the log is taken for another one",
    file: "storage/archive/log_segment.ts",
    find: "return seedOf(segmentName({ ...segment, pendingLog: undefined }));",
    replace: "return 7;",
    tests: damages,
  },
  {
    ...shipping,
    name: "the next archiver leaves out what the last one had not shipped",
    find: "this.#position = position;",
    replace: "this.#position = Math.max(position, newestAppliedVersion(context));",
    tests: ["tests/server/backup/archiving/archiver_test.ts"],
  },
  {
    name: "a full backup is laid over a state that is there",
    file: "storage/archive/segment.ts",
    find: "if (isBaseBackup(segment) && reached > 0) continue;",
    replace: "",
    tests: ["tests/storage/archive/segment_test.ts"],
  },
  {
    name: "a way around a damaged piece begins anew over what was taken",
    file: "storage/archive/archive_route.ts",
    find: "ahead = [...next.steps];",
    replace: "ahead = [];",
    tests: ["tests/storage/archive/archive_route_test.ts"],
  },
  {
    name: "an incremental backup leaves deletes out",
    file: "storage/archive/segment_merge.ts",
    find: "    writer.add(key, version, kind, source, valueStart, valueEnd);",
    replace: "    if (kind === 1) writer.add(key, version, kind, source, valueStart, valueEnd);",
    tests: ["tests/storage/archive/incremental_backup_test.ts"],
  },
  {
    ...gatherer,
    name: "gathering keeps only the newest write of each key",
    find: 'keeps: "all"',
    replace: 'keeps: "newest"',
  },
  {
    ...gatherer,
    name: "pieces with a gap between them are gathered into one",
    find: "segment.from <= group[group.length - 1].to &&",
    replace: "",
  },
  {
    ...gatherer,
    name: "gathering deletes pieces though the large one cannot be read",
    find: "      if (fetched === undefined) continue;\n      fetched.remove();",
    replace: "      fetched?.remove();",
  },
  {
    ...treeBuilder,
    name: "tables of a full backup are installed without a sync",
    find: "      await syncNewFile(file);\n",
    replace: "",
  },
  {
    name: "a full backup behind a gap waits for its schedule",
    file: "server/backup/archiving/schedule.ts",
    find: "!facts.isProtected && ",
    replace: "false && ",
    tests: ["tests/server/backup/archiving/schedule_test.ts"],
  },
  {
    name: "a backup that was found damaged counts all the same",
    file: "server/backup/archiving/archive_jobs.ts",
    find: "for (const one of problems) this.#observer.onDamage(one);",
    replace: "",
    tests: ["tests/server/backup/archiving/archive_jobs_test.ts"],
  },
  {
    name: "a piece of the log that the store has lost is not missed",
    file: "server/backup/archiving/coverage.ts",
    find: "this.#recordLoss(end, position);",
    replace: "{}",
    tests: ["tests/server/backup/archiving/archive_jobs_test.ts"],
  },
  {
    ...shipping,
    name: "the second archiver of a past tells nobody of its first gap",
    find: "this.#mayHaveSegments = !config.isNew;",
    replace: "this.#mayHaveSegments = false;",
    tests: ["tests/server/backup/archiving/archiver_test.ts"],
  },
  {
    name: "a successor applies the default window",
    file: "server/backup/archiving/archive_policy.ts",
    find: "isUpgraded ? initialPolicy",
    replace: "true ? initialPolicy",
    tests: ["tests/server/backup/policy/inheritance_test.ts"],
  },
  {
    name: "backups expire while the window is unknown",
    file: "server/backup/archiving/archive_jobs.ts",
    find: "isDryRun: schedule.keepMs === null",
    replace: "isDryRun: false",
    tests: ["tests/server/backup/archiving/archive_jobs_test.ts"],
  },
  {
    name: "a drill only counts keys",
    file: "server/backup/archiving/drill.ts",
    find: " && restored.sum === expected.sum",
    replace: "",
    tests: ["tests/server/backup/archiving/drill_test.ts"],
  },
  {
    name: "an archive is up to now without the last writes",
    file: "server/backup/archiving/archives.ts",
    find: "Math.max(version ?? 0, await",
    replace: "(version ?? await",
    tests: ["tests/server/backup/archiving/archives_test.ts"],
  },
  {
    name: "a backup right after a start is refused",
    file: "server/backup/archiving/archives.ts",
    find: "monotonicMs() + comparedMsMax",
    replace: "monotonicMs()",
    tests: ["tests/server/backup/archiving/archives_test.ts"],
  },
];
