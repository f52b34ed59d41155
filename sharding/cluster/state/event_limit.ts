/**
 * The limit on events that applications cause, which could otherwise displace the cluster's history.
 *
 * @module
 */
import type { ClusterEvent } from "./member.ts";

/** The number of `undo` events within a day from which a token without all permissions can add none. */
export const undoEventsPerDayMax = 100;

const dayMicros = 86_400_000_000;

/** Returns the number of events of a kind within the day before a time. Replicas must agree on it. */
export function dailyCountOf(
  events: readonly ClusterEvent[],
  kind: ClusterEvent["kind"],
  atMicros: number,
): number {
  return events.filter((one) => one.kind === kind && one.atMicros > atMicros - dayMicros).length;
}
