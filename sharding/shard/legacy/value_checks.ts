/**
 * Evaluates the value checks that were logged under the rules of peer protocol 15.
 *
 * A check that is not strict reads a value other than a document as one without fields, so `state!=paid` holds for
 * it. In a check without positions, the numbers in a path are only names. Never change these results.
 *
 * @module
 */
import type { Steps } from "../../../storage/env/mod.ts";
import {
  checkedDocument,
  type CheckRules,
  conditionsOf,
  contentOf,
  takesDocument,
  testsWholeValue,
} from "../commands/value_check.ts";
import { mapTests } from "../documents/conditions.ts";
import { Filter } from "../documents/filter.ts";
import { withoutPositions } from "../documents/positions.ts";

/** Returns whether a key with this value meets the conditions of a check, under the rules of its log entry. */
export function* meetsLegacyConditions(
  { key, where }: { readonly key: string; readonly where: readonly string[] },
  envelope: Uint8Array,
  { isStrict, hasPositions }: CheckRules,
): Steps<boolean> {
  const filter = new Filter(
    mapTests(
      conditionsOf(where),
      (one) => hasPositions ? one : { ...one, field: withoutPositions(one.field) },
    ),
  );
  if (!filter.takesKey(key)) return false;
  if (!filter.needsValue) return true;
  const value = contentOf(envelope);
  // Without conditions on `value` or `.`, only an object is read.
  const document = yield* checkedDocument(isStrict || testsWholeValue(where) ? where : [], value);
  if (isStrict && document === undefined) return false;
  return yield* takesDocument(filter, document, { key, sizeBytes: value.bytes.length });
}
