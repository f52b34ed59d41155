import { deepEqual, rejects } from "node:assert/strict";
import { ShardError } from "../../../sharding/shard/model/errors.ts";
import { MergedLeader } from "../../../sharding/router/merged_leader.ts";
import { footprint } from "../../../sharding/shard/commands/command.ts";
import type { Command, CommandResult } from "../../../sharding/shard/api/database.ts";
import { prefixRange } from "../../../sharding/shard/model/key_codec.ts";
import { ShardMap } from "../../../sharding/shard/model/shard_map.ts";
import { putText, transaction } from "../../support/sharding/entry_building.ts";

const map = new ShardMap(3, { kind: "tag" });

/** Returns the shards whose leaders were asked. One with a count below 0 has no leader. */
async function askedFor(command: Command, deletedCounts = [0, 0, 0]) {
  const asked: number[] = [];
  const leaders = deletedCounts.map((deletedCount, shard) => ({
    run: (): Promise<CommandResult> => {
      asked.push(shard);
      if (deletedCount < 0) return Promise.reject(new ShardError("no_leader", "planted"));
      return Promise.resolve({ outcome: "committed", version: shard, deletedCount, reads: [] });
    },
  }));
  const offer = {
    encode: () => {},
    touched: footprint(command),
    probe: () => {},
    isRemembered: false,
  };
  const result = await new MergedLeader(map, leaders).run(offer, { deadlineMs: 1 });
  return { asked, result };
}

// Guarantee: AVL-4
Deno.test("MergedLeader sends a command to the shard of its first key", async () => {
  for (const key of ["a", "b", "c", "d"]) {
    deepEqual((await askedFor(putText(key, "1"))).asked, [map.shardOf(key)]);
  }
  const mutations = ["c", "a"].map((key) => ({ op: "delete" as const, key }));
  deepEqual((await askedFor(transaction({ mutations, reads: ["b"] }))).asked, [map.shardOf("c")]);
});

Deno.test("MergedLeader sends a deletion inside one partition key to its shard", async () => {
  const command = { kind: "delete_range", keyCountMax: 1 } as const;
  const inside = await askedFor({ ...command, range: prefixRange("{x}/") });
  deepEqual(inside.asked, [map.shardOf("{x}")]);
  deepEqual((await askedFor({ ...command, range: {} })).asked, [map.shardOf("")]);
});

Deno.test("MergedLeader has all shards run what is not about keys", async () => {
  const { asked, result } = await askedFor(
    { kind: "retention", prefix: "a", rule: undefined },
    [0, 1, 0],
  );
  deepEqual(asked, [0, 1, 2]);
  deepEqual(result.outcome === "committed" && result.deletedCount, 1);
});

Deno.test("MergedLeader does not say that nothing was applied once a shard has a rule", async () => {
  const command = { kind: "retention", prefix: "a", rule: undefined } as const;
  await rejects(askedFor(command, [-1, 0, 0]), { code: "no_leader" });
  await rejects(askedFor(command, [0, -1, 0]), { code: "outcome_unknown" });
});
