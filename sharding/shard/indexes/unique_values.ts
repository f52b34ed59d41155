/**
 * The values that a key holds in a unique index, as the texts from which the names of its claims are hashed.
 *
 * With several fields, a key holds each combination of their values. It holds none if a field has no comparable
 * value, as with PostgreSQL's `NULLS DISTINCT`. A key with too many combinations holds only a marker, which
 * `claims.ts` never grants. An index with array paths combines the fields of one array only within each element
 * (`paired_values.ts`).
 *
 * In an index on a pattern each text includes the segment, so values are unique within each instance.
 *
 * On disk: never change the texts or the limit.
 *
 * @module
 */
import { createHash } from "node:crypto";
import { StepMeter, type Steps } from "../../../storage/env/mod.ts";
import type { DeclaredIndex } from "../../../storage/mod.ts";
import {
  type Document,
  folded,
  mayBeRounded,
  rootOf,
  type Scalar,
  spelledObjectOf,
  valuesInSteps,
  valuesOf,
} from "../documents/fields.ts";
import { documentFor } from "../legacy/index_rules.ts";
import { withoutStamp } from "../model/key_codec.ts";
import { fieldsOf, foldsOf, isPaired, segmentOf } from "./entries.ts";
import { type Combination, pairedCombinations } from "./paired_values.ts";

/** Most combinations of one key, if more than one of the fields has several values. */
export const combinationCountMax = 1_024;

/** The length of a hashed string. A longer spelling is hashed, because each combination in memory repeats it. */
const partLengthMax = 44;
/** A longer string is shortened in errors. */
const shownLengthMax = 128;
/** The fields of a longer document are read with pauses. */
const unpausedLengthMax = 4_096;

/** Returns the texts of a key's values. They may repeat. */
export function* uniqueTexts(
  index: DeclaredIndex,
  key: string,
  document: Document | undefined,
): Steps<string[]> {
  const meter = new StepMeter();
  const scope = scopeOf(index, key);
  if (isPaired(index)) {
    const combinations = yield* combinationsOf(index, key, document);
    if (combinations === undefined) return [oversizedText(index)];
    // A long value may be in every combination, and is hashed once.
    const parts = new Map<Scalar, string>();
    const texts: string[] = [];
    for (const values of combinations) {
      texts.push(tupleText(scope, values.map((value) => parts.getOrInsertComputed(value, partOf))));
      if (meter.isDue()) yield;
    }
    return texts;
  }
  const lists = yield* valuesByField(index, key, document);
  if (lists.length === 1) {
    const texts: string[] = [];
    for (const value of lists[0]) {
      texts.push(valueText(scope, value));
      if (meter.isDue()) yield;
    }
    return texts;
  }
  const count = lists.reduce((product, { length }) => product * length, 1);
  if (count === 0) return [];
  if (count > combinationCountMax && lists.every(({ length }) => length < count)) {
    return [oversizedText(index)];
  }
  let texts = [`${scope} tuple`];
  for (const values of lists) {
    const longer: string[] = [];
    for (const value of values) {
      const part = partOf(value);
      for (const text of texts) {
        longer.push(`${text} ${part}`);
        if (meter.isDue()) yield;
      }
    }
    texts = longer;
  }
  return texts;
}

/**
 * Returns the text of a small document with exactly one value in each field; undefined for any other. Most keys are
 * like that, and the generators of `uniqueTexts` cost more than their work.
 */
export function soleText(
  index: DeclaredIndex,
  key: string,
  document: Document | undefined,
): string | undefined {
  if (isPaired(index)) return undefined;
  const seen = documentFor(index, document);
  const fields = fieldsOf(index);
  const values: Scalar[] = [];
  for (let place = 0; place < fields.length; place++) {
    const field = fields[place];
    const root = typeof field === "number" ? undefined : rootOf(field, seen);
    if (root !== undefined && root.json.length > unpausedLengthMax) return undefined;
    const found = valuesOf(field, withoutStamp(key), seen);
    const value = found.length === 1 ? found[0] : null;
    if (value === null) return undefined;
    values.push(foldsOf(index)[place] ? folded(value) : value);
  }
  const scope = scopeOf(index, key);
  return values.length === 1 ? valueText(scope, values[0]) : tupleText(scope, values.map(partOf));
}

