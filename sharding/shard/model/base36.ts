const lowDigitCount = 5;
const lowEnd = 36 ** lowDigitCount;

/** Returns a safe integer from 0 up in base 36. It converts two halves, because `toString` is slow above 2^31. */
export function base36(number: number): string {
  const high = Math.floor(number / lowEnd);
  const low = ((number - high * lowEnd) | 0).toString(36);
  return high === 0 ? low : (high | 0).toString(36) + low.padStart(lowDigitCount, "0");
}
