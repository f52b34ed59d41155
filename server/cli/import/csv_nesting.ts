/**
 * Builds nested documents from columns with names such as `address.city` and `tags.0`.
 *
 * @module
 */
import { headerSegments } from "../../formats/column_cells.js";
import { usageError } from "../support/cli_error.ts";

/** Each field is the index of a column, or has fields of its own. */
type Tree = Map<string, number | Tree>;

/** The names on the path of each column, or undefined for a column to leave out. */
type Paths = readonly (readonly string[] | undefined)[];

/** Returns the JSON of a document, given that of each column. An empty string stands for a missing field. */
type Build = (values: readonly string[]) => string;

interface NestingOptions {
  /** Whether fields named 0 to n form an array. */
  readonly hasPositions: boolean;
  /** Whether a missing or null field gives way to a column inside or around it, as it must in an export. */
  readonly dropsNulls: boolean;
  /** Called for a column inside another column, which stays a field with dots in its name. */
  onOverlap(name: string, outer: string): void;
}

const builderCountMax = 256;

/** Returns whether a column name is a path. "No. of items" is not. */
export function isPath(name: string): boolean {
  return headerSegments(name).length > 1;
}

/** @param names Undefined for a column to leave out. */
export function documentBuilder(
  names: readonly (string | undefined)[],
  options: NestingOptions,
): Build {
  const paths = names.map((name) => name === undefined ? undefined : headerSegments(name));
  const ids = paths.map((path) => JSON.stringify(path));
  const repeated = names.find((name, index) =>
    name !== undefined && ids.indexOf(ids[index]) < index
  );
  if (repeated !== undefined) {
    throw usageError(`Two columns name the field ${repeated}; rename one of them`);
  }
  const overlaps = paths.flatMap((path, inner) =>
    paths.flatMap((other, outer) => isInside(path, other) ? [{ inner, outer }] : [])
  );
  const reported = new Set<number>();
  const builderWithout = (dropped: ReadonlySet<number>): Build => {
    const kept = paths.map((path, index) => dropped.has(index) ? undefined : path);
    for (const { inner, outer } of overlaps) {
      if (dropped.has(inner) || dropped.has(outer)) continue;
      kept[inner] = [names[inner] ?? ""];
      if (!reported.has(inner)) options.onOverlap(names[inner] ?? "", names[outer] ?? "");
      reported.add(inner);
    }
    return fixedBuilder(kept, options.hasPositions);
  };
  if (!options.dropsNulls || overlaps.length === 0) return builderWithout(new Set());
  const builders = new Map<string, Build>();
  return (values) => {
    const dropped = new Set<number>();
    for (const { inner, outer } of overlaps) {
      if (weightOf(values[inner]) > weightOf(values[outer])) dropped.add(outer);
    }
    for (const { inner, outer } of overlaps) {
      if (isBlank(values[inner]) && !dropped.has(outer)) dropped.add(inner);
    }
    const id = [...dropped].join();
    const build = builders.get(id) ?? builderWithout(dropped);
    if (builders.size < builderCountMax) builders.set(id, build);
    return build(values);
  };
}

/** Returns whether the JSON of a column is that of a missing or null field. */
export function isBlank(json: string): boolean {
  return json === "" || json === "null";
}

function weightOf(json: string): number {
  return json === "" ? 0 : json === "null" ? 1 : 2;
}

function isInside(path: Paths[number], outer: Paths[number]): boolean {
  return path !== undefined && outer !== undefined && outer.length < path.length &&
    outer.every((name, at) => name === path[at]);
}

function fixedBuilder(paths: Paths, hasPositions: boolean): Build {
  const root: Tree = new Map();
  paths.forEach((steps, index) => {
    if (steps === undefined) return;
    let tree = root;
    for (const step of steps.slice(0, -1)) {
      if (!(tree.get(step) instanceof Map)) tree.set(step, new Map());
      tree = tree.get(step) as Tree;
    }
    tree.set(steps[steps.length - 1], index);
  });
  const build = treeBuilder(root, false, hasPositions);
  return (values) => build(values) || "{}";
}

/** Fields 0 to n form an array. An object or array is missing if all of its fields are. */
function treeBuilder(tree: Tree, mayBeArray: boolean, hasPositions: boolean): Build {
  const positions = Array.from(tree.keys(), (_, index) => String(index));
  const isArray = mayBeArray && positions.every((position) => tree.has(position));
  const fields = (isArray ? positions : [...tree.keys()]).map((name) => {
    const item = tree.get(name) as number | Tree;
    return {
      label: isArray ? "" : `${JSON.stringify(name)}:`,
      item: typeof item === "number" ? item : treeBuilder(item, hasPositions, hasPositions),
    };
  });
  const [opening, closing] = isArray ? "[]" : "{}";
  return (values) => {
    let json = "";
    // A missing element needs a placeholder only if a later one exists.
    let gap = "";
    for (const { label, item } of fields) {
      const value = typeof item === "number" ? values[item] : item(values);
      if (value !== "") {
        json += (json === "" ? opening : ",") + gap + label + value;
        gap = "";
      } else if (isArray) gap += "null,";
    }
    return json === "" ? "" : json + closing;
  };
}
