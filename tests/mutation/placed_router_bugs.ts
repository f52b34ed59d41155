/**
 * Planted bugs of reads, watches, holds and backups of placed shards.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

const twinOf = (file: string) => ({
  file: `${file}.ts`,
  tests: [`tests/${file}_test.ts`],
});
const calls = twinOf("sharding/router/holder_calls");
const neighbours = twinOf("sharding/router/neighbours");
const shard = twinOf("sharding/router/placed_shard");
const shards = twinOf("sharding/router/placed_shards");
const holds = twinOf("sharding/router/placed_holds");
const reads = twinOf("sharding/router/placed_reads");
const changes = twinOf("sharding/router/pulled_changes");
const data = twinOf("sharding/backup/placed_data");
const copy = twinOf("sharding/resharding/shard_copy");

/** Every one of them. */
export const placedRouterBugs: readonly PlantedBug[] = [
  {
    ...calls,
    name: "two large answers of a holder have one number",
    find: "this.#keep(++this.#lastNumber, kept);",
    replace: "this.#keep(this.#lastNumber, kept);",
  },
  {
    ...neighbours,
    name: "a node vacuums before the others have told their holds",
    find: "return isNew ? unknownVersion : Infinity;",
    replace: "return Infinity;",
  },
  {
    ...shard,
    name: "a node believes the leader of an older term",
    find: "if (report.term < (told?.report.term ?? 0)) return;",
    replace: "",
  },
  {
    ...shards,
    name: "a retention rule is told after its client is answered",
    find: "if (isLeading) this.neighbours.tell();",
    replace: "",
  },
  {
    ...holds,
    name: "a node does not tell the others what it holds",
    file: shards.file,
    find: "heldVersion: heldVersion === Infinity ? undefined : heldVersion,",
    replace: "",
  },
  {
    ...reads,
    name: "a page lacks the keys of a shard that has more than its share",
    file: "sharding/shard/reads/scan.ts",
    find: "await fill(lane, { ...range, ...rest });",
    replace: "",
  },
  {
    ...reads,
    name: "a holder reads a key of the past at the newest version",
    file: "sharding/shard/reads/key.ts",
    find: "{ key, at, freshness }",
    replace: "{ key, freshness }",
  },
  {
    ...changes,
    name: "a watch moves to the version of the shard that has told most",
    find: "const end = Math.min(",
    replace: "const end = Math.max(",
  },
  {
    ...changes,
    name: "a watch gets the events that an older one of its round lacks",
    find: "if (event.version <= member.position) continue;",
    replace: "",
  },
  {
    ...changes,
    name: "one vacuumed watch resets all of its round",
    find: "const sorted = members.toSorted(",
    replace: "for (const { request } of members) request.fail(failure);\n" +
      "      const sorted = members.toSorted(",
  },
  {
    ...data,
    name: "the log is shipped as far as the shard that has told most",
    file: "sharding/backup/log_reader.ts",
    find: "const through = Math.min(",
    replace: "const through = Math.max(",
  },
  {
    ...data,
    name: "the leases of a full backup are not renewed",
    find: "for (const lease of this.#open) this.#config.ask(lease, {}).catch(() => {});",
    replace: "",
  },
  {
    ...copy,
    name: "a split gives all change records to its first target",
    find: "targets.length === 1 ? [[0, entry] as const] : cut(entry, targetOf)",
    replace: "[[0, entry] as const]",
  },
];
