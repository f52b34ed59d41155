/**
 * Warns when a JSON response embeds a stored document that strict parsers reject.
 *
 * The document stays in `value`, because JavaScript and Python programs read it there. With `exact`, and in
 * MessagePack, it is returned as bytes.
 *
 * @module
 */
import type { Exchange } from "../../../requests/exchange/exchange.ts";
import type { StoredValue } from "../../../node/mod.ts";
import { type EntryShape, unportablePartOf, unportableText } from "../../../formats/entries.ts";
import { adviceBytesMax } from "../../../formats/warnings.ts";

/** A suspicious value is also parsed, which costs this multiple of its scan. */
const parsedCost = 16;

/** Adds the warning `unportable_json` if a value of the response needs it, within the budget for advice. */
export function warnOfUnportableJson(
  exchange: Exchange,
  value: Pick<StoredValue, "bytes" | "contentType"> | undefined,
  shape: EntryShape,
): void {
  if (value === undefined || exchange.form !== "json" || shape.isExact || shape.isKeysOnly) return;
  if (exchange.adviceBytes >= adviceBytesMax || value.bytes.length > adviceBytesMax) return;
  const part = unportablePartOf(value);
  exchange.adviceBytes += (part === undefined ? 1 : parsedCost) * value.bytes.length;
  if (part === undefined) return;
  exchange.warn("unportable_json", unportableText(part));
}
