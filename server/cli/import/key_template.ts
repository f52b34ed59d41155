/**
 * The template of `--key`: text with field names in braces. `{{` and `}}` are literal braces.
 *
 * @module
 */
import { isRawNumber } from "../../wire/exact_json.ts";
import { usageError } from "../cli_error.ts";
import { shellWord, shorten } from "../output.ts";
import { InputError } from "./input_error.ts";

export class KeyTemplate {
  readonly fields: string[] = [];
  /** The text before each field, and after the last. */
  readonly #texts: string[] = [""];

  /** @throws {CliError} `invalid_usage`. */
  constructor(template: string) {
    for (const [token, field] of template.matchAll(/\{\{|\}\}|\{([^{}]+)\}|[^]/g)) {
      if (field !== undefined) {
        this.fields.push(field.trim());
        this.#texts.push("");
      } else if (token === "{" || token === "}") {
        throw usageError("Invalid --key: unmatched brace; write {{ or }} for a literal one");
      } else this.#texts[this.fields.length] += token[0];
    }
    if (this.fields.length === 0) {
      throw usageError("Invalid --key: name at least one field in braces, as in 'user/{id}'");
    }
  }

  /** Returns the key for the values of `fields`. @throws {TypeError} for an unusable value. */
  build(values: readonly unknown[]): string {
    let key = this.#texts[0];
    values.forEach((given, index) => {
      const value = isRawNumber(given) ? given.rawJSON : given ?? "";
      if (value === "" || typeof value === "object") {
        const cause = value === "" ? "missing or empty" : "an object or an array";
        throw new TypeError(`the field "${this.fields[index]}" of --key is ${cause}`);
      }
      key += `${value}${this.#texts[index + 1]}`;
    });
    return key;
  }
}

/** Returns the error for records that have no keys. */
export function keyRequired(line: number, fields: readonly string[], hint = ""): InputError {
  const example = shellWord(
    `item/{${fields.find((name) => /id$/i.test(name)) ?? fields[0] ?? "id"}}`,
  );
  return new InputError(
    "import_failed",
    `line ${line}: these records need a key template, such as --key ${example}. ` +
      `The fields are: ${shorten(fields.join(", "), 300)}${hint}`,
  );
}
