import { equal, rejects } from "node:assert/strict";
import { ConsensusError } from "../../../consensus/mod.ts";
import { checkNodeIndexes } from "../../../server/node/index_check.ts";
import { SystemClock } from "../../../storage/env/mod.ts";
import { putUser, UniqueShard } from "../../support/sharding/unique_users.ts";

/** Checks a node whose shard closes while the check waits for it. */
function checkClosing({ isReplaced }: { readonly isReplaced: boolean }) {
  const shardWith = (reach: () => Promise<void>) => {
    const shard = UniqueShard.whole();
    shard.run(putUser("a", 1));
    return { replica: shard.replica, has: () => true, gate: { reach } };
  };
  const shards = [shardWith((): Promise<void> => {
    if (isReplaced) {
      shards[0].replica.isServing = false;
      shards[0] = shardWith(() => Promise.resolve());
    }
    return Promise.reject(new ConsensusError("stopped", "Cannot continue: the group is closed"));
  })];
  const parts = { shards, clock: new SystemClock() };
  return checkNodeIndexes(parts as unknown as Parameters<typeof checkNodeIndexes>[0]);
}

Deno.test("checkNodeIndexes() restarts if a shard leaves the node, and fails if the node stops", async () => {
  equal((await checkClosing({ isReplaced: true })).keyCount, 1);
  await rejects(checkClosing({ isReplaced: false }), { code: "stopped" });
});
