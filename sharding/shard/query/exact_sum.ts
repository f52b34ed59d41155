/**
 * Exact comparison and summation of the numbers in documents.
 *
 * Decimal addition is associative, so a sum does not depend on the order in which plans and shards produce its terms.
 * The digits of a term lie within {@linkcode decimalPlaceCountMax} places of the decimal point, which bounds the size
 * of a sum and the time of an addition.
 *
 * @module
 */
import { isPlainNumber } from "../../../storage/env/mod.ts";
import type { ExactNumber, LongNumber, SumState } from "../api/totals_state.ts";
import { formatDecimal } from "../model/decimal.ts";

/** Most digits of a term on either side of the decimal point. */
export const decimalPlaceCountMax = 1_024;
/** No two decimals of up to this many digits round to the same double. */
export const shortDigitCountMax = 15;

const numberPattern = /^(-?)(\d+)(?:\.(\d+))?(?:[eE]([+-]?\d+))?$/;
const zero: LongNumber = { sign: 0, digits: "", point: 0 };
/** Integers up to this length are written without an exponent, as they compare exactly in conditions. */
const plainLengthMax = 100;
/** Digits of a quotient before it is rounded to a double. */
const quotientLength = 64;
const powersOfTen: bigint[] = [1n];
/** The powers of ten from 10^0 to 10^15. */
const scales = Array.from({ length: shortDigitCountMax + 1 }, (_, power) => Number(`1e${power}`));
/** Matches a number that a double may not reproduce: over 15 digits, or an exponent of three. */
const longTextPattern = /^-?(?:[\d.]{16}|[\d.]+[eE][+-]?\d{3})/;

/** Returns the exact value of a JSON number, as a double if possible; undefined if it has too many places. */
export function operandOfText(text: string): ExactNumber | undefined {
  return longTextPattern.test(text) && !isPlainNumber(text) ? parseLongNumber(text) : Number(text);
}

/** Parses a JSON number of any length in linear time. Returns undefined if it has too many places. */
export function parseLongNumber(text: string): LongNumber | undefined {
  const { sign, digits, point } = split(text);
  if (point > decimalPlaceCountMax || digits.length - point > decimalPlaceCountMax) {
    return undefined;
  }
  // A slice would keep the whole document in memory.
  return sign === 0 ? zero : { sign, digits: String(BigInt(digits)), point };
}

/** Returns a negative number if `left` is less than `right`, 0 if they are equal, and otherwise a positive one. */
export function compareNumbers(left: ExactNumber, right: ExactNumber): number {
  if (typeof left === "number" && typeof right === "number") return left - right;
  const [one, other] = [long(left), long(right)];
  if (one.sign !== other.sign) return one.sign - other.sign;
  if (one.point !== other.point) return one.sign * (one.point - other.point);
  return one.digits === other.digits ? 0 : one.digits < other.digits ? -one.sign : one.sign;
}

/** Returns the canonical JSON text of a number. */
export function exactText(number: ExactNumber): string {
  const { sign, digits, point } = long(number);
  return decimalText(BigInt(sign) * BigInt(digits), point - digits.length);
}

/** A running sum. */
export class ExactSum {
  #count = 0;
  /** Without `pending`, the sum is `units` × 10^`exponent`, and the exponent is never positive. */
  #units = 0n;
  #exponent = 0;
  /** The most digits that a term has had before the decimal point. */
  #point = 0;
  /** Short terms are added without a bigint: this safe integer, in units of 10^-`pendingPlaces`. */
  #pending = 0;
  /** At most -`exponent`, so a pending term never changes the exponent. */
  #pendingPlaces = 0;

  static of([count, units, exponent, point]: SumState): ExactSum {
    const sum = new ExactSum();
    sum.#add(BigInt(units), exponent, point);
    sum.#count = count;
    return sum;
  }

