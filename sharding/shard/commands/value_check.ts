/**
 * Evaluates the conditions of a check on one value, with the filter that queries use.
 *
 * To a query, a value that is not a document has no fields, so `state!=paid` matches it. A check fails instead,
 * except that it reads a plain number `n` as `{"value":n}`.
 * Conditions on `.` alone can read any value that has that path (`whole_value.ts`).
 *
 * @module
 */
import { ignoring, latin1Bytes, latin1Decode, type Steps } from "../../../storage/env/mod.ts";
import {
  type Document,
  type DocumentForm,
  documentForm,
  documentInSteps,
  documentOf,
  utf8Text,
} from "../documents/fields.ts";
import { Filter } from "../documents/filter.ts";
import { allTests, type Condition, needsProtocol20 } from "../documents/conditions.ts";
import { fieldText, parseCondition, QuerySyntaxError } from "../documents/language.ts";
import { hasPosition } from "../documents/positions.ts";
import { plainValueOf } from "../documents/whole_value.ts";
import { valueBodyStart, valueContentType } from "../model/value.ts";
import { isNumber, scanJson } from "../patches/json_scan.ts";

/** A larger value is examined in steps. */
const smallSizeBytesMax = 32_768;
const cachedCountMax = 256;
const ofValuePattern = /^!?(?:value|"value")(?:$|[=<>:!^*])/;
const ofWholePattern = /^!?\./;
const compoundPattern = /^(?:!?nocase)?\(/;
const ofKeyPattern = /^!?\//;

/** The rules that a check names in the log. It names only those on which its result can depend. */
export interface CheckRules {
  /** It fails for a value that its conditions cannot read, and reads a plain number as the field `value`. */
  readonly isStrict: boolean;
  /** The numbers in its paths select array elements. */
  readonly hasPositions: boolean;
}

/** The bytes and the type of a value. */
interface Content {
  readonly bytes: Uint8Array;
  readonly contentType: string;
}

interface Compiled extends CheckRules {
  readonly filter: Filter;
  /** The field of each test. */
  readonly fields: readonly string[];
  readonly needsProtocol20: boolean;
}

const noRules: CheckRules = { isStrict: false, hasPositions: false };

/** Applications repeat few conditions, and each is needed by the route, the proposer and the replica. */
const cache = new Map<string, Compiled>();

/** Returns the filter for some conditions. @param where UTF-8, one character a byte. @throws {QuerySyntaxError} */
export function filterOf(where: readonly string[]): Filter {
  return compiled(where).filter;
}

/** Returns the rules that the log names for a new check. On disk: never change. */
export function currentRulesOf(where: readonly string[], orAbsent = false): CheckRules {
  // `checkRefusal` reports invalid syntax.
  const { isStrict, hasPositions } = ignoring(QuerySyntaxError, () => compiled(where)) ?? noRules;
  return { isStrict: isStrict || orAbsent, hasPositions };
}

/** Parses the conditions of a check. @throws {QuerySyntaxError} */
export function conditionsOf(where: readonly string[]): Condition[] {
  return where.map((condition) => {
    const text = utf8Text(latin1Bytes(condition));
    if (text === undefined) throw new QuerySyntaxError("a condition is not UTF-8");
    return parseCondition(text);
  });
}

/** Returns whether a condition has the path `.`. */
export function testsWholeValue(where: readonly string[]): boolean {
  return testsIn(where).some((one) => ofWholePattern.test(one));
}

/** Returns a text for each test in some conditions. It starts with the test's field, or with `!` and that. */
export function testsIn(where: readonly string[]): readonly string[] {
  if (!where.some((one) => compoundPattern.test(one))) return where;
  return ignoring(QuerySyntaxError, () => compiled(where).fields) ?? where;
}

/** Returns whether conditions have a form that peer protocol 20 added. */
export function hasNewForms(where: readonly string[]): boolean {
  return ignoring(QuerySyntaxError, () => compiled(where).needsProtocol20) ?? false;
}

/** Returns the document that a check sees in a stored value; undefined if it cannot read the value. */
export function* checkedDocument(
  where: readonly string[],
  { bytes, contentType }: Content,
): Steps<Document | undefined> {
  const form = documentForm(contentType);
  const document = bytes.length <= smallSizeBytesMax
    ? documentOf(bytes, form)
    : yield* documentInSteps(bytes, form);
  if (document !== undefined) return document;
  const plain = plainValueOf(bytes, contentType);
  if (testsWholeValue(where) && testsIn(where).every(namesNoField)) return plain.whole?.() && plain;
  const text = canTestNumber(testsIn(where)) ? plainNumberOf(bytes, form) : undefined;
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
  { key, where }: { readonly key: string; readonly where: readonly string[] },
  envelope: Uint8Array,
): Steps<boolean> {
  const filter = filterOf(where);
  if (!filter.takesKey(key)) return false;
  if (!filter.needsValue) return true;
  const value = contentOf(envelope);
  const document = yield* checkedDocument(where, value);
  return document !== undefined &&
    (yield* takesDocument(filter, document, { key, sizeBytes: value.bytes.length }));
}

/** Returns the value in an envelope. Its bytes are a view. */
export function contentOf(envelope: Uint8Array): Content {
  return {
    bytes: envelope.subarray(valueBodyStart(envelope, 0, envelope.length)),
    contentType: valueContentType(envelope, 0, envelope.length),
  };
}

/** Applies a filter to the document of a value, in steps if that is large. */
export function* takesDocument(
  filter: Filter,
  document: Document | undefined,
  { key, sizeBytes }: { readonly key: string; readonly sizeBytes: number },
): Steps<boolean> {
  return sizeBytes <= smallSizeBytesMax
    ? filter.takesValue(document, key)
    : yield* filter.takesValueInSteps(document, key);
}

function compiled(where: readonly string[]): Compiled {
  let name = "";
  for (const condition of where) name += `${condition.length}:${condition}`;
  let found = cache.get(name);
  if (found === undefined) {
    const conditions = conditionsOf(where);
    const filter = new Filter(conditions);
    const tests = allTests(conditions);
    const holdsWithoutFields = filter.needsValue && filter.takesValue(undefined, "");
    const hasPositions = tests.some(({ field }) => hasPosition(field));
    const fields = tests.map(({ field }) => fieldText(field));
    const isNew = conditions.some(needsProtocol20);
    const isStrict = holdsWithoutFields || canTestNumber(isNew ? fields : where);
    found = { filter, fields, isStrict, hasPositions, needsProtocol20: isNew };
    if (cache.size >= cachedCountMax) cache.clear();
    cache.set(name, found);
  }
  return found;
}

/** Returns whether conditions can test a plain number: they name the field `value`, and no other. */
function canTestNumber(where: readonly string[]): boolean {
  return where.some((one) => ofValuePattern.test(one)) &&
    where.every((one) => ofValuePattern.test(one) || namesNoField(one));
}

function namesNoField(condition: string): boolean {
  return ofKeyPattern.test(condition) || ofWholePattern.test(condition);
}
