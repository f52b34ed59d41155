/**
 * Exact arithmetic on the text of JSON numbers.
 *
 * Results are replicated state: never change the limits or the spelling.
 *
 * @module
 */

/** The number `units` × 10^`exponent`. */
interface Decimal {
  readonly units: bigint;
  readonly exponent: number;
}

/** Longest operand or result. Every sum of doubles fits. */
export const decimalLengthMax = 1_024;

const numberPattern = /^(-?)(0|[1-9]\d*)(?:\.(\d+))?(?:[eE]([+-]?\d+))?$/;
const shortIntegerPattern = /^-?(?:0|[1-9]\d{0,14})$/;

/** Returns the exact result, or undefined if it or an argument is not a JSON number within the limits. */
export function calculate(
  op: "add" | "min" | "max",
  left: string,
  right: string,
): string | undefined {
  if (shortIntegerPattern.test(left) && shortIntegerPattern.test(right)) {
    return String(
      op === "add" ? Number(left) + Number(right) : Math[op](Number(left), Number(right)),
    );
  }
  const [one, other] = [parseDecimal(left), parseDecimal(right)];
  if (one === undefined || other === undefined) return undefined;
  const exponent = Math.min(one.exponent, other.exponent);
  const [first, second] = [one, other].map((each) =>
    each.units * 10n ** BigInt(each.exponent - exponent)
  );
  const units = op === "add"
    ? first + second
    : (first < second) === (op === "min")
    ? first
    : second;
  const text = formatDecimal({ units, exponent }, /e/i.test(left + right));
  return parseDecimal(text) === undefined ? undefined : text;
}

/** Returns the integer part of a JSON number of any length, whose magnitude is from 1 to that of the largest double. */
export function integerPart(text: string): bigint {
  const [, sign, whole, fraction = "", exponent = "0"] = numberPattern.exec(text) ?? [];
  const digits = (whole + fraction).replace(/^0+/, "");
  const length = digits.length - fraction.length + Number(exponent);
  return BigInt(sign + digits.slice(0, length).padEnd(length, "0"));
}

function parseDecimal(text: string): Decimal | undefined {
  const found = text.length <= decimalLengthMax ? numberPattern.exec(text) : null;
  if (found === null || !Number.isFinite(Number(text))) return undefined;
  const [, sign, whole, fraction = "", power = "0"] = found;
  const exponent = Number(power) - fraction.length;
  if (Math.abs(exponent) > decimalLengthMax) return undefined;
  return { units: BigInt(sign + whole + fraction), exponent };
}

/** Spells a number as JavaScript does, except that a sum of plain integers stays plain however large it is. */
export function formatDecimal({ units, exponent }: Decimal, hadExponent: boolean): string {
  if (units === 0n) return "0";
  const sign = units < 0n ? "-" : "";
  const all = String(units).slice(sign.length);
  let length = all.length;
  while (all[length - 1] === "0") length--;
  const digits = all.slice(0, length);
  const point = all.length + exponent;
  if (point <= -6 || (point > 21 && hadExponent && length <= 17)) {
    const fraction = length > 1 ? `.${digits.slice(1)}` : "";
    return `${sign}${digits[0]}${fraction}e${point > 0 ? "+" : ""}${point - 1}`;
  }
  if (point <= 0) return `${sign}0.${"0".repeat(-point)}${digits}`;
  if (point >= length) return sign + digits.padEnd(point, "0");
  return `${sign}${digits.slice(0, point)}.${digits.slice(point)}`;
}
