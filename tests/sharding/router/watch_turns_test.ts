import { deepEqual, equal, ok } from "node:assert/strict";
import type { WatchRequest } from "../../../sharding/shard/api/database.ts";
import { CommitBudget } from "../../../sharding/shard/watch/commit_budget.ts";
import { putText } from "../../support/sharding/entry_building.ts";
import { numbersTo } from "../../support/share.ts";
import { keys, setAll } from "../resharding/resharded_cluster.ts";
import { commit, placedCluster, unplacedCluster, watchAt } from "./placed_cluster.ts";

for (
  const [layout, start] of Object.entries({ placed: placedCluster, unplaced: unplacedCluster })
) {
  for (const sharing of ["connection", "owner"] as const) {
    Deno.test(`many watches of one ${sharing} do not delay another at a large commit, ${layout}`, async () => {
      const limits = { ...CommitBudget.limits };
      using stack = new DisposableStack();
      stack.defer(() => void Object.assign(CommitBudget.limits, limits));
      Object.assign(CommitBudget.limits, {
        referenceCountMax: 3 * keys.length,
        advanceCount: 0,
        largeChangeCount: 8,
        fewEventCounts: [2, 2],
      });
      await using cluster = await start();
      using watches = new DisposableStack();
      const from = await setAll(cluster, "0");
      await cluster.run(200);
      const served = new Set<string[]>();
      const open = async (request: Partial<WatchRequest>): Promise<string[]> => {
        const watch = await watchAt(cluster, "a", { from, ...request });
        watches.defer(() => watch.close());
        const seen: string[] = [];
        (async () => {
          for (let batch; (batch = await watch.next()) !== undefined;) {
            if (batch.kind !== "events") continue;
            seen.push(...batch.events.map(({ key }) => key));
            served.add(seen);
          }
        })().catch((error) => seen.push(String(error)));
        return seen;
      };
      let isCongested = true;
      const many = [];
      for (const at of numbersTo(30)) {
        const client = { owner: `${at}`, connection: `${at}`, [sharing]: "many" };
        many.push(await open({ ...client, isCongested: () => isCongested }));
      }
      const other = await open({ owner: "other", connection: "other" });
      await setAll(cluster, "1");
      await commit(cluster, putText("~last", ""));
      await cluster.run(1_000);
      deepEqual(other.toSorted(), [...keys.toSorted(), "~last"]);
      const firstCount = served.size;
      ok(firstCount <= 4, `${firstCount} watches were served`);

      await cluster.run(10_000);
      equal(served.size, firstCount + 1, "a congested client still gets a turn");
      isCongested = false;
      await cluster.run(2_000);
      for (const seen of many) {
        deepEqual([seen.toSorted(), seen.at(-1)], [other.toSorted(), "~last"]);
      }
    });
  }
}
