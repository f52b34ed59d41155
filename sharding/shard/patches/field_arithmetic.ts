/**
 * `add`, `min` and `max` on a field of a document.
 *
 * @module
 */
import { latin1Decode, type Steps } from "../../../storage/env/mod.ts";
import { calculate, decimalLengthMax } from "../model/decimal.ts";
import { Editor } from "./json_patch.ts";
import { isNumber, Mark, memberOf, type Span } from "./json_scan.ts";
import { Container, firstByteOf, type JsonNode, sizeOf, spanOf } from "./json_tree.ts";
import type { PatchBudget } from "./limits.ts";

/** A change of the number in a field. */
export interface FieldChange {
  readonly op: "add" | "min" | "max";
  /** Names of members, or indexes of elements. */
  readonly field: readonly string[];
  readonly digits: string;
}

/** The new number, and the text that takes the place of `replaced`. */
export interface FieldEdit {
  readonly number: string;
  readonly replaced: Span;
  readonly by: JsonNode | string;
}

/**
 * Calculates in decimal. A missing field becomes the operand, and missing objects above it are created.
 *
 * @returns The edit, or why there is none.
 * @throws {PatchError} at a limit.
 */
export function* changedField(
  root: Span,
  change: FieldChange,
  budget: PatchBudget,
): Steps<FieldEdit | string> {
  let found: Span | undefined = root;
  for (const name of change.field) {
    budget.spend(sizeOf(found));
    if (budget.isPauseDue()) yield;
    found = memberOf(found, name);
    if (found === undefined) return yield* changedInTree(root, change, budget);
  }
  const result = calculated(found, change);
  return typeof result === "string" ? result : { ...result, replaced: found, by: result.number };
}

/** The slower way, for a field that is missing or inside an array. */
function* changedInTree(
  root: Span,
  change: FieldChange,
  budget: PatchBudget,
): Steps<FieldEdit | string> {
  const { field } = change;
  const editor = new Editor(root, budget);
  let found: JsonNode | undefined = root;
  for (let length = 1; length <= field.length; length++) {
    const isInObject = found === undefined || firstByteOf(found) === Mark.objectStart;
    const path = field.slice(0, length);
    found = yield* editor.find(path);
    if (found !== undefined) continue;
    if (!isInObject) return "the field is not inside an object";
    if (length < field.length) yield* editor.add(path, new Container(true));
  }
  const result = calculated(found, change);
  if (typeof result === "string") return result;
  if (found === undefined) yield* editor.add(field, spanOf(result.number));
  else yield* editor.replace(field, spanOf(result.number));
  return { ...result, replaced: root, by: editor.root };
}

function calculated(
  current: JsonNode | undefined,
  { op, digits }: FieldChange,
): { readonly number: string } | string {
  if (current instanceof Container || (current !== undefined && !isNumber(current))) {
    return "the field is not a number";
  }
  const stored = current && latin1Decode(current.bytes, current.start, current.end);
  const number = calculate(stored === undefined ? "add" : op, stored ?? "0", digits);
  if (number === undefined) {
    return `the result is not a finite number of at most ${decimalLengthMax} characters`;
  }
  const isKept = op !== "add" && stored !== undefined && calculate("add", stored, "0") === number;
  return { number: isKept ? stored : number };
}
