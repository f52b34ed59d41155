/**
 * Checks the wildcard in the prefix of a new index, quota or retention rule.
 *
 * @module
 */
import { countWildcards } from "../node/mod.ts";
import { unreadable } from "./fields.ts";

/** Taken literally, such a rule would apply to no tenant. */
const mistypedWildcard = /(?<=^|[/:])\*(?=:|$)|:\*\//;

/** Returns whether a prefix is a pattern. @throws {RequestError} if it only looks like one. */
export function checkPattern(prefix: string): boolean {
  const count = countWildcards(prefix);
  if (count > 1) {
    throw unreadable({ parameter: "prefix" }, "a pattern has only one segment that is *");
  }
  if (!mistypedWildcard.test(prefix)) return count === 1;
  throw unreadable(
    { parameter: "prefix" },
    "a wildcard stands between slashes, as in t/*/; for one rule on all keys of a prefix, omit it",
  );
}
