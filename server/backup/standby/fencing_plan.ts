/**
 * Works out, before a takeover, which clusters it will fence and which it will not.
 *
 * @module
 */
import { withTimeLimit } from "../../../storage/env/mod.ts";
import { ArchiveError, type ObjectStore } from "../../../storage/mod.ts";
import { clusterIdsOf, memberOfId } from "../../../sharding/backup/mod.ts";
import { withCallTimeout } from "../abortable_store.ts";
import { timeOf } from "../archive_event.ts";
import { findRelatives, type Relative, type Takeover } from "./relatives.ts";
import { readLastSnapshot } from "../policy/archived_policy.ts";
import { idleSilenceMs } from "./primary_watch.ts";
import type { StandbyNode } from "./standby_node.ts";
import { describeUnlisted, findUnlisted, type UnlistedCluster } from "./unlisted_clusters.ts";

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
  { config: { clock, control, identity, machine }, replay }: Pick<StandbyNode, "config" | "replay">,
  { store, limitMs }: { readonly store: ObjectStore; readonly limitMs: number },
): Promise<Survey> {
  const survey = surveyLineage(withCallTimeout(store, clock), {
    kind: "promotion",
    timeline: replay?.past ?? "",
    now: control.nowMicros(),
    successorId: identity.clusterId,
    ownIds: clusterIdsOf(machine.state),
  });
  const failure = (): ArchiveError =>
    new ArchiveError("store_unavailable", "The timelines could not be listed in time");
  return withTimeLimit(survey, { clock, limitMs, failure });
}

/** Finds the other clusters that a takeover of a timeline would concern now. @throws {ArchiveError} */
export async function surveyLineage(
  store: ObjectStore,
  { kind, timeline, now, successorId = "", ownIds }: Pick<Takeover, "kind" | "timeline" | "now"> & {
    /** A recovery has no ID yet. */
    readonly successorId?: string;
    readonly ownIds: readonly string[];
  },
): Promise<Survey> {
  const takeover = { kind, timeline, version: 0, at: now, now, successorId, isPlanned: true };
  const [found, unlisted] = await Promise.all([
    findRelatives(store, takeover),
    findUnlisted(store, { timeline, ownIds }),
  ]);
  const relatives = await Promise.all(found.map(async (relative) => {
    const { record: { name, clusterId = "", answersPromotions }, end } = relative;
    // A cluster keeps its timeline when it is upgraded, and its snapshots then have a backup policy.
    const snapshot = answersPromotions ? undefined : await readLastSnapshot(store, name);
    // A promotion probes all that continue its timeline. A recovery knows only that its own cluster is lost.
    const isReplaced = kind === "promotion"
      ? relative.continuesReplaced
      : name === timeline || ownIds.includes(clusterId);
    return {
      ...relative,
      readsRecords: answersPromotions ?? (snapshot && snapshot.backupPolicy !== undefined),
      mayRun: !isReplaced && !relative.isPredecessor && now - end < idleSilenceMs * 1_000,
    };
  }));
  return { relatives, unlisted };
}

/** Returns the option with which a command reaches this node; empty if it has no URL. */
export function placeOfNode(
  { machine, identity }: Pick<StandbyNode["config"], "machine" | "identity">,
): string {
  const url = memberOfId(machine.state, identity.nodeId)?.apiUrl;
  return url ? `--url ${url}` : "";
}

/**
 * Sorts the relatives into those that are fenced and those that are not.
 *
 * @param facts.canRecord False if the standby may be unable to write promotion records.
 * @param facts.areSilent True if the relatives that may run were probed, and have not answered.
 * @param facts.place The option with which a command reaches the archive.
 */
export function planFencing(
  { relatives, unlisted }: Survey,
  facts: {
    readonly followed: string;
    readonly canRecord: boolean;
    readonly areSilent: boolean;
    readonly place: string;
  },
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
  for (const one of unlisted) {
    const detail = describeUnlisted(one, facts.place);
    unfenced.push({ timeline: one.timeline, reason: "unlisted", detail });
  }
  return { fenced, unfenced };
}
