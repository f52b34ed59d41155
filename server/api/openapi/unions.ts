/**
 * Describes a response that has one of several shapes so that a generated client can read its fields directly.
 *
 * @module
 */
import type { JsonSchema } from "../../formats/fields.ts";

interface ObjectSchema extends JsonSchema {
  readonly properties: Readonly<Record<string, JsonSchema>>;
  readonly required?: readonly string[];
}

/** Turns a union of objects into one object with the fields of all. */
export function flattenedUnion(schema: JsonSchema): JsonSchema {
  const { anyOf, ...rest } = schema;
  if (!Array.isArray(anyOf) || !anyOf.every(isObjectSchema)) return schema;
  return { ...rest, ...merged(anyOf) };
}

/** Returns one schema that accepts the values of several. A field is required if all of them require it. */
function merged(given: readonly JsonSchema[]): JsonSchema {
  const withoutText = (one: JsonSchema): string =>
    JSON.stringify({ ...one, description: undefined });
  const all = [...Map.groupBy(given, withoutText).values()].map(([first]) => first);
  if (all.length === 1) return all[0];
  if (all.every(({ type }) => type === "array")) {
    return { type: "array", items: merged(all.map(({ items }) => items as JsonSchema)) };
  }
  if (!all.every(isObjectSchema)) return { anyOf: all };
  const names = [...new Set(all.flatMap(({ properties }) => Object.keys(properties)))];
  return {
    type: "object",
    properties: Object.fromEntries(
      names.map((
        name,
      ) => [name, merged(all.map(({ properties }) => properties[name]).filter(Boolean))]),
    ),
    required: names.filter((name) => all.every(({ required }) => required?.includes(name))),
  };
}

function isObjectSchema(schema: JsonSchema): schema is ObjectSchema {
  return schema.type === "object" && schema.properties !== undefined;
}
