import { deepEqual, equal, ok } from "node:assert/strict";
import {
  type StandbyControlChange,
  withStandbyControl,
} from "../../../../sharding/cluster/state/standby_control.ts";
import {
  type StandbyState,
  withStandby,
} from "../../../../sharding/cluster/state/standby_state.ts";

const following: StandbyState = { from: "file:///a", past: "p", delayMs: 5, isEnding: false };
const refusal = { code: "writes_left_behind", reason: "A gap" };

function promote(number: number, target: number | "latest" = "latest"): StandbyControlChange {
  return {
    step: "promote",
    request: { number, target, reaches: 9, isForced: false, warnings: [] },
  };
}

function decide(number: number, isConfirmed: boolean): StandbyControlChange {
  return { step: "decide", number, decision: isConfirmed ? { leftBehind: [] } : { refusal } };
}

function after(...changes: StandbyControlChange[]): StandbyState {
  return changes.reduce((standby, change) => {
    const outcome = withStandbyControl(standby, change);
    return "code" in outcome ? standby : outcome.standby;
  }, following);
}

Deno.test("withStandbyControl() never both confirms and refuses a promotion, in any order of late commands", () => {
  const changes = [
    promote(1),
    promote(2),
    ...[1, 2].flatMap((n) => [decide(n, true), decide(n, false)]),
  ];
  const states = new Map([[JSON.stringify(following), following]]);
  for (const state of states.values()) {
    const { promotion, isEnding } = state;
    equal(isEnding, promotion !== undefined && promotion.refusal === undefined);
    for (const change of changes) {
      const outcome = withStandbyControl(state, change);
      if ("code" in outcome) continue;
      const { standby } = outcome;
      if (promotion?.leftBehind !== undefined) deepEqual(standby, state);
      if (promotion?.refusal && standby.promotion?.number === promotion.number) {
        deepEqual(standby, state);
      }
      states.set(JSON.stringify(standby), standby);
    }
  }
  equal(states.size, 7);
});

Deno.test("withStandbyControl() refuses another target, and a pause, during a promotion", () => {
  for (const change of [promote(1, 7), promote(2), { step: "pause" } as const]) {
    const outcome = withStandbyControl(after(promote(1)), change);
    equal("code" in outcome && outcome.code, "changing");
  }
});

Deno.test("withStandbyControl() shortens a delay only with a resume", () => {
  equal(
    after({ step: "lengthen_delay", delayMs: 9 }, { step: "lengthen_delay", delayMs: 7 }).delayMs,
    9,
  );
  deepEqual(after({ step: "pause" }, { step: "resume", delayMs: 1 }), { ...following, delayMs: 1 });
});

Deno.test("withStandby() promotes after a refusal, and forgets it", () => {
  const outcome = withStandby(after(promote(1), decide(1, false)), { step: "promote" });
  ok("standby" in outcome);
  deepEqual(outcome.standby, { ...following, isEnding: true });
});
