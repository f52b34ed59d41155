/**
 * Case folding of field values, whose text is UTF-8 with one character a byte. Other bytes stay as they are.
 *
 * @module
 */
import { caseFoldings } from "../../../client/unicode/case_folding.ts";
import { bytesOfText, type FieldValue } from "./fields.ts";

const foldablePattern =
  /[A-Z]|[\xc2-\xdf][\x80-\xbf]|[\xe0-\xef][\x80-\xbf]{2}|\xf0[\x80-\xbf]{3}/g;

let byBytes: ReadonlyMap<string, string> | undefined;

/** Returns a value as `nocase(…)` compares it. Only strings change. */
export function folded<Value extends FieldValue>(value: Value): Value {
  return typeof value === "string"
    ? value.replace(foldablePattern, foldedCharacter) as Value
    : value;
}

/** Returns the values of a field as a condition, an order or an index compares them. */
export function comparedValues<Value extends FieldValue>(
  values: readonly Value[],
  isFolded: boolean | undefined,
): readonly Value[] {
  return isFolded ? values.map(folded) : values;
}

function foldedCharacter(bytes: string): string {
  byBytes ??= new Map(
    Array.from(caseFoldings(), ([from, to]) => [bytesOfText(from), bytesOfText(to)]),
  );
  return byBytes.get(bytes) ?? bytes;
}
