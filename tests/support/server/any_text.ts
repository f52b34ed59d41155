/**
 * Texts for properties.
 *
 * @module
 */
import * as fc from "../fast_check.ts";

const surrogates = { first: 0xd800, count: 0x800 };

const anyLetter = fc.nat(0x10ffff - surrogates.count).map((point) =>
  String.fromCodePoint(point < surrogates.first ? point : point + surrogates.count)
);

/**
 * Returns well-formed texts of all code points, and of ASCII with names such as `__proto__`. The unit
 * "binary" of fast-check gives the same, but takes a second to set up.
 */
export function anyText(minLength = 0): fc.Arbitrary<string> {
  return fc.oneof(
    { weight: 9, arbitrary: fc.string({ unit: anyLetter, minLength }) },
    { weight: 1, arbitrary: fc.string({ minLength }) },
  );
}
