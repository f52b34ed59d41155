/**
 * Runs Standard Schema validators, and reports their issues with the key and the field.
 *
 * @module
 */
import { isPlain } from "../arguments/rules.ts";
import { AnkyloError } from "../core/errors.ts";
import type { SchemaResult, StandardSchemaV1 } from "../types.ts";

type Issues = NonNullable<SchemaResult<unknown>["issues"]>;

/** The schema of `keys<T>(prefix)`, which accepts every value. */
export const anyValue: StandardSchemaV1 = {
  "~standard": { version: 1, vendor: "ankylo", validate: (value) => ({ value }) },
};

/** Returns the schema of a key or a range, unless it has none or checks nothing. */
export function schemaOf(named: unknown): StandardSchemaV1 | undefined {
  const { schema } = named as { readonly schema?: StandardSchemaV1 };
  return schema === anyValue ? undefined : schema;
}

/** Returns what a schema makes of a value; without one, the value. @throws {AnkyloError} `invalid`. */
export async function parse(named: unknown, value: unknown, key?: string): Promise<unknown> {
  const schema = schemaOf(named);
  if (!schema) return value;
  const result = await schema["~standard"].validate(value);
  if (!result.issues) return result.value;
  throw schemaError(key ?? (named as { readonly key: string }).key, result.issues);
}

/** Returns the error for a value that a schema has rejected. */
export function schemaError(key: string, issues: Issues): AnkyloError {
  const [first] = issues;
  const field = first?.path?.map((part) => {
    const name = String(typeof part === "object" ? part.key : part);
    return /^[\w$@-]+$/.test(name) ? name : JSON.stringify(name);
  }).join(".") || undefined;
  const more = issues.length > 1 ? ` (and ${issues.length - 1} more)` : "";
  const message = `The value of ${JSON.stringify(key)} does not match its schema: ` +
    `${field ? `field ${field}: ` : ""}${first?.message ?? "rejected"}${more}`;
  return new AnkyloError("invalid", message, { code: "schema", key, field, issues });
}

/** Passes a schema's error to a callback. @throws any other error, and every error without a callback. */
export function skipInvalid(
  error: unknown,
  onInvalid: ((error: AnkyloError) => void) | undefined,
): void {
  if (!onInvalid || !(error instanceof AnkyloError) || error.problem?.code !== "schema") {
    throw error;
  }
  onInvalid(error);
}

/** Returns a schema's output, or undefined if it rejects the value or throws. */
export async function outputOf(
  schema: StandardSchemaV1,
  value: unknown,
): Promise<{ readonly value: unknown } | undefined> {
  try {
    // A validator may modify its argument.
    const result = await schema["~standard"].validate(structuredClone(value));
    return result.issues ? undefined : result;
  } catch {
    return undefined;
  }
}

/**
 * Returns true if two values are known to be the same. The order of fields and undefined fields do not count.
 *
 * Only plain objects, arrays, dates and bytes are compared by content. Any other object can hide its content, as a
 * `Set` or a private field does, so it equals only itself. Callers then keep the input, which loses nothing.
 */
export function isSameValue(left: unknown, right: unknown): boolean {
  if (left === right) return true;
  if (typeof left !== "object" || typeof right !== "object" || !left || !right) {
    const isNumeric = [left, right].every((one) => /^(number|bigint)$/.test(typeof one));
    return isNumeric && `${left}` === `${right}`;
  }
  const kind = kindOf(left);
  if (kind === undefined || kind !== kindOf(right)) return false;
  if (kind === "date") return +left === +right;
  if (kind === "bytes") {
    const [own, others] = [left, right] as Uint8Array[];
    return own.length === others.length && own.every((byte, at) => byte === others[at]);
  }
  const [own, others] = [fieldsOf(left), fieldsOf(right)];
  return own.size === others.size &&
    [...own].every(([name, member]) => isSameValue(member, others.get(name)));
}

/** Classifies an object whose content can be compared. `instanceof` would miss one of another realm, as under Jest. */
function kindOf(value: object): "object" | "array" | "date" | "bytes" | undefined {
  if (isPlain(value)) return "object";
  if (Array.isArray(value)) return value.constructor?.name === "Array" ? "array" : undefined;
  const tag = Object.prototype.toString.call(value);
  if (tag === "[object Date]") return "date";
  return tag === "[object Uint8Array]" ? "bytes" : undefined;
}

/** Returns the defined fields of an object, including those that JSON skips. */
function fieldsOf(value: object): Map<string | symbol, unknown> {
  const fields = new Map<string | symbol, unknown>();
  for (const name of Reflect.ownKeys(value)) {
    const member: unknown = Reflect.get(value, name);
    if (member !== undefined) fields.set(name, member);
  }
  return fields;
}
