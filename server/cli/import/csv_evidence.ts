/**
 * Collects what the cells of a column reveal about its type, in constant memory.
 *
 * @module
 */
import { type Amount, ColumnUnit, parseAmount } from "./csv_amounts.ts";
import {
  databaseNumber,
  identifier,
  isAmbiguous,
  nonFinite,
  numberJson,
  placeholder,
  plainNumber,
  totalLabel,
} from "./csv_numbers.ts";
import { TimeEvidence } from "./time_evidence.ts";
import { tryParseJson } from "../../../storage/env/mod.ts";

export interface Example {
  readonly cell: string;
  readonly line: number;
}

export interface NullRules {
  /** The unquoted cells that are null in every column. */
  readonly markers: readonly string[];
  /** Whether placeholders such as NA are null among numbers and booleans. */
  readonly hasPlaceholders: boolean;
  /** Whether a database wrote the file, so that no cell is padded or formatted for people. */
  readonly isExact: boolean;
}

/** Further values of a text column would only refine the advice about it. */
const adviceValueCount = 200;

export class ColumnEvidence {
  /** The cells that are neither empty nor null. */
  valueCount = 0;
  numberCount = 0;
  /** The text cells that are amounts, or JSON objects and arrays. */
  unitCount = 0;
  jsonCount = 0;
  /** The cells that are `true` or `false`, and those that are `t` or `f`. */
  wordCount = 0;
  letterCount = 0;
  readonly letters: Set<string> = new Set();
  hasBareEmpty = false;
  hasQuotedEmpty = false;
  hasMarker = false;
  /** Whether a number or boolean is unquoted, and whether one is quoted without need. */
  hasBare = false;
  hasQuoted = false;
  /** Whether a number is other than an integer or one such as 1.0. */
  hasFraction = false;
  /** The first cell that is not a number. */
  other: Example | undefined;
  /** The first numbers that rule out a decimal point, and a decimal comma. */
  notPoint: Example | undefined;
  notComma: Example | undefined;
  /** The first numbers such as 1,234, and such as 1,234 or 1.234. */
  ambiguous: Example | undefined;
  ambiguousWithPoint: Example | undefined;
  /** The first number that is not JSON as it stands. */
  formatted: Example | undefined;
  /** The first integer that a double cannot hold. */
  unsafe: Example | undefined;
  /** The numbers with a comma, and those of them that make an implausible list of integers. */
  commaCount = 0;
  unlikeListCount = 0;
  centsCount = 0;
  hasBothSeparators = false;
  /** The first amount that was read as a number. */
  amount: Example & Amount | undefined;
  /** Describes the first two numbers with different units. */
  unitConflict: string | undefined;
  readonly times: TimeEvidence = new TimeEvidence();
  readonly #unit: ColumnUnit | undefined;
  readonly #rules: NullRules;
  /** A column that is declared as a number needs its separator, whatever else it contains. */
  readonly #isNumber: boolean;
  #isText = false;

  constructor(
    rules: NullRules,
    { isNumber, readsAmounts }: { readonly isNumber: boolean; readonly readsAmounts: boolean },
  ) {
    this.#rules = rules;
    this.#isNumber = isNumber;
    this.#unit = readsAmounts ? new ColumnUnit() : undefined;
  }

  add(cell: string, isQuoted: boolean, line: number): void {
    const { markers, isExact } = this.#rules;
    const isMarker = !isQuoted && markers.includes(cell);
    if (!this.times.isDone && !isMarker && !(this.valueCount === 0 && placeholder.test(cell))) {
      this.times.add(cell, line);
    }
    if (isMarker) this.hasMarker = true;
    else if (cell === "" && !isExact) this[isQuoted ? "hasQuotedEmpty" : "hasBareEmpty"] = true;
    else if (this.#isText && this.valueCount >= adviceValueCount && !this.#isNumber) return;
    else if (!(plainNumber.test(cell) ? this.#addPlain(cell, line) : this.#addOther(cell, line))) {
      return;
    } else if (!isQuoted) this.hasBare = true;
    else this.hasQuoted ||= !cell.includes(",");
  }

  #addPlain(cell: string, line: number): true {
    this.unitConflict ??= this.#unit?.add(cell, "");
    this.valueCount++;
    this.numberCount++;
    if (this.hasFraction && this.notComma !== undefined) return true;
    if (cell.includes(".")) {
      this.hasFraction ||= !/\.0+$/.test(cell);
      if (isAmbiguous(cell, "comma")) this.ambiguousWithPoint ??= { cell, line };
      else this.notComma ??= { cell, line };
    } else if (cell.length > 15 && !Number.isSafeInteger(Number(cell))) {
      this.unsafe ??= { cell, line };
    }
    return true;
  }

  /** Returns whether the cell is a number or a boolean. */
  #addOther(untrimmed: string, line: number): boolean {
    const { hasPlaceholders, isExact } = this.#rules;
    const cell = isExact ? untrimmed : untrimmed.trim();
    if (cell !== untrimmed && plainNumber.test(cell)) return this.#addPlain(cell, line);
    if (isExact ? databaseNumber.test(cell) : this.#addFormatted(cell, line)) {
      this.unitConflict ??= this.#unit?.add(cell, "");
      this.valueCount++;
      this.numberCount++;
      return this.hasFraction = true;
    }
    if (this.#unit !== undefined && this.#addAmount(cell, line)) return true;
    if (nonFinite.test(cell) || (hasPlaceholders && placeholder.test(cell))) return false;
    if (!isExact && (cell === "" || totalLabel.test(cell))) return false;
    this.valueCount++;
    this.other ??= { cell, line };
    if (cell === "t" || cell === "f") {
      this.letterCount++;
      this.letters.add(cell);
      return true;
    }
    if (/^(?:true|false)$/i.test(cell)) return ++this.wordCount > 0;
    this.#isText = true;
    if (this.#unit === undefined && parseAmount(cell)?.unit) this.unitCount++;
    else if (/^(?:\{\s*["}]|\[)/.test(cell) && tryParseJson(cell) !== undefined) this.jsonCount++;
    return false;
  }

  #addAmount(cell: string, line: number): boolean {
    const amount = parseAmount(cell);
    if (amount === undefined || !this.#addNumber(amount.number, line)) return false;
    this.amount ??= { ...amount, cell, line };
    this.unitConflict ??= this.#unit?.add(cell, amount.unit);
    this.valueCount++;
    this.numberCount++;
    return this.hasFraction = true;
  }

  #addFormatted(cell: string, line: number): boolean {
    return !identifier.test(cell) && this.#addNumber(cell, line);
  }

  #addNumber(cell: string, line: number): boolean {
    const asComma = numberJson(cell, "comma");
    const isSettled = asComma !== undefined && this.notPoint !== undefined;
    const asPoint = isSettled ? undefined : numberJson(cell, "point");
    if ((asPoint ?? asComma) === undefined) return false;
    if (asPoint !== cell) this.formatted ??= { cell, line };
    if (asPoint === undefined) this.notPoint ??= { cell, line };
    else if (asComma === undefined) this.notComma ??= { cell, line };
    else if (asPoint !== asComma) {
      this.ambiguousWithPoint ??= { cell, line };
      if (cell.includes(",")) this.ambiguous ??= { cell, line };
    }
    if (cell.includes(",")) {
      this.commaCount++;
      this.hasBothSeparators ||= cell.includes(".");
      if (/^0,|,0\d|[^\d,]/.test(cell) || /^\d\d?,\d+,/.test(cell)) this.unlikeListCount++;
      if (cell.at(-3) === ",") this.centsCount++;
    }
    return true;
  }
}
