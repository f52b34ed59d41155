/**
 * Applies a change of the cluster settings, and records it for its event.
 *
 * @module
 */
import {
  type ChangeRecord,
  type ClusterSettings,
  clusterSettingsDefault,
  type SettingsChange,
} from "./member.ts";

/** Returns the settings after a change. */
export function withSettingsChange(
  before: ClusterSettings,
  { settings, reset = [] }: SettingsChange<Partial<ClusterSettings>>,
): ClusterSettings {
  const kept: Partial<Record<keyof ClusterSettings, unknown>> = { ...before };
  for (const name of reset) delete kept[name];
  return { ...clusterSettingsDefault, ...kept as ClusterSettings, ...settings };
}

/** Returns what the event of a change records. A change without an author is internal, or precedes version 20. */
export function changeRecordOf(
  before: ClusterSettings,
  { settings, reset, author, unstored }: SettingsChange<Partial<ClusterSettings>>,
): ChangeRecord {
  if (author === undefined) return {};
  const names = [...Object.keys(settings), ...reset ?? []];
  const previous = Object.entries(before).filter(([name]) => names.includes(name));
  return {
    author,
    previous: Object.fromEntries(previous),
    ...reset && { reset },
    ...unstored && { unstored },
  };
}
