/**
 * The keys that retention rules share, which lets a few keys stand for all.
 *
 * A rule's _sample_ is its prefix, with a segment that no key has in place of a wildcard. Every rule that matches the
 * sample matches all keys of the rule. The same holds for the _shared key_ of two rules and the keys that both match.
 * So if a key passes from one rule to another, the shared key of those two does too.
 *
 * @module
 */
import type { RetentionRule } from "../model/key_space.ts";
import { parsePattern, type PrefixPattern } from "../model/prefix_pattern.ts";

/** The keys of a rule. Its prefix and its pattern are both of tree keys, or both of user keys. */
export type RuleScope = Pick<RetentionRule, "prefix" | "pattern">;

/** Not a byte, so no rule names it. */
const anyName = "\u0100";

/** As `parsePattern`, for a prefix of tree keys. */
export function treePatternOf(prefix: string): PrefixPattern | undefined {
  const pattern = parsePattern(prefix.slice(1));
  return pattern && { head: prefix[0] + pattern.head, tail: pattern.tail };
}

export function sampleOf({ prefix, pattern }: RuleScope): string {
  return pattern === undefined ? prefix : `${pattern.head}${anyName}/${pattern.tail}`;
}

/** Tells whether a sample or a shared key can be the prefix of a literal rule. */
export function isLiteral(key: string): boolean {
  return !key.includes(anyName);
}

/** Returns the shared keys of a rule and each other one that it overlaps. */
export function sharedKeysOf(rule: RuleScope, others: readonly RuleScope[]): Set<string> {
  return new Set(others.flatMap((other) => sharedKey(sampleOf(rule), sampleOf(other)) ?? []));
}

/** Returns keys that stand for all keys of some lists of rules, in any comparison of those lists. */
export function decidingKeys(lists: readonly (readonly RuleScope[])[]): Set<string> {
  const all = [...new Map(lists.flat().map((rule) => [sampleOf(rule), rule])).values()];
  const keys = new Set(all.map(sampleOf));
  // With the same rules in all lists, no key passes to another rule.
  if (lists.every(({ length }) => length === all.length)) return keys;
  for (const rule of all.filter(({ pattern }) => pattern !== undefined)) {
    for (const key of sharedKeysOf(rule, all)) keys.add(key);
  }
  return keys;
}

/** Takes samples of tree keys, whose first character is the tag of their space. */
function sharedKey(left: string, right: string): string | undefined {
  const [short, long] = [left, right].map((key) => key.slice(1).split("/"))
    .sort((one, other) => one.length - other.length);
  for (const [place, name] of short.entries()) {
    const other = long[place];
    if (place < short.length - 1) {
      if (other === anyName && name !== "") long[place] = name;
      else if (name === anyName ? other === "" : name !== other) return undefined;
    } else if (other === anyName) long[place] = name + anyName;
    else if (long.length === short.length && name.startsWith(other)) long[place] = name;
    else if (!other.startsWith(name)) return undefined;
  }
  return left[0] + long.join("/");
}
