/**
 * A fixed log of large entries, and a replica over a real tree to apply them to.
 *
 * @module
 */
import { createHash } from "node:crypto";
import { encodeCommand } from "../../../../sharding/shard/commands/command.ts";
import { cutTransaction } from "../../../../sharding/shard/commands/part.ts";
import type { Command } from "../../../../sharding/shard/api/database.ts";
import { Replica } from "../../../../sharding/shard/replica/replica.ts";
import { ByteReader, ByteWriter, latin1Bytes, SystemClock } from "../../../../storage/env/mod.ts";
import { type Engine, treeOptions, VersionClock, versionMax } from "../../../../storage/mod.ts";
import { memoryDisk, openEngine } from "../../../support/storage/engine_fixture.ts";
import {
  buildEntry,
  createIndex,
  identity,
  putJson,
  transaction,
} from "../../../support/sharding/entry_building.ts";

/** Keys that each large command writes. */
export const keyCount = 40;

function setAll(prefix: string, round: number): Command {
  return transaction({
    mutations: Array.from({ length: keyCount }, (_, id) => ({
      op: "set",
      key: `${prefix}${id}`,
      value: {
        bytes: latin1Bytes(JSON.stringify({ id: id + round, tags: [round, id % 7] })),
        contentType: "application/json",
      },
    })),
  });
}

function prepare(name: string, command: Command) {
  const out = new ByteWriter();
  encodeCommand(out, command, { valueSizeBytesMax: 100 });
  const [{ bytes: part }] = cutTransaction(new ByteReader(out.copy().subarray(2)), () => 0)
    .values();
  const attempt = { name, requestId: identity(1, 2).id, firstKey: "" };
  return { kind: "prepare", attempt, isPatient: false, part } as const;
}

const [one, two] = ["1", "2"].map((digit) => digit.repeat(16));
const commands: Parameters<typeof buildEntry>[1][number]["command"][][] = [
  [createIndex("a/", "tags"), createIndex("u/", "id", true), setAll("a/", 0)],
  [setAll("u/", 0), setAll("u/", 1), putJson("u/x", { id: -1 }), setAll("a/", 1)],
  [setAll("a/b", 2), prepare(one, setAll("a/", 2)), putJson("b", 1), putJson("c", 1)],
  // The transaction has committed in another shard, below the last version of this one.
  [{ kind: "settle", name: one, version: 3_002 }, prepare(two, setAll("a/b", 3)), setAll("a/c", 3)],
  [{ kind: "settle", name: two, version: 4_500 }],
  [{ kind: "delete_range", range: { start: "a/", end: "a0" }, keyCountMax: 1_000 }],
];

/** The log. */
export const largeEntries = commands.map((some, at) => ({
  index: at + 1,
  term: 1,
  payload: buildEntry({ base: 1_000 * (at + 1) }, some.map((command) => ({ command }))),
}));

/** Opens an empty follower. */
export async function openFollower(isShared: boolean) {
  // A background merge would drop dead versions at any time, and so change the digest.
  const options = treeOptions({ isAutovacuumOn: false, level0FileCountCompact: 10 });
  const engine = await openEngine({ disk: memoryDisk(), options });
  const versions = Object.assign(new VersionClock(new SystemClock()), { isShared });
  const replica = new Replica({ engine, versions, retentionMs: 0 });
  return { engine, replica, [Symbol.asyncDispose]: () => engine.close() };
}

/** Returns a digest of all versions of all tree keys. */
export function digestOf(engine: Engine): string {
  const hash = createHash("sha256");
  for (const entry of engine.entries({ after: 0, through: versionMax })) {
    if (entry !== undefined) hash.update(JSON.stringify(entry));
  }
  return hash.digest("hex").slice(0, 16);
}
