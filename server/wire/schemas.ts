/**
 * JSON Schemas of answers that several routes share, and a short way to write others.
 *
 * @module
 */
import { problemKinds } from "./errors.ts";
import type { JsonSchema } from "./fields.ts";

type BaseType = "string" | "integer" | "number" | "boolean" | "object";
type TypeName = BaseType | `${BaseType}|null`;

/**
 * Returns the schema of an object.
 *
 * @param title Name of the schema in the OpenAPI document.
 * @param properties Schemas or names of types: `"string|null"` may be null. A property whose name ends
 * in `?` may be missing.
 */
export function objectSchema(
  title: string,
  properties: Readonly<Record<string, JsonSchema | TypeName>>,
): JsonSchema {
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
export function listSchema(items: JsonSchema): JsonSchema {
  return { type: "array", items };
}

/** Returns the schema, described. */
export function described(schema: JsonSchema | TypeName, description: string): JsonSchema {
  return { ...(typeof schema === "string" ? typeSchema(schema) : schema), description };
}

/** Returns the schema with null allowed. */
export function nullable(schema: JsonSchema): JsonSchema {
  return { anyOf: [schema, { type: "null" }] };
}

/** Version of a commit. */
export const versionstamp: JsonSchema = {
  type: "string",
  pattern: "^[0-9a-f]{20}$",
  description: "20 lower-case hex digits. Later commits have higher ones",
};

/** Time to the microsecond. */
export const time: JsonSchema = {
  type: "string",
  pattern: "^\\d{4}-\\d\\d-\\d\\dT\\d\\d:\\d\\d:\\d\\d\\.\\d{6}Z$",
  description: "RFC 3339, in UTC, to the microsecond",
};

/** Duration, such as `30s`. */
export const durationSchema: JsonSchema = {
  type: "string",
  pattern: "^\\d+(ms|s|m|h|d)$",
  description: "A duration such as 30s",
};

/** Time from which a value is gone. */
export const expiresAt: JsonSchema = described(nullable(time), "When the value expires");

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
export const entry: JsonSchema = objectSchema("Entry", entryProperties);

/** Answer to a write. */
export const written: JsonSchema = objectSchema("Written", { versionstamp });

/** Answer to a delete. */
export const deleted: JsonSchema = objectSchema("Deleted", {
  deleted: described("boolean", "False if there was nothing to delete"),
  versionstamp,
});

/** An error (RFC 9457). Errors may have more properties. */
export const problem: JsonSchema = {
  ...objectSchema("Problem", {
    type: "string",
    title: "string",
    status: "integer",
    detail: "string",
    code: { type: "string", enum: Object.keys(problemKinds) },
    retryable: described("boolean", "True if the same request may succeed later"),
  }),
  additionalProperties: true,
};
