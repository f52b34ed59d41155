/**
 * Ranges of keys, each with a value, in an interval tree.
 *
 * It is an AVL tree in the order of the ranges' starts. Each node knows the last end below it, so a search leaves
 * out every branch whose ranges have all ended. A change takes O(log n), and a search as much for each range found.
 *
 * Source: Cormen et al., "Introduction to Algorithms", 3rd edition, §14.3.
 *
 * @module
 */
import { invariant } from "../../../storage/env/mod.ts";
import type { KeyRange, TreeRange } from "../model/key_codec.ts";

interface Branch<Value> extends TreeRange {
  readonly value: Value;
  left: Tree<Value>;
  right: Tree<Value>;
  height: number;
  /** The last end of this range and of all below it. */
  lastEnd: string;
}

type Tree<Value> = Branch<Value> | undefined;

/** Lies behind every key: a key has one character for each byte. */
const noEnd = "\u0100";

/** A map from ranges to values that finds the ranges around a key. */
export class RangeTree<Value> {
  #root: Tree<Value>;

  /** Nodes on the longest way down. */
  get height(): number {
    return heightOf(this.#root);
  }

  /** Returns the value of exactly this range. */
  get(range: KeyRange): Value | undefined {
    const span = spanOf(range);
    let tree = this.#root;
    while (tree !== undefined) {
      const order = compare(span, tree);
      if (order === 0) return tree.value;
      tree = order < 0 ? tree.left : tree.right;
    }
    return undefined;
  }

  /** Adds a range that is not in the tree. */
  add(range: KeyRange, value: Value): void {
    const { start, end } = spanOf(range);
    const leaf = { start, end, value, left: undefined, right: undefined, height: 1, lastEnd: end };
    this.#root = withLeaf(this.#root, leaf);
  }

  /** Removes a range, if it is there. */
  delete(range: KeyRange): void {
    this.#root = without(this.#root, spanOf(range));
  }

  /** Appends the values of all ranges that have a key. */
  find(key: string, into: Value[]): void {
    collect(this.#root, key, into);
  }

  /** Appends the values of all ranges that share a key with this one. */
  findOverlapping(range: KeyRange, into: Value[]): void {
    const { start, end } = spanOf(range);
    const visit = (tree: Tree<Value>) => {
      if (tree === undefined || tree.lastEnd <= start) return;
      visit(tree.left);
      if (end <= tree.start) return;
      if (later(start, tree.start) < tree.end) into.push(tree.value);
      visit(tree.right);
    };
    visit(this.#root);
  }
}

function collect<Value>(root: Tree<Value>, key: string, into: Value[]): void {
  for (let tree = root; tree !== undefined && key < tree.lastEnd; tree = tree.right) {
    collect(tree.left, key, into);
    if (key < tree.start) return;
    if (key < tree.end) into.push(tree.value);
  }
}

function withLeaf<Value>(tree: Tree<Value>, leaf: Branch<Value>): Branch<Value> {
  if (tree === undefined) return leaf;
  const side = compare(leaf, tree) < 0 ? "left" : "right";
  tree[side] = withLeaf(tree[side], leaf);
  return balanced(tree);
}

function without<Value>(tree: Tree<Value>, span: TreeRange): Tree<Value> {
  if (tree === undefined) return undefined;
  const order = compare(span, tree);
  if (order !== 0) {
    const side = order < 0 ? "left" : "right";
    tree[side] = without(tree[side], span);
    return balanced(tree);
  }
  if (tree.right === undefined) return tree.left;
  // The next range takes its place.
  let next = tree.right;
  while (next.left !== undefined) next = next.left;
  next.right = without(tree.right, next);
  next.left = tree.left;
  return balanced(next);
}

/** Returns a tree whose sides differ by one level at most. Those of the given one may differ by two. */
function balanced<Value>(tree: Branch<Value>): Branch<Value> {
  const lean = heightOf(tree.left) - heightOf(tree.right);
  const [high, low] = lean > 0 ? ["left", "right"] as const : ["right", "left"] as const;
  const child = tree[high];
  if (Math.abs(lean) < 2 || child === undefined) return measured(tree);
  if (heightOf(child[low]) > heightOf(child[high])) tree[high] = lifted(child, low);
  return lifted(tree, high);
}

/** Rotates a tree: the child on one side becomes its root. */
function lifted<Value>(tree: Branch<Value>, side: "left" | "right"): Branch<Value> {
  const child = tree[side];
  invariant(child !== undefined, "The higher side of a tree is not empty");
  const other = side === "left" ? "right" : "left";
  tree[side] = child[other];
  child[other] = measured(tree);
  return measured(child);
}

/** Sets height and last end by the children. */
function measured<Value>(tree: Branch<Value>): Branch<Value> {
  const { left, right, end } = tree;
  tree.height = 1 + Math.max(heightOf(left), heightOf(right));
  tree.lastEnd = later(end, later(left?.lastEnd ?? "", right?.lastEnd ?? ""));
  return tree;
}

function later(left: string, right: string): string {
  return left > right ? left : right;
}

function heightOf(tree: Tree<unknown>): number {
  return tree?.height ?? 0;
}

function spanOf({ start = "", end = noEnd }: KeyRange): TreeRange {
  return { start, end };
}

function compare(left: TreeRange, right: TreeRange): number {
  if (left.start !== right.start) return left.start < right.start ? -1 : 1;
  return left.end === right.end ? 0 : left.end < right.end ? -1 : 1;
}
