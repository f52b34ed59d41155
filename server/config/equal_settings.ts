/**
 * Compares the values that members report for the settings whose scope in `fields.ts` is `equal`.
 *
 * @module
 */
import { allowsWeaker, type NodeSettings, type OwnValue } from "../node/mod.ts";
import { durationText } from "../formats/durations.ts";
import { type ConfigField, flagOf } from "./field.ts";
import { configFields } from "./fields.ts";

/** A setting whose values differ. */
export interface Difference {
  readonly field: ConfigField;
  /** The nodes that were compared. */
  readonly nodes: readonly string[];
  /** Says which nodes have which value. It contains no fingerprint. */
  readonly text: string;
  /** True if every two nodes share one of their secrets. */
  readonly isRotation: boolean;
}

interface NodeValue {
  readonly name: string;
  readonly value: OwnValue;
}

/** The settings that must be equal. */
export const equalFields: readonly ConfigField[] = configFields.filter((field) =>
  field.scope === "equal"
);

/** Returns the settings in which nodes differ. Root tokens are compared one by one elsewhere. */
export function findDifferences(nodes: readonly NodeSettings[]): readonly Difference[] {
  return equalFields.filter(({ secret }) => secret !== "tokens").flatMap((field) => {
    const values = valuesOf(field, nodes);
    const groups = [...Map.groupBy(values, ({ value }) => comparedPart(field, value)).values()];
    if (groups.length < 2) return [];
    const text = groups.map((group, index) => {
      const [{ value }] = group;
      const shown = field.secret !== undefined && isSet(value)
        ? `secret ${index + 1}`
        : textOf(field, value);
      return `${group.map(({ name }) => name).join(", ")}: ${shown}`;
    }).join("; ");
    const isRotation = field.secret !== undefined &&
      values.every((one) => values.every((other) => overlap(one.value, other.value)));
    return [{ field, nodes: values.map(({ name }) => name), text, isRotation }];
  });
}

/**
 * Returns why a node's protection is too weak for a cluster, if it is.
 *
 * @param fields The settings to compare.
 */
export function whyWeaker(
  node: NodeSettings,
  members: readonly NodeSettings[],
  fields: readonly ConfigField[] = equalFields,
): string | undefined {
  const found = fields.flatMap((field) => {
    const stronger = strongerThan(node, members, field);
    if (stronger.length === 0 || allowsWeaker(node.settings, field.name)) return [];
    const [{ name, value }] = stronger;
    const own = textOf(field, node.settings[field.name]);
    return [{ field, text: `${flagOf(field)} is ${own}, but ${textOf(field, value)} on ${name}` }];
  });
  if (found.length === 0) return undefined;
  const names = found.map(({ field }) => flagOf(field).slice(2)).join(",");
  return `${node.name} has weaker protection than the other members ` +
    `(${found.map(({ text }) => text).join("; ")}): start it with their settings or, to turn ` +
    `that protection off, with --allow-weaker ${names}`;
}

/** Returns the values of some nodes that protect better than a node's own. */
export function strongerThan(
  node: NodeSettings,
  others: readonly NodeSettings[],
  field: ConfigField,
): readonly NodeValue[] {
  const [own] = valuesOf(field, [node]);
  if (own === undefined) return [];
  return valuesOf(field, others).filter(({ value }) =>
    strengthOf(field, value) > strengthOf(field, own.value)
  );
}

/** Returns the values of the nodes to which a setting applies. */
function valuesOf(field: ConfigField, nodes: readonly NodeSettings[]): readonly NodeValue[] {
  return nodes.flatMap(({ name, role, settings: { [field.name]: value } }) => {
    const applies = field.appliesTo !== "data" || role === "data" || role === "learner";
    return value === undefined || !applies ? [] : [{ name, value }];
  });
}

function strengthOf({ protection }: ConfigField, value: OwnValue): number {
  if (protection === undefined) return 0;
  if (typeof protection === "object") return protection.indexOf(String(value));
  return Number(isSet(value) === (protection === "set"));
}

/** Only the first key of a file encrypts. The others may be dropped at any time. */
function comparedPart({ secret }: ConfigField, value: OwnValue): string {
  return String(secret === "keys" && typeof value === "object" ? value.slice(0, 1) : value);
}

function overlap(left: OwnValue, right: OwnValue): boolean {
  return typeof left === "object" && typeof right === "object" &&
    left.some((fingerprint) => right.includes(fingerprint));
}

function isSet(value: OwnValue): boolean {
  return typeof value === "object" ? value.length > 0 : value !== false;
}

function textOf({ kind, secret }: ConfigField, value: OwnValue): string {
  if (kind === "switch") return String(value);
  if (!isSet(value)) return "not set";
  if (secret !== undefined || value === true) return "set";
  return kind === "duration" ? durationText(Number(value)) : String(value);
}
