/**
 * The checks in the body of `POST /v1/txn`.
 *
 * @module
 */
import { type Check, filterOf, QuerySyntaxError } from "../../node/mod.ts";
import { RequestError } from "../../wire/errors.ts";
import { type Field, list, readFields, unreadable } from "../../wire/fields.ts";
import { keyFields, plainBytes, readKey } from "../../wire/keys.ts";
import { conditionCountMax, querySizeBytesMax } from "../../wire/limits.ts";
import { parseConditionVersion } from "../../wire/times.ts";

const checkedVersion: Field<number | null> = {
  rule: "a versionstamp, or null for a key without a value",
  schema: { type: ["string", "null"] },
  parse: (given) =>
    typeof given === "string" ? parseConditionVersion(given) : given === null ? null : undefined,
};

const conditions: Field<readonly string[]> = {
  ...list(plainBytes.schema, conditionCountMax),
  rule: `a list of at most ${conditionCountMax} conditions, such as ["stock>=1"]`,
  parse(given) {
    if (!Array.isArray(given) || given.length > conditionCountMax) return undefined;
    const texts = given.map((condition) => plainBytes.parse(condition));
    return texts.every((text) => text !== undefined) ? texts : undefined;
  },
};

/** Fields of a check. */
export const checkFields = { ...keyFields, versionstamp: checkedVersion, where: conditions };

/** Reads a check. @param path Its place in the body. @throws {RequestError} */
export function readCheck(given: unknown, path: string): Check {
  const fields = readFields(checkFields, given, path);
  const { versionstamp: version, where } = fields;
  if (where === undefined) {
    if (version === undefined) throw unreadable({ field: `${path}.versionstamp` }, "it is missing");
    return { key: readKey(fields, path), version };
  }
  const field = `${path}.where`;
  if (version !== undefined) {
    throw unreadable({ field }, "it cannot be combined with versionstamp: use two checks");
  }
  checkConditions(where, field);
  return { key: readKey(fields, path), where };
}

function checkConditions(where: readonly string[], field: string): void {
  if (where.reduce((sum, { length }) => sum + length, 0) > querySizeBytesMax) {
    const message = `Cannot read ${field}: conditions have at most ${querySizeBytesMax} bytes`;
    throw new RequestError("invalid_request", message, { field, limit: querySizeBytesMax });
  }
  try {
    filterOf(where);
  } catch (error) {
    throw error instanceof QuerySyntaxError ? unreadable({ field }, error.message) : error;
  }
}
