/**
 * Works out which related clusters a forced recovery will not fence, before the node starts.
 *
 * @module
 */
import type { Clock } from "../../../storage/env/mod.ts";
import { ArchiveError, type ObjectStore } from "../../../storage/mod.ts";
import type { ArchiveState } from "../../../sharding/backup/mod.ts";
import { withCallTimeout } from "../abortable_store.ts";
import { requireArchive } from "../archiving/mount_check.ts";
import { planFencing, surveyLineage } from "../standby/fencing_plan.ts";
import { markNamed } from "../standby/unlisted_clusters.ts";

/** The clusters that a recovery must name in one archive. */
export interface RecoveryPlan {
  /** A sentence for each. */
  readonly unfenced: readonly string[];
  /** Keeps later takeovers from naming them again. @throws {ArchiveError} */
  markNamed(): Promise<void>;
}

/**
 * Surveys one archive. If that cannot be read, the plan says so.
 *
 * @param request.place The option with which a command reaches the archive.
 */
export async function planRecovery(
  open: () => ObjectStore,
  { archive: { target, past, knownPast }, ownIds, clock, place }: {
    readonly archive: Pick<ArchiveState, "target" | "past" | "knownPast">;
    readonly ownIds: readonly string[];
    readonly clock: Clock;
    readonly place: string;
  },
): Promise<RecoveryPlan> {
  try {
    const store = withCallTimeout(open(), clock);
    await requireArchive(store, target, knownPast);
    const timeline = knownPast ?? past;
    const now = clock.wallMicros();
    const survey = await surveyLineage(store, { kind: "recovery", timeline, now, ownIds });
    const facts = { followed: "", canRecord: true, areSilent: false, place };
    const unfenced = planFencing(survey, facts).unfenced.map(({ detail }) => detail);
    return { unfenced, markNamed: () => markNamed(store, survey.unlisted) };
  } catch (error) {
    if (!(error instanceof ArchiveError)) throw error;
    const doubt = `it is unknown which clusters are fenced through ${target} (${error.message})`;
    return { unfenced: [doubt], markNamed: () => Promise.resolve() };
  }
}
