/**
 * Conditions, tried on entries.
 *
 * To parse a value costs several times as much as to walk past it. So a filter first looks at the bytes of JSON: at
 * what stands behind each occurrence of a field's name. Most values that do not match are known by that.
 *
 * Invariant: the look at the bytes never rejects a value that matches.
 *
 * Source: Palkar et al., "Filter Before You Parse" (VLDB 2018).
 *
 * @module
 */
import { type Steps } from "../../../storage/env/mod.ts";
import {
  bytesOfText,
  type Document,
  type FieldPath,
  type FieldValue,
  finite,
  folded,
  mayBeRounded,
  typeOfValue,
  valuesInSteps,
  valuesOf,
} from "./fields.ts";
import { type Condition, type FieldCondition, isOfField, isOfKey } from "./conditions.ts";

type Test = (value: FieldValue) => boolean;

/** The conditions on one field. Its values are gathered once for all: a long array takes long. */
interface FieldTests {
  readonly field: FieldPath;
  readonly tests: { readonly test: Test; readonly isNegated: boolean }[];
}

/** A disjunction, with a filter for each alternative. */
interface Alternatives {
  readonly filters: readonly Filter[];
  readonly isNegated: boolean;
}

/** A colon, and the start of the value behind it: text without its quotes, or anything else. */
const valuePattern = /\s*:\s*(?:"([^"]*)"|([-+.\w]*))/y;

/** The conditions of a query. */
export class Filter {
  readonly #ofKey: FieldTests[] = [];
  readonly #ofValue: FieldTests[] = [];
  readonly #anyOfKey: Alternatives[] = [];
  /** These may also test the key. */
  readonly #anyOfValue: Alternatives[] = [];
  /** Set if a test may take long on one large string. */
  readonly #readsWholeStrings: boolean = false;
  /** True if a condition is about the key. */
  readonly needsKey: boolean = false;
  /**
   * Names with their closing quote. Behind one occurrence of each, a value has to pass a test. The opening quote is left
   * out: a search would stop at every text.
   */
  readonly #needed: { readonly name: string; readonly test: Test }[] = [];

