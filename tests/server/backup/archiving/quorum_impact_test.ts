import { equal } from "node:assert/strict";
import { quorumImpactOf } from "../../../../server/backup/archiving/quorum_impact.ts";

const meta = { voters: [1, 2, 3, 4, 5], votersOutgoing: [] };
const presentIds = [1, 2, 3, 4, 5];

Deno.test("quorumImpactOf() follows the group that loses its majority first", () => {
  const groups = [meta, { voters: [1, 2, 3], votersOutgoing: [] }];
  equal(quorumImpactOf(groups, { presentIds, stayingIds: [2, 3, 4] }), "continues");
  equal(quorumImpactOf(groups, { presentIds, stayingIds: [3, 4, 5] }), "ends");
  equal(quorumImpactOf(groups, { presentIds: [3, 4, 5], stayingIds: [4, 5] }), "ended");
});

Deno.test("quorumImpactOf() needs both majorities during a membership change", () => {
  const groups = [{ voters: [3, 4, 5], votersOutgoing: [1, 2, 3] }];
  equal(quorumImpactOf(groups, { presentIds, stayingIds: [2, 3, 4] }), "continues");
  equal(quorumImpactOf(groups, { presentIds, stayingIds: [3, 4, 5] }), "ends");
});
