/**
 * How an index with the rules of an earlier release (`LegacyRules`) reads values.
 *
 * Such an index is maintained until `index_upgrader.ts` has replaced it, and again whenever its log or archive is
 * replayed. Its entries decide uniqueness, so never change these results.
 *
 * @module
 */
import type { DeclaredIndex } from "../../../storage/mod.ts";
import type { Document, FieldPath } from "../documents/fields.ts";
import { withoutPositions } from "../documents/positions.ts";

/** Returns the parsed fields of an index under its rules. */
export function fieldsFor(
  { legacyRules }: Pick<DeclaredIndex, "legacyRules">,
  fields: readonly FieldPath[],
): readonly FieldPath[] {
  return legacyRules === undefined ? fields : fields.map(withoutPositions);
}

/** Returns a document under the rules of an index. */
export function documentFor(
  { legacyRules }: Pick<DeclaredIndex, "legacyRules">,
  document: Document | undefined,
): Document | undefined {
  if (legacyRules !== "doubles") return document;
  if (document === undefined || document.isExtended) return undefined;
  // Only `.` reads such a value, and no such index has that path.
  if (document.whole !== undefined) return document;
  return { json: document.json, object: document.object, isRounded: true };
}
