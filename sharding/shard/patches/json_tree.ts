/**
 * A JSON document that is parsed only along the paths that are edited.
 *
 * Every other value stays a span of the original bytes and is copied as it is, so numbers keep their digits and
 * strings their escapes. Names are keys of a `Map`, where `__proto__` means nothing. Of members with the same name
 * the last one counts, as in queries; the others are dropped when their object is opened.
 *
 * @module
 */
import { latin1Decode, type Steps } from "../../../storage/env/mod.ts";
import { isNumber, Mark, spaceEnd, type Span, stringOf, valueEnd } from "./json_scan.ts";
import { memberWorkBytes, type PatchBudget } from "./limits.ts";

/** A value of a document. A span is immutable, and may be shared. */
export type JsonNode = Span | Container;

/** An element of an array or a member of an object. */
export interface Member {
  /** The bytes before the value: white space, and in an object the name and the colon. */
  readonly head: Span;
  value: JsonNode;
}

const encoder = new TextEncoder();
const empty: Span = { bytes: new Uint8Array(0), start: 0, end: 0 };
const numberPattern = /^(-?)(\d+)(?:\.(\d+))?(?:[eE]([+-]?\d+))?$/;

/** An opened array or object. Whoever changes a descendant must correct `contentBytes`. */
export class Container {
  readonly members: Member[] | Map<string, Member>;
  /** The white space before the closing bracket. */
  tail = empty;
  /** The size of the members, with a comma for each. */
  contentBytes = 0;

  constructor(isObject: boolean) {
    this.members = isObject ? new Map() : [];
  }

  get count(): number {
    const { members } = this;
    return members instanceof Map ? members.size : members.length;
  }

  /** Adds a member to an object, or replaces its value. */
  set(name: string, value: JsonNode): void {
    const members = this.members as Map<string, Member>;
    const head = members.get(name)?.head ?? spanOf(`${JSON.stringify(name)}:`);
    this.put(name, { head, value });
  }

  /** Replaces the value of a member or an element that exists. */
  replace(place: string | number, value: JsonNode): void {
    this.put(place, { head: this.get(place)?.head ?? empty, value });
  }

  /** Inserts an element into an array. */
  insert(index: number, value: JsonNode): void {
    (this.members as Member[]).splice(index, 0, { head: empty, value });
    this.contentBytes += sizeOf(value) + 1;
  }

  /** Removes a member by its name, or an element by its index. */
  remove(place: string | number): void {
    const { members } = this;
    const removed = this.get(place);
    if (removed === undefined) return;
    this.contentBytes -= memberSizeOf(removed);
    if (members instanceof Map) members.delete(place as string);
    else members.splice(place as number, 1);
  }

  get(place: string | number): Member | undefined {
    const { members } = this;
    return members instanceof Map ? members.get(place as string) : members[place as number];
  }

  /** Stores a member. A name that exists keeps its position. */
  put(place: string | number, member: Member): void {
    const { members } = this;
    const old = this.get(place);
    this.contentBytes += memberSizeOf(member) - (old === undefined ? 0 : memberSizeOf(old));
    if (members instanceof Map) members.set(place as string, member);
    else members[place as number] = member;
  }
}

/** Returns the span of a JSON text. */
export function spanOf(json: string): Span {
  const bytes = encoder.encode(json);
  return { bytes, start: 0, end: bytes.length };
}

/** Returns the first byte of a value, which tells its type. */
export function firstByteOf(node: JsonNode): number {
  if (!(node instanceof Container)) return node.bytes[node.start];
  return node.members instanceof Map ? Mark.objectStart : Mark.arrayStart;
}

/** Returns the size of a value's text. */
export function sizeOf(node: JsonNode): number {
  if (!(node instanceof Container)) return node.end - node.start;
  return 1 + Math.max(node.contentBytes, 1) + sizeOf(node.tail);
}

