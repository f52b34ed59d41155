/**
 * The language of queries: fields, values and conditions, read from text.
 *
 * ```
 * field       name{.name} | /number | .      a name is plain, or a JSON string; digits are also a position
 * compared    field | nocase(field)
 * condition   test | (all{ or all})
 * all         condition{ and condition}
 * test        compared | !compared | compared:value{,value} | compared (= != < <= > >= ^= *=) value
 * value       a JSON number, true, false or a JSON string; all else is text as it stands
 * ```
 *
 * A test is cut at its first operator, and all the rest is its value. So no value can add a condition, except that
 * within parentheses it must be a JSON string to be safe.
 * The results are plain data: they travel to the holders of shards.
 *
 * @module
 */
import { latin1Bytes, tryParseJson } from "../../../storage/env/definitions.ts";
import {
  bytesOfText,
  type FieldPath,
  type FieldValue,
  finite,
  folded,
  type Scalar,
  utf8Text,
} from "./fields.ts";
import { allTests, type ComparedField, type Condition, type FieldCondition } from "./conditions.ts";
import { isLargeInteger, largeIntegerOf } from "./large_integers.ts";
import { hasPosition, type ValuePath, withPositions } from "./positions.ts";

export type { ComparedField, Condition, FieldCondition };

/** A field of an order. */
export interface OrderField extends ComparedField {
  readonly isFalling: boolean;
}

/** The place of an entry in an order. */
export interface Rank {
  readonly key: string;
  /** One for each field of the order; null where the entry has none that compares. */
  readonly values: readonly FieldValue[];
}

/** An aggregate function of one field of the value. */
export interface Measure {
  readonly kind: typeof measureKinds[number];
  readonly field: ValuePath;
}

/** Aggregates for each combination of the values of some fields, or for all matches. */
export interface Totals {
  readonly groupBy: readonly FieldPath[];
  readonly measures: readonly Measure[];
  /** Set for a step from release 0.6.0, which would take a refusal of unpaired fields for complete totals. */
  readonly allowsUnpaired?: true;
}

/** A question about the entries of a range. */
export interface Query {
  /** All must hold. */
  readonly where: readonly Condition[];
  /** Empty for the order of keys. */
  readonly order: readonly OrderField[];
  /** Paths of the fields to show; whole values if left out. */
  readonly select?: readonly ValuePath[];
  /** Counts the matches by the values of this field. */
  readonly group?: FieldPath;
  /** Replaces `group`, in a query without a limit. */
  readonly totals?: Totals;
  /** Counts the examined values that are not valid JSON, instead of matching any. */
  readonly isValidation?: boolean;
}

/** Text that is not of the language. The message is the reason. */
export class QuerySyntaxError extends Error {
  override readonly name = "QuerySyntaxError";
}

export const measureKinds = ["sum", "avg", "min", "max"] as const;
/** Most measures of a query. */
export const measureCountMax = 16;
/** Most tests in all conditions of a query or a check. */
const testCountMax = 32;
const nestingDepthMax = 4;
/** A search for a longer text could take the product of both lengths. */
const substringSizeBytesMax = 256;
const groupFieldCountMax = 4;
const orderFieldCountMax = 4;
/** Most fields of an index, and most bytes of their text. */
export const indexFieldCountMax = 4;
export const indexFieldsSizeBytesMax = 512;
const quoted = String.raw`"(?:[^"\\]|\\.)*"`;
const name = String.raw`(?:[\w$@\u0080-\uffff][\w$@\u0080-\uffff-]*|${quoted})`;
const field = String.raw`/[1-9]\d{0,3}|\.|${name}(?:\.${name})*`;
const foldedStart = "nocase(";
const comparedField = String.raw`nocase\((?:${field})\)|${field}`;
const plainNamePattern = /^[\w$@\u0080-\uffff][\w$@\u0080-\uffff-]*$/;
const namePattern = new RegExp(name, "g");
const conditionPattern = new RegExp(`^(!?)(${comparedField})(?:([!<>^*]=|[=<>:])(.*))?$`, "s");
const listedFieldPattern = new RegExp(`(-?)(${comparedField})(?:,(?!$)|$)`, "gy");
const listedValuePattern = new RegExp(`(${quoted}|[^,]*),`, "gy");
const tokenPattern = /"(?:[^"\\]|\\.)*"|["()]| (?:and|or) /gis;
const numberPattern = /^-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?$/;

