import { deepEqual, equal, ok } from "node:assert/strict";
import { plainLayout } from "../../../../sharding/cluster/state/shard_layout.ts";
import {
  firstShards,
  idsOf,
  mapOf,
  planMerge,
  planSplit,
  recoveredShards,
  shardIdOf,
  type ShardsChange,
  type ShardsState,
  stepOf,
  withShardsChange,
} from "../../../../sharding/cluster/state/shards_state.ts";
import { hashOfKey } from "../../../../sharding/shard/model/shard_map.ts";
import * as fc from "../../../support/fast_check.ts";

const founders = { voters: [1], votersOutgoing: [], learners: [], witnesses: [] };
const layout = { ...plainLayout, shardCount: 3 };
const first = firstShards(layout);

function changed(state: ShardsState | undefined, change: ShardsChange): ShardsState {
  const result = withShardsChange(state, change);
  if ("code" in result) throw new Error(result.reason);
  return result.shards;
}

function codeOf(result: object): unknown {
  return "code" in result ? result.code : undefined;
}

function claimed(state: ShardsState, job: ReturnType<typeof planSplit>): ShardsState {
  if ("code" in job) throw new Error(job.reason);
  const begun = changed(state, { step: "begin", ...job, layout, epoch: state.epoch });
  return changed(begun, { step: "claim", epoch: begun.epoch, founders });
}

Deno.test("Any splits and merges leave each key one shard, and use no number twice", async () => {
  const step = fc.record({ isSplit: fc.boolean(), place: fc.nat(), key: fc.string() });
  await fc.assert(fc.property(fc.array(step, { maxLength: 25 }), (steps) => {
    let state = first;
    const used = new Set(idsOf(first.current));
    for (const { isSplit, place, key } of steps) {
      const [shard, next] = idsOf(state.current).slice(place % state.current.length).map(shardIdOf);
      const job = isSplit || next === undefined
        ? planSplit(state, { shard })
        : planMerge(state, [next, shard]);
      state = claimed(state, job);
      for (const groupId of idsOf(state.job?.targets ?? [])) {
        ok(!used.has(groupId));
        used.add(groupId);
      }
      state = changed(state, { step: "end", epoch: state.epoch });
      const hash = hashOfKey(key, layout.partition);
      const owners = state.current.filter(({ start, end }) => start <= hash && hash < end);
      deepEqual(owners, [state.current[mapOf(state.current, layout).shardOf(key)]]);
    }
  }));
});

Deno.test("withShardsChange() ends only the last attempt, and none that was cancelled", () => {
  const one = claimed(first, planSplit(first, { shard: 2 }));
  const two = changed(one, { step: "claim", epoch: one.epoch, founders });
  equal(codeOf(withShardsChange(two, { step: "end", epoch: one.epoch })), "changing");
  deepEqual(idsOf(changed(two, { step: "end", epoch: two.epoch }).current), [2, 7, 8, 4]);
  const cancelled = changed(two, { step: "cancel", reason: "" });
  deepEqual([cancelled.current, cancelled.job], [first.current, undefined]);
  equal(codeOf(withShardsChange(cancelled, { step: "end", epoch: two.epoch })), "not_resharding");
});

Deno.test("withShardsChange() begins one job at a time", () => {
  const state = claimed(first, planSplit(first, { shard: 1 }));
  const begin = { step: "begin", sources: [4], ranges: [], layout, epoch: state.epoch } as const;
  equal(codeOf(withShardsChange(state, begin)), "resharding");
});

Deno.test("planSplit() and planMerge() refuse what makes no shards", () => {
  equal(codeOf(planSplit(first, { shard: 4 })), "unknown_shard");
  equal(codeOf(planSplit(first, { shard: 1, at: 0 })), "outside");
  equal(codeOf(planSplit(first, { shard: 1, at: first.current[0].end })), "outside");
  equal(
    codeOf(planSplit(firstShards({ ...layout, shardCount: 1_024 }), { shard: 1 })),
    "too_many_shards",
  );
  equal(codeOf(planMerge(first, [1, 3])), "no_neighbours");
  equal(codeOf(planMerge(first, [3, 4])), "unknown_shard");
});

function placed(before?: readonly number[]): ShardsState {
  const placement = { nodes: [1, 2], holders: [1, 2], before, revision: 4 };
  const current = first.current.map((record) => ({ ...record, placement, leaderId: 2 }));
  return { ...first, current, replicaCount: 2, revision: 4 };
}

Deno.test("withShardsChange() has targets begin on the nodes of a source that has not moved", () => {
  const job = { sources: [2], ranges: [{ start: 0, end: 1 }], targets: [], attemptCount: 0 };
  const claim = { step: "claim", epoch: 0, founders, revision: 4 } as const;
  const [{ placement }] = changed({ ...placed(), job }, claim).job?.targets ?? [];
  deepEqual([placement?.nodes, placement?.holders], [[1, 2], [1, 2]]);
  equal(codeOf(withShardsChange({ ...placed(), job }, { ...claim, revision: 3 })), "changing");
  equal(codeOf(withShardsChange({ ...placed([1]), job }, claim)), "changing");
});

Deno.test("recoveredShards() forgets placements and leaders, at a later step", () => {
  const state = recoveredShards(placed(), placed());
  deepEqual([state?.current, state?.replicaCount], [first.current, undefined]);
  ok(stepOf(state) > stepOf(placed()));
  equal(recoveredShards(first, first), undefined);
});
