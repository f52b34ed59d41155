/**
 * Planted bugs in all that carries the entries and settings of links.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

const restored = {
  tests: ["tests/sharding/backup/restored_catalog_test.ts"],
  filter: "link",
};
const follower = {
  tests: ["tests/server/backup/standby/archive_follower_test.ts"],
  filter: "link",
};

/** Every one of them. */
export const archivedLinkBugs: readonly PlantedBug[] = [
  {
    ...restored,
    name: "a restore brings keys back without their records",
    file: "storage/model/key_space.ts",
    find: 'end: "n" }',
    replace: 'end: "l" }',
  },
  {
    ...restored,
    name: "a restore puts a record into another shard than its key",
    file: "server/backup/restore/restored_folder.ts",
    find: "indexedKeyOf : carriedKeyOf",
    replace: "indexedKeyOf : userKeyOf",
  },
  {
    ...restored,
    name: "a restored prefix keeps the links of its cluster",
    file: "server/backup/restore/restored_folder.ts",
    find: "isPartial: prefix !== undefined",
    replace: "isPartial: false",
  },
  {
    ...restored,
    name: "a restore renews a linked key",
    file: "server/backup/restore/restored_folder.ts",
    find: "declared.mayRenew(treeKey) ?",
    replace: "true ?",
  },
  {
    ...follower,
    name: "a restore into a cluster renews a linked key",
    file: "server/backup/standby/step_writes.ts",
    find: " || !mayRenew(links, key)",
    replace: "",
  },
  {
    ...follower,
    name: "a standby keeps records that went in a gap",
    file: "server/backup/standby/step_writes.ts",
    find: "end: carriedKeys.end }",
    replace: 'end: "l" }',
  },
  {
    ...follower,
    name: "a promoted standby writes under the identity of the old cluster",
    file: "server/backup/standby/shard_release.ts",
    find: "if (!pausesRules && !hasLinks({ declarations }))",
    replace: "if (!pausesRules)",
  },
  {
    name: "a split puts a record into another shard than its key",
    file: "sharding/resharding/shard_copy.ts",
    find: "targetOf(linkedKeyOf(treeKey))",
    replace: "targetOf(treeKey)",
    tests: ["tests/sharding/resharding/shard_copy_test.ts"],
    filter: "links",
  },
];
