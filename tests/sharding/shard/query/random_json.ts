/**
 * Random JSON texts and queries with the forms on which a scanner and a parser could disagree.
 *
 * @module
 */
import {
  measureKinds,
  parseCondition,
  parseField,
  parseMeasures,
  type Query,
} from "../../../../sharding/shard/documents/language.ts";
import type { SeededRandom } from "../../../../storage/env/mod.ts";

const names = ["a", "b", "0", "1", "é", "ab", "", "__proto__"];
const escapedNames = [String.raw`\u0061`, String.raw`\u00e9`, String.raw`\"`, String.raw`\ud800`];
const numbers = [
  ...["0", "-0", "-0.0", "0e5", "1", "-1", "2", "10", "1.5", "1.50", "-2.25", "0.1", "0.0000001"],
  ...["1e2", "1E+2", "15e-1", "1e-7", "1e22", "1e308", "1e400", "-1e400", "1e-400", "5e-324"],
  ...["999999999999999", "-999999999999999", "99999999999999.9", "0.30000000000000004"],
  ...["9007199254740991", "9007199254740991.5", "9007199254740993", "-9007199254740993"],
  ...["1.000000000000000000001", "123456789012345678901234567890", "9.007199254740993e15"],
];
const otherScalars = [
  ...["true", "false", "null", '""', '"x"', '"xy"', '"1"', '"é"', '"😀"', '"\ufeff"', '"\u007f"'],
  ...[String.raw`"\u0078"`, String.raw`"\u00e9"`, String.raw`"\ud83d\ude00"`, String.raw`"\ud800"`],
  ...[String.raw`"x\n\/"`, String.raw`"\\"`, String.raw`"\",\"a\":1"`],
];
/** One character a byte: broken tokens, white space that JSON lacks, and invalid UTF-8. */
const faults = [
  ...[",", ":", '"', "\\", "}", "]", "{", "0", ".", "e", "-", "\0", "\n", "\f", "\xc2\xa0"],
  ...["\xff", "\x80", "\xc3", "\xc0\x80", "\xed\xa0\x80", "\xf4\x90\x80\x80"],
];
const fields = [
  ...["a", "a", "a", "b", "b", "é", "0", '""', "__proto__"],
  ...["a.a", "a.b", "a.0", "a.1", "b.0", "a.0.b", "a.0.0", "a.1.0", "a.b.a"],
];
const tests = [
  ...["", "=1", "=0", "=1.5", "=x", "=é", "=true", "!=1", "!=x", ">0", ">=1", "<2", "<=100"],
  ...[">x", "^=x", ":0,1,x", "=9007199254740993", ">9007199254740992"],
];

/** Generates test inputs from a seed. */
export class RandomJson {
  readonly #random: SeededRandom;

  constructor(random: SeededRandom) {
    this.#random = random;
  }

  pick<Item>(items: readonly Item[]): Item {
    return items[this.#random.below(items.length)];
  }

  /** Returns a number as JSON text. */
  number(): string {
    if (this.#isOneIn(2)) return this.pick(numbers);
    const digits = (countMax: number) =>
      this.#some(1, countMax, () => this.#random.below(10)).join("");
    const fraction = this.#isOneIn(3) ? "" : `.${digits(this.pick([2, 5, 16]))}`;
    return `${this.pick(["", "-"])}${BigInt(digits(this.pick([1, 3, 16])))}${fraction}`;
  }

  /** Returns the bytes of a value, usually of a valid object. */
  document(): Uint8Array {
    const text = this.#spaced(this.#isOneIn(30) ? this.#value(1) : this.#object(3));
    const bytes = [...new TextEncoder().encode(text)];
    if (this.#isOneIn(5)) {
      const fault = this.#isOneIn(5) ? "" : this.pick(faults);
      // Inside the last string, a fault comes after the fields and leaves the structure intact.
      const at = this.pick([
        this.#random.below(bytes.length),
        this.#random.below(bytes.length),
        bytes.lastIndexOf(0x22),
        bytes.length,
      ]);
      bytes.splice(at, this.#random.below(2), ...[...fault].map((one) => one.charCodeAt(0)));
    }
    return new Uint8Array(bytes);
  }

  /** Returns a query for totals, groups, or entries with an order and a selection. */
  query(): Query {
    const field = () => parseField(this.#isOneIn(10) ? "/1" : this.pick(fields));
    const where = this.#some(0, 2, () => {
      const prefix = this.#isOneIn(8) ? "!" : "";
      return parseCondition(prefix + this.pick(fields) + (prefix ? "" : this.pick(tests)));
    });
    const query: Query = { where, order: [] };
    if (this.#isOneIn(6)) return { ...query, group: field() };
    if (this.#isOneIn(4)) {
      const order = this.#some(0, 2, () => ({ field: field(), isFalling: this.#isOneIn(2) }));
      return { ...query, order, select: this.#isOneIn(2) ? [["a"]] : undefined };
    }
    const measures = this.#some(
      1,
      4,
      () => parseMeasures(this.pick(measureKinds), this.pick(fields)),
    );
    return { ...query, totals: { groupBy: this.#some(0, 2, field), measures: measures.flat() } };
  }

  #object(depthLeft: number): string {
    const chosen = this.#some(0, 3, () => this.pick(this.#isOneIn(25) ? escapedNames : names));
    if (!this.#isOneIn(4)) chosen.splice(this.#random.below(3), 0, "a");
    const members = (this.#isOneIn(6) ? chosen : [...new Set(chosen)]).map((name) =>
      `${this.#spaced(`"${name}"`)}:${this.#spaced(this.#value(depthLeft - 1))}`
    );
    return `{${this.#spaced(members.join(","))}}`;
  }

  #value(depthLeft: number): string {
    if (depthLeft < 0 || this.#isOneIn(2)) {
      return this.#isOneIn(3) ? this.pick(otherScalars) : this.number();
    }
    if (this.#isOneIn(2)) return this.#object(depthLeft);
    const elements = this.#some(0, 3, () => this.#spaced(this.#value(depthLeft - 1)));
    return `[${this.#spaced(elements.join(","))}]`;
  }

  #spaced(text: string): string {
    return this.#isOneIn(6) ? this.pick([" ", "\r\n", ""]) + text + this.pick(["\t", ""]) : text;
  }

  #some<Item>(countMin: number, countMax: number, make: () => Item): Item[] {
    return Array.from({ length: countMin + this.#random.below(countMax - countMin + 1) }, make);
  }

  #isOneIn(count: number): boolean {
    return this.#random.below(count) === 0;
  }
}
