/**
 * Planted bugs of the store of an archive, and of what deletes and checks there.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

const source = (name: string): Pick<PlantedBug, "file" | "tests"> => ({
  file: `storage/archive/${name}.ts`,
  tests: [`tests/storage/archive/${name}_test.ts`],
});

/** Every one of them. */
export const archiveBugs: readonly PlantedBug[] = [
  {
    ...source("history"),
    name: "a restore includes the writes that a failover has abandoned",
    find: "{ ...segment, cutAt: limit }",
    replace: "segment",
  },
  {
    ...source("history"),
    name: "a history continues beyond a promotion that lies before its parent's branch",
    find: "Math.min(part.through, parent.version)",
    replace: "parent.version",
  },
  {
    ...source("expire"),
    name: "expire deletes what begins before the full backup, not what ends before it",
    find: ": to < baseVersion;",
    replace:
      ": (parseSegmentName(object.name)?.segment.from ?? to) < baseVersion && to !== baseVersion;",
  },
  {
    ...source("expire"),
    name: "expire deletes the log up to the window, not up to a backup before it",
    find: "usable.has(backup))) return route;",
    replace: "usable.has(backup))) return { ...route, reached: version };",
  },
  {
    ...source("expire"),
    name: "expire trusts a backup that nobody has read back",
    find: 'segmentsIn(names, "verified")',
    replace: 'segmentsIn(names, "manifest.json")',
  },
  {
    ...source("expire"),
    name: "expire relies on a backup of which a table is gone",
    find: "!manifest?.tables.every(({ name }) => names.has(folder + name))",
    replace: "!manifest?.tables.length",
  },
  {
    ...source("expire"),
    name: "expire keeps the newest full backup only, whatever the window says",
    find: "nowMicros - request.keepMs * 1_000",
    replace: "nowMicros",
  },
  {
    ...source("expire"),
    name: "expire keeps one of two full backups of the same version",
    find: ": to < baseVersion;",
    replace: ": to <= baseVersion && job !== routes[0].steps[0]?.job;",
  },
  {
    ...source("expire"),
    name: "the window is counted from versions that ran ahead",
    find: "Math.min(newest, clock.wallMicros(), (store.respondedAtMs ?? Infinity) * 1_000)",
    replace: "newest",
  },
  {
    ...source("expire"),
    name: "expire believes a node that has started with its clock a year ahead",
    find: "hasClockJumped ? dayOld : apparent",
    replace: "apparent",
  },
  {
    ...source("expire"),
    name: "expire deletes tables that a manifest still names",
    file: "storage/archive/timeline_objects.ts",
    find: "backups.map((folder) => `${folder}manifest.json`),",
    replace: "",
  },
  {
    ...source("long_term_backup"),
    name: "a moment is kept though the copy of a piece is damaged",
    find: "if (problems.length === 0) return true;",
    replace: "if (problems !== undefined) return true;",
  },
  {
    ...source("verify"),
    name: "the checksum of a backup's table is not compared",
    file: "storage/archive/fetched_segment.ts",
    find: "if (found !== wanted) {",
    replace: "if (found === undefined) {",
  },
  {
    ...source("verify"),
    name: "a backup that has gone bad still counts as read back",
    find: "else await store.delete(marker);",
    replace: "",
  },
  {
    ...source("segment"),
    name: "two backups of one version write under the same names",
    find: "`${folder}backup/${span}-${job}/`",
    replace: "`${folder}backup/${span}-0/`",
  },
  {
    ...source("manifest"),
    file: "storage/archive/segment.ts",
    name: "a backup under the name of another one is accepted",
    find: "crc32(text, seedOf(name))",
    replace: 'crc32(text, name === "" ? 1 : 0)',
  },
  {
    ...source("metadata_object"),
    name: "a restore point with a wrong checksum is read",
    find: "checksum === undefined || checksum === wanted",
    replace: 'wanted !== ""',
  },
  {
    ...source("folder_store"),
    name: "an object has its name before its bytes are durable",
    find: "    await file.sync();\n",
    replace: "",
  },
  {
    ...source("folder_store"),
    name: "a folder that an ended process has left is taken for durable",
    find: "(isInside || isNew)) await disk.syncDirectory(parent);",
    replace: "isNew) await disk.syncDirectory(parent);",
  },
  {
    ...source("folder_store"),
    name: "a folder of an archive that could not be made once is never made",
    find: "making.catch((error) => {\n      this.#made.delete(folder);",
    replace: "making.catch((error) => {",
  },
  {
    ...source("encrypted_store"),
    name: "an encrypted object may be cut behind a chunk",
    find: "  if (isLast) nonce[11] = 1;\n",
    replace: "  if (isLast) nonce[11] = 0;\n",
  },
  {
    ...source("encrypted_store"),
    name: "an encrypted object can be read under another name",
    find: "`archive object ${of.name}`",
    replace: "`archive object ${of.name.length}`",
  },
  {
    ...source("store_s3_deno"),
    name: "the page of a proxy counts as a put that is stored",
    find: "isSuccess && isConfirmed(request, response)",
    replace: "isSuccess",
  },
  {
    ...source("store_s3_deno"),
    name: "the 404 of a proxy counts as an answer of the store",
    find: "missingCodes.has(code) &&",
    replace: "",
  },
  {
    ...source("store_s3_deno"),
    name: "a bucket's listing ends with its first page",
    find: 'if (fieldOf(xml, "IsTruncated").trim() !== "true") {',
    replace: 'if (fieldOf(xml, "IsTruncated").trim() !== "yes") {',
  },
  {
    name: "a restore as of an earlier time revives a token that was revoked since",
    file: "server/cli/backup/restore_run.ts",
    find: "revocationStore: opened.withLaterMetadata,",
    replace: "",
    tests: ["tests/server/cli/backup/archive_as_of_test.ts"],
  },
  {
    name: "`latest` means what was kept for ever",
    file: "storage/archive/inventory.ts",
    find: "Number(isLongTerm(right)) - Number(isLongTerm(left))",
    replace: "Number(isLongTerm(left)) - Number(isLongTerm(right))",
    tests: ["tests/storage/archive/inventory_test.ts"],
  },
  {
    name: "a backup counts though a table of it is missing",
    file: "storage/archive/inventory.ts",
    find: "if (missing.length === 0) return undefined;",
    replace: "if (missing.length < manifest.tables.length) return undefined;",
    tests: ["tests/storage/archive/inventory_test.ts"],
  },
  {
    name: "a past is deleted by the parameter that only chooses it",
    file: "server/api/archive_tasks/archive_tasks.ts",
    find: "const dropped = given.drop_past;",
    replace: "const dropped = given.drop_past ?? past;",
    tests: ["tests/server/api/archive_tasks/archive_tasks_test.ts"],
  },
  {
    name: "a restore point is made before anything can be restored",
    file: "server/api/routes/admin/backups.ts",
    find: "?.isProtected !== true",
    replace: " === undefined",
    tests: ["tests/server/api/routes/admin/backups_test.ts"],
  },
  {
    name: "a restore takes the data of a copy for that of the cluster",
    file: "server/backup/restore/recovery_target.ts",
    find: "return preferred ?? remaining.at(-1);",
    replace: "return remaining.at(-1);",
    tests: ["tests/server/cli/backup/archive_moment_test.ts"],
  },
  {
    name: "a restore guesses between two living clusters",
    file: "server/backup/restore/recovery_target.ts",
    find: "distinct.size < 2",
    replace: "distinct.size < 3",
    tests: ["tests/server/cli/backup/archive_moment_test.ts"],
  },
];
