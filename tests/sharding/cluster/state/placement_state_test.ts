import { deepEqual, equal, ok } from "node:assert/strict";
import {
  floorOf,
  keeps,
  type PlacementChange,
  withHolder,
  withPlacementChange,
  withRecovery,
  withSourcesTogether,
} from "../../../../sharding/cluster/state/placement_state.ts";
import { plainLayout } from "../../../../sharding/cluster/state/shard_layout.ts";
import {
  firstShards,
  type ShardsState,
  stepOf,
} from "../../../../sharding/cluster/state/shards_state.ts";
import { member } from "../member_fixture.ts";
import { membersTo } from "../../placement/placement_fixture.ts";
import * as fc from "../../../support/fast_check.ts";

type Move = Extract<PlacementChange, { step: "move" }>;

const layout = { ...plainLayout, shardCount: 2 };
const first = firstShards(layout);
const members = [...membersTo(4), member(5, { role: "learner" }), member(6, { isExpected: true })];
const floor = { index: 7, term: 2 };

function moveOf(state: ShardsState, nodes: readonly number[], given?: Partial<Move>): Move {
  const shards = [{ groupId: 2, nodes }];
  const after = stepOf(state);
  return { step: "move", layout, after, replicaCount: 2, shards, reason: "", ...given };
}

function movedOf({ current: [{ placement }] }: ShardsState): PlacementChange {
  return { step: "moved", groupId: 2, revision: placement?.revision ?? 0, floor };
}

function changed(shards: ShardsState | undefined, change: PlacementChange): ShardsState {
  const result = withPlacementChange({ members, shards }, change);
  if ("code" in result) throw new Error(result.reason);
  return result.shards;
}

function codeOf(shards: ShardsState | undefined, change: PlacementChange): string | undefined {
  const result = withPlacementChange({ members, shards }, change);
  return "code" in result ? result.code : undefined;
}

const moving = changed(undefined, moveOf(first, [2, 1]));
const placed = changed(moving, movedOf(moving));
const all = [1, 2, 3, 4];

Deno.test("withPlacementChange() begins with all shards on all data nodes, and lets them go once moved", () => {
  deepEqual(moving.current.map(({ placement }) => placement), [
    { nodes: [1, 2], holders: all, before: all, revision: 1 },
    { nodes: all, holders: all, revision: 1 },
  ]);
  const { nodes, holders, before, floor: found } = placed.current[0].placement ?? {};
  deepEqual([nodes, holders, before, found], [[1, 2], [1, 2], undefined, floor]);
  deepEqual([placed.replicaCount, placed.epoch, stepOf(placed)], [2, 0, 2]);
});

Deno.test("withPlacementChange() keeps each holder and the floor until the last move is done", async () => {
  const wishes = fc.array(fc.subarray(all, { minLength: 1 }), { minLength: 1 });
  await fc.assert(fc.property(wishes, (moves) => {
    let state = placed;
    const named = new Set([1, 2]);
    for (const nodes of moves) {
      const late = movedOf(state);
      state = changed(state, moveOf(state, nodes));
      for (const nodeId of nodes) named.add(nodeId);
      const holders = [...named].sort();
      const { placement } = state.current[0];
      deepEqual(
        [placement?.holders, placement?.before, placement?.floor],
        [holders, [1, 2], floor],
      );
      equal(codeOf(state, late), "changing");
    }
    deepEqual(changed(state, movedOf(state)).current[0].placement?.holders, moves.at(-1));
  }));
});

Deno.test("withPlacementChange() refuses what was planned by another list, or for who is no data node", () => {
  equal(codeOf(placed, moveOf(moving, [1, 3])), "changing");
  for (const nodes of [[], [1, 5], [1, 6], [1, 7]]) {
    equal(codeOf(placed, moveOf(placed, nodes)), "changing");
  }
  equal(codeOf(undefined, movedOf(moving)), "changing");
  equal(codeOf(placed, { step: "lead", layout, groupId: 9, reason: "" }), "changing");
});

Deno.test("withPlacementChange() moves no source that is copied, and begins no placement during a job", () => {
  const job = { sources: [2], ranges: [], targets: [], attemptCount: 0 };
  const targets = [{ groupId: 4, start: 0, end: 1 }];
  equal(codeOf({ ...placed, job }, moveOf(placed, [1, 3])), undefined);
  equal(codeOf({ ...placed, job: { ...job, targets } }, moveOf(placed, [1, 3])), "resharding");
  equal(codeOf({ ...first, job }, moveOf(first, [1, 3])), "resharding");
});

Deno.test("withPlacementChange() keeps pins and given leaders until all are set free", () => {
  const holdsOf = ({ current }: ShardsState) =>
    current.map(({ placement, leaderId }) => [placement?.isPinned, leaderId]);
  let state = changed(placed, moveOf(placed, [1, 3], { pins: "these" }));
  state = changed(state, { step: "lead", layout, groupId: 3, leaderId: 4, reason: "" });
  state = changed(state, movedOf(state));
  deepEqual(holdsOf(state), [[true, undefined], [undefined, 4]]);
  state = changed(state, moveOf(state, [], { shards: [], pins: "none" }));
  deepEqual(holdsOf(state), [[undefined, undefined], [undefined, undefined]]);
});

Deno.test("withHolder() adds a node to all shards, and ends no move that was seen without it", () => {
  const state = withHolder(moving, 5);
  const { nodes, holders, before } = state.current[0].placement ?? {};
  deepEqual([nodes, holders, before], [[1, 2, 5], [...all, 5], [...all, 5]]);
  equal(state.current[1].placement?.before, undefined);
  equal(codeOf(state, movedOf(moving)), "changing");
});

Deno.test("withSourcesTogether() has the second source of a merge follow the first", () => {
  equal(withSourcesTogether(placed), placed);
  const job = { sources: [2, 3], ranges: [], targets: [], attemptCount: 0 };
  const state = withSourcesTogether({ ...placed, job });
  const { nodes, before } = state.current[1].placement ?? {};
  deepEqual([nodes, before], [[1, 2], all]);
  equal(withSourcesTogether(state), state);
  deepEqual(changed(state, moveOf(state, [3, 4])).current[1].placement?.nodes, [3, 4]);
});

Deno.test("keeps() holds for holders and learners, and for all before a placement", () => {
  ok(keeps(first.current[0], member(3)) && keeps(moving.current[0], member(3)));
  deepEqual(members.slice(0, 5).map((one) => keeps(placed.current[0], one)), [
    true,
    true,
    false,
    false,
    true,
  ]);
});

Deno.test("withRecovery() raises the floor for good, and lets no leader of before end the move", () => {
  const left = members.filter(({ nodeId }) => nodeId !== 2);
  const lost = withRecovery({ members: left, shards: placed }, [2], { term: 50 });
  const { placement } = lost.current[0];
  deepEqual([placement?.nodes, floorOf(placement)], [[1], { index: 0, term: 50 }]);
  equal(codeOf(lost, movedOf(lost)), "changing");
  const later = { index: 9, term: 51 };
  const moved = changed(lost, { ...movedOf(lost), floor: later } as PlacementChange).current[0];
  deepEqual([floorOf(moved.placement), moved.placement?.recovery], [later, { term: 50 }]);
});
