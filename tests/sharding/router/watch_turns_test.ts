import { deepEqual, equal, match, ok } from "node:assert/strict";
import type { Watch, WatchRequest } from "../../../sharding/shard/api/database.ts";
import { CommitBudget } from "../../../sharding/shard/watch/commit_budget.ts";
import { inFairOrder, type WatchClient } from "../../../sharding/shard/watch/turns.ts";
import { putText } from "../../support/sharding/entry_building.ts";
import { numbersTo } from "../../support/share.ts";
import { keys, setAll } from "../resharding/resharded_cluster.ts";
import {
  commit,
  eventsThrough,
  placedCluster,
  unplacedCluster,
  watchAt,
} from "./placed_cluster.ts";

function lowerLimits(): Disposable {
  const limits = { ...CommitBudget.limits };
  const stack = new DisposableStack();
  stack.defer(() => void Object.assign(CommitBudget.limits, limits));
  Object.assign(CommitBudget.limits, {
    referenceCountMax: 3 * keys.length,
    advanceCount: 0,
    largeChangeCount: 8,
    fewEventCounts: [2, 2],
  });
  return stack;
}

/** Reads a watch to its end, and passes on the kind of each batch, or the reason of a reset. */
async function follow(watch: Watch, onBatch: (kind: string) => void): Promise<void> {
  for (let batch; (batch = await watch.next()) !== undefined;) {
    onBatch(batch.kind === "reset" ? batch.reason : batch.kind);
  }
}

for (
  const [layout, start] of Object.entries({ placed: placedCluster, unplaced: unplacedCluster })
) {
  Deno.test(`a watch that waits for its turn gets heartbeats, and its lag is limited, ${layout}`, async () => {
    using _limits = lowerLimits();
    await using cluster = await start({ options: { watchLagMsMax: 15_000 } });
    using watches = new DisposableStack();
    const from = await setAll(cluster, "0");
    await cluster.run(200);
    const kinds = numbersTo(12).map((): string[] => []);
    for (const own of kinds) {
      const watch = await watchAt(cluster, "a", { from, isCongested: () => true });
      watches.defer(() => watch.close());
      follow(watch, (kind) => own.push(kind)).catch(reportError);
    }
    await setAll(cluster, "1");
    await cluster.run(17_000);
    await commit(cluster, putText("~last", ""));
    await cluster.run(2_000);
    match(`${kinds.at(-1)}`, /^(progress,){2,3}too_slow$/);
    ok(kinds.some((own) => /^(progress,)+events/.test(`${own}`)), "a heartbeat keeps the turn");
  });

  Deno.test(`turns at a large commit do not delay a watch that has passed it, ${layout}`, async () => {
    using _limits = lowerLimits();
    await using cluster = await start();
    using watches = new DisposableStack();
    const before = await setAll(cluster, "0");
    let large = await setAll(cluster, "1");
    // Enough bytes to end a holder's answer.
    for (const _ of numbersTo(40)) {
      large = await commit(cluster, putText(keys[0], "1".repeat(14_000)));
    }
    await cluster.run(2_000);
    const last = await commit(cluster, putText("~last", ""));
    const served = new Set<Watch>();
    const open = async (from: number) =>
      watches.adopt(await watchAt(cluster, "a", { from }), (watch) => watch.close());
    await eventsThrough(cluster, await open(last - 1), last);
    const all: Watch[] = [];
    for (const _ of numbersTo(60)) all.push(await open(before));
    const other = await open(large);
    for (const watch of [...all, other]) follow(watch, () => served.add(watch)).catch(reportError);
    await cluster.run(3_000);
    equal(served.size, 61);
    const rank = [...served].indexOf(other);
    ok(rank < 20, `${rank} watches were served first`);
  });

  for (const sharing of ["connection", "owner"] as const) {
    Deno.test(`many watches of one ${sharing} do not delay another at a large commit, ${layout}`, async () => {
      using _limits = lowerLimits();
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

Deno.test("a token's native watches do not count against those of another token", () => {
  const clients: WatchClient[] = [
    ...numbersTo(50).map(() => ({ owner: "native" })),
    ...numbersTo(10).map(() => ({ owner: "etcd", connection: "1" })),
    { owner: "other" },
  ];
  equal(inFairOrder(clients, (client) => client)[0].owner, "other");
});
