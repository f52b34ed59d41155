/**
 * Evaluates the query language on one value, for a transaction's own writes and for `memory()`.
 *
 * The server has its own implementation, which the client's package cannot import. A test compares the two.
 *
 * @module
 */
import { refusal } from "../core/errors.ts";
import { inOrder } from "../core/wire.ts";
import { caseFoldings } from "./case_folding.ts";

/** A key and its decoded value. */
export interface Document {
  readonly key: string;
  readonly value: unknown;
  /** Set for a check, which also reads a plain number as the field `value`. */
  readonly isCounter?: boolean;
}

/** A test of one field, with those that may have to hold together with it: all but its alternatives. */
export interface Tested {
  readonly field: string;
  readonly isNegated: boolean;
  readonly joint: readonly Tested[];
}

type Comparable = string | number | bigint | boolean;
type Position = readonly (Comparable | null)[];

const quoted = String.raw`"(?:[^"\\]|\\.)*"`;
const name = String.raw`(?:[\w$@\u0080-\uffff][\w$@\u0080-\uffff-]*|${quoted})`;
const path = String.raw`(?:\.|${name}(?:\.${name})*)`;
const anyField = String.raw`/[1-9]\d*|${path}`;
const tokenPattern = new RegExp(`${quoted}|["()]| (?:and|or) `, "gis");
const foldedPattern = /^nocase\((.*)\)$/s;
const conditionPattern = new RegExp(
  `^(!?)(nocase\\((?:${anyField})\\)|${anyField})(?:([!<>^*]=|[=<>:])(.*))?$`,
  "s",
);
const pathPattern = new RegExp(`^${path}$`);
const namePattern = new RegExp(name, "g");
const itemPattern = new RegExp(`(${quoted}|[^,]*),`, "gy");
const fieldPattern = new RegExp(`(?:${quoted}|[^,"])+`, "g");
const numberPattern = /^-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?$/;
const literalPattern = new RegExp(`^(?:true|false|${quoted})$`);
/** The text that a server refuses without quotes, and the same where the operand could be a number or a boolean. */
const syntaxPattern = /^(?![\p{L}\p{N}\p{So}_/@#+-])|\s(?:and|or)\s|[=<>|()[\]{}]|[\s*%"';]$/iu;
const nearLiteralPattern = /^(?:null|true|false|-?[\d.]+,[-\d., ]*|-?\d+\.|-\.\d+)$/i;

/** Returns a test of all conditions. @throws {AnkyloError} `invalid`. */
export function filterOf(conditions: readonly string[]): (document: Document) => boolean {
  const tests = conditions.map((condition) => {
    const filters = alternativesOf(condition)?.map(filterOf);
    return filters
      ? (document: Document) => filters.some((one) => one(document))
      : testOf(condition);
  });
  return (document) => tests.every((test) => test(document));
}

/** Returns the tests of valid conditions, at every depth. */
export function testsIn(conditions: readonly string[]): Tested[] {
  const each = conditions.map((condition): Tested[] => {
    const [, not, field = "", operator] = conditionPattern.exec(condition) ?? [];
    const isNegated = not === "!" || operator === "!=";
    return alternativesOf(condition)?.flatMap(testsIn) ??
      [{ field: field.replace(foldedPattern, "$1"), isNegated, joint: [] }];
  });
  return each.flatMap((own) => {
    const others = each.filter((tests) => tests !== own).flat();
    return own.map((test) => ({ ...test, joint: [...test.joint, ...others] }));
  });
}

/** Returns the comparison for fields such as `-lat`. The key breaks ties. */
export function orderOf(fields: readonly string[]): (left: Document, right: Document) => number {
  return (left, right) =>
    comparePositions(fields, positionOf(fields, left), positionOf(fields, right));
}

/** Returns the sort values of a document, and then its key. */
export function positionOf(fields: readonly string[], document: Document): Position {
  const values = fields.map((given) => {
    const [field, way] = given.startsWith("-") ? [given.slice(1), -1] : [given, 1];
    const all = valuesOf(document, field).filter(isComparable);
    return all.sort((left, right) => way * compare(left, right)).at(0) ?? null;
  });
  return [...values, document.key];
}

/** Returns a test for the documents that sort after a position. @throws {AnkyloError} `invalid`. */
export function afterTestOf(
  fields: readonly string[],
  after: string,
): (document: Document) => boolean {
  const position = parsePosition(fields, after);
  if (position.length !== fields.length + 1 || typeof position.at(-1) !== "string") {
    const detail = "Cannot read after: it must have a value for each sort field, and then the key";
    throw refusal(400, "invalid_request", detail, { parameter: "after" });
  }
  return (document) => comparePositions(fields, positionOf(fields, document), position) > 0;
}

/** Splits a list such as `country,"a,b"`. */
export function fieldsIn(list: string): string[] {
  return list.match(fieldPattern) ?? [];
}

/** Returns the names in a field such as `price.net`; none for `.`. @throws {AnkyloError} `invalid`. */
export function namesOf(field: string): string[] {
  if (field === ".") return [];
  const names = pathPattern.test(field) ? field.match(namePattern) : null;
  if (names === null) throw refusal(400, "invalid_request", `Cannot read the field ${field}`);
  return names.map(unquoted);
}

/** Returns true for a JSON object. */
export function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null && !Array.isArray(value) &&
    !(value instanceof Uint8Array);
}

export function isNumber(value: unknown): value is number | bigint {
  return typeof value === "number" || typeof value === "bigint";
}

function comparePositions(fields: readonly string[], left: Position, right: Position): number {
  for (const [place, first] of left.entries()) {
    const second = right[place];
    // Missing values come last in both directions.
    const order = first === null || second === null
      ? Number(first === null) - Number(second === null)
      : (fields[place]?.startsWith("-") ? -1 : 1) * compare(first, second);
    if (order !== 0) return order;
  }
  return 0;
}

/** Returns no parts for a malformed position. A string that the server has cut precedes all with its start. */
function parsePosition(fields: readonly string[], json: string): Position {
  const decoded = (base64: string): string =>
    new TextDecoder("utf-8", { ignoreBOM: true })
      .decode(Uint8Array.from(atob(base64), (one) => one.charCodeAt(0)), { stream: true });
  try {
    const parts: (Position[number] | Record<string, string>)[] = JSON.parse(
      json,
      (_, item, context?: { source?: string }) =>
        typeof item === "number" ? operandOf(context?.source ?? `${item}`) : item,
    );
    return parts.map((part, place) => {
      if (typeof part !== "object" || part === null) {
        return /^-?nocase\(/.test(fields[place] ?? "") ? folded(part) : part;
      }
      if ("base64" in part) return decoded(part.base64);
      return decoded(part.startBase64) + (fields[place].startsWith("-") ? "\u{10ffff}" : "");
    });
  } catch {
    return [];
  }
}

/** Splits a condition in parentheses; undefined for any other. */
function alternativesOf(condition: string): string[][] | undefined {
  if (!/^\(.*\)$/s.test(condition)) return undefined;
  const inner = condition.slice(1, -1);
  const alternatives: string[][] = [[]];
  let [start, depth] = [0, 0];
  for (const { 0: token, index } of inner.matchAll(tokenPattern)) {
    if (token === "(") depth++;
    else if (token === '"' || (token === ")" && --depth < 0)) return undefined;
    if (token[0] !== " " || depth > 0) continue;
    alternatives.at(-1)?.push(inner.slice(start, index).trim());
    if (token.length === " or ".length) alternatives.push([]);
    start = index + token.length;
  }
  alternatives.at(-1)?.push(inner.slice(start).trim());
  return depth === 0 ? alternatives : undefined;
}

function folded<Value>(value: Value): Value | string {
  if (typeof value !== "string") return value;
  const foldings = caseFoldings();
  return Array.from(value, (one) => foldings.get(one) ?? one).join("");
}

function testOf(condition: string): (document: Document) => boolean {
  const [, not, field, operator, rest] = conditionPattern.exec(condition) ?? [];
  if (field === undefined || (not && operator)) {
    throw refusal(400, "invalid_request", `Cannot read the condition ${condition}`);
  }
  if (!operator) return (document) => valuesOf(document, field).length > 0 === !not;
  const texts = operator === ":"
    ? [...`${rest},`.matchAll(itemPattern)].map(([, item]) => item)
    : [rest];
  const isText = operator === "^=" || operator === "*=" || /^(?:nocase\()?\//.test(field);
  const needsQuotes = (text: string): boolean =>
    !literalPattern.test(text) && !numberPattern.test(text) &&
    (syntaxPattern.test(text) || (!isText && nearLiteralPattern.test(text)));
  if (texts.some(needsQuotes)) {
    const detail = `Cannot read the condition ${condition}: such text needs double quotes`;
    throw refusal(400, "invalid_request", detail);
  }
  const operands = texts.map(isText ? unquoted : operandOf)
    .map((operand) => foldedPattern.test(field) ? folded(operand) : operand);
  const passes = (value: Comparable, operand: Comparable) => {
    if (rankOf(value) !== rankOf(operand)) return false;
    if (operator === "^=") return `${value}`.startsWith(`${operand}`);
    if (operator === "*=") return `${value}`.includes(`${operand}`);
    const order = compare(value, operand);
    return order === 0 ? /[=:]/.test(operator) : operator[0] === (order < 0 ? "<" : ">");
  };
  return (document) =>
    valuesOf(document, field).filter(isComparable)
      .some((value) => operands.some((operand) => passes(value, operand))) === (operator !== "!=");
}

function valuesOf(document: Document, field: string): unknown[] {
  const [, inner] = foldedPattern.exec(field) ?? [];
  if (inner !== undefined) return valuesOf(document, inner).map(folded);
  const { key, value, isCounter } = document;
  if (field[0] === "/") return key.split("/").slice(Number(field.slice(1)) - 1).slice(0, 1);
  if (field === ".") return value === undefined ? [] : itemsAt(value, []);
  if (isCounter) return [value];
  return isObject(value) ? itemsAt(value, namesOf(field)) : [];
}

/** Follows a path. A number selects an element of the array that it follows, and is a name in the other elements. */
function itemsAt(item: unknown, names: readonly string[], isNested = false): unknown[] {
  const [name, next] = names;
  if (Array.isArray(item)) {
    return item.flatMap((element, index) => {
      const isSelected = !isNested && `${index}` === name &&
        (!hasMember(element, name) || hasMember(element, next));
      return itemsAt(element, isSelected ? names.slice(1) : names, !isSelected);
    });
  }
  if (name === undefined) return item === null ? [] : [item];
  return hasMember(item, name) ? itemsAt(item[name], names.slice(1)) : [];
}

function hasMember(item: unknown, name: string | undefined): item is Record<string, unknown> {
  return name !== undefined && isObject(item) && Object.hasOwn(item, name);
}

function operandOf(text: string): Comparable {
  if (text === "true" || text === "false") return text === "true";
  if (!numberPattern.test(text)) return unquoted(text);
  return /^-?\d{16,}$/.test(text) ? BigInt(text) : Number(text);
}

function unquoted(text: string): string {
  try {
    return /^".*"$/s.test(text) ? JSON.parse(text) : text;
  } catch {
    return text;
  }
}

function isComparable(value: unknown): value is Comparable {
  return typeof value !== "object";
}

function rankOf(value: Comparable): number {
  return typeof value === "boolean" ? 0 : typeof value === "string" ? 2 : 1;
}

function compare(left: Comparable, right: Comparable): number {
  if (typeof left === "string" && typeof right === "string") return inOrder(left, right);
  return rankOf(left) - rankOf(right) || Number(left > right) - Number(left < right);
}
