/**
 * Turns the arguments of a write into an operation of the HTTP API.
 *
 * @module
 */
import { leaseIdOf } from "./lease.ts";
import type { Operation } from "./wire.ts";

const arithmetic = ["field", "ttl", "window"];

/** The options of each write, which are also the names of its fields in a request. */
export const writeOptions = {
  set: ["ttl", "lease", "keepTtl", "contentType"],
  delete: [],
  add: arithmetic,
  min: arithmetic,
  max: arithmetic,
  append: ["ttl"],
  touch: [],
  merge: ["upsert"],
  patch: [],
} satisfies Record<string, readonly string[]>;

/** A write and its argument: the value, operand, patch or TTL. */
export interface Write extends Pick<Operation, "key" | "given"> {
  readonly op: keyof typeof writeOptions;
}

/** Returns the operation for a write. */
export function operationOf({ op, key, given }: Write, options: object): Operation {
  const names: readonly string[] = writeOptions[op];
  const operation: Operation & Record<string, unknown> = names === arithmetic
    ? { op, key, value: op === "add" && given === undefined ? 1 : given }
    : op === "touch"
    ? { op, key, ttl: given }
    : { op, key, given };
  for (const name of names) {
    const value = (options as Record<string, unknown>)[name];
    // Older servers reject fields that they do not know, even when false.
    if (value !== undefined && !((name === "keepTtl" || name === "upsert") && !value)) {
      operation[name] = name === "lease" ? leaseIdOf(value as string) : value;
    }
  }
  return operation;
}
