/**
 * Shows the stored settings: each effective value with its source, and the changes that events record.
 *
 * @module
 */
import { formatValue } from "../../../config/config.ts";
import type { ConfigValue } from "../../../config/field.ts";
import { type StoredField, storedFields } from "../../../config/stored_fields.ts";
import { formatSize } from "../../../config/values.ts";
import type { SettingsView } from "../../../requests/context/context.ts";
import type { ChangeRecord, OperatorSettings } from "../../../node/mod.ts";
import { durationText } from "../../../formats/durations.ts";
import { described, listSchema, objectSchema } from "../../../formats/schemas.ts";
import type { TypeOf } from "../../../formats/schema_types.ts";

/** The cluster settings that no node has a flag for: their fields in requests, and the text of their values. */
export const clusterOnlySettings = {
  autoReplaceAfterMs: { field: "autoReplaceAfter", textOf: durationText },
  splitSizeBytes: { field: "splitSizeBytes", textOf: formatSize },
  splitWritesPerSecond: { field: "splitWritesPerSecond", textOf: String },
  leaderLayout: { field: "leaderLayout", textOf: String },
} as const;

const names = listSchema({ type: "string" });

export const settingValueSchema = objectSchema("SettingValue", {
  name: { type: "string", enum: storedFields.map(({ name }) => name) },
  value: described({ type: ["number", "boolean"] }, "In milliseconds or bytes, if it has a unit"),
  text: described("string", "The value as a flag would give it"),
  source: described(
    { type: "string", enum: ["cluster", "members", "node"] },
    "Stored in the cluster, the largest value of the members, or the responding node's own",
  ),
  origin: described("string", "The source as text, with the members whose own values differ"),
  known: described(
    "boolean",
    "False while the value may turn out to be larger. Nothing is then discarded by it",
  ),
  unreported: described(names, "Members whose own value would count, but is unknown"),
});

export const settingChangeSchema = objectSchema("SettingChange", {
  name: "string",
  from: "string",
  to: "string",
});

/** Returns the effective value of each stored setting on this node. */
export function settingValues(settings: SettingsView): TypeOf<typeof settingValueSchema>[] {
  return storedFields.map((field) => {
    const { name } = field;
    const { value = field.default as number | boolean, source, isKnown } = settings.effective(name);
    const unreported = source !== "members" ? [] : settings.memberValues(name)
      .filter(({ isReported }) => !isReported).map((member) => member.name);
    const parts = [
      sourceText(field, { source, value, settings }),
      ...differences(field, { source, value, settings }),
      ...unreported.length > 0 ? [`not reported by ${unreported.join(", ")}`] : [],
      ...!isKnown && unreported.length === 0 ? ["not yet confirmed"] : [],
    ];
    const text = formatValue(field, value);
    return { name, value, text, source, origin: parts.join("; "), known: isKnown, unreported };
  });
}

/** Returns the old and the new value of each setting that a change names. */
export function settingChanges(
  { settings = {}, reset = [], previous = {}, unstored = {} }: ChangeRecord & {
    readonly settings?: OperatorSettings;
  },
): TypeOf<typeof settingChangeSchema>[] {
  return [...Object.keys(settings) as (keyof OperatorSettings)[], ...reset].map((name) => {
    const shown = (stored: ConfigValue | undefined): string => {
      if (stored !== undefined) return textOf(name, stored);
      const value = unstored[name];
      return value === undefined ? "the default" : `${textOf(name, value)} (not stored)`;
    };
    const field = isClusterOnly(name) ? clusterOnlySettings[name].field : name;
    return { name: field, from: shown(previous[name]), to: shown(settings[name]) };
  });
}

interface Shown {
  readonly source: "cluster" | "members" | "node";
  readonly value: number | boolean;
  readonly settings: SettingsView;
}

function sourceText(field: StoredField, { source, value, settings }: Shown): string {
  if (source === "cluster") return "stored in the cluster";
  const members = settings.memberValues(field.name);
  const isShared = members.every((member) => member.value === value);
  if (isShared && value === field.default) return "default";
  if (source === "node") return "this node's own value";
  return isShared ? "the members' own value" : "the largest value of the members";
}

/** Lists the members' own values, where they differ from the effective one. Defaults that are overridden do not count. */
function differences(field: StoredField, { source, value, settings }: Shown): string[] {
  const differing = settings.memberValues(field.name).filter((member) =>
    member.value !== undefined && member.value !== value &&
    (source !== "cluster" || member.value !== field.default)
  );
  const byValue = Map.groupBy(differing, (member) => member.value as ConfigValue);
  return [...byValue].map(([own, members]) => {
    const owned = `${formatValue(field, own)} on ${members.map(({ name }) => name).join(", ")}`;
    return source === "node" ? owned : `overrides ${owned}`;
  });
}

function isClusterOnly(name: string): name is keyof typeof clusterOnlySettings {
  return Object.hasOwn(clusterOnlySettings, name);
}

function textOf(name: string, value: ConfigValue): string {
  if (isClusterOnly(name)) return clusterOnlySettings[name].textOf(value as number);
  const field = storedFields.find((one) => one.name === name);
  // A later release may have recorded the event.
  return field === undefined ? String(value) : formatValue(field, value);
}
