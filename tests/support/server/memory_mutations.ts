/**
 * Conditions and mutations of the database in memory.
 *
 * @module
 */
import {
  type Condition,
  isEdit,
  type Mutation,
  type NewValue,
  type StoredValue,
} from "../../../server/node/mod.ts";
import type { Draft } from "./memory_versions.ts";

const encoder = new TextEncoder();
const decoder = new TextDecoder();

/** Tells whether a condition holds for the newest value. */
export function holds(condition: Condition | undefined, current: StoredValue | undefined): boolean {
  switch (condition?.kind) {
    case undefined:
      return true;
    case "absent":
      return current === undefined;
    case "exists":
      return current !== undefined;
    case "version":
      return current !== undefined && condition.versions.includes(current.version);
  }
}

/** Returns a new value as it is stored at a version. */
export function draftOf({ bytes, contentType, ttlMicros }: NewValue, version: number): Draft {
  return {
    bytes,
    contentType,
    expiresAt: ttlMicros === undefined ? undefined : version + ttlMicros,
  };
}

/** Returns the value after a mutation, `delete`, or the reason for a refusal. */
export function mutate(
  mutation: Mutation,
  before: Draft | undefined,
  version: number,
): Draft | "delete" | { readonly reason: string } {
  if (isEdit(mutation)) throw new Error(`Use a real node for ${mutation.op}`);
  switch (mutation.op) {
    case "set":
      return draftOf(mutation.value, version);
    case "delete":
      return "delete";
    case "touch":
      return before === undefined
        ? "delete"
        : { ...before, expiresAt: version + mutation.ttlMicros };
    case "append": {
      const appended = draftOf(mutation.value, version);
      if (before === undefined) return appended;
      return {
        bytes: new Uint8Array([...before.bytes, ...appended.bytes]),
        contentType: before.contentType || appended.contentType,
        expiresAt: appended.expiresAt ?? before.expiresAt,
      };
    }
    case "kv_sum":
    case "kv_min":
    case "kv_max":
    case "set_stamped":
    case "lease":
      throw new Error(`Use a real node for ${mutation.op}`);
    default: {
      const number = before === undefined ? undefined : numberOf(before);
      if (Number.isNaN(number)) return { reason: "the value is no JSON number" };
      const result = compute(mutation.op, number, mutation.operand);
      const bytes = encoder.encode(JSON.stringify(result));
      const { windowMicros, ttlMicros = before === undefined ? windowMicros : undefined } =
        mutation;
      const draft = draftOf({ bytes, contentType: "application/json", ttlMicros }, version);
      return { ...draft, expiresAt: draft.expiresAt ?? before?.expiresAt };
    }
  }
}

/** Returns the number that a value states in JSON; NaN if it is none. */
export function numberOf(value: Draft): number {
  try {
    const parsed: unknown = JSON.parse(decoder.decode(value.bytes));
    return typeof parsed === "number" ? parsed : Number.NaN;
  } catch {
    return Number.NaN;
  }
}

function compute(op: "add" | "min" | "max", before: number | undefined, operand: number): number {
  if (before === undefined) return operand;
  if (op === "add") return before + operand;
  return op === "min" ? Math.min(before, operand) : Math.max(before, operand);
}
