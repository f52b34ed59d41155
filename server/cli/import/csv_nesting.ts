/**
 * Builds nested documents from columns with names such as `address.city` and `tags.0`.
 *
 * @module
 */

/** Each field is the index of a column, or has fields of its own. */
type Tree = Map<string, number | Tree>;

const depthMax = 32;

/** Returns whether a column name is a path. "No. of items" is not. */
export function isPath(name: string): boolean {
  const steps = name.split(".");
  return steps.length > 1 && steps.length <= depthMax &&
    steps.every((step) => step !== "" && step === step.trim());
}

/**
 * Returns a function from the JSON of each column to the JSON of a document.
 *
 * @param names Undefined for a column to leave out.
 * @param onOverlap Called for a column inside another column, which stays a field with dots in its name.
 */
export function documentBuilder(
  names: readonly (string | undefined)[],
  onOverlap: (name: string, outer: string) => void,
): (values: readonly string[]) => string {
  const root: Tree = new Map();
  names.forEach((name, index) => {
    if (name === undefined) return;
    const outer = names.find((other) => other !== undefined && name.startsWith(`${other}.`));
    if (outer !== undefined && isPath(name)) onOverlap(name, outer);
    const steps = outer === undefined && isPath(name) ? name.split(".") : [name];
    let tree = root;
    for (const step of steps.slice(0, -1)) {
      if (!tree.has(step)) tree.set(step, new Map());
      tree = tree.get(step) as Tree;
    }
    tree.set(steps[steps.length - 1], index);
  });
  const pieces = piecesOf(root, false);
  return (values) => {
    let json = "";
    for (const piece of pieces) json += typeof piece === "number" ? values[piece] : piece;
    return json;
  };
}

/** Returns the JSON of a tree, with column indexes in place of values. Fields 0 to n form an array. */
function piecesOf(tree: Tree, mayBeArray: boolean): (string | number)[] {
  const positions = Array.from(tree.keys(), (_, index) => String(index));
  const isArray = mayBeArray && positions.every((position) => tree.has(position));
  const items = (isArray ? positions : [...tree.keys()]).flatMap((name, index) => {
    const item = tree.get(name) as number | Tree;
    const label = (index === 0 ? "" : ",") + (isArray ? "" : `${JSON.stringify(name)}:`);
    return [label, ...typeof item === "number" ? [item] : piecesOf(item, true)];
  });
  return isArray ? ["[", ...items, "]"] : ["{", ...items, "}"];
}
