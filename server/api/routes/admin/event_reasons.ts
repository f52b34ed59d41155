/**
 * Words the events that change settings.
 *
 * This happens when they are read, so that members of different releases store the same history.
 *
 * @module
 */
import { type ClusterEvent, detailsOf } from "../../../node/mod.ts";
import { settingChanges } from "./setting_values.ts";

/** Returns the reason of an event as operators see it. */
export function shownReason(event: ClusterEvent): string {
  const details = detailsOf(event);
  if (details.author !== undefined) {
    const changes = settingChanges(details)
      .map(({ name, from, to }) => `changed ${name} from ${from} to ${to}`);
    if (details.acceptsLayout) changes.push("accepted the layout");
    return `${details.author || "an operator"} ${changes.join(", ")}`;
  }
  const { policyHandover, adoptedArchive, ...others } = details.settings ?? {};
  if (policyHandover === undefined && adoptedArchive === undefined) return event.reason;
  return [
    adoptedArchive && `the cluster adopted the archive ${JSON.parse(adoptedArchive).target}`,
    adoptedArchive === "" && "the cluster gave up its adopted archive",
    policyHandover !== undefined && "the backup policy was saved for successors",
    Object.keys(others).length > 0 && JSON.stringify(others),
  ].filter(Boolean).join("; ");
}