/** Returns an array or an object with its members; undefined for any other value. @throws {PatchError} */
export function* opened(node: JsonNode, budget: PatchBudget): Steps<Container | undefined> {
  if (node instanceof Container) return node;
  const { bytes, start, end } = node;
  const isObject = bytes[start] === Mark.objectStart;
  if (!isObject && bytes[start] !== Mark.arrayStart) return undefined;
  budget.spend(end - start);
  const container = new Container(isObject);
  let lastEnd = start + 1;
  for (let headStart = lastEnd, index = 0; headStart < end; index++) {
    let at = spaceEnd(bytes, headStart);
    if (at === end - 1) break;
    budget.spend(memberWorkBytes);
    if (budget.isPauseDue()) yield;
    let place: string | number = index;
    if (isObject) {
      const nameEnd = valueEnd(bytes, at);
      place = stringOf({ bytes, start: at, end: nameEnd });
      at = spaceEnd(bytes, spaceEnd(bytes, nameEnd) + 1);
    }
    lastEnd = valueEnd(bytes, at);
    const head = at === headStart ? empty : { bytes, start: headStart, end: at };
    container.put(place, { head, value: { bytes, start: at, end: lastEnd } });
    headStart = spaceEnd(bytes, lastEnd) + 1;
  }
  container.tail = { bytes, start: lastEnd, end: end - 1 };
  return container;
}

/** Returns a value as a span. @throws {PatchError} */
export function flattened(node: JsonNode, budget: PatchBudget): Span {
  if (!(node instanceof Container)) return node;
  budget.spend(sizeOf(node) + memberWorkBytes * node.count);
  const bytes = new Uint8Array(sizeOf(node));
  return { bytes, start: 0, end: print(node, bytes, 0) };
}

/** Writes a value's text at a position. Returns its end. */
export function print(node: JsonNode, out: Uint8Array, start: number): number {
  let at = start;
  if (!(node instanceof Container)) {
    const { bytes, end } = node;
    // A view costs more than copying a few bytes.
    if (end - node.start > 64) out.set(bytes.subarray(node.start, end), at);
    else for (let from = node.start; from < end;) out[at++] = bytes[from++];
    return start + end - node.start;
  }
  out[at++] = firstByteOf(node);
  for (const { head, value } of node.members.values()) {
    if (at > start + 1) out[at++] = Mark.comma;
    at = print(value, out, print(head, out, at));
  }
  at = print(node.tail, out, at);
  out[at] = node.members instanceof Map ? Mark.objectEnd : Mark.arrayEnd;
  return at + 1;
}

/** Compares as the `test` of RFC 6902 does, and numbers with all their digits. @throws {PatchError} */
export function* areEqual(left: JsonNode, right: JsonNode, budget: PatchBudget): Steps<boolean> {
  const one = yield* opened(left, budget);
  const other = yield* opened(right, budget);
  if (one !== undefined && other !== undefined) {
    if (firstByteOf(one) !== firstByteOf(other) || one.count !== other.count) return false;
    for (const [place, { value }] of one.members.entries()) {
      const match = other.get(place);
      if (match === undefined || !(yield* areEqual(value, match.value, budget))) return false;
      if (budget.isPauseDue()) yield;
    }
    return true;
  }
  if (one !== undefined || other !== undefined) return false;
  budget.spend(sizeOf(left) + sizeOf(right));
  return scalarText(left as Span) === scalarText(right as Span);
}

function memberSizeOf({ head, value }: Member): number {
  return sizeOf(head) + sizeOf(value) + 1;
}

/** Returns the same text for equal scalars, and for no others. */
function scalarText(span: Span): string {
  const { bytes, start, end } = span;
  if (bytes[start] === Mark.quote) return `"${stringOf(span)}`;
  const text = latin1Decode(bytes, start, end);
  if (!isNumber(span)) return text;
  const [, sign, whole, fraction = "", power = "0"] = numberPattern.exec(text) ?? [];
  const digits = whole + fraction;
  const first = digits.search(/[1-9]/);
  if (first < 0) return "0";
  let last = digits.length;
  while (digits[last - 1] === "0") last--;
  // An exponent of over 15 digits is compared as it is written.
  if (Math.abs(Number(power)) >= 1e15) return `!${text}`;
  return `${sign}${digits.slice(first, last)}e${Number(power) + whole.length - first}`;
}
