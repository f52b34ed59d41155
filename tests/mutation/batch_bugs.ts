/**
 * Mutants of batch commands and their idempotency records.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

type Target = Pick<PlantedBug, "file" | "tests">;

function twinOf(name: string): Target {
  return { file: `sharding/${name}.ts`, tests: [`tests/sharding/${name}_test.ts`] };
}

const command: Target = twinOf("shard/commands/batch");
const memory: Target = { ...command, file: "sharding/shard/model/request_memory.ts" };
const run: Target = twinOf("shard/writes/batch_run");
const cluster: Target = twinOf("shard/writes/batch_commands");

/** All of them. */
export const batchBugs: readonly PlantedBug[] = [
  {
    ...memory,
    name: "batch: a command ignores the records of single operations",
    find: ": store.get(treeKey, version);",
    replace: ": undefined;",
  },
  {
    ...memory,
    name: "batch: a single operation ignores batch records",
    find: "recordedResult(findRecord(store, treeKey, version),",
    replace: "recordedResult(store.get(treeKey, version),",
  },
  {
    ...memory,
    name: "batch: only the newest record of a block counts",
    find: "batch.version - 1",
    replace: "0",
  },
  {
    ...command,
    name: "batch: a get overtakes a deferred write",
    find: "deferredKeys.size > 0 &&",
    replace: "false &&",
  },
  {
    ...command,
    name: "batch: a reused idempotency key stops only the first operation",
    find: "if (index === 0 && request !== undefined) break;",
    replace: "",
  },
  {
    ...run,
    name: "batch: two commands with one key are in flight",
    find: "for (const key of keys) lastCommandByKey.set(key, running);",
    replace: "",
  },
  {
    ...run,
    name: "batch: a command overtakes an operation that runs alone",
    find: "this.#keysRunningAlone.add(key);",
    replace: "",
  },
  {
    ...run,
    name: "batch: an operation in doubt is reported as not applied",
    find: "one.isInDoubt = true",
    replace: "one",
  },
  {
    ...run,
    name: "batch: a key continues after a transient failure",
    find: "barrier && this.#options.request",
    replace: "false",
  },
  {
    ...cluster,
    name: "batch: a command is executed in another retry scope",
    find: "records.isForeign(request)",
    replace: "false",
  },
  {
    ...cluster,
    file: "sharding/shard/replica/proposer.ts",
    name: "batch: a leader writes the keys of another shard",
    find: "across?.spans(proposal.touched, group.groupId) || ",
    replace: "",
  },
  {
    ...cluster,
    file: "sharding/shard/reads/key.ts",
    name: "batch: a refused retry looks for its record in the wrong shard",
    find: "store.treeOf?.(treeKey) ?? store",
    replace: "store",
  },
  {
    ...twinOf("backup/record_reader"),
    name: "batch: a segment that ends within a command lacks its records",
    find: "through + blockLength",
    replace: "through",
  },
  {
    name: "batch: a standby imports only the newest record of a block",
    file: "server/backup/standby/record_import.ts",
    find: " || isBatchRecordKey(key)",
    replace: "",
    tests: ["tests/server/backup/standby/record_import_test.ts"],
  },
];
