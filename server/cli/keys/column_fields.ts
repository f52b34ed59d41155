/**
 * Reads the fields of `export --columns`, by the rules of the query language.
 *
 * @module
 */
import type { ValuePath } from "../../node/mod.ts";
import { selectedIndex, withPositions } from "../../node/values.ts";
import { headerOf, pathSegments } from "../../formats/column_cells.js";
import { isObject } from "../import/json_wrappers.ts";
import { usageError } from "../support/cli_error.ts";

/** A comma within a quoted name does not end a field. */
const listedField = /\s*((?:(?<=^|[,.\s])"(?:[^"\\]|\\.)*"(?=\s*[.,])|[^,])*),/gy;
/** As in queries, deeper values count as absent. */
const depthMax = 64;

/** Returns the fields of a list such as `name,address.city`. @throws {CliError} `invalid_usage`. */
export function columnFields(list: string): ColumnField[] {
  const names = Array.from(`${list},`.matchAll(listedField), ([, name]) => name.trim());
  if (names.includes("") || new Set(names.map(headerOf)).size < names.length) {
    throw usageError("Invalid --columns: use distinct fields, such as name,address.city");
  }
  const paths = names.map((name) => withPositions<ValuePath>(pathSegments(name)));
  return names.map((name, index) => new ColumnField(name, paths[index], paths));
}

/** One column, and what has been seen of it so far. */
export class ColumnField {
  readonly name: string;
  readonly header: string;
  isFound = false;
  /** Set if an import would turn an array on the path into an object, or the reverse. */
  isReshaped = false;
  readonly #path: ValuePath;
  /** For each segment, whether an import makes it an array position: all lower ones must be columns too. */
  readonly #becomesPosition: readonly boolean[];

  constructor(name: string, path: ValuePath, all: readonly ValuePath[]) {
    this.name = name;
    this.header = headerOf(name);
    this.#path = path;
    this.#becomesPosition = path.map((segment, at) => {
      const siblings = new Set(
        all.filter((other) => path.slice(0, at).every((one, index) => one === other[index]))
          .flatMap((other) => other.slice(at, at + 1)),
      );
      return typeof segment === "number" &&
        [...siblings].every((one) => typeof one === "number" && one < siblings.size);
    });
  }

  /** Returns the field of a value; undefined if it is missing. A path through an array gives an array. */
  read(value: unknown): unknown {
    const found = this.name === "." ? value : this.#follow(value);
    this.isFound ||= found !== undefined;
    return found;
  }

  #follow(value: unknown): unknown {
    const path = this.#path;
    const items: unknown[] = [];
    let isList = false;
    const visit = (item: unknown, at: number, depth: number, isNested: boolean): void => {
      const countBefore = items.length;
      if (at === path.length) items.push(item);
      else if (Array.isArray(item) && depth < depthMax) {
        const selected = isNested ? -1 : selectedIndex(item, path, at);
        item.forEach((element, index) => {
          const count = items.length;
          visit(element, index === selected ? at + 1 : at, depth + 1, index !== selected);
          if (items.length === count) return;
          isList ||= index !== selected;
          this.isReshaped ||= index !== selected || !this.#becomesPosition[at];
        });
      } else if (isObject(item) && Object.hasOwn(item, path[at])) {
        visit(item[path[at]], at + 1, depth + 1, false);
        this.isReshaped ||= items.length > countBefore && this.#becomesPosition[at];
      }
    };
    if (isObject(value)) visit(value, 0, 0, false);
    return isList ? items : items[0];
  }
}
