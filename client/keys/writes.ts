/**
 * Turns the arguments of a write into an operation of the HTTP API, as the table in `operations.ts` describes.
 *
 * @module
 */
import { AnkyloError } from "../core/errors.ts";
import { describe, isPlain, isText } from "../arguments/rules.ts";
import { checkedQueueName } from "../core/identifiers.ts";
import { type JsonCodec, locationOf } from "../core/numbers.ts";
import type { Op, Operation, OptionsOf, Write } from "../types/operation_types.ts";
import { isOfQueue, operations } from "./operations.ts";
import type { Key } from "../types.ts";
import { nameOf } from "../core/wire.ts";

/** Returns the write for a call's arguments. @throws {AnkyloError} `invalid`. */
export function writeOf<Name extends Op>(
  { op, key, given }: { readonly op: Name; readonly key: Key; readonly given?: unknown },
  options: OptionsOf<Name>,
): Write<Name> {
  const row = operations[op];
  const encoders: Readonly<Record<string, (given: never) => unknown>> = row.options;
  const write = { op, key, given: given === undefined ? row.argumentDefault : given } as Write;
  if (isOfQueue(write)) checkedQueueName(key);
  for (const name in encoders) {
    const option = (options as Readonly<Record<string, unknown>>)[name];
    if (option !== undefined) Reflect.set(write, name, encoders[name](option as never));
  }
  return write as Write<Name>;
}

/** Returns an operation as JSON without consulting its schema. */
export function uncheckedJsonOf(operation: Operation, codec: JsonCodec): string {
  const { key } = operation;
  if (operation.op === "get") return JSON.stringify({ op: "get", key: nameOf(key) });
  const { given } = operation;
  const { argument } = operations[operation.op];
  const fields = isOfQueue(operation)
    ? { ...operation, key: undefined, queue: checkedQueueName(key), given: undefined }
    : { ...operation, key: nameOf(key), given: undefined };
  if (argument === undefined) return JSON.stringify(fields);
  if (argument !== "body") return codec.stringify({ ...fields, [argument]: given });
  return `${JSON.stringify(fields).slice(0, -1)},${valueJson(given, codec, operation.op)}}`;
}

/** Returns a value as a field of a body. @throws {AnkyloError} if JSON would change it. */
function valueJson(value: unknown, codec: JsonCodec, op: Op): string {
  if (typeof value === "string") {
    if (isText(value)) return `"value":${JSON.stringify(value)}`;
    throw new AnkyloError(
      "invalid",
      "Cannot store a string with an unpaired surrogate: UTF-8 would change it",
    );
  }
  if (value instanceof Uint8Array) return `"valueBase64":"${value.toBase64()}"`;
  const json = codec.stringify(value, (holder, name) => {
    const given = holder[name];
    // A missing field of a document reads as undefined. In a merge, it would keep the old value instead.
    const isKept = given === undefined
      ? value !== undefined && !Array.isArray(holder) && op !== "merge"
      : isKeptByJson(given);
    if (isKept) return;
    const advice = given === undefined && op === "merge"
      ? "pass null to remove the field, or omit it to keep it"
      : "JSON would change it; convert it to plain objects, arrays, strings and finite numbers";
    throw new AnkyloError(
      "invalid",
      `Cannot store ${describe(given)}${locationOf(value, holder, name)}: ${advice}`,
    );
  });
  return `"value":${json}`;
}

function isKeptByJson(given: unknown): boolean {
  if (typeof given === "string" || typeof given === "boolean" || given === null) return true;
  if (typeof given !== "object") return Number.isFinite(given);
  if (typeof (given as { toJSON?: unknown }).toJSON === "function") return false;
  return Array.isArray(given) ? given.constructor.name === "Array" : isPlain(given);
}
