/**
 * Evaluates the conditions of a check on one value, with the filter that queries use.
 *
 * To a query, a value that is not a document has no fields, so `state!=paid` matches it. A check of peer protocol 15
 * does the same. A strict check fails instead, except that it reads a plain number `n` as `{"value":n}`.
 * Conditions on `.` alone can read any value that has that path (`whole_value.ts`).
 *
 * @module
 */
import { latin1Bytes, latin1Decode, type Steps } from "../../../storage/env/mod.ts";
import {
  type Document,
  type DocumentForm,
  documentForm,
  documentInSteps,
  documentOf,
  utf8Text,
} from "../documents/fields.ts";
import { Filter } from "../documents/filter.ts";
import { type FieldCondition, parseCondition, QuerySyntaxError } from "../documents/language.ts";
import { withoutPositions } from "../documents/positions.ts";
import { plainValueOf } from "../documents/whole_value.ts";
import { valueBodyStart, valueContentType } from "../model/value.ts";
import { isNumber, scanJson } from "../patches/json_scan.ts";

/** A larger value is examined in steps. */
const smallSizeBytesMax = 32_768;
const cachedCountMax = 256;
const ofValuePattern = /^!?(?:value|"value")(?:$|[=<>:!^])/;
const ofWholePattern = /^!?\./;
const ofKeyPattern = /^!?\//;

/** Applications repeat few conditions, and each is needed by the route, the proposer and the replica. */
const filters = new Map<string, Filter>();

/** Returns the filter for some conditions. @param where UTF-8, one character a byte. @throws {QuerySyntaxError} */
export function filterOf(where: readonly string[], hasPositions = false): Filter {
  let name = hasPositions ? "#" : "";
  for (const condition of where) name += `${condition.length}:${condition}`;
  let filter = filters.get(name);
  if (filter === undefined) {
    filter = new Filter(
      conditionsOf(where).map((one) =>
        hasPositions ? one : { ...one, field: withoutPositions(one.field) }
      ),
    );
    if (filters.size >= cachedCountMax) filters.clear();
    filters.set(name, filter);
  }
  return filter;
}

/** Parses the conditions of a check. @throws {QuerySyntaxError} */
export function conditionsOf(where: readonly string[]): FieldCondition[] {
  return where.map((condition) => {
    const text = utf8Text(latin1Bytes(condition));
    if (text === undefined) throw new QuerySyntaxError("a condition is not UTF-8");
    return parseCondition(text);
  });
}

/** Returns whether conditions on fields would all hold for a value that has no fields, as `state!=paid` does. */
export function holdsWithoutFields(where: readonly string[]): boolean {
  const filter = filterOf(where);
  return filter.needsValue && filter.takesValue(undefined);
}

/** Returns whether conditions can test a plain number: they name the field `value`, and no other. */
export function canTestNumber(where: readonly string[]): boolean {
  return where.some((one) => ofValuePattern.test(one)) &&
    where.every((one) => ofValuePattern.test(one) || namesNoField(one));
}

/** Returns whether a condition has the path `.`. */
export function testsWholeValue(where: readonly string[]): boolean {
  return where.some((one) => ofWholePattern.test(one));
}

/** Returns the document that a strict check sees in a stored value; undefined if it cannot read the value. */
export function* checkedDocument(
  where: readonly string[],
  { bytes, contentType }: { readonly bytes: Uint8Array; readonly contentType: string },
): Steps<Document | undefined> {
  const form = documentForm(contentType);
  const document = bytes.length <= smallSizeBytesMax
    ? documentOf(bytes, form)
    : yield* documentInSteps(bytes, form);
  if (document !== undefined) return document;
  const plain = plainValueOf(bytes, contentType);
  if (testsWholeValue(where) && where.every(namesNoField)) return plain.whole?.() && plain;
  const text = canTestNumber(where) ? plainNumberOf(bytes, form) : undefined;
  if (text === undefined) return undefined;
  return { ...plain, ...documentOf(latin1Bytes(`{"value":${text}}`), "json") };
}

/** Returns the text of a value that is a JSON number. */
export function plainNumberOf(bytes: Uint8Array, form: DocumentForm): string | undefined {
  if ((form !== "json" && form !== "+json") || bytes.length > smallSizeBytesMax) return undefined;
  const span = scanJson(bytes, 0);
  return typeof span === "string" || !isNumber(span)
    ? undefined
    : latin1Decode(bytes, span.start, span.end);
}

/** Returns whether a key with this value meets the conditions of a check. */
export function* meetsConditions(
  { key, where, isStrict, hasPositions }: {
    readonly key: string;
    readonly where: readonly string[];
    readonly isStrict?: boolean;
    readonly hasPositions?: boolean;
  },
  envelope: Uint8Array,
): Steps<boolean> {
  const filter = filterOf(where, hasPositions);
  if (!filter.takesKey(key)) return false;
  if (!filter.needsValue) return true;
  const bytes = envelope.subarray(valueBodyStart(envelope, 0, envelope.length));
  const contentType = valueContentType(envelope, 0, envelope.length);
  // Without conditions on `value` or `.`, only an object is read.
  const document = yield* checkedDocument(isStrict || testsWholeValue(where) ? where : [], {
    bytes,
    contentType,
  });
  if (isStrict && document === undefined) return false;
  return bytes.length <= smallSizeBytesMax
    ? filter.takesValue(document)
    : yield* filter.takesValueInSteps(document);
}

function namesNoField(condition: string): boolean {
  return ofKeyPattern.test(condition) || ofWholePattern.test(condition);
}