  constructor(conditions: readonly Condition[]) {
    for (const condition of conditions) {
      if (!isOfField(condition)) {
        const filters = condition.anyOf.map((all) => new Filter(all));
        (isOfKey(condition) ? this.#anyOfKey : this.#anyOfValue)
          .push({ filters, isNegated: condition.isNegated });
        this.needsKey ||= filters.some(({ needsKey }) => needsKey);
        continue;
      }
      const { field, isNegated, isFolded, operator } = condition;
      const exact = testOf(condition);
      const test: Test = isFolded ? (value) => exact(folded(value)) : exact;
      this.needsKey ||= typeof field === "number";
      this.#readsWholeStrings ||= isFolded || operator === "*=";
      const all = typeof field === "number" ? this.#ofKey : this.#ofValue;
      const same = all.find((other) => JSON.stringify(other.field) === JSON.stringify(field));
      if (same === undefined) all.push({ field, tests: [{ test, isNegated }] });
      else same.tests.push({ test, isNegated });
      if (typeof field === "number" || isNegated) continue;
      const last = field.at(-1);
      // An array element and the whole value have no name in the text.
      if (typeof last !== "string") continue;
      const name = bytesOfText(last);
      // The occurrences of a name with quotes can overlap: the search would take the product of both lengths.
      if (!name.includes('"')) this.#needed.push({ name: `${name}"`, test });
    }
  }

  /** True if a condition is about the value. */
  get needsValue(): boolean {
    return this.#ofValue.length + this.#anyOfValue.length > 0;
  }

  /** False if `mayTakeJson` accepts everything. */
  get canRejectJson(): boolean {
    return this.#needed.length > 0;
  }

  /** The fields of the value that have conditions. */
  get valueFields(): FieldPath[] {
    return [
      ...this.#ofValue.map(({ field }) => field),
      ...this.#anyOfValue.flatMap(({ filters }) => filters.flatMap((one) => one.valueFields)),
    ];
  }

  /** Tells whether the conditions on the key hold. */
  takesKey(key: string): boolean {
    return allHold(this.#ofKey, key, undefined) &&
      (this.#anyOfKey.length === 0 || eachHasOne(this.#anyOfKey, key, () => true));
  }

  /** Tells whether the conditions on the value hold. @param key For alternatives that also test the key. */
  takesValue(document: Document | undefined, key: string): boolean {
    return allHold(this.#ofValue, "", document) &&
      (this.#anyOfValue.length === 0 ||
        eachHasOne(this.#anyOfValue, key, (one) => one.takesValue(document, key)));
  }

  /** As `takesValue`, for a source that has already read the `valueFields` of a document. */
  takesFields(
    source: { valuesOf(field: FieldPath, key: string): FieldValue[] },
    key: string,
  ): boolean {
    for (const { field, tests } of this.#ofValue) {
      const values = source.valuesOf(field, "");
      for (const { test, isNegated } of tests) if (values.some(test) === isNegated) return false;
    }
    return this.#anyOfValue.length === 0 ||
      eachHasOne(this.#anyOfValue, key, (one) => one.takesFields(source, key));
  }

  /** As `takesValue`, for a large document. */
  *takesValueInSteps(document: Document | undefined, key: string): Steps<boolean> {
    for (const { field, tests } of this.#ofValue) {
      const all = yield* valuesInSteps(field, "", document);
      for (const { test, isNegated } of tests) {
        if (all.some(test) === isNegated) return false;
        if (all.length > 1 || this.#readsWholeStrings) yield;
      }
    }
    for (const { filters, isNegated } of this.#anyOfValue) {
      let isMet = false;
      for (const one of filters) {
        isMet = one.takesKey(key) && (yield* one.takesValueInSteps(document, key));
        if (isMet) break;
        yield;
      }
      if (isMet === isNegated) return false;
    }
    return true;
  }

  /** As `mayTakeJson`, for a large value. */
  *mayTakeJsonInSteps(json: string): Steps<boolean> {
    for (const { name, test } of this.#needed) {
      if (!mayPass(json, name, test)) return json.includes("\\");
      yield;
    }
    return true;
  }

  /** Returns false for JSON that cannot match. @param bytes One character a byte. */
  mayTakeJson(bytes: string): boolean {
    for (const { name, test } of this.#needed) {
      // An escape can spell any name and any text.
      if (!mayPass(bytes, name, test)) return bytes.includes("\\");
    }
    return true;
  }
}

function allHold(all: readonly FieldTests[], key: string, document: Document | undefined): boolean {
  for (const { field, tests } of all) {
    const values = valuesOf(field, key, document);
    for (const { test, isNegated } of tests) if (values.some(test) === isNegated) return false;
  }
  return true;
}

function eachHasOne(
  all: readonly Alternatives[],
  key: string,
  takesValue: (filter: Filter) => boolean,
): boolean {
  return all.every(({ filters, isNegated }) =>
    filters.some((one) => one.takesKey(key) && takesValue(one)) !== isNegated
  );
}

function testOf({ operator, operands }: FieldCondition): Test {
  const [operand] = operands;
  const type = typeOfValue(operand);
  switch (operator) {
    case "there":
      return () => true;
    case "=": {
      const wanted = new Set<FieldValue>(operands);
      return wanted.size === 1 ? (value) => value === operand : (value) => wanted.has(value);
    }
    case "^=":
      return (value) => typeof value === "string" && value.startsWith(operand as string);
    case "*=":
      return (value) => typeof value === "string" && value.includes(operand as string);
    case "<":
      return (value) => value !== null && typeOfValue(value) === type && value < operand;
    case "<=":
      return (value) => value !== null && typeOfValue(value) === type && value <= operand;
    case ">":
      return (value) => value !== null && typeOfValue(value) === type && value > operand;
    case ">=":
      return (value) => value !== null && typeOfValue(value) === type && value >= operand;
  }
}

/** Tells whether JSON without escapes has a name with a value that may pass a test, at any depth. */
function mayPass(bytes: string, name: string, test: Test): boolean {
  for (let at = bytes.indexOf(name); at >= 0; at = bytes.indexOf(name, at + 1)) {
    valuePattern.lastIndex = at + name.length;
    const found = valuePattern.exec(bytes);
    if (found === null) continue;
    const word = found[2];
    // An array or an object.
    if (word === "") return true;
    if (word === "null") continue;
    const value = found[1] ?? (word === "true" || (word !== "false" && finite(Number(word))));
    if (mayBeRounded(value) || test(value)) return true;
  }
  return false;
}
