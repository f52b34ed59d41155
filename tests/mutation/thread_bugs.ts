/**
 * Planted bugs of data threads.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

const folders = {
  file: "sharding/cluster/bootstrap/thread_folders.ts",
  tests: ["tests/sharding/cluster/bootstrap/thread_folders_test.ts"],
};
const machine = {
  file: "server/requests/context/machine.ts",
  tests: ["tests/server/requests/context/machine_test.ts"],
};

/** Every one of them. */
export const threadBugs: readonly PlantedBug[] = [
  {
    ...folders,
    name: "data threads: a start with fewer leaves one out",
    find: "if (number <= count) continue;",
    replace: "if (number <= count + 1) continue;",
  },
  {
    ...folders,
    name: "data threads: the last copy of a shard is deleted with its folder",
    find: "disk.rename(directory, keptAs ?? gone);",
    replace: "disk.rename(directory, gone);",
  },
  {
    ...folders,
    name: "data threads: the folder of another cluster is started",
    find: "identity.clusterId === identityIn(disk, dataDirectory)?.clusterId",
    replace: "identityIn(disk, dataDirectory) !== undefined",
  },
  {
    ...machine,
    name: "data threads: a machine is as fresh as its best one",
    find: "Math.max(...states.map(",
    replace: "Math.min(...states.map(",
  },
  {
    ...machine,
    name: "data threads: a check is sound if one of them is",
    file: "server/node/check.ts",
    find: "{ ...sums, isSound: problems.length === 0, problems }",
    replace: "{ ...sums, problems }",
  },
];
