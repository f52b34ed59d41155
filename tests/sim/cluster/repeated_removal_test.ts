import { deepEqual, equal, ok } from "node:assert/strict";
import { followRemoval } from "../../../server/node/admin/removal_wait.ts";
import type { AdmissionParts } from "../../../sharding/placement/admission.ts";
import { type AdminOutcome, refused } from "../../../sharding/cluster/state/member.ts";
import { isLongRun } from "../../support/share.ts";
import { RemovalScene } from "./removal_scene.ts";

Deno.test(
  "a member that restarts between two requests for its removal is still copied first",
  { ignore: !isLongRun },
  async () => {
    for (const layout of [{}, { protocolVersion: 19, isPinned: true }]) {
      using scene = await RemovalScene.open("____", { replicaCount: 3, ...layout });
      for (const { disk } of scene.members) if (disk !== undefined) disk.freeSpaceBytes = () => -1;
      const remove = async (): Promise<string | undefined> =>
        (await scene.order("remove", { name: "n4" }, { timeout: "3s" })).reason;
      equal(await remove(), "copying");
      scene.member("n4").kill();
      await scene.scheduler.run(5_000);
      equal(await remove(), "copying", JSON.stringify(layout));
      ok(scene.names.includes("n4"));
    }
  },
);

/** Repeats the removal of n2, which has left the members table with its thread, while a shard has some voters. */
function repeated(voters: readonly number[], response: AdminOutcome): Promise<AdminOutcome> {
  const groupOf = (voters: readonly number[]): object => ({
    membership: { voters, votersOutgoing: [], learners: [] },
  });
  const leaving = [{ nodeId: 2, name: "n2" }, { nodeId: 3, name: "n2.2", machine: "n2" }];
  const parts = {
    clock: { monotonicMs: () => 0 },
    machine: { state: { members: [{ nodeId: 1, name: "n1", role: "data" }], leaving } },
    metaGroup: groupOf([1]),
    dataGroups: [groupOf(voters)],
  } as unknown as AdmissionParts;
  const context = {
    parts,
    step: () => Promise.resolve(response),
    shards: () => Promise.resolve([]),
    isStopped: () => false,
    isRemoved: () => false,
  };
  return followRemoval(context, { kind: "remove", name: "n2", isForced: false }, { deadlineMs: 0 });
}

Deno.test("a repeated removal waits for the votes of all threads, whatever the leader responds", async () => {
  const done = { isDone: true, nodeId: 2 } as const;
  // A leader of release 0.6.0 knows only the members table.
  const unknown = refused("unknown_member", "n2 is not a member");
  for (const response of [done, unknown]) {
    deepEqual(await repeated([1], response), response);
    for (const voter of [2, 3]) {
      deepEqual(await repeated([1, voter], response), { ...done, isChanging: true });
    }
  }
});
