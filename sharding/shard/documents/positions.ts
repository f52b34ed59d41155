/**
 * Array positions in field paths.
 *
 * The parser turns a segment such as the `0` of `sizes.0.stock` into a number. In an object, a number is a name like
 * any other. In an array, it selects the element at that position, and it remains a name in the other elements.
 *
 * A path whose segments are all strings has only names. Paths are sent to other nodes in that form, and old log entries
 * and indexes read them so (`../legacy/`).
 *
 * @module
 */
import { jsonDepthMax } from "./v8_values.ts";

/** A name, or a number that is both a name and an array position. */
export type Segment = string | number;

/** The segments that lead to a field of a value. The first is a string, and the whole value has none. */
export type ValuePath = readonly Segment[];

/** No value is large enough for a longer number to be a position. */
const positionPattern = /^(?:0|[1-9]\d{0,8})$/;

/** Returns a field in which each name that can be a position is a number. */
export function withPositions<Field extends ValuePath | number>(field: Field): Field {
  if (typeof field === "number") return field;
  const path: ValuePath = field.map((name, at) =>
    at > 0 && positionPattern.test(String(name)) ? Number(name) : name
  );
  return path as Field;
}

/** Returns a field in which every segment is only a name. */
export function withoutPositions<Field extends ValuePath | number>(field: Field): Field {
  if (typeof field === "number") return field;
  const path: ValuePath = field.map(String);
  return path as Field;
}

/** Returns whether a field has a segment that can select an array element. */
export function hasPosition(field: ValuePath | number): boolean {
  return typeof field !== "number" && field.some((segment) => typeof segment === "number");
}

/**
 * Returns the index of the element that the segment `path[at]` selects in an array; -1 if there is none.
 *
 * If that element is an object that has the number as a name, it could be read both ways. The position wins only if
 * the element also has the next segment. Reading it both ways would take time exponential in the length of the path.
 */
export function selectedIndex(array: readonly unknown[], path: ValuePath, at: number): number {
  const position = path[at];
  if (typeof position !== "number" || position >= array.length) return -1;
  const element = array[position];
  const isName = hasMember(element, position) &&
    !(at + 1 < path.length && hasMember(element, path[at + 1]));
  return isName ? -1 : position;
}

/** Returns whether an item is an object, not an array, with a member of some name. */
export function hasMember(item: unknown, name: Segment): item is Record<Segment, unknown> {
  return typeof item === "object" && item !== null && !Array.isArray(item) &&
    Object.hasOwn(item, name);
}

/** Returns whether a path leads to an array in a parsed document. */
export function leadsToArray(path: ValuePath, object: object | undefined): boolean {
  const visit = (item: unknown, at: number, depth: number, isNested = false): boolean => {
    if (depth > jsonDepthMax) return false;
    if (at === path.length) return Array.isArray(item);
    if (!Array.isArray(item)) {
      return hasMember(item, path[at]) && visit(item[path[at]], at + 1, depth + 1);
    }
    const selected = isNested ? -1 : selectedIndex(item, path, at);
    return item.some((element, index) =>
      visit(element, index === selected ? at + 1 : at, depth + 1, index !== selected)
    );
  };
  return visit(object, 0, 0);
}
