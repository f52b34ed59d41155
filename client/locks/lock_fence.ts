/**
 * Fenced writes: the check that a lock or a lease is still held, and the label by which a renewal keeps its token.
 *
 * @module
 */
import { AnkyloError } from "../core/errors.ts";
import type { Fence } from "../types.ts";

/** Returns the check for `fence()`. @throws {AnkyloError} `invalid`, since a commit without it would be unprotected. */
export function fenceCheckOf(held: Fence): Record<string, string> {
  const { key, token, id }: { key?: string; token?: string; id?: string } = held ?? {};
  if (key && token) return { key, token };
  if (id) return { lease: id };
  throw new AnkyloError(
    "invalid",
    "Cannot fence: expected a lock, a lease, { key, token } or { id }",
  );
}

/** Returns the transaction label of a lock's renewal. The server compares it: never change. */
export function renewalLabelOf(token: string): string {
  return `lock ${token}`;
}
