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
  equal(lanes.forAppend(2, 7, 100_000), "bulk");
  deepEqual([lanes.forAppend(2, 7, 0), lanes.forAppend(2, 8, 0)], ["bulk", "control"]);
  clock.jump(1_000);
  equal(lanes.forAppend(2, 7, 0), "control");
});
