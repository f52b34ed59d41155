import { deepEqual } from "node:assert/strict";
import {
  decodeMachineState,
  encodeMachineState,
} from "../../../../sharding/shard/replica/machine_state.ts";
import {
  emptyLifecycle,
  initialLifecycle,
  versionLimitOf,
} from "../../../../sharding/shard/commands/lifecycle.ts";

Deno.test("versionLimitOf() is 0 before a shard is whole, and its cede afterwards", () => {
  const lifecycles = [emptyLifecycle, initialLifecycle, { ...initialLifecycle, cededAt: 7 }];
  deepEqual(lifecycles.map(versionLimitOf), [0, Infinity, 7]);
});

Deno.test("A lifecycle is kept with the state of its replica", () => {
  const lifecycle = { pieceCount: 300, isWhole: true, cededAt: 2 ** 50, epoch: 9 };
  const state = { windowEnd: 5, abandoned: undefined, following: undefined, lifecycle };
  deepEqual(decodeMachineState(encodeMachineState(state)), state);
});
