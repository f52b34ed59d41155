/**
 * The archives of a node that works for one, which is in memory.
 *
 * @module
 */
import type { ArchiveAdmin, ArchiveState, ArchiveStatus } from "../../../../server/node/mod.ts";
import { defaultPolicy } from "../../../../server/node/defaults.ts";
import { noArchives } from "../../../support/server/harness.ts";
import { december, past, smallArchive } from "./archive_fixture.ts";

/** The URL of the archive. */
export const target = "file:///archive";

/** Returns the replicated state of an archive, with some fields replaced. */
export function archiveState(given: Partial<ArchiveState> = {}): ArchiveState {
  return {
    target,
    past,
    began: { at: december(1), reason: "new" },
    position: december(6),
    isCompared: true,
    archiverId: 1,
    epoch: 1,
    atMicros: december(6),
    ...given,
  };
}

/** Returns the figures of an archive that is well, with some fields replaced. */
export function archiveStatus(given: Partial<ArchiveStatus> = {}): ArchiveStatus {
  return {
    state: archiveState(),
    phase: "shipping",
    isProtected: true,
    rpoMs: 800,
    waiting: undefined,
    backlogBytes: 2_048,
    shippedBytes: 10,
    shippedCount: 1,
    failedCount: 0,
    gapCount: 1,
    gaps: [{ from: december(4, 12), to: december(5), reason: "the store was away" }],
    job: undefined,
    lastFullAtMs: december(3) / 1_000,
    lastBackupAtMs: december(4) / 1_000,
    lastDrill: undefined,
    ...given,
  };
}

/** Returns the archives of the node that works for the small archive, with some methods replaced. */
export async function smallArchives(work: Partial<ArchiveAdmin> = {}): Promise<ArchiveAdmin> {
  const store = await smallArchive();
  return noArchives({
    states: () => [archiveState()],
    status: (given) => given === target ? archiveStatus() : undefined,
    store: () => store,
    policy: () =>
      Promise.resolve({ values: { ...defaultPolicy, keepMs: null }, sources: {} as never }),
    ...work,
  });
}
