/**
 * Works out, before a promotion or a switchover, which clusters it will fence and which it will not.
 *
 * @module
 */
import { withTimeLimit } from "../../../storage/env/mod.ts";
import { ArchiveError, type ObjectStore } from "../../../storage/mod.ts";
import { clusterIdsOf } from "../../../sharding/backup/mod.ts";
import { withCallTimeout } from "../abortable_store.ts";
import { timeOf } from "../archive_event.ts";
import { findRelatives, type Relative } from "./relatives.ts";
import { readLastSnapshot } from "../policy/archived_policy.ts";
import { idleSilenceMs } from "./primary_watch.ts";
import type { StandbyNode } from "./standby_node.ts";
import { findUnlisted, type UnlistedCluster } from "./unlisted_clusters.ts";

/** A cluster that may accept writes after a takeover. */
export interface UnfencedCluster {
  /** For an unlisted cluster, the timeline from which it was made. */
  readonly timeline: string;
  readonly reason: "running" | "ran_beside" | "old_release" | "unrecordable" | "unlisted";
  /** A sentence for the operator. */
  readonly detail: string;
}

/** What a takeover does to the clusters of its lineage in the followed archive. */
export interface FencingPlan {
  /** The timelines whose clusters refuse writes once they read the archive, unless they archive at the takeover. */
  readonly fenced: readonly string[];
  readonly unfenced: readonly UnfencedCluster[];
}

/** A relative, and whether its release reads promotion records. */
export interface SurveyedRelative extends Relative {
  /** Undefined if the archive does not show the release. No fence is promised then. */
  readonly readsRecords: boolean | undefined;
  /** True if it does not continue the followed timeline, and has archived so recently that it may be running. */
  readonly mayRun: boolean;
}

/** The other clusters of a lineage. */
export interface Survey {
  readonly relatives: readonly SurveyedRelative[];
  readonly unlisted: readonly UnlistedCluster[];
}

export const emptySurvey: Survey = { relatives: [], unlisted: [] };

/** The plan of a promotion that replaces no cluster, or cannot read the archive. */
export const noFencing: FencingPlan = { fenced: [], unfenced: [] };

/** Finds the relatives that a promotion would have now. @throws {ArchiveError} */
export function surveyRelatives(
  { config, replay, position }: Pick<StandbyNode, "config" | "replay" | "position">,
  { store, limitMs }: { readonly store: ObjectStore; readonly limitMs: number },
): Promise<Survey> {
  const { clock, control, identity, machine } = config;
  const timed = withCallTimeout(store, clock);
  const timeline = replay?.past ?? "";
  const now = control.nowMicros();
  const survey = async (): Promise<SurveyedRelative[]> => {
    const takeover = { timeline, version: 0, at: now, now, successorId: identity.clusterId };
    const relatives = await findRelatives(timed, {
      ...takeover,
      kind: "promotion",
      isPlanned: true,
    });
    return await Promise.all(relatives.map(async (relative) => {
      const { record: { name, answersPromotions }, end, continuesReplaced } = relative;
      // A cluster keeps its timeline when it is upgraded, and its snapshots then have a backup policy.
      const snapshot = answersPromotions ? undefined : await readLastSnapshot(timed, name);
      return {
        ...relative,
        readsRecords: answersPromotions ?? (snapshot && snapshot.backupPolicy !== undefined),
        mayRun: !continuesReplaced && !relative.isPredecessor &&
          now - end < idleSilenceMs * 1_000,
      };
    }));
  };
  const failure = (): ArchiveError =>
    new ArchiveError("store_unavailable", "The timelines could not be listed in time");
  const ownIds = clusterIdsOf(machine.state);
  const both = survey().then(async (relatives) => {
    // A delayed standby is behind the end of its timeline.
    const followed = relatives.find(({ record }) => record.name === timeline);
    const end = Math.max(position, followed?.end ?? 0);
    return { relatives, unlisted: await findUnlisted(timed, { timeline, end, ownIds }) };
  });
  return withTimeLimit(both, { clock, limitMs, failure });
}

/**
 * Sorts the relatives into those that are fenced and those that are not.
 *
 * @param facts.canRecord False if the standby may be unable to write promotion records.
 * @param facts.areSilent True if the relatives that may run were probed, and have not answered.
 */
export function planFencing(
  { relatives, unlisted }: Survey,
  facts: { readonly followed: string; readonly canRecord: boolean; readonly areSilent: boolean },
): FencingPlan {
  const fenced: string[] = [];
  const unfenced: UnfencedCluster[] = [];
  for (const { record: { name: timeline }, end, isSpared, readsRecords, mayRun } of relatives) {
    const add = (reason: UnfencedCluster["reason"], why: string): void => {
      const detail = `the cluster of timeline ${timeline} is not fenced, because ${why}`;
      unfenced.push({ timeline, reason, detail });
    };
    if (isSpared) {
      add("ran_beside", "it has run beside the primary, and may be the one that should serve");
    } else if (mayRun && !facts.areSilent) {
      add("running", `it archived at ${timeOf(end)}, and may be running`);
    } else if (!facts.canRecord) {
      add("unrecordable", "the standby cannot write to promoted/ in the archive");
    } else if (readsRecords) fenced.push(timeline);
    // The archive keeps the timelines of old releases long after their clusters were upgraded or retired.
    else if (readsRecords === false && (end > 0 || timeline === facts.followed)) {
      add("old_release", "it may run a release before 0.4.0");
    }
  }
  for (const { timeline, clusterId, at, url } of unlisted.filter(({ isTrial }) => !isTrial)) {
    const origin = url === undefined ? ", which was restored" : ` at ${url}, which took over`;
    const detail = `the cluster ${clusterId}${origin} from timeline ${timeline} at ` +
      `${timeOf(at)}, may not be fenced, because it has not written to this archive`;
    unfenced.push({ timeline, reason: "unlisted", detail });
  }
  return { fenced, unfenced };
}

/** Names the trial copies without a timeline. They need no `--force`, which would also accept the loss of data. */
export function describeTrials({ unlisted }: Survey): string[] {
  return unlisted.filter(({ isTrial }) => isTrial).map(({ clusterId, at }) =>
    `the copy ${clusterId}, which was restored beside the running primary at ${timeOf(at)}, is ` +
    "fenced only if it uses this archive"
  );
}
