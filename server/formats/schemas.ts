/**
 * JSON Schemas of answers that several routes share, and a short way to write others.
 *
 * @module
 */
import { type ProblemBody, problemKinds } from "./errors.ts";
import type { Field, JsonSchema } from "./fields.ts";
import type { ObjectOf, Schema, TypeOf } from "./schema_types.ts";

type BaseType = "string" | "integer" | "number" | "boolean" | "object";
type TypeName = BaseType | `${BaseType}|null`;

/**
 * Returns the schema of an object.
 *
 * @param title Name of the schema in the OpenAPI document.
 * @param properties Schemas or names of types: `"string|null"` may be null. A property whose name ends
 * in `?` may be missing.
 */
export function objectSchema<
  const Properties extends Readonly<Record<string, JsonSchema | TypeName>>,
>(title: string, properties: Properties): Schema<ObjectOf<Properties>> {
  const entries = Object.entries(properties);
  return {
    title,
    type: "object",
    properties: Object.fromEntries(entries.map(([name, schema]) => [
      name.replace("?", ""),
      typeof schema === "string" ? typeSchema(schema) : schema,
    ])),
    required: entries.map(([name]) => name).filter((name) => !name.endsWith("?")),
    additionalProperties: false,
  };
}

function typeSchema(names: string): JsonSchema {
  const types = names.split("|");
  return { type: types.length === 1 ? types[0] : types };
}

/** Returns the schema of a list. */
export function listSchema<const Item extends JsonSchema>(
  items: Item,
): Schema<readonly TypeOf<Item>[]> {
  return { type: "array", items };
}

/** Returns the schema of a request field with a fixed set of words, for a response that repeats it. */
export function wordSchema<Word extends string>(field: Field<Word>): Schema<Word> {
  return field.schema;
}

/** Returns the schema, described. */
export function described<const Given extends JsonSchema | TypeName>(
  schema: Given,
  description: string,
): Schema<TypeOf<Given>> {
  const given: JsonSchema = typeof schema === "string" ? typeSchema(schema) : schema;
  return { ...given, description };
}

/** Returns the schema with null allowed. */
export function nullable<const Given extends JsonSchema>(
  schema: Given,
): Schema<TypeOf<Given> | null> {
  return { anyOf: [schema, { type: "null" }] };
}

/** Version of a commit. */
export const versionstamp: Schema<string> = {
  type: "string",
  pattern: "^[0-9a-f]{20}$",
  description: "20 lower-case hex digits. Later commits have higher ones",
};

/** Time to the microsecond. */
export const time: Schema<string> = {
  type: "string",
  pattern: "^\\d{4}-\\d\\d-\\d\\dT\\d\\d:\\d\\d:\\d\\d\\.\\d{6}Z$",
  description: "RFC 3339, in UTC, to the microsecond",
};

/** Duration, such as `30s`. */
export const durationSchema: Schema<string> = {
  type: "string",
  pattern: "^\\d+(ms|s|m|min|h|d)$",
  description: "A duration such as 30s",
};

/** Time from which a value is gone. */
export const expiresAt: Schema<string | null> = described(nullable(time), "When the value expires");

/** Property of a value that is attached to a lease. */
export const leaseProperties = {
  "lease?": described("string", "ID of the lease that the key is attached to"),
};

/** Properties that name a key. */
export const keyProperties = {
  "key?": described("string", "The key, where its bytes are UTF-8"),
  "keyBase64?": described("string", "Base64 of a key that is not valid UTF-8"),
};

/** Properties that name a prefix. */
export const prefixProperties = {
  "prefix?": described("string", "The prefix, where its bytes are UTF-8"),
  "prefixBase64?": described("string", "Base64 of a prefix that is not valid UTF-8"),
};

/** Properties that show a value. */
export const valueProperties = {
  "value?": {
    description:
      "JSON for the types application/json and application/x-deno-v8, text for types of text",
  },
  "valueBase64?": described("string", "Base64 of a value that is neither JSON nor text"),
};

/** Properties of a stored value with its key. */
export const entryProperties = {
  ...keyProperties,
  ...valueProperties,
  contentType: "string",
  versionstamp,
  expiresAt,
  ...leaseProperties,
} as const;

/** A stored value with its key. */
export const entry: Schema<ObjectOf<typeof entryProperties>> = objectSchema(
  "Entry",
  entryProperties,
);

/** Answer to a write. */
export const written = objectSchema("Written", { versionstamp });

/** Answer to a delete. */
export const deleted = objectSchema("Deleted", {
  deleted: described("boolean", "False if there was nothing to delete"),
  versionstamp,
});

/** An error (RFC 9457). Errors may have more properties. */
export const problem: Schema<ProblemBody> = {
  ...objectSchema("Problem", {
    type: "string",
    title: "string",
    status: "integer",
    detail: "string",
    code: { type: "string", enum: Object.keys(problemKinds) },
    retryable: described(
      "boolean",
      "True if nothing was applied, and the same request may succeed later",
    ),
  }) as JsonSchema,
  additionalProperties: true,
};