  get state(): SumState {
    this.#carry();
    return [this.#count, String(this.#units), this.#exponent, this.#point];
  }

  /** The decimal places that the terms span. Unlike the length of the sum, it does not depend on their order. */
  get placeCount(): number {
    return this.#point - this.#exponent;
  }

  add(number: ExactNumber): void {
    this.#count++;
    if (typeof number === "number" && this.#addShort(number)) return;
    if (typeof number === "number" && Number.isSafeInteger(number)) {
      return this.#add(BigInt(number), 0, number === 0 ? 0 : String(Math.abs(number)).length);
    }
    const { sign, digits, point } = long(number);
    this.#add(sign < 0 ? -BigInt(digits) : BigInt(digits), point - digits.length, point);
    const places = digits.length - point;
    if (places > this.#pendingPlaces && Math.max(places, digits.length) <= shortDigitCountMax) {
      this.#carry();
      this.#pendingPlaces = places;
    }
  }

  merge(other: ExactSum): void {
    other.#carry();
    this.#count += other.#count;
    this.#add(other.#units, other.#exponent, other.#point);
  }

  /** Returns the sum as JSON text; undefined if it has no terms. */
  text(): string | undefined {
    this.#carry();
    return this.#count === 0 ? undefined : decimalText(this.#units, this.#exponent);
  }

  /** Returns the mean as JSON text: the nearest double or, beyond 2^53, the nearest integer. */
  meanText(): string | undefined {
    if (this.#count === 0) return undefined;
    this.#carry();
    const divisor = BigInt(this.#count);
    const quotient = this.#units * powerOfTen(quotientLength) / divisor;
    const exponent = this.#exponent - quotientLength;
    const rounded = Number(`${quotient}e${exponent}`);
    if (Math.abs(rounded) <= Number.MAX_SAFE_INTEGER) return String(rounded);
    const unit = powerOfTen(-exponent);
    return decimalText((quotient + (quotient < 0n ? -unit : unit) / 2n) / unit, 0);
  }

  /** Adds a term if it is a whole number of pending units, with at most 15 digits. */
  #addShort(number: number): boolean {
    const scale = scales[this.#pendingPlaces];
    const units = Math.round(number * scale);
    // A decimal this short that rounds to the double is the one that the double stands for.
    if (Math.abs(units) >= scales[shortDigitCountMax] || units / scale !== number) return false;
    const magnitude = Math.abs(number);
    while (this.#point < shortDigitCountMax && magnitude >= scales[this.#point]) this.#point++;
    this.#pending += units;
    if (Math.abs(this.#pending) > 2 ** 52) this.#carry();
    return true;
  }

  #carry(): void {
    if (this.#pending !== 0) this.#add(BigInt(this.#pending), -this.#pendingPlaces, 0);
    this.#pending = 0;
  }

  #add(units: bigint, exponent: number, point: number): void {
    if (exponent < this.#exponent) {
      this.#units *= powerOfTen(this.#exponent - exponent);
      this.#exponent = exponent;
    }
    const shift = exponent - this.#exponent;
    this.#units += shift === 0 ? units : units * powerOfTen(shift);
    this.#point = Math.max(this.#point, point);
  }
}

function long(number: ExactNumber): LongNumber {
  return typeof number === "number" ? split(String(number)) : number;
}

function split(text: string): LongNumber {
  const [, minus, whole, fraction = "", power = "0"] = numberPattern.exec(text) ?? [];
  const all = whole + fraction;
  let [start, end] = [0, all.length];
  while (all[start] === "0") start++;
  if (start === end) return zero;
  while (all[end - 1] === "0") end--;
  const point = whole.length - start + Number(power);
  return { sign: minus === "" ? 1 : -1, digits: all.slice(start, end), point };
}

function decimalText(units: bigint, exponent: number): string {
  const isHuge = (units < 0n ? -units : units) >=
    powerOfTen(Math.max(0, plainLengthMax - exponent));
  return formatDecimal({ units, exponent }, isHuge);
}

function powerOfTen(exponent: number): bigint {
  while (powersOfTen.length <= exponent) {
    powersOfTen.push(10n * powersOfTen[powersOfTen.length - 1]);
  }
  return powersOfTen[exponent];
}
