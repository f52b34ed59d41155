/**
 * Evaluates the conditions of a check on one value, with the filter that queries use.
 *
 * @module
 */
import { latin1Bytes, type Steps } from "../../../storage/env/mod.ts";
import { documentForm, documentInSteps, documentOf, utf8Text } from "../documents/fields.ts";
import { Filter } from "../documents/filter.ts";
import { parseCondition, QuerySyntaxError } from "../documents/language.ts";
import { valueBodyStart, valueContentType } from "../model/value.ts";

/** A larger value is examined in steps. */
const smallSizeBytesMax = 32_768;
const cachedCountMax = 256;

/** Applications repeat few conditions, and each is needed by the route, the proposer and the replica. */
const filters = new Map<string, Filter>();

/** Returns the filter for some conditions. @param where UTF-8, one character a byte. @throws {QuerySyntaxError} */
export function filterOf(where: readonly string[]): Filter {
  let name = "";
  for (const condition of where) name += `${condition.length}:${condition}`;
  let filter = filters.get(name);
  if (filter === undefined) {
    filter = new Filter(where.map((condition) => {
      const text = utf8Text(latin1Bytes(condition));
      if (text === undefined) throw new QuerySyntaxError("a condition is not UTF-8");
      return parseCondition(text);
    }));
    if (filters.size >= cachedCountMax) filters.clear();
    filters.set(name, filter);
  }
  return filter;
}

/** Returns whether a query with the conditions would return a key that has this value. */
export function* meetsConditions(
  { key, where }: { readonly key: string; readonly where: readonly string[] },
  envelope: Uint8Array,
): Steps<boolean> {
  const filter = filterOf(where);
  if (!filter.takesKey(key)) return false;
  if (!filter.needsValue) return true;
  const body = envelope.subarray(valueBodyStart(envelope, 0, envelope.length));
  const form = documentForm(valueContentType(envelope, 0, envelope.length));
  return body.length <= smallSizeBytesMax
    ? filter.takesValue(documentOf(body, form))
    : yield* filter.takesValueInSteps(yield* documentInSteps(body, form));
}
