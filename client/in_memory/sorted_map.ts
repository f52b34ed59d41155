/**
 * An immutable map in the order of keys, as a weight-balanced tree.
 *
 * A change shares all but one path with the original, so a snapshot for a cursor or a past version costs nothing.
 *
 * @module
 */
import { inOrder } from "../core/wire.ts";

type Entry<Value> = readonly [key: string, value: Value];

type Tree<Value> = undefined | {
  readonly entry: Entry<Value>;
  readonly left: Tree<Value>;
  readonly right: Tree<Value>;
  readonly size: number;
};

/** Every operation on one entry takes logarithmic time. */
export class SortedMap<Value> {
  readonly #root: Tree<Value>;

  constructor(root?: Tree<Value>) {
    this.#root = root;
  }

  get size(): number {
    return sizeOf(this.#root);
  }

  get(key: string): Value | undefined {
    for (let node = this.#root; node;) {
      if (key === node.entry[0]) return node.entry[1];
      node = inOrder(key, node.entry[0]) < 0 ? node.left : node.right;
    }
    return undefined;
  }

  /** Returns the entry at a position. A negative one counts from the end. */
  at(position: number): Entry<Value> | undefined {
    return entryAt(this.#root, position < 0 ? this.size + position : position);
  }

  /** Counts the entries that pass a test. All of them must precede all others. */
  countWhile(test: (key: string, value: Value) => boolean): number {
    let count = 0;
    for (let node = this.#root; node;) {
      const isIncluded = test(...node.entry);
      if (isIncluded) count += sizeOf(node.left) + 1;
      node = isIncluded ? node.right : node.left;
    }
    return count;
  }

  /** Yields the entries between two positions. */
  *entries(start: number = 0, end: number = this.size): Generator<Entry<Value>> {
    for (let at = start; at < Math.min(end, this.size); at++) yield this.at(at) as Entry<Value>;
  }

  /** Returns the values between two positions. */
  values(start?: number, end?: number): Value[] {
    return Array.from(this.entries(start, end), ([, value]) => value);
  }

  with(key: string, value: Value): SortedMap<Value> {
    return new SortedMap(replaced(this.#root, key, [key, value]));
  }

  without(key: string): SortedMap<Value> {
    return new SortedMap(replaced(this.#root, key, undefined));
  }
}

function sizeOf(tree: Tree<unknown>): number {
  return tree?.size ?? 0;
}

function entryAt<Value>(tree: Tree<Value>, position: number): Entry<Value> | undefined {
  if (!tree) return undefined;
  const offset = position - sizeOf(tree.left);
  if (offset === 0) return tree.entry;
  return offset < 0 ? entryAt(tree.left, position) : entryAt(tree.right, offset - 1);
}

/** Sets the entry of a key, or removes it. */
function replaced<Value>(
  tree: Tree<Value>,
  key: string,
  next: Entry<Value> | undefined,
): Tree<Value> {
  if (!tree) return next && joined(undefined, next, undefined);
  const { left, entry, right } = tree;
  const order = inOrder(key, entry[0]);
  if (order < 0) return balanced(replaced(left, key, next), entry, right);
  if (order > 0) return balanced(left, entry, replaced(right, key, next));
  if (next) return joined(left, next, right);
  const successor = entryAt(right, 0);
  return successor ? balanced(left, successor, replaced(right, successor[0], undefined)) : left;
}

function joined<Value>(left: Tree<Value>, entry: Entry<Value>, right: Tree<Value>): Tree<Value> {
  return { entry, left, right, size: sizeOf(left) + 1 + sizeOf(right) };
}

/** Rotates if one side weighs over three times as much as the other, twice if its inner half is the heavy one. */
function balanced<Value>(left: Tree<Value>, entry: Entry<Value>, right: Tree<Value>): Tree<Value> {
  const weightOf = (tree: Tree<Value>): number => sizeOf(tree) + 1;
  if (right && weightOf(right) > 3 * weightOf(left)) {
    const { left: inner, entry: top, right: outer } = right;
    return inner && weightOf(inner) >= 2 * weightOf(outer)
      ? joined(joined(left, entry, inner.left), inner.entry, joined(inner.right, top, outer))
      : joined(joined(left, entry, inner), top, outer);
  }
  if (left && weightOf(left) > 3 * weightOf(right)) {
    const { left: outer, entry: top, right: inner } = left;
    return inner && weightOf(inner) >= 2 * weightOf(outer)
      ? joined(joined(outer, top, inner.left), inner.entry, joined(inner.right, entry, right))
      : joined(outer, top, joined(inner, entry, right));
  }
  return joined(left, entry, right);
}
