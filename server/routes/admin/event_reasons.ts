/**
 * Words the events that the meta group stores as JSON with internal settings.
 *
 * This happens when they are read, so that members of different releases store the same history.
 *
 * @module
 */
import type { ClusterEvent } from "../../node/mod.ts";

/** Returns the reason of an event as operators see it. */
export function shownReason({ kind, reason }: Pick<ClusterEvent, "kind" | "reason">): string {
  if (kind !== "settings" || !/^\{.*"(policyHandover|adoptedArchive)":.*\}$/.test(reason)) {
    return reason;
  }
  const { policyHandover, adoptedArchive, ...others } = JSON.parse(reason);
  return [
    adoptedArchive && `the cluster adopted the archive ${JSON.parse(adoptedArchive).target}`,
    adoptedArchive === "" && "the cluster gave up its adopted archive",
    policyHandover !== undefined && "the backup policy was saved for successors",
    Object.keys(others).length > 0 && JSON.stringify(others),
  ].filter(Boolean).join("; ");
}
