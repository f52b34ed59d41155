import { deepEqual, equal } from "node:assert/strict";
import { findLink } from "../../../../server/backup/archiving/timeline_link.ts";
import type { ArchiveState } from "../../../../sharding/backup/mod.ts";
import { emptyMetaState } from "../../../../sharding/cluster/state/meta_state.ts";

const state = { ...emptyMetaState, clusterId: "own" };
const archive: ArchiveState = {
  target: "",
  past: "c",
  began: { at: 9, reason: "new" },
  position: 9,
  isCompared: true,
  archiverId: 1,
  epoch: 1,
  atMicros: 9,
};
const records = [{ name: "a", beganAt: 1, clusterId: "other" }];

Deno.test("findLink() reports another cluster unless --replace-cluster names it", () => {
  const reported = ["third", "other", "any"].map((id) =>
    findLink(archive, { state, records, replacedIds: [id] }).found?.otherCluster?.timeline
  );
  deepEqual(reported, ["a", undefined, undefined]);
});

Deno.test("findLink() skips a timeline that never reached the archive", () => {
  const began = { at: 9, reason: "commits_lost", origin: "b", earlier: ["a"] } as const;
  equal(findLink({ ...archive, began }, { state, records }).origin, "a");
});

Deno.test("findLink() does not continue a timeline that the cluster gave up in a switchover", () => {
  const parent = { timeline: "b", version: 5, promotedAt: 5, cause: "switchover" } as const;
  const standby = { from: "", past: "b", delayMs: 0, isEnding: true, parent };
  deepEqual(findLink(archive, { state: { ...state, clusterId: "other", standby }, records }), {
    source: "b",
  });
});

Deno.test("findLink() continues a timeline that a stale listing omits", () => {
  const began = { at: 9, reason: "commits_lost", origin: "b" } as const;
  deepEqual(findLink({ ...archive, began, knownPast: "b" }, { state, records }), {
    origin: "b",
    source: undefined,
  });
});
