/**
 * Interprets the state of an archive as earlier releases have left it in the meta group.
 *
 * @module
 */
import { type ArchiveState, detailsOf, type MetaState } from "../../../sharding/backup/mod.ts";

/** Returns the time of an archive's last gap, or 0. Before release 0.6.0, only an event records it. */
export function lastGapEventMicros({ events }: Pick<MetaState, "events">, target: string): number {
  return events.findLast((event) =>
    event.kind === "archive_gap" && detailsOf(event).archive === target
  )?.atMicros ?? 0;
}

/**
 * Tells whether an archive without a stored policy was written before release 0.5.0, under flags and defaults.
 *
 * @param source The timeline from which the cluster was restored, or which it followed.
 */
export function predatesPolicies(
  { knownPast, began }: Pick<ArchiveState, "knownPast" | "began">,
  source: string | undefined,
): boolean {
  return knownPast !== undefined && knownPast !== began.parent?.timeline && knownPast !== source;
}
