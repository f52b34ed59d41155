/**
 * Planted bugs of encryption at rest, above the formats: the start, small files, backups and a change of keys.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

const source = (path: string): Pick<PlantedBug, "file" | "tests"> => ({
  file: `${path}.ts`,
  tests: [`tests/${path}_test.ts`],
});

/** Every one of them. */
export const keysBugs: readonly PlantedBug[] = [
  {
    ...source("sharding/cluster/directory/folder_keys"),
    name: "encryption: the keys of tables are missed only after the log was opened",
    find: "unlessUnreadable(() => checkTreeKeys({ disk, directory }));",
    replace: "",
  },
  {
    ...source("sharding/cluster/directory/folder_keys"),
    name: "encryption: a folder is encrypted before older versions refuse it",
    find: "await writeIdentity(disk, dataDirectory, identity);",
    replace: "{}",
  },
  {
    ...source("sharding/cluster/directory/meta_machine"),
    name: "encryption: the state keeps its old key until it changes",
    find: "if (durable.keyId !== disk.keys?.firstId) await machine.#write(durable);",
    replace: "",
  },
  {
    ...source("storage/archive/pinned_tables"),
    name: "encryption: a broken-off backup keeps tables under the old key",
    find: "keyId === keys.firstId ?",
    replace: "keyId !== undefined ?",
  },
  {
    ...source("storage/archive/tree_builder"),
    name: "encryption: a restore takes over tables in plain text",
    find: "if (isWhole && keyId === (disk.keys?.firstId ?? noKeyId)) {",
    replace: "if (isWhole) {",
  },
  {
    ...source("server/requests/access/key_rotation"),
    name: "encryption: a vacuum does not wait for the log",
    find: " && !hasOtherKeys(node)",
    replace: "",
  },
];
