/**
 * The client's methods for one key. Most calls join a batch; one with `where` or `returning` is a transaction.
 *
 * @module
 */
import { checkOf, CommitRequest } from "../transactions/atomic.ts";
import type { CallQueue } from "./call_queue.ts";
import type { Connection } from "../connection/connection.ts";
import { AnkyloError, appliedError, asConflict, errorOf } from "../core/errors.ts";
import type { JsonCodec } from "../core/numbers.ts";
import { entryAt } from "../changes/history.ts";
import { exactJson } from "../documents/mutations.ts";
import type { KeyOp, Write } from "../types/operation_types.ts";
import { forEachKeyOp, mutated, operations } from "./operations.ts";
import { checkStored, needsLaterCheck } from "../schemas/schema_checks.ts";
import { formOf } from "../schemas/schema_upserts.ts";
import type { Call, Client, Conditional, Entry, Getting, Key } from "../types.ts";
import { entryOf, nameOf, type Shown, valueOf } from "../core/wire.ts";
import { writeOf } from "./writes.ts";

type WriteOptions = Call & Conditional & {
  readonly ifVersion?: string | null;
  readonly returning?: boolean;
};

type KeyCalls = Pick<Client, "get" | "getEntry" | KeyOp>;

type Outcome = Partial<Shown> & { readonly versionstamp: string; readonly entry?: Entry };

const noOptions = {};

/** Returns the methods. */
export function keyCallsOver(connection: Connection, queue: CallQueue): KeyCalls {
  const { json } = connection;
  // Each `async` function on the way would cost a call another promise.
  const getEntry = (key: Key, options: Getting = noOptions): Promise<Entry | undefined> => {
    if (options.at !== undefined) return connection.during(() => entryAt(connection, key, options));
    return queue.add({ op: "get", key }, options, options.maxStaleness)
      .then((found) => found.status === 200 ? entryOf(key, found, json) : undefined);
  };
  const get = (key: Key, options: Getting = noOptions): Promise<unknown> => {
    if (options.at !== undefined || typeof key !== "string") {
      return getEntry(key, options).then((entry) => entry?.value);
    }
    return queue.add({ op: "get", key }, options, options.maxStaleness)
      .then((found) => found.status === 200 ? json.exact(valueOf(found), found.key) : undefined);
  };
  const write = (
    given: Pick<Write<KeyOp>, "op" | "key" | "given">,
    options: WriteOptions = noOptions,
  ): Promise<Outcome> => {
    const { op } = given;
    const operation = writeOf(given, options);
    const { ifVersion, returning, where } = options;
    if (where !== undefined || returning || !operations[op].isBatched) {
      return connection.during(() => commit(connection, operation, options));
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
    const call = async (key: Key, given: unknown, options?: Call) =>
      resultOf({ op, given }, await write({ op, key, given }, options), json);
    if (operations[op].argument !== undefined) return call;
    return (key: Key, options?: Call) => call(key, undefined, options);
  };
  return {
    get,
    getEntry,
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
  if (ifVersion !== undefined) request.checks.push(checkOf(key, ifVersion));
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
    return {
      versionstamp,
      entry: await entryOf(key, { ...shown, key: nameOf(key) }, connection.json),
    };
  } catch (cause) {
    throw appliedError(cause, versionstamp);
  }
}

/** Returns what a call resolves with. */
function resultOf(
  { op, given }: Pick<Write<KeyOp>, "op" | "given">,
  outcome: Outcome,
  json: JsonCodec,
): string | number | bigint | boolean | Entry {
  switch (operations[op].result) {
    case "version":
      if (outcome.code === "key_not_found") throw asConflict(errorOf(outcome as Shown));
      return outcome.entry ?? outcome.versionstamp;
    case "number":
      try {
        return resultLike(given, json.exact(outcome.value)) as number | bigint;
      } catch (cause) {
        throw appliedError(cause, outcome.versionstamp);
      }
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
  const message = isBigint
    ? `a bigint cannot hold ${result}; pass a number`
    : `a number cannot hold ${result}; pass a bigint`;
  throw new AnkyloError("invalid", message, { code: "inexact_number" });
}
