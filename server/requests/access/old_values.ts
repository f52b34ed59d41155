/**
 * Decides whether a request with `Prefer: verbatim` may store values that an index cannot read.
 *
 * An administrator, who could also drop the index, may store any. Other tokens may only write a value from the key's
 * retained history, as an undo does, so that the header does not let an application bypass a constraint.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import {
  documentForm,
  hasFieldIndex,
  holdsTextObject,
  isInvalidJson,
  type NewValue,
  newValueOf,
  traitsOf,
} from "../../node/mod.ts";
import { keyDetails, keyShown } from "../../formats/keys.ts";
import { verbatimPreference } from "../../formats/preferences.ts";
import { visibleHistory } from "./history_bounds.ts";
import type { RequestView } from "./request_view.ts";
import { forbidden } from "./rights.ts";

/** A mutation, or an operation of a batch. */
export interface KeyOperation {
  readonly op: string;
  readonly key: string;
  readonly value?: NewValue;
}

const verbatimPattern = new RegExp(`(?:^|,)\\s*${verbatimPreference}\\s*(?:[;,]|$)`, "i");
const pageVersionCount = 100;
const pageSizeBytes = 1_048_576;
/** The other mutations compute a value, which is unknown here. */
const knownWrites: readonly string[] = ["value", "expiry", "tombstone"];

/** Returns whether a request declares that it writes old values, as a restore does. */
export function prefersVerbatim(request: Pick<RequestView, "header">): boolean {
  const prefer = request.header("prefer");
  return prefer !== null && verbatimPattern.test(prefer);
}

/**
 * Returns whether the operations of a request that prefers it are exempt from the indexes' check of values.
 *
 * @throws {RequestError} `forbidden` for a new value that an index cannot read. @throws {ShardError}
 */
export async function mayWriteVerbatim(
  request: RequestView,
  operations: readonly KeyOperation[],
): Promise<boolean> {
  const { context: { database }, caller: { rights }, deadlineMs } = request;
  if (rights.isAll) return true;
  const unreadable = operations.flatMap((operation) => {
    const value = traitsOf(operation)?.writes === "value" ? newValueOf(operation) : undefined;
    return value && isUnreadable(operation.key, value) ? [{ ...operation, value }] : [];
  });
  if (unreadable.length === 0) return false;
  const catalog = await database.catalog({ deadlineMs });
  const indexed = unreadable.filter(({ key }) => hasFieldIndex(key, catalog));
  for (const { op, key, value } of indexed) {
    const mayBeOld = traitsOf({ op })?.stampsKey !== true && rights.has("read", key);
    if (mayBeOld && await isInHistory(request, key, value)) continue;
    const subject = `all keys to store a value that the index on ${keyShown(key)} cannot read, ` +
      "unless it is in the key's history";
    throw forbidden("admin", subject, keyDetails(key));
  }
  return indexed.length > 0 &&
    operations.every((operation) => knownWrites.includes(traitsOf(operation)?.writes ?? ""));
}

function isUnreadable(key: string, value: NewValue): boolean {
  return holdsTextObject(key, value) || isInvalidJson(value.bytes, documentForm(value.contentType));
}

async function isInHistory(
  request: RequestView,
  key: string,
  { bytes, contentType }: NewValue,
): Promise<boolean> {
  const { context: { database }, deadlineMs } = request;
  const options = { deadlineMs, limit: pageVersionCount, sizeBytesMax: pageSizeBytes };
  let before: number | undefined;
  while (true) {
    const page = await database.history(key, { ...options, before });
    const { versions, hasMore } = await visibleHistory(request, key, page);
    const isFound = versions.some(({ value }) =>
      value?.contentType === contentType && Buffer.compare(value.bytes, bytes) === 0
    );
    if (isFound || !hasMore) return isFound;
    before = versions[versions.length - 1].version;
  }
}
