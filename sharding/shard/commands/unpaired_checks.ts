/**
 * Refuses a write whose check reaches into an array without a position, if it tests a second field there or the write
 * changes one element. Any element can meet each condition, so such a check guards no element.
 *
 * This is one of the rules of `write_rules.ts`. Its results are replicated state: never change them.
 *
 * @module
 */
import type { Steps } from "../../../storage/env/mod.ts";
import { allTests, type Condition, isOfField } from "../documents/conditions.ts";
import { crossesArray, sharedParent } from "../documents/pairing.ts";
import type { ValuePath } from "../documents/positions.ts";
import type { CommandResult } from "../model/command_result.ts";
import type { Check } from "./check.ts";
import type { Commit } from "./commit.ts";
import { checkedDocument, conditionsOf, contentOf, testsIn } from "./value_check.ts";

interface Changing {
  readonly key: string;
  readonly field?: readonly string[];
}

const nestedPattern = /^[^=<>:]+\./;
const reason = "each condition of its check can be met by a different array element. To test one " +
  "element, put its position in every path, as in sizes.0.name=S and sizes.0.stock>=1; " +
  "to test any elements, use a check for each condition";

/** Returns the refusal of a transaction with such a check. */
export function* unpairedRefusal(
  { checks, mutations }: {
    readonly checks: readonly Check[];
    readonly mutations: readonly Changing[];
  },
  commit: Commit,
): Steps<CommandResult | undefined> {
  for (const check of checks) {
    if (!("where" in check) || !testsIn(check.where).some((text) => nestedPattern.test(text))) {
      continue;
    }
    const { key, where } = check;
    const parents = suspectParents(where, mutations.filter((one) => one.key === key));
    const stored = parents.length === 0 ? undefined : commit.get(key);
    const document = stored && (yield* checkedDocument(where, contentOf(stored.bytes)));
    for (const parent of document === undefined ? [] : parents) {
      if (crossesArray(parent, document?.object)) return { outcome: "invalid", key, reason };
      if (commit.meter.isDue(stored?.bytes.length)) yield;
    }
    if (commit.meter.isDue(mutations.length)) yield;
  }
  return undefined;
}

/** Returns the distinct paths at which an array would make conditions guard no element. */
function suspectParents(where: readonly string[], changes: readonly Changing[]): ValuePath[] {
  const parents = jointPaths(conditionsOf(where), []).flatMap(({ path, paths }) => [
    ...paths.map((other) => sharedParent(path, other)),
    ...changes.map(({ field = [] }) => parentOfChangedElement(path, field)),
  ]).filter(({ length }) => length > 0);
  return [...new Map(parents.map((parent) => [JSON.stringify(parent), parent])).values()];
}

/** Returns each tested path with those that may have to hold together with it: all but its alternatives. */
function jointPaths(
  where: readonly Condition[],
  outer: readonly ValuePath[],
): { readonly path: ValuePath; readonly paths: readonly ValuePath[] }[] {
  return where.flatMap((one, place) => {
    if (isOfField(one)) {
      return pathsOf([one]).map((path) => ({ path, paths: [...outer, ...pathsOf(where)] }));
    }
    const others = [...outer, ...pathsOf(where.toSpliced(place, 1))];
    return one.anyOf.flatMap((all) => jointPaths(all, others));
  });
}

function pathsOf(where: readonly Condition[]): ValuePath[] {
  return allTests(where).flatMap(({ field, isNegated }) =>
    typeof field === "number" || isNegated ? [] : [field]
  );
}

/** Returns `sizes` for a condition on `sizes.name` and a change of `sizes.0.stock`. */
function parentOfChangedElement(path: ValuePath, field: readonly string[]): ValuePath {
  const length = field.findIndex((name, at) => name !== `${path[at]}`);
  const isOmitted = length > 0 && /^\d+$/.test(field[length]) && typeof path[length] === "string";
  return isOmitted ? path.slice(0, length) : [];
}
