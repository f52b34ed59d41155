/**
 * The client's methods for one key. Most calls join a batch; one with `where` or `returning` is a transaction.
 *
 * @module
 */
import { checkOf, CommitRequest } from "../transactions/atomic.ts";
import { batchPath, type CallQueue } from "./call_queue.ts";
import { writeOptionsOf } from "./write_arguments.ts";
import type { Connection } from "../connection/connection.ts";
import { AnkyloError, asConflict, errorOf } from "../core/errors.ts";
import { entryAt } from "../changes/history.ts";
import { exactJson } from "../documents/mutations.ts";
import type { KeyOp, Write } from "../types/operation_types.ts";
import { forEachKeyOp, mutated, operations, optionNamesOf } from "./operations.ts";
import { checkStored, needsLaterCheck } from "../schemas/schema_checks.ts";
import { formOf } from "../schemas/schema_upserts.ts";
import type { Call, Client, Conditional, Entry, Getting, Key } from "../types.ts";
import { checkOptions } from "../core/warnings.ts";
import { entryOf, nameOf, pathOf, type Shown } from "../core/wire.ts";
import { writeOf } from "./writes.ts";

type WriteOptions = Call & Conditional & {
  readonly ifVersion?: string | null;
  readonly returning?: boolean;
};

type KeyCalls = Pick<Client, "get" | "getEntry" | KeyOp>;

type Outcome = Partial<Shown> & { readonly versionstamp: string; readonly entry?: Entry };

const knownOptions: Readonly<Record<KeyOp, readonly string[]>> = forEachKeyOp(
  (op) => [...optionNamesOf(op), "where", "orAbsent", ...operations[op].callOptions],
);
const getOptions = ["at", "maxStaleness"];

/** Returns the methods. */
export function keyCallsOver(connection: Connection, queue: CallQueue): KeyCalls {
  const read = async (method: string, key: Key, options: Getting = {}) => {
    checkOptions(method, options, getOptions);
    const { at, maxStaleness } = options;
    if (at !== undefined) return await connection.during(() => entryAt(connection, key, options));
    const path = maxStaleness === undefined ? batchPath : pathOf(batchPath, { maxStaleness });
    const found = await queue.add({ op: "get", key }, options, path);
    return found.status === 200 ? entryOf(key, found) : undefined;
  };
  const write = (
    given: Pick<Write<KeyOp>, "op" | "key" | "given">,
    options: WriteOptions = {},
  ): Promise<Outcome> => {
    const { op } = given;
    const known = knownOptions[op];
    checkOptions(op, options, known);
    const operation = writeOf(given, options);
    const ifVersion = known.includes("ifVersion") ? options.ifVersion : undefined;
    const returning = known.includes("returning") && options.returning;
    if (options.where !== undefined || options.orAbsent || returning || !operations[op].isBatched) {
      return connection.during(() =>
        commit(connection, operation, { ...options, ifVersion, returning })
      );
    }
    if (needsLaterCheck(operation)) {
      return connection.during(async () => {
        const done = await queue.add(operation, options);
        // Without a field, the result is the whole value.
        await checkStored(
          connection,
          operation.key,
          "field" in operation ? undefined : done,
        );
        return done;
      });
    }
    if (ifVersion === undefined) return queue.add(operation, options);
    const isAbsent = ifVersion === null && op === "set";
    return queue.add(
      { ...operation, ...isAbsent ? { ifNoneMatch: "*" } : { ifMatch: ifVersion } },
      options,
    );
  };
  const method = (op: KeyOp) => {
    const call = async (key: Key, given: unknown, ...rest: [options?: Call]) => {
      const options = writeOptionsOf(op, rest);
      return resultOf({ op, given }, await write({ op, key, given }, options));
    };
    if (operations[op].argument !== undefined) return call;
    return (key: Key, ...rest: [options?: Call]) => call(key, undefined, ...rest);
  };
  return {
    get: async (key: Key, options?: Getting) => (await read("get", key, options))?.value,
    getEntry: (key: Key, options?: Getting) => read("getEntry", key, options),
    ...forEachKeyOp(method),
  } as KeyCalls;
}

/** Runs one write as a transaction. */
async function commit(
  connection: Connection,
  operation: Write<KeyOp>,
  { where, orAbsent, ifVersion, returning, signal, timeout }: WriteOptions,
): Promise<Outcome> {
  const { key } = operation;
  const request = new CommitRequest(connection);
  if (where !== undefined) request.checks.push(checkOf(key, { where, orAbsent }));
  else if (orAbsent) throw new AnkyloError("invalid", "Cannot use orAbsent without where");
  if (ifVersion !== undefined) {
    request.checks.push(checkOf(key, ifVersion === "*" ? { where: [] } : ifVersion));
  }
  const mutation = request.write(operation);
  const { versionstamp, reads: [before], results: [value] = [] } = await request.send(
    { signal, timeout },
    { reads: returning || (orAbsent && operation.op === "delete") ? [nameOf(key)] : [] },
  );
  // Without `orAbsent`, a `where` check holds only for a key that exists.
  if (!returning) {
    return { versionstamp, value, deleted: before !== null, touched: value !== false };
  }
  try {
    // A transaction reads the document from before its patch.
    const after = mutated(
      before ?? undefined,
      connection.json.parse(formOf(await mutation, !!before)),
    );
    const shown = connection.json.parse<Shown>(exactJson.stringify({ ...after, versionstamp }));
    return { versionstamp, entry: await entryOf(key, { ...shown, key: nameOf(key) }) };
  } catch (cause) {
    const { message, problem } = cause as AnkyloError;
    const text = `The patch was applied, but its result cannot be returned: ${message}`;
    throw new AnkyloError("unknown", text, problem, cause);
  }
}

/** Returns what a call resolves with. */
function resultOf(
  { op, given }: Pick<Write<KeyOp>, "op" | "given">,
  outcome: Outcome,
): string | number | bigint | boolean | Entry {
  switch (operations[op].result) {
    case "version":
      if (outcome.code === "key_not_found") throw asConflict(errorOf(outcome as Shown));
      return outcome.entry ?? outcome.versionstamp;
    case "number":
      return resultLike(given, outcome.value) as number | bigint;
    case "deleted":
      return outcome.deleted === true;
    case "touched":
      return outcome.touched === true;
  }
}

/** Returns a result in the type of its operand. Two callers of a sequence could otherwise get the same number. */
function resultLike(operand: unknown, result: unknown): unknown {
  const isBigint = typeof operand === "bigint";
  if (
    isBigint
      ? typeof result === "bigint" || Number.isSafeInteger(result)
      : typeof result !== "bigint"
  ) {
    return isBigint ? BigInt(result as number) : result;
  }
  const message =
    `The operation was applied, but a ${isBigint ? "bigint" : "number"} cannot hold the result; ` +
    "for integers beyond 2^53, connect with { bigint: true } and pass a bigint";
  throw new AnkyloError("unknown", message, { code: "inexact_number" });
}
