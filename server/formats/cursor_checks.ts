/**
 * Refuses a cursor that contradicts the query sent with it. Its page would skip or add results without notice.
 *
 * @module
 */
import { contains, type KeyRange } from "../node/mod.ts";
import type { RequestError } from "./errors.ts";
import { unreadable } from "./fields.ts";

/** Returns the error for such a cursor. */
export function foreignCursor(): RequestError {
  const advice = "send it with its whole query, or omit it to start a new list";
  return unreadable({ parameter: "cursor" }, `it belongs to a different query; ${advice}`);
}

/** Checks a cursor that is only a position. @throws {RequestError} if the range lacks its key. */
export function checkCursorKey(range: KeyRange, cursor?: { readonly key: string }): void {
  if (cursor !== undefined && !contains(range, cursor.key)) throw foreignCursor();
}
