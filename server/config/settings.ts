/**
 * The names, types, defaults and bounds of settings, all derived from the table in `fields.ts`.
 *
 * @module
 */
import { invariant } from "../../storage/env/mod.ts";
import type { ConfigField } from "./field.ts";
import { configFields, type DeclaredField } from "./fields.ts";

type NameOf<Properties> = Extract<DeclaredField, Properties>["name"];

/** The name of a setting. */
export type SettingName = DeclaredField["name"];

/** The name of an integer, duration or size setting. */
export type NumberSettingName = NameOf<{ kind: "integer" | "duration" | "size" }>;

/** The name of a boolean setting. */
export type SwitchSettingName = NameOf<{ kind: "switch" }>;

/** The value of a setting as text: one of its choices, if it has any. */
export type SettingText<Name> = Name extends NameOf<{ kind: "choice" }>
  ? Extract<DeclaredField, { name: Name; kind: "choice" }>["choices"][number]
  : string;

/** The value of a setting. Durations are in milliseconds, and sizes in bytes. */
export type SettingValue<Name extends SettingName> = Name extends NumberSettingName ? number
  : Name extends SwitchSettingName ? boolean
  : SettingText<Name>;

/**
 * The type of a parameter that names a setting. A literal must be one of `Allowed`. A plain `string` is accepted and
 * checked at run time, because embedding programs may compute names.
 */
export type SettingArgument<Given extends string, Allowed extends SettingName = SettingName> =
  string extends Given ? Given : Allowed;

/** Returns the default of a setting that has a fixed one. */
export function settingDefault<Name extends NameOf<{ default: unknown }>>(
  name: Name,
): SettingValue<Name> {
  return fieldOf(name).default as SettingValue<Name>;
}

/** Returns the minimum and maximum of a numeric setting. */
export function settingBounds(name: NameOf<{ bounds: unknown }>): readonly [number, number] {
  return fieldOf(name).bounds as readonly [number, number];
}

/** Returns the allowed values of a setting, in the order of the table. */
export function settingChoices<Name extends NameOf<{ kind: "choice" }>>(
  name: Name,
): readonly SettingText<Name>[] {
  return fieldOf(name).choices as readonly SettingText<Name>[];
}

/** Tells whether a field is one of the named settings. Unlike a comparison with `field.name`, it is type-checked. */
export function isSetting(field: ConfigField, ...names: readonly SettingName[]): boolean {
  return names.some((name) => name === field.name);
}

function fieldOf(name: SettingName): ConfigField {
  const field = configFields.find((one) => one.name === name);
  invariant(field !== undefined, () => `Unknown setting ${name}`);
  return field;
}
