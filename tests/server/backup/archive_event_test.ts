import { deepEqual, equal } from "node:assert/strict";
import { eventOf, timeOf } from "../../../server/backup/archive_event.ts";

Deno.test("timeOf() shows a version as a time to the millisecond, never later than it is", () => {
  equal(timeOf(Date.UTC(2026, 11, 17, 14, 5, 7, 123) * 1_000 + 999), "2026-12-17T14:05:07.123Z");
});

Deno.test("eventOf() leaves the name of the node to whoever tells it", () => {
  const event = eventOf("archive_gap", "why");
  deepEqual(event, { kind: "archive_gap", reason: "why", node: "", groupId: 0, term: 0 });
});
