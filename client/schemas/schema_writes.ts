/**
 * Encodes a whole value for a key that may have a schema.
 *
 * Reads return a schema's output, while queries and indexes see what is stored. The two agree if the output is stored.
 * That is safe only if JSON preserves the output and the schema leaves it unchanged, because reads validate it again.
 *
 * @module
 */
import type { Connection } from "../connection/connection.ts";
import type { Operation, Write } from "../types/operation_types.ts";
import { schemaUseOf } from "../keys/operations.ts";
import { isSameValue, outputOf, schemaError, schemaOf } from "./schemas.ts";
import type { StandardSchemaV1 } from "../types.ts";
import { nameOf, type Shown, valueOf } from "../core/wire.ts";
import { uncheckedJsonOf } from "../keys/writes.ts";

/** Returns an operation as JSON, with the schema's output as its value where that is safe. */
export async function jsonOf(operation: Operation, connection: Connection): Promise<string> {
  if (operation.op === "get") return uncheckedJsonOf(operation, connection.json);
  const isWhole = schemaUseOf(operation) === "value";
  const schema = isWhole ? schemaOf(operation.key) : undefined;
  if (schema) return await validatedJsonOf(operation, { schema, connection });
  const json = uncheckedJsonOf(operation, connection.json);
  // Simulator seeds replay only if these writes keep their number of microtasks.
  if (isWhole) await undefined;
  return json;
}

/** Returns an operation as JSON with another value, or undefined if JSON would change that value. */
export function jsonWith(
  operation: Write,
  given: unknown,
  { json }: Connection,
): string | undefined {
  try {
    return uncheckedJsonOf({ ...operation, given }, json);
  } catch {
    return undefined;
  }
}

/** Warns, once for each schema and cause, that typed reads of a key differ from its stored value. */
export function warnOfMismatch(
  connection: Connection,
  { key }: Pick<Operation, "key">,
  cause: string,
): void {
  connection.warnings.reportOnce(schemaOf(key) ?? connection, cause, {
    code: "schema_output_not_stored",
    message: `Typed reads of ${JSON.stringify(nameOf(key))} will differ from the stored value, ` +
      `which queries and indexes use: ${cause}`,
  });
}

async function validatedJsonOf(
  operation: Write,
  { schema, connection }: { readonly schema: StandardSchemaV1; readonly connection: Connection },
): Promise<string> {
  const { key, given } = operation;
  const decoded = (json: string) => valueOf(connection.json.parse<Shown>(json));
  const input = jsonWith(operation, given, connection);
  let result = schema["~standard"].validate(given);
  if ("then" in result) {
    result = await result;
    // The caller may have modified its value in the meantime.
    if (input !== undefined && input !== jsonWith(operation, given, connection)) {
      result = await schema["~standard"].validate(decoded(input));
    }
  }
  if (result.issues) throw schemaError(nameOf(key), result.issues);
  const output = jsonWith(operation, result.value, connection);
  if (output !== undefined) {
    if (output === input) return output;
    const stored = decoded(output);
    const again = await outputOf(schema, stored);
    if (again && isSameValue(again.value, stored)) return output;
  }
  // This throws if the input cannot be stored either.
  const json = input ?? uncheckedJsonOf(operation, connection.json);
  const cause = output === undefined
    ? "JSON cannot hold the schema's output, so the input was stored"
    : "the schema rejects or changes its own output, so the input was stored";
  warnOfMismatch(connection, operation, cause);
  return json;
}
