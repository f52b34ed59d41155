/**
 * Helpers for the messages about archives in the cluster's event log and in errors.
 *
 * @module
 */
import type { EventText } from "../../sharding/backup/mod.ts";

/** Returns an event that concerns no Raft group. The node that reports it fills in its own name. */
export function eventOf(kind: EventText["kind"], reason: string): EventText {
  return { kind, node: "", groupId: 0, term: 0, reason };
}

/** Formats a version, which is a time in microseconds, as an ISO 8601 time. */
export function timeOf(version: number): string {
  return new Date(Math.floor(version / 1_000)).toISOString();
}
