/**
 * The type of a configuration field, and its names.
 *
 * @module
 */

/** The value of a field: durations in milliseconds, sizes in bytes. */
export type ConfigValue = string | number | boolean;

/** The kinds of values. */
export type ConfigKind = "text" | "choice" | "address" | "integer" | "duration" | "size" | "switch";

/**
 * Who decides the value of a setting.
 *
 * - `local`: each node, because the value describes its machine or applies only at its first start.
 * - `equal`: each node, but the members compare their values.
 * - `stored`: the cluster, once an operator has stored a value there. Until then the nodes' own values count.
 */
export type ConfigScope = "local" | "equal" | "stored";

/** A configuration field. */
export interface ConfigField {
  /** The name in a configuration file. Flag and environment name follow from it. */
  readonly name: string;
  readonly scope: ConfigScope;
  /** Set on a stored setting that discards data of all members. Without a stored value, their safest one applies. */
  readonly safest?: "largest";
  /** Set on a stored setting that has a value for each archive, which `backup policy set` stores. */
  readonly isBackupPolicy?: true;
  /** Set on an equal setting that protects data: whether it is stronger set or unset, or its values, weakest first. */
  readonly protection?: "set" | "unset" | readonly string[];
  /** Set if another rule keeps a member that restarts without this protection from doing harm. */
  readonly isGuardedAtRestart?: true;
  /** Set on an equal setting that is compared by fingerprints: of a token file, a key file, or shared secrets. */
  readonly secret?: "tokens" | "keys" | "shared";
  /** Set on an equal setting that only nodes with data, or with an etcd port, need. */
  readonly appliesTo?: "data" | "etcd";
  readonly kind: ConfigKind;
  /** The name of the value in help texts. */
  readonly shape: string;
  readonly description: string;
  readonly default?: ConfigValue;
  /** The smallest and the largest number. */
  readonly bounds?: readonly [number, number];
  /** The allowed words. */
  readonly choices?: readonly string[];
  /** The allowed text. Users never see it: a field with a pattern also has a `format`. */
  readonly pattern?: RegExp;
  /** The allowed text in words, and a valid value. */
  readonly format?: { readonly rule: string; readonly example: string };
  /** Set if there may be several values. Between them stand commas. */
  readonly isList?: true;
  /** Set if the value must never be printed. */
  readonly isSecret?: boolean;
}

/** Returns the flag of a field: `--data-dir` for `dataDir`. */
export function flagOf(field: Pick<ConfigField, "name">): string {
  return `--${field.name.replaceAll(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`)}`;
}

/** Returns the environment name of a field: `ANKYLO_DATA_DIR` for `dataDir`. */
export function environmentNameOf(field: Pick<ConfigField, "name">): string {
  return `ANKYLO_${field.name.replaceAll(/[A-Z]/g, (letter) => `_${letter}`).toUpperCase()}`;
}
