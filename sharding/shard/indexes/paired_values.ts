/**
 * Finds the combinations that a document holds in a compound unique index with array paths.
 *
 * Fields that pass through the same array take their values from the same element, at every level of nesting. Fields
 * in different arrays, or at different positions of one array, combine freely.
 *
 * The result decides which writes commit, so never change it.
 *
 * @module
 */
import { StepMeter, type Steps } from "../../../storage/env/mod.ts";
import {
  type Document,
  type FieldPath,
  folded,
  type Scalar,
  scalarOf,
} from "../documents/fields.ts";
import { hasMember, selectedIndex, type ValuePath } from "../documents/positions.ts";
import { jsonDepthMax } from "../documents/v8_values.ts";

/** A value for each field, by its place in the index. It is sparse until all fields have been visited. */
export type Combination = readonly Scalar[];

/** The part of a field's path that is still to be followed. */
interface Cursor {
  readonly place: number;
  readonly path: ValuePath;
  readonly at: number;
  /** Set in an array within an array, where the next segment is only a name. */
  readonly isNameOnly: boolean;
}

/** An item of the document. */
interface Node {
  readonly item: unknown;
  /** The same item with the digits of its large integers, if the fields have any. */
  readonly spelled: unknown;
  readonly depth: number;
}

/** Undefined if there are too many. */
type Found = readonly Combination[] | undefined;

/**
 * Returns the distinct combinations of a document; undefined if there are more than `countMax`.
 *
 * @param options.keyValues The value of each field that is a key segment, by its place.
 * @param options.folds For each field, whether it ignores case.
 * @param options.spelled The result of `spelledObjectOf`, if a field has a large integer.
 */
export function* pairedCombinations(
  fields: readonly FieldPath[],
  document: Document | undefined,
  { keyValues, folds, spelled, countMax }: {
    readonly keyValues: Combination;
    readonly folds: readonly boolean[];
    readonly spelled: object | undefined;
    readonly countMax: number;
  },
): Steps<Found> {
  const cursors = fields.flatMap((path, place) =>
    typeof path === "number" ? [] : [{ place, path, at: 0, isNameOnly: false }]
  );
  const pairing = new Pairing(countMax, folds);
  const found = yield* pairing.visit({ item: document?.object, spelled, depth: 0 }, cursors);
  return yield* pairing.product([[keyValues], found]);
}

class Pairing {
  readonly #meter = new StepMeter();
  readonly #numbers = new Map<Scalar, number>();
  readonly #countMax: number;
  readonly #folds: readonly boolean[];

  constructor(countMax: number, folds: readonly boolean[]) {
    this.#countMax = countMax;
    this.#folds = folds;
  }

  /** Returns the combinations of some fields within one item. */
  *visit(node: Node, cursors: readonly Cursor[]): Steps<Found> {
    const { item } = node;
    if (this.#meter.isDue()) yield;
    if (item === null || item === undefined || node.depth > jsonDepthMax) return [];
    const isEnded = ({ path, at }: Cursor) => at === path.length;
    if (typeof item !== "object") {
      if (!cursors.every(isEnded)) return [];
      const combination: Scalar[] = [];
      const value = scalarOf(item, node.spelled);
      for (const { place } of cursors) {
        combination[place] = this.#folds[place] ? folded(value) : value;
      }
      return [combination];
    }
    const factors: Found[] = [];
    if (Array.isArray(item)) {
      const groups = Map.groupBy(
        cursors,
        ({ path, at, isNameOnly }) => isNameOnly ? -1 : selectedIndex(item, path, at),
      );
      for (const [selected, group] of groups) {
        factors.push(yield* this.#visitElements(node, group, selected));
      }
    } else {
      if (cursors.some(isEnded)) return [];
      for (const [name, group] of Map.groupBy(cursors, ({ path, at }) => path[at])) {
        if (!hasMember(item, name)) return [];
        factors.push(yield* this.visit(childOf(node, name), group.map(advanced)));
      }
    }
    return yield* this.product(factors);
  }

  /** Combines the values of independent fields. */
  *product(factors: readonly Found[]): Steps<Found> {
    if (factors.some((factor) => factor?.length === 0)) return [];
    let all = factors[0];
    for (const factor of factors.slice(1)) {
      if (all === undefined || factor === undefined) return undefined;
      if (all.length * factor.length > this.#countMax) return undefined;
      const longer: Combination[] = [];
      for (const right of factor) {
        for (const left of all) {
          longer.push(Object.assign([], left, right));
          if (this.#meter.isDue()) yield;
        }
      }
      all = longer;
    }
    return all;
  }

  *#visitElements(array: Node, cursors: readonly Cursor[], selected: number): Steps<Found> {
    const named = cursors.map((cursor) => ({ ...cursor, isNameOnly: true }));
    const all: Combination[] = [];
    const seen = new Set<string>();
    for (const index of (array.item as unknown[]).keys()) {
      const inner = index === selected ? cursors.map(advanced) : named;
      const found = yield* this.visit(childOf(array, index), inner);
      if (found === undefined) return undefined;
      for (const combination of found) {
        // Repetitions must not count towards the limit, because an index without pairing accepts them.
        const name = cursors.map(({ place }) => this.#numberOf(combination[place])).join();
        if (seen.has(name)) continue;
        seen.add(name);
        all.push(combination);
      }
      if (all.length > this.#countMax) return undefined;
    }
    return all;
  }

  /** Numbers the distinct values, so that long texts are not copied. */
  #numberOf(value: Scalar): number {
    return this.#numbers.getOrInsert(value, this.#numbers.size);
  }
}

function advanced({ place, path, at }: Cursor): Cursor {
  return { place, path, at: at + 1, isNameOnly: false };
}

function childOf({ item, spelled, depth }: Node, name: string | number): Node {
  return {
    item: Reflect.get(item as object, name),
    spelled: spelled === undefined ? undefined : Reflect.get(spelled as object, name),
    depth: depth + 1,
  };
}
