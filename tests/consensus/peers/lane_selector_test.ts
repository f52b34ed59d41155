import { deepEqual, equal } from "node:assert/strict";
import { LaneSelector } from "../../../consensus/peers/lane_selector.ts";
import { clockAtZero } from "../log_fixture.ts";

Deno.test("LaneSelector moves heavy traffic to the bulk lane, but no small call", () => {
  const clock = clockAtZero();
  const lanes = new LaneSelector(clock);
  for (let count = 0; count < 4; count++) equal(lanes.forPayload(2, 60_000), "control");
  equal(lanes.forPayload(2, 60_000), "bulk");
  deepEqual([lanes.forPayload(2, 20), lanes.forPayload(3, 60_000)], ["control", "control"]);
  clock.jump(50);
  equal(lanes.forPayload(2, 60_000), "control");
});

Deno.test("LaneSelector lets no append overtake a large one of its group", () => {
  const clock = clockAtZero();
  const lanes = new LaneSelector(clock);
  const laneOf = (groupId: number, sizeBytes = 0): string => {
    const entry = {
      kind: "command",
      index: 5,
      term: 1,
      payload: new Uint8Array(sizeBytes),
    } as const;
    return lanes.forAppend(groupId, { to: 2, previousIndex: 4, entries: [entry] });
  };
  deepEqual([laneOf(7, 100_000), laneOf(9, 100_000)], ["bulk", "bulk"]);
  lanes.acknowledged(2, 7, 5);
  deepEqual([laneOf(7), laneOf(8)], ["bulk", "control"]);
  clock.jump(1_000);
  lanes.acknowledged(3, 9, 5);
  deepEqual([laneOf(7), laneOf(9)], ["control", "bulk"]);
});
