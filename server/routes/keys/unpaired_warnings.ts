/**
 * Warns of a write whose conditions look as if they tested one array element, although any element can meet each.
 *
 * @module
 */
import { ignore } from "../../../storage/env/mod.ts";
import {
  type Check,
  conditionsOf,
  documentForm,
  documentOf,
  fieldText,
  leadsToArray,
  ShardError,
  type ValuePath,
} from "../../node/mod.ts";
import type { Exchange } from "../../middleware/exchange.ts";
import { excerpt } from "../../wire/warnings.ts";

/** A check that is suspect if one of some paths leads to an array. */
interface Suspect {
  readonly key: string;
  readonly parents: readonly ValuePath[];
}

/** These bound the cost of the warning for one transaction. */
const examinedCountMax = 4;
const valueSizeBytesMax = 65_536;
const depthMax = 8;
const nestedPattern = /^[^=<>:]+\./;

/** Returns a promise only if a value has to be read, which is when a check tests two fields under one parent. */
export function warnOfUnpairedConditions(
  exchange: Exchange,
  { checks, mutations }: {
    readonly checks: readonly Check[];
    readonly mutations: readonly { readonly key: string; readonly field?: readonly string[] }[];
  },
): Promise<void> | undefined {
  if (checks.length === 0 || mutations.length === 0) return undefined;
  const suspects: Suspect[] = [];
  let examinedCount = 0;
  for (const check of checks) {
    if (!("where" in check) || !check.where.some((text) => nestedPattern.test(text))) continue;
    if (++examinedCount > examinedCountMax) break;
    const paths = conditionsOf(check.where).flatMap(({ field, isNegated }) =>
      typeof field === "number" || isNegated ? [] : [field]
    );
    const changed = mutations.flatMap((one) =>
      one.key === check.key && one.field !== undefined ? [one.field] : []
    );
    const parents = paths.flatMap((path) => [
      ...paths.map((other) => sharedParent(path, other)),
      ...changed.map((field) => parentOfChangedElement(path, field)),
    ]).filter(({ length }) => length > 0);
    if (parents.length > 0) suspects.push({ key: check.key, parents });
  }
  return suspects.length === 0 ? undefined : warnOfArrays(exchange, suspects);
}

/** Returns the part that two different paths have in common, from which an array would let them diverge. */
function sharedParent(path: ValuePath, other: ValuePath): ValuePath {
  const length = path.findIndex((segment, at) => segment !== other[at]);
  const isPositioned = typeof path[length] === "number" || typeof other[length] === "number";
  return length < 0 || length === other.length || isPositioned ? [] : path.slice(0, length);
}

/** Returns `sizes` for a condition on `sizes.stock` and a change of `sizes.0.stock`. */
function parentOfChangedElement(path: ValuePath, field: readonly string[]): ValuePath {
  const length = field.findIndex((name, at) => name !== `${path[at]}`);
  const isOmitted = length > 0 && /^\d+$/.test(field[length]) &&
    fieldText(field.toSpliced(length, 1)) === fieldText(path);
  return isOmitted ? path.slice(0, length) : [];
}

async function warnOfArrays(exchange: Exchange, suspects: readonly Suspect[]): Promise<void> {
  const { context: { database }, deadlineMs, caller: { rights } } = exchange;
  for (const { key, parents } of suspects) {
    // The request has not been authorized yet, and the warning reveals the shape of the value.
    if (!rights.covers("read", { start: key, end: `${key}\0` })) continue;
    const found = await database.get(key, { deadlineMs }).catch(ignore(ShardError));
    if (found?.value === undefined || found.value.bytes.length > valueSizeBytesMax) continue;
    const document = documentOf(found.value.bytes, documentForm(found.value.contentType));
    const distinct = new Map(parents.map((parent) => [fieldText(parent), parent]));
    for (const [text, parent] of distinct) {
      if (!crossesArray(parent, document?.object)) continue;
      const name = excerpt(text);
      return exchange.warn(
        "unpaired_conditions",
        `each condition under ${name} can be met by a different array element. To test one ` +
          "element, put its position in every path, as in sizes.0.name=S and sizes.0.stock>=1",
      );
    }
  }
}

/** Returns whether a path meets an array for which it has no position. */
function crossesArray(path: ValuePath, object: object | undefined): boolean {
  return path.slice(0, depthMax).some((_, at) =>
    typeof path[at + 1] !== "number" && leadsToArray(path.slice(0, at + 1), object)
  );
}
