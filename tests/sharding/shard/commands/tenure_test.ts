import { deepEqual } from "node:assert/strict";
import {
  decodeMachineState,
  encodeMachineState,
} from "../../../../sharding/shard/replica/machine_state.ts";
import {
  emptyTenure,
  firstTenure,
  versionLimitOf,
} from "../../../../sharding/shard/commands/tenure.ts";

Deno.test("versionLimitOf() is 0 before a shard is whole, and its cede afterwards", () => {
  const tenures = [emptyTenure, firstTenure, { ...firstTenure, cededAt: 7 }];
  deepEqual(tenures.map(versionLimitOf), [0, Infinity, 7]);
});

Deno.test("A tenure is kept with the state of its replica", () => {
  const tenure = { pieceCount: 300, isWhole: true, cededAt: 2 ** 50, epoch: 9 };
  const state = { windowEnd: 5, abandoned: undefined, following: undefined, tenure };
  deepEqual(decodeMachineState(encodeMachineState(state)), state);
});
