/**
 * The template of `--key`: text with field names in braces. `{{` and `}}` are literal braces.
 *
 * @module
 */
import { pathSegments } from "../../formats/column_cells.js";
import { isRawNumber } from "../../formats/exact_json.ts";
import { usageError } from "../support/cli_error.ts";

/** Stands for the number of a record, from 1, unless the record has a field of that name. */
export const rowNumberField = "#";
/** Stands for the name of a record in an object of records. */
export const memberNameField = "#key";

export class KeyTemplate {
  readonly fields: string[] = [];
  /** The fields that records must have. */
  readonly namedFields: readonly string[];
  /** The number of the current record. It continues from one file to the next. */
  rowCount = 0;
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
    this.namedFields = this.fields.filter((name) =>
      name !== rowNumberField && name !== memberNameField
    );
  }

  countRow(): void {
    this.rowCount++;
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

/** Returns a nested field. A field whose name contains dots or quotes takes precedence. */
export function fieldAt(value: unknown, path: string): unknown {
  if (typeof value !== "object" || value === null) return undefined;
  if (Object.hasOwn(value, path)) return (value as Record<string, unknown>)[path];
  if (path[0] === '"') {
    return pathSegments(path).reduce<unknown>(
      (item, name) =>
        typeof item === "object" && Object.hasOwn(item ?? {}, name)
          ? Object(item)[name]
          : undefined,
      value,
    );
  }
  const dot = path.indexOf(".");
  return dot < 0 ? undefined : fieldAt(fieldAt(value, path.slice(0, dot)), path.slice(dot + 1));
}
