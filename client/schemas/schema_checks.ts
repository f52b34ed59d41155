/**
 * Validates arithmetic, `append` and `revert`, whose results only the server computes.
 *
 * The client predicts the result from a read, and refuses a write that would make a valid value invalid. A condition
 * on that read would make concurrent increments conflict, so their combined result is validated afterwards.
 *
 * @module
 */
import type { Connection } from "../connection/connection.ts";
import { AnkyloError } from "../core/errors.ts";
import type { Content, KeyMutation, Write } from "../types/operation_types.ts";
import { mutated, schemaUseOf } from "../keys/operations.ts";
import { exactJson } from "../documents/mutations.ts";
import { now } from "../core/time.ts";
import { warnOfMismatch } from "./schema_writes.ts";
import { isSameValue, outputOf, schemaError, schemaOf } from "./schemas.ts";
import type { Key } from "../types.ts";
import { nameOf, type Shown, valueOf } from "../core/wire.ts";

/** The server's limit for one request. */
const readCountMax = 1_000;
/** The write has succeeded, so its caller should not wait long for a warning. */
const laterReadMs = 2_000;

const predictedErrors = new WeakSet<object>();

/** For each client, the keys that it reads next, together. */
const nextReads = new WeakMap<
  Connection,
  {
    readonly keys: Map<string, number>;
    readonly options: { endsAt: number };
    readonly found: Promise<(Shown | null)[]>;
  }
>();

/** Returns true for arithmetic or an append on a key with a schema. */
export function needsLaterCheck(write: Write): boolean {
  return schemaUseOf(write) === "result" && schemaOf(write.key) !== undefined;
}

/** @param json The write. @throws {AnkyloError} `invalid` if it would turn a valid or missing value into an invalid one. */
export async function checkPredicted(
  connection: Connection,
  { key, json, before }: { readonly key: Key; readonly json: string; readonly before?: Content },
): Promise<void> {
  const schema = schemaOf(key);
  const after = predicted(before, connection.json.parse(json));
  // The server reports why the write does not apply.
  if (schema === undefined || after === undefined) return;
  const value = connection.json.exact(
    valueOf(connection.json.parse<Shown>(exactJson.stringify(after))),
    nameOf(key),
  );
  const { issues } = await schema["~standard"].validate(value);
  // An old value may need several writes before it is valid.
  if (!issues || (before && !await outputOf(schema, valueOf(before)))) return;
  const error = schemaError(nameOf(key), issues);
  predictedErrors.add(error);
  throw error;
}

/** Returns true for an error of `checkPredicted`. It depends on the stored value. */
export function isPredicted(error: unknown): boolean {
  return error instanceof AnkyloError && predictedErrors.has(error);
}

/** Rethrows the failure of the read that a schema needs. */
export function withSchemaAdvice(error: unknown): never {
  if (!(error instanceof AnkyloError) || error.code !== "denied") throw error;
  error.message += ". A schema must read the value; to write without it, pass the key as a string";
  throw error;
}

/** Returns a key's content after a mutation; undefined if it has none, or the mutation fails. */
export function predicted(before: Content | undefined, mutation: KeyMutation): Content | undefined {
  try {
    return mutated(before, mutation);
  } catch {
    return undefined;
  }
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
    const found = known ?? await readStored(connection, name, now() + laterReadMs);
    if (!found) return;
    const stored = connection.json.exact(valueOf(found), name);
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

/** Reads a key outside the order of calls, in one request with the other keys of this turn. */
export async function readStored(
  connection: Connection,
  key: string,
  endsAt: number,
): Promise<Shown | null> {
  let next = nextReads.get(connection);
  if (next === undefined || next.keys.size === readCountMax) {
    const keys = new Map<string, number>();
    const options = { endsAt };
    const found = Promise.resolve().then(async () => {
      nextReads.delete(connection);
      const body = JSON.stringify({ reads: [...keys.keys()] });
      const request = { kind: "data", path: "/v1/txn", body, key, options } as const;
      return (await connection.call<{ reads: (Shown | null)[] }>(request)).reads;
    });
    nextReads.set(connection, next = { keys, options, found });
  }
  next.options.endsAt = Math.max(next.options.endsAt, endsAt);
  const at = next.keys.get(key) ?? next.keys.size;
  next.keys.set(key, at);
  return (await next.found)[at];
}
