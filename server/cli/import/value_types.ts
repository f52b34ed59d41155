/**
 * Chooses the content type of a value whose source has none, such as a Redis string.
 *
 * @module
 */
import { utf8Text } from "../../node/values.ts";
import type { ValueType } from "./options.ts";
import { tryParseJson } from "../../../storage/env/mod.ts";

export type ContentTypeOf = (value: string | Uint8Array) => string;

/** Control characters other than whitespace and terminal colors indicate binary data. */
const binary = /[^\t-\r -\uffff]/;
/** Avoids the cost of a failed `JSON.parse` for most text. */
const jsonStart = /^\s*(?:[{["]|(?:true|false|null|-?\d[\d.eE+-]*)\s*$)/;
const keep = "(keep them as strings with --value-type text)";
const documentNote = `values imported as JSON objects or arrays ${keep}`;
const scalarNote = `values imported as JSON numbers or booleans ${keep}`;
const inexactNote = "values kept as text because they would read back differently as JSON, " +
  "such as 1.10 (convert them with --value-type json)";

/** Returns a function that types values, and counts those that will not read back as strings. */
export function valueTyper(
  valueType: ValueType | undefined,
  note: (text: string) => void,
): ContentTypeOf {
  return (value) => {
    if (valueType === "binary") return "application/octet-stream";
    const text = typeof value === "string" ? value : utf8Text(value);
    if (text === undefined || (valueType !== "text" && binary.test(text.replaceAll("\x1b[", "")))) {
      note("values imported as binary data");
      return "application/octet-stream";
    }
    if (valueType === "text") return "text/plain";
    const parsed = jsonStart.test(text) ? parsedJson(text) : undefined;
    if (valueType === "json") {
      if (parsed !== undefined) return "application/json";
      note("values kept as text because they are not JSON");
    }
    if (parsed === undefined) return "text/plain";
    const isDocument = typeof parsed === "object" && parsed !== null;
    const isExact = String(parsed) === text &&
      (typeof parsed === "boolean" ||
        (typeof parsed === "number" && Math.abs(parsed) <= Number.MAX_SAFE_INTEGER));
    note(isDocument ? documentNote : isExact ? scalarNote : inexactNote);
    return isDocument || isExact ? "application/json" : "text/plain";
  };
}

function parsedJson(text: string): unknown {
  return tryParseJson(text.startsWith("\ufeff") ? text.slice(1) : text);
}
