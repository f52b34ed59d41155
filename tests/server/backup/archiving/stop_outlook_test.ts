import { equal } from "node:assert/strict";
import { outlookOf } from "../../../../server/backup/archiving/stop_outlook.ts";

const meta = { voters: [1, 2, 3, 4, 5], votersOutgoing: [] };
const presentIds = [1, 2, 3, 4, 5];

Deno.test("outlookOf() follows the group that loses its majority first", () => {
  const groups = [meta, { voters: [1, 2, 3], votersOutgoing: [] }];
  equal(outlookOf(groups, { presentIds, stayingIds: [2, 3, 4] }), "continues");
  equal(outlookOf(groups, { presentIds, stayingIds: [3, 4, 5] }), "ends");
  equal(outlookOf(groups, { presentIds: [3, 4, 5], stayingIds: [4, 5] }), "ended");
});

Deno.test("outlookOf() needs both majorities during a membership change", () => {
  const groups = [{ voters: [3, 4, 5], votersOutgoing: [1, 2, 3] }];
  equal(outlookOf(groups, { presentIds, stayingIds: [2, 3, 4] }), "continues");
  equal(outlookOf(groups, { presentIds, stayingIds: [3, 4, 5] }), "ends");
});
