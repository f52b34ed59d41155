/**
 * Events about archives, as operators read them.
 *
 * @module
 */
import type { EventText } from "../../sharding/backup/mod.ts";

/** Returns an event about an archive. The node that tells it adds its name. */
export function eventOf(kind: EventText["kind"], reason: string): EventText {
  return { kind, node: "", groupId: 0, term: 0, reason };
}

/** Returns a version as a time for people. */
export function timeOf(version: number): string {
  return new Date(Math.floor(version / 1_000)).toISOString();
}
