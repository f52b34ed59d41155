import { equal } from "node:assert/strict";
import type { ArchiveClaim } from "../../../../server/backup/archiving/archive_claim.ts";
import type {
  ArchiveTarget,
  ArchivingNode,
} from "../../../../server/backup/archiving/archive_context.ts";
import { ArchivePolicy } from "../../../../server/backup/archiving/archive_policy.ts";
import { defaultPolicy, resolvePolicy } from "../../../../server/backup/policy/backup_policy.ts";
import { readInheritedPolicy } from "../../../../server/backup/policy/inheritance.ts";
import { restoredMetaState } from "../../../../sharding/cluster/state/meta_state.ts";
import {
  configurationName,
  type ObjectStore,
  putMetadata,
  putTimelineRecord,
} from "../../../../storage/mod.ts";
import { a, b, BranchedArchive, start } from "../branched_archive.ts";

const restored = restoredMetaState("", { restoredTimeline: a, windowEnd: 0, atMicros: 0 });
const promoted = { ...restored, standby: { from: "", past: a, delayMs: 0, isEnding: false } };
const parent = {
  timeline: a,
  version: start + 20,
  promotedAt: start + 20,
  cause: "failover",
} as const;

function recordWindow(store: ObjectStore, timeline: string, keepMs: number): Promise<void> {
  const policy = { inEffect: { ...defaultPolicy, keepMs }, setByCommand: { keepMs } };
  return putMetadata(store, configurationName(`${timeline}/`, start + 20), {
    backupPolicy: { policy },
  });
}

for (const descent of [{ parent }, { origin: a }, { source: a }]) {
  Deno.test(`another timeline with the predecessor as its ${Object.keys(descent)} can only lengthen the window`, async () => {
    for (const [other, expected] of [[1, 100], [900, 900]]) {
      const { store } = await BranchedArchive.create();
      await putTimelineRecord(store, {
        name: b,
        beganAt: start + 20,
        clusterId: b,
        reason: "new",
        ...descent,
      });
      await recordWindow(store, a, 100);
      await recordWindow(store, b, other);
      for (const state of [restored, promoted]) {
        const inherited = await readInheritedPolicy(store, state);
        equal(resolvePolicy(inherited, { flags: {} }).inEffect.keepMs, expected);
      }
    }
  });
}

Deno.test("a successor inherits the policy even if its first timeline never reached the archive", async () => {
  const { store } = await BranchedArchive.create();
  await recordWindow(store, a, 100);
  const state = { knownPast: a, began: { at: start + 50, reason: "commits_lost", origin: b } };
  const policy = new ArchivePolicy(
    {
      machine: { state: promoted },
      settings: { candidates: () => [] },
    } as unknown as ArchivingNode,
    { flags: {} } as ArchiveTarget,
    { state, commit: () => Promise.resolve() } as unknown as ArchiveClaim,
  );
  await policy.load(store);
  equal(policy.view().values.keepMs, 100);
});
