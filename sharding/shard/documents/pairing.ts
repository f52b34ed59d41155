/**
 * Finds paths that reach into one array without a position. Each then sees all elements, so their values are not
 * paired by element.
 *
 * @module
 */
import { leadsToArray, type ValuePath } from "./positions.ts";

/** Returns the part that two different paths have in common, from which an array would let them diverge. */
export function sharedParent(path: ValuePath, other: ValuePath): ValuePath {
  const length = path.findIndex((segment, at) => segment !== other[at]);
  const isPositioned = typeof path[length] === "number" || typeof other[length] === "number";
  return length < 0 || length === other.length || isPositioned ? [] : path.slice(0, length);
}

/** Returns whether a path meets an array for which it has no position. */
export function crossesArray(path: ValuePath, object: object | undefined): boolean {
  return path.some((_, at) =>
    typeof path[at + 1] !== "number" && leadsToArray(path.slice(0, at + 1), object)
  );
}
