/**
 * Recovers facts from the text of events that have no typed details: those of releases up to 0.6.0, and those that
 * commands generate below cluster version 20.
 *
 * Below version 20, all replicas must store the same text, so the phrases matched here cannot be reworded.
 *
 * @module
 */
import type { ClusterEvent, EventDetails } from "../cluster/state/member.ts";

/** Returns the details that this release would have stored with an event. */
export function detailsFromReason({ kind, reason }: ClusterEvent): EventDetails {
  switch (kind) {
    case "join": {
      const role = /^as (\w+)/.exec(reason)?.[1] as EventDetails["role"];
      return { role, ...reason.includes("its data was lost") && { isRejoin: true } };
    }
    case "recovered":
      return { removedNames: /; given up: (?!nobody$)(.+)/.exec(reason)?.[1].split(", ") ?? [] };
    case "settings":
      return reason.startsWith("{") ? { settings: JSON.parse(reason) } : {};
    case "split":
    case "merge":
      if (reason.endsWith("is given up: an operator has cancelled it")) {
        return { outcome: "aborted", isByOperator: true };
      }
      if (reason.includes("is given up: ")) return { outcome: "aborted" };
      return reason.includes("is done: ") ? { outcome: "completed" } : {};
    case "member_lost":
      return reason.endsWith(" while the cluster had no quorum") ? { hadNoQuorum: true } : {};
    case "archive_gap":
      return { archive: /^(.+?) (?:has a permanent gap|will never have) /.exec(reason)?.[1] };
    default:
      return {};
  }
}

/** Returns the timeline from which a release up to 0.6.0 restored the cluster, while its first event remains. */
export function restoredTimelineFromReason(events: readonly ClusterEvent[]): string | undefined {
  const [first] = events;
  return first?.kind === "restored" ? / of timeline ([^/]+)\//.exec(first.reason)?.[1] : undefined;
}
