/**
 * Reads the typed details of cluster events. An event's `reason` is for operators, and no decision depends on it.
 *
 * @module
 */
import { detailsFromReason } from "../../legacy/event_reasons.ts";
import type { ClusterEvent, EventDetails } from "./member.ts";

/** Returns the details of an event, including one that was stored before cluster version 20. */
export function detailsOf(event: ClusterEvent): EventDetails {
  return event.details ?? detailsFromReason(event);
}