type QuotingRule = readonly [pattern: RegExp, reason: string];

/** The text that needs quotes. The API reference lists these rules. */
const quotingRules: readonly QuotingRule[] = [
  [/^$/, "is empty"],
  [
    /\s(?:and|or)\s/i,
    "contains AND or OR; pass each condition separately, or combine them as in (a=1 or b=2)",
  ],
  [/[=<>|]/, "contains an operator; a condition has one of = != < <= > >= ^= *= :"],
  [/^\s|\s$/, "starts or ends with a space"],
  [
    /^[*%]|[*%]$/,
    "starts or ends with * or %; there are no wildcards, but a^=text matches a prefix, and a*=text a substring",
  ],
  [
    /[()[\]{}]/,
    "contains a bracket; the only function is nocase(a)=text, and a list is written as a:1,2",
  ],
  [
    /^[^\p{L}\p{N}\p{So}_/@#+-]|["';]$/u,
    "starts or ends with punctuation; text takes double quotes, and numbers are written as in JSON",
  ],
];
/** The same where the operand could be a number or a boolean. */
const literalRules: readonly QuotingRule[] = [
  [/^null$/i, "is null; write !a for a field that is null or absent, and a for any other"],
  [/^(?:true|false)$/i, "is a boolean that is not in lower case"],
  [/^-?[\d.]+,[-\d., ]*$|^-?\d+\.$|^-\.\d+$/, "is no JSON number; a list is written as a:1,2"],
];

/**
 * Reads a condition, such as `lat>=47`.
 *
 * @throws {QuerySyntaxError}
 */
export function parseCondition(text: string): Condition {
  return conditionOf(text, false);
}

/**
 * Reads the condition of a new request, and refuses text without quotes that could be syntax, as in `a!='x'` or
 * `a=1 OR b=2`. The conditions in logs and cursors keep their meaning.
 *
 * @throws {QuerySyntaxError}
 */
export function parseNewCondition(text: string): Condition {
  return conditionOf(text, true);
}

/** Checks the size of all conditions of a query or a check. @throws {QuerySyntaxError} */
export function checkTestCount(where: readonly Condition[]): void {
  if (allTests(where).length <= testCountMax) return;
  throw new QuerySyntaxError(`the conditions have more than ${testCountMax} tests of fields`);
}

function conditionOf(text: string, checksQuoting: boolean, depth = 0): Condition {
  if (text[0] !== "(") return testOf(text, checksQuoting);
  const alternatives = depth < nestingDepthMax ? splitAlternatives(text) : undefined;
  if (alternatives === undefined) {
    throw new QuerySyntaxError(
      `${shown(text)} must have a form such as (a=1 or b=2 and c=3), with paired quotes and at ` +
        `most ${nestingDepthMax} levels of parentheses`,
    );
  }
  const anyOf = alternatives.map((all) =>
    all.map((one) => conditionOf(one, checksQuoting, depth + 1))
  );
  return { anyOf, isNegated: false };
}

/** Returns the texts of the conditions of each alternative; undefined if a quote or a parenthesis has no partner. */
function splitAlternatives(text: string): string[][] | undefined {
  if (!text.endsWith(")")) return undefined;
  const inner = text.slice(1, -1);
  const alternatives: string[][] = [[]];
  let start = 0;
  let depth = 0;
  for (const { 0: token, index } of inner.matchAll(tokenPattern)) {
    if (token === "(") depth++;
    else if (token === '"' || (token === ")" && --depth < 0)) return undefined;
    if (token[0] !== " " || depth > 0) continue;
    alternatives[alternatives.length - 1].push(inner.slice(start, index).trim());
    if (token.length === " or ".length) alternatives.push([]);
    start = index + token.length;
  }
  alternatives[alternatives.length - 1].push(inner.slice(start).trim());
  return depth === 0 ? alternatives : undefined;
}

function testOf(text: string, checksQuoting: boolean): FieldCondition {
  const [, not, path, sign, rest] = conditionPattern.exec(text) ?? [];
  if (path === undefined || (not !== "" && sign !== undefined)) {
    throw new QuerySyntaxError(
      `${shown(text)} must have one of the forms a=1, a!=1, a<1, a<=1, a>1, a>=1, ` +
        "a^=text, a*=text, a:1,2, a, !a, nocase(a)=text and (a=1 or b=2), without spaces around the operator; quote names with special characters, and write . for the whole value",
    );
  }
  const compared = comparedOf(path);
  const { field, isFolded } = compared;
  if (sign === undefined) {
    return { ...compared, operator: "there", operands: [], isNegated: not !== "" };
  }
  const texts = sign === ":"
    ? [...`${rest},`.matchAll(listedValuePattern)].map(([, one]) => one)
    : [rest];
  // A number could never be met there.
  const isText = sign === "^=" || sign === "*=" || typeof field === "number";
  if (checksQuoting) { for (const one of texts) checkQuoting(one, { condition: text, isText }); }
  const operands = texts.map((one) => operandOf(one, isText));
  if (sign === "*=" && `${operands[0]}`.length > substringSizeBytesMax) {
    throw new QuerySyntaxError(`the operand of *= has more than ${substringSizeBytesMax} bytes`);
  }
  return {
    ...compared,
    operator: sign === ":" || sign === "!=" ? "=" : sign as FieldCondition["operator"],
    operands: isFolded ? operands.map(folded) : operands,
    isNegated: sign === "!=",
  };
}

/** Reads an order, such as `-lat,name`. @throws {QuerySyntaxError} */
export function parseOrder(text: string): OrderField[] {
  const order = comparedFieldsIn(text);
  if (order.length <= orderFieldCountMax) return order;
  throw new QuerySyntaxError(`it has more than ${orderFieldCountMax} fields`);
}

/** Reads the fields to show, such as `name,address.city`. @throws {QuerySyntaxError} */
export function parseSelection(text: string): ValuePath[] {
  return fieldsIn(text).map(({ field, isFalling }) => {
    if (!isFalling && typeof field !== "number") return field;
    throw new QuerySyntaxError("it takes fields of the value, without a sign");
  });
}

/** Reads the fields of a grouping, such as `country,/2`. @throws {QuerySyntaxError} */
export function parseGroupFields(text: string): FieldPath[] {
  const listed = fieldsIn(text);
  checkDistinct(listed, { countMax: groupFieldCountMax, subject: "it takes" });
  return listed.map(({ field }) => field);
}

/** Reads the fields of an aggregate function. A repeated field counts once. @throws {QuerySyntaxError} */
export function parseMeasures(kind: Measure["kind"], text: string): Measure[] {
  const fields = new Map(parseSelection(text).map((field) => [fieldText(field), field]));
  return [...fields.values()].map((field) => ({ kind, field }));
}

/** Reads one field. @throws {QuerySyntaxError} */
export function parseField(text: string): FieldPath {
  const [{ field, isFalling }, ...others] = fieldsIn(text);
  if (!isFalling && others.length === 0) return field;
  throw new QuerySyntaxError("it takes one field, without a sign");
}

/** Reads the fields of an index. @param bytes UTF-8, one character a byte. @throws {QuerySyntaxError} */
export function parseIndexFields(bytes: string): ComparedField[] {
  const text = utf8Text(latin1Bytes(bytes));
  if (text === undefined || bytes.length > indexFieldsSizeBytesMax) {
    throw new QuerySyntaxError(`fields are up to ${indexFieldsSizeBytesMax} bytes of UTF-8`);
  }
  const listed = comparedFieldsIn(text);
  checkDistinct(listed, { countMax: indexFieldCountMax, subject: "an index has" });
  return listed.map(({ isFalling: _, ...compared }) => compared);
}

/** Returns the one spelling by which an index names its fields: UTF-8, one character a byte. */
export function indexFieldsText(fields: readonly ComparedField[]): string {
  return bytesOfText(fields.map(comparedText).join(","));
}

/** Returns the shortest text of a field. */
export function fieldText(field: FieldPath): string {
  if (typeof field === "number") return `/${field}`;
  if (field.length === 0) return ".";
  return field.map((name) => plainNamePattern.test(`${name}`) ? name : JSON.stringify(name))
    .join(".");
}

/** Returns a text that is equal for two fields only if they mean the same. A path may be without positions. */
export function fieldIdentity(field: FieldPath): string {
  return hasPosition(field) ? `#${fieldText(field)}` : fieldText(field);
}

/** Returns the value of a JSON number as it compares. */
export function numberOfText(text: string): Scalar {
  return isLargeInteger(Number(text)) ? largeIntegerOf(text) : finite(Number(text));
}

/** Returns the shortest text of a field as it is compared. */
export function comparedText({ field, isFolded }: ComparedField): string {
  return isFolded ? `${foldedStart}${fieldText(field)})` : fieldText(field);
}

/** As {@linkcode fieldIdentity}, for a field as it is compared. */
export function comparedIdentity({ field, isFolded }: ComparedField): string {
  return isFolded ? `${foldedStart}${fieldIdentity(field)})` : fieldIdentity(field);
}

function fieldsIn(text: string): OrderField[] {
  const fields = comparedFieldsIn(text);
  if (!fields.some(({ isFolded }) => isFolded)) return fields;
  throw new QuerySyntaxError("it does not take nocase()");
}

function comparedFieldsIn(text: string): OrderField[] {
  const found = [...text.matchAll(listedFieldPattern)];
  if (text === "" || found.map(([whole]) => whole).join("") !== text) {
    throw new QuerySyntaxError(
      `${
        shown(text)
      } is not a list of fields such as name,address.city; quote names with special characters, and write . for the whole value`,
    );
  }
  return found.map(([, sign, path]) => ({ ...comparedOf(path), isFalling: sign === "-" }));
}

function comparedOf(text: string): ComparedField {
  return text.startsWith(foldedStart)
    ? { field: pathOf(text.slice(foldedStart.length, -1)), isFolded: true }
    : { field: pathOf(text) };
}

function pathOf(text: string): FieldPath {
  if (text[0] === "/") return Number(text.slice(1));
  const names: ValuePath = [...text.matchAll(namePattern)].map(([one]) => {
    const name = one[0] === '"' ? unquoted(one) : one;
    if (name?.isWellFormed() === true) return name;
    throw new QuerySyntaxError(`the name ${shown(one)} is not a JSON string`);
  });
  return withPositions(names);
}

function checkQuoting(
  operand: string,
  { condition, isText }: { readonly condition: string; readonly isText: boolean },
): void {
  if (numberPattern.test(operand) || operand === "true" || operand === "false") return;
  if (unquoted(operand) !== undefined) return;
  const isBroken = ([pattern]: QuotingRule): boolean => pattern.test(operand);
  const rule = quotingRules.find(isBroken) ?? (isText ? undefined : literalRules.find(isBroken));
  if (rule === undefined) return;
  const text = JSON.stringify(operand.slice(0, 100).toWellFormed());
  throw new QuerySyntaxError(
    `in ${shown(condition)}, the operand ${rule[1]}. If the text is intended, write ${text}`,
  );
}

function operandOf(text: string, isText: boolean): Scalar {
  if (!isText && numberPattern.test(text)) return numberOfText(text);
  if (!isText && (text === "true" || text === "false")) return text === "true";
  return bytesOfText(unquoted(text) ?? text);
}

/** Returns the text of a JSON string; undefined for anything else. */
function unquoted(text: string): string | undefined {
  return text.startsWith('"') && text.endsWith('"')
    ? tryParseJson(text) as string | undefined
    : undefined;
}

function shown(text: string): string {
  return `'${text.slice(0, 100).toWellFormed()}'`;
}

function checkDistinct(
  listed: readonly OrderField[],
  { countMax, subject }: { readonly countMax: number; readonly subject: string },
): void {
  const isEachOnce = new Set(listed.map(comparedText)).size === listed.length;
  if (listed.length <= countMax && isEachOnce && !listed.some((one) => one.isFalling)) return;
  throw new QuerySyntaxError(`${subject} 1 to ${countMax} different fields, without a sign`);
}