/** Returns the text that stands for too many combinations. */
export function oversizedText({ version }: DeclaredIndex): string {
  return `${version} oversized`;
}

/** Returns the first combination of a key whose text passes a test, as a JSON array with one character a byte. */
export function* findCombination(
  index: DeclaredIndex,
  { key, document }: { readonly key: string; readonly document: Document | undefined },
  isWanted: (text: string) => boolean,
): Steps<string | undefined> {
  const meter = new StepMeter();
  const lists = yield* valuesByField(index, key, document);
  for (const [number, text] of (yield* uniqueTexts(index, key, document)).entries()) {
    if (meter.isDue()) yield;
    if (!isWanted(text)) continue;
    if (isPaired(index)) {
      return `[${(yield* combinationsOf(index, key, document))?.[number].map(shownValue) ?? ""}]`;
    }
    // The first field varies fastest.
    let rest = number;
    const shown = lists.map((values) => {
      const value = values[rest % values.length];
      rest = Math.floor(rest / values.length);
      return shownValue(value);
    });
    return `[${shown}]`;
  }
  return undefined;
}

/** Returns the combinations of a key in a paired index; undefined if there are too many. */
function* combinationsOf(
  index: DeclaredIndex,
  key: string,
  document: Document | undefined,
): Steps<readonly Combination[] | undefined> {
  const fields = fieldsOf(index);
  const folds = foldsOf(index);
  const keyValues: Scalar[] = [];
  let countMax = combinationCountMax;
  let hasLargeInteger = false;
  for (const [place, field] of fields.entries()) {
    const values = yield* valuesInSteps(field, withoutStamp(key), document);
    if (values.length === 0) return [];
    if (typeof field === "number") {
      const segment = values[0] as string;
      keyValues[place] = folds[place] ? folded(segment) : segment;
    }
    // One combination for each element is always allowed.
    countMax = Math.max(countMax, values.length);
    hasLargeInteger ||= values.some((value) => typeof value === "bigint" || mayBeRounded(value));
  }
  const spelled = hasLargeInteger && document ? spelledObjectOf(document) : undefined;
  return yield* pairedCombinations(fields, document, { keyValues, folds, spelled, countMax });
}

function shownValue(value: Scalar): string {
  return typeof value === "string" ? JSON.stringify(shortened(value)) : String(value);
}

/** Returns the distinct comparable values of each field. */
function* valuesByField(
  index: DeclaredIndex,
  key: string,
  document: Document | undefined,
): Steps<Scalar[][]> {
  const meter = new StepMeter();
  const seen = documentFor(index, document);
  const lists: Scalar[][] = [];
  for (const [place, field] of fieldsOf(index).entries()) {
    const isFolded = foldsOf(index)[place];
    const values = new Set<Scalar>();
    // The name of a claim must be known before the version of the commit.
    for (const value of yield* valuesInSteps(field, withoutStamp(key), seen)) {
      if (value !== null) values.add(isFolded ? folded(value) : value);
      if (meter.isDue()) yield;
    }
    lists.push([...values]);
  }
  return lists;
}

/** Returns the start of all texts of a key. */
function scopeOf(index: DeclaredIndex, key: string): string {
  const segment = segmentOf(index, key);
  return segment === undefined ? `${index.version}` : `${index.version}/${partOf(segment)}`;
}

function valueText(scope: string, value: Scalar): string {
  return `${scope} ${typeof value} ${value}`;
}

function tupleText(scope: string, parts: readonly string[]): string {
  return `${scope} tuple ${parts.join(" ")}`;
}

/** Spells a value so that a sequence of them is unambiguous. */
function partOf(value: Scalar): string {
  if (typeof value !== "string") return String(value);
  const quoted = value.length <= partLengthMax ? JSON.stringify(value) : value;
  return quoted.length <= partLengthMax
    ? quoted
    : `#${createHash("sha256").update(value).digest("base64url")}`;
}

/** Cuts UTF-8 between two characters. */
function shortened(bytes: string): string {
  if (bytes.length <= shownLengthMax) return bytes;
  return `${bytes.slice(0, shownLengthMax).replace(/[\xc0-\xff][\x80-\xbf]*$/, "")}...`;
}
