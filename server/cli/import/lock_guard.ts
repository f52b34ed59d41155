/**
 * Keeps an import from replacing a lock that is held at present.
 *
 * A lock is an ordinary key, and reading every key first would slow every import. Only the changes that may concern a
 * lock are therefore conditional: those with the value of a lock, those under the default prefix of locks, and the
 * deletions that expired records cause.
 *
 * @module
 */
import { isLockResult, isLockValue, lockPrefixDefault } from "../support/lock_entry.ts";
import type { Change } from "./changes.ts";
import type { ImportSender, OperationResult } from "./sender.ts";

interface ConditionalWrite {
  readonly change: Change;
  readonly operation: Change["operation"] & { ifMatch?: string; ifNoneMatch?: "*" };
}

/** Attempts for a key that others keep changing. The last result is then reported as a failure. */
const attemptCountMax = 5;

/** Tells whether a change may replace or delete a lock. */
export function mayConcernLock({ id, operation, mayBeLock }: Change): boolean {
  return id.startsWith(lockPrefixDefault) ||
    (operation.op === "set" ? isLockValue(operation) : mayBeLock === true);
}

/** Applies changes to distinct keys. The result of a change is undefined if its key is a held lock. */
export async function applyUnlessLocked(
  sender: ImportSender,
  changes: readonly Change[],
): Promise<Map<Change, OperationResult | undefined>> {
  const results = new Map<Change, OperationResult | undefined>();
  let left = changes;
  for (let attempt = 1; attempt <= attemptCountMax && left.length > 0; attempt++) {
    const found = await sender.send(left.map(({ id }) => ({ op: "get", keyBase64: btoa(id) })));
    const writes = left.flatMap((change, at): ConditionalWrite[] => {
      const { status, code, versionstamp } = found[at];
      const { operation } = change;
      if (status === 200 && !isLockResult(found[at])) {
        return [{ change, operation: { ...operation, ifMatch: versionstamp } }];
      }
      if (code === "key_not_found" && operation.op === "set") {
        return [{ change, operation: { ...operation, ifNoneMatch: "*" } }];
      }
      const result = code === "key_not_found" ? { status: 200 } : found[at];
      results.set(change, status === 200 ? undefined : result);
      return [];
    });
    const written = await sender.send(writes.map(({ operation }) => operation));
    writes.forEach(({ change }, at) => results.set(change, written[at]));
    left = left.filter((change) => results.get(change)?.code === "precondition_failed");
  }
  return results;
}
