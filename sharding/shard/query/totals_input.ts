/**
 * Reads the group values and operands of a match from its key and document.
 *
 * @module
 */
import { finishSteps, StepMeter, type Steps, ValidJsonReader } from "../../../storage/env/mod.ts";
import {
  bytesOfText,
  type Document,
  type FieldValue,
  gatherItems,
  isWholeValue,
  rootOf,
  valuesInSteps,
  valuesOf,
} from "../documents/fields.ts";
import { fieldIdentity, type Totals } from "../documents/language.ts";
import { crossesArray, sharedParent } from "../documents/pairing.ts";
import type { ValuePath } from "../documents/positions.ts";
import { parseLongNumber } from "./exact_sum.ts";
import type { Operand, TotalsFailure } from "../api/totals_state.ts";
import type { FieldScanner } from "./field_scanner.ts";
import type { TotalsInput } from "./totals.ts";

/** Matches all JSON with a number that a double may not reproduce: over 15 digits, or an exponent of three. */
const longNumberPattern = /[:,[]\s*-?(?:[\d.]{16}|[\d.]+[eE][+-]?\d{3})/;
/** The group values of a longer document are read in steps. */
const shortJsonLengthMax = 32_768;
const sharedPaths = new WeakMap<Totals, readonly ValuePath[]>();

/** Returns what a match contributes to totals, or a failure if one of its operands has too many digits or its fields are unpaired. */
export function* totalsInputOf(
  totals: Totals,
  key: string,
  document: Document | undefined,
): Steps<TotalsInput | TotalsFailure> {
  const { groupBy, measures } = totals;
  if (sharedPathsOf(totals).some((path) => crossesArray(path, document?.object))) {
    return { limit: "unpaired", key };
  }
  const hasWhole = groupBy.some(isWholeValue) || measures.some(({ field }) => isWholeValue(field));
  const json = (hasWhole ? rootOf([], document) : document)?.json ?? "";
  const isShort = json.length <= shortJsonLengthMax;
  const meter = new StepMeter();
  const groupValues: FieldValue[][] = [];
  for (const field of groupBy) {
    const values = isShort
      ? valuesOf(field, key, document)
      : yield* valuesInSteps(field, key, document);
    groupValues.push(values.length === 1 ? values : yield* distinct(values, meter));
  }
  const spelled = measures.length > 0 && longNumberPattern.test(json)
    ? yield* withNumberTexts(json)
    : undefined;
  const operands: Operand[][] = [];
  for (const { field, kind } of measures) {
    const items = gatherItems(field, rootOf(field, document)?.object, same);
    const texts = spelled && gatherItems(field, spelled, same);
    const taken: Operand[] = [];
    for (let at = 0; at < items.length; at++) {
      const [item, text] = [items[at], texts?.[at]];
      if (typeof item === "number") {
        const number = typeof text === "string" ? parseLongNumber(text) : item;
        if (number === undefined) return { limit: "digits", key, measure: operands.length };
        taken.push(number);
      } else if (typeof item === "string" && (kind === "min" || kind === "max")) {
        taken.push(bytesOfText(item));
      }
      if (meter.isDue(typeof text === "string" ? text.length : 0)) yield;
    }
    operands.push(taken);
    if (!isShort) yield;
  }
  return { groupValues, operands };
}

/** As `totalsInputOf`, for the document that a scanner has accepted. Returns undefined instead of a failure. */
export function scannedInputOf(
  totals: Totals,
  key: string,
  scanner: FieldScanner,
): TotalsInput | undefined {
  const { groupBy, measures } = totals;
  const operands = new Array<Operand[]>(measures.length);
  for (let place = 0; place < measures.length; place++) {
    const { field, kind } = measures[place];
    const taken = scanner.operandsOf(field, kind === "min" || kind === "max");
    if (taken === undefined) return undefined;
    operands[place] = taken;
  }
  const groupValues = new Array<FieldValue[]>(groupBy.length);
  for (let place = 0; place < groupBy.length; place++) {
    if (scanner.meetsArray(groupBy[place]) && sharedPathsOf(totals).length > 0) return undefined;
    const values = scanner.valuesOf(groupBy[place], key);
    groupValues[place] = values.length === 1
      ? values
      : finishSteps(distinct(values, new StepMeter()));
  }
  return { groupValues, operands };
}

/** Returns the paths at which an array would add the values of one element to the group of another. */
function sharedPathsOf(totals: Totals): readonly ValuePath[] {
  return sharedPaths.getOrInsertComputed(totals, ({ groupBy, measures, allowsUnpaired }) => {
    if (allowsUnpaired) return [];
    const groups = groupBy.filter((field) => typeof field !== "number");
    const operands = measures.map(({ field }) => field);
    return groups.flatMap((path, at) =>
      [...groups.slice(at + 1), ...operands].map((other) =>
        fieldIdentity(path) === fieldIdentity(other) ? path : sharedParent(path, other)
      )
    ).filter(({ length }) => length > 0);
  });
}

/** Returns the comparable values, each once; null if there is none. */
function* distinct(values: readonly FieldValue[], meter: StepMeter): Steps<FieldValue[]> {
  const all = new Set<FieldValue>();
  for (const value of values) {
    if (value !== null) all.add(value);
    if (meter.isDue()) yield;
  }
  return all.size === 0 ? [null] : [...all];
}

/** Parses a document again, with the text of each number that a double would spell differently. */
function* withNumberTexts(json: string): Steps<object> {
  const reader = new ValidJsonReader(json, same);
  while (reader.advance()) yield;
  return reader.value as object;
}

function same(item: unknown): unknown {
  return item;
}
