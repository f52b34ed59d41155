/**
 * Validates a key after arithmetic, `append` or `revert`, whose results only the server computes.
 *
 * Reading before the write would serialize concurrent increments of one key, and would not see their combined result.
 * So the write is applied as given, and a value that fails the schema causes a warning.
 *
 * @module
 */
import type { Connection } from "../connection/connection.ts";
import type { Write } from "../types/operation_types.ts";
import { schemaUseOf } from "../keys/operations.ts";
import { warnOfMismatch } from "./schema_writes.ts";
import { isSameValue, schemaError, schemaOf } from "./schemas.ts";
import type { Key } from "../types.ts";
import { nameOf, type Shown, valueOf } from "../core/wire.ts";

/** The server's limit for one request. */
const readCountMax = 1_000;
/** The write has succeeded, so its caller should not wait long for a warning. */
const readTimeout = "2s";

/** For each client, the keys that it reads next, together. */
const nextReads = new WeakMap<
  Connection,
  { readonly keys: Map<string, number>; readonly found: Promise<(Shown | null)[]> }
>();

/** Returns true for arithmetic or an append on a key with a schema. */
export function needsLaterCheck(write: Write): boolean {
  return schemaUseOf(write) === "result" && schemaOf(write.key) !== undefined;
}

/**
 * Warns if the value of a key does not fit its schema. Never rejects, because the write has been applied.
 *
 * @param known The value, if the response to the write has it. Otherwise it is read.
 */
export async function checkStored(
  connection: Connection,
  key: Key,
  known?: Partial<Shown>,
): Promise<void> {
  const schema = schemaOf(key);
  if (schema === undefined) return;
  const name = nameOf(key);
  try {
    const found = known ?? await read(connection, name);
    if (!found) return;
    const stored = valueOf(found);
    const result = await schema["~standard"].validate(structuredClone(stored));
    if (result.issues) {
      const { message } = schemaError(name, result.issues);
      connection.warnings.report({
        code: "schema_mismatch",
        message: `${message}. The write was applied, and typed reads of the key now fail`,
      });
    } else if (!isSameValue(result.value, stored)) {
      const cause = "arithmetic, append() and revert() do not store the schema's output";
      warnOfMismatch(connection, { key }, cause);
    }
  } catch (error) {
    connection.warnings.reportOnce(schema, "unread", {
      code: "schema_not_checked",
      message: `The write to ${JSON.stringify(name)} was applied, but its schema could not check ` +
        `the result: ${error instanceof Error ? error.message : error}`,
    });
  }
}

async function read(connection: Connection, key: string): Promise<Shown | null> {
  let next = nextReads.get(connection);
  if (next === undefined || next.keys.size === readCountMax) {
    const keys = new Map<string, number>();
    const found = Promise.resolve().then(async () => {
      nextReads.delete(connection);
      const body = JSON.stringify({ reads: [...keys.keys()] });
      const request = { path: "/v1/txn", body, key, options: { timeout: readTimeout } } as const;
      return (await connection.send<{ reads: (Shown | null)[] }>(request)).reads;
    });
    nextReads.set(connection, next = { keys, found });
  }
  const at = next.keys.get(key) ?? next.keys.size;
  next.keys.set(key, at);
  return (await next.found)[at];
}
