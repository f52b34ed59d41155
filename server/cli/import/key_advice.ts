/**
 * Suggests a `--key` that works for a sample of records.
 *
 * @module
 */
import { shellWord, shorten } from "../support/output.ts";
import { InputError } from "./input_error.ts";
import { fieldAt, rowNumberField } from "./key_template.ts";

/** The most convincing names come first. */
const idNames: readonly RegExp[] = [
  /^(_?id|uuid|key|pk)$/i,
  /(id|key|code|sku|slug)$|^(sk|email)$/i,
];

/** Returns a template whose keys are distinct in the sample. Uses `fallback` if no ID is. */
export function suggestKey(records: readonly unknown[], fallback: string = rowNumberField): string {
  const names = scalarPaths(records[0], 2).filter((name) =>
    /^[^{}]+$/.test(name) && name === name.trim()
  );
  const ids = [
    ...new Set(idNames.flatMap((pattern) => names.filter((name) => pattern.test(name)))),
  ];
  const isUsable = (fields: readonly string[]) => {
    const rows = records.map((record) => fields.map((name) => fieldAt(record, name)));
    return rows.flat().every(isKeyPart) &&
      new Set(rows.map((row) => row.join("/"))).size === rows.length;
  };
  // DynamoDB's sort key distinguishes items beyond any sample.
  const pair = ["pk", "sk"].flatMap((part) => ids.filter((name) => name.toLowerCase() === part));
  const choices = [...pair.length === 2 ? [pair] : [], ...ids.map((name) => [name])];
  return `item/${(choices.find(isUsable) ?? [fallback]).map((name) => `{${name}}`).join("/")}`;
}

export function isKeyPart(value: unknown): boolean {
  return value !== undefined && value !== "" && typeof value !== "object";
}

/** Returns the error for records that have no keys. */
export function keyRequired(
  line: number,
  { key, fields, records }: {
    readonly key: string;
    readonly fields: readonly string[];
    readonly records?: string;
  },
): InputError {
  return new InputError(
    "import_failed",
    `line ${line}: these records need a key template, such as ${layoutFlags(key, records)}. ` +
      `The fields are: ${shorten(fields.join(", "), 300)}`,
  );
}

export function layoutFlags(key: string, records?: string): string {
  return `${records === undefined ? "" : `--records ${shellWord(records)} `}--key ${
    shellWord(key)
  }`;
}

/** Returns the paths of the fields that can be part of a key, the outer ones first. */
export function scalarPaths(value: unknown, depth: number): string[] {
  if (depth === 0 || typeof value !== "object" || value === null || Array.isArray(value)) return [];
  const entries = Object.entries(value);
  return [
    ...entries.filter(([, item]) => isKeyPart(item)).map(([name]) => name),
    ...entries.flatMap(([name, item]) =>
      scalarPaths(item, depth - 1).map((path) => `${name}.${path}`)
    ),
  ];
}
