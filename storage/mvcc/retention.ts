/**
 * The horizon of a key: the oldest version at which it can be read. It is that of the longest
 * retention rule whose prefix the key begins with, or else the watermark. A floor (`floors.ts`) can
 * raise it. A pattern counts with the length of its instance. Among rules of one length, a literal
 * one wins, and then the pattern with the later wildcard.
 *
 * A rule by count also keeps the n newest versions of each key below its horizon, and reads may use
 * them. But an earlier rule may have left gaps: a merge drops old entries of the tables that it
 * reads, and older ones stay in deeper tables. A value from below a gap would be a wrong answer. So
 * each rule by count has a version `countedFrom`, from which on no other rule has dropped anything.
 * `withCounts` maintains it while rules come, change and go.
 *
 * ```
 * versions   10  9     7     5  4        a rule that keeps 3 versions began at horizon 8
 *            kept      │     └──┴ below a gap: version 6 is missing
 *                      └ newest at or below 8: the last one that can be read
 * ```
 *
 * Invariants:
 *
 *  1. A key's horizon never falls (`checkHorizonsFollow`).
 *  2. Under a rule that keeps n versions, an entry among the n newest of its key that is visible at
 *     or above `countedFrom` has no gap above it.
 *
 * @module
 */
import { invariant } from "../env/mod.ts";
import { StorageError } from "../model/errors.ts";
import { type Horizons, type RetentionRule, userSpace } from "../model/key_space.ts";
import { instanceOf, type PrefixPattern } from "../model/prefix_pattern.ts";
import { decidingKeys, type RuleScope } from "./rule_scopes.ts";

/** Keeps everything. */
export const noHorizons: Horizons = {
  userVersion: 0,
  expiryVersion: 0,
  rules: [],
  changeVersion: 0,
  requestVersion: 0,
};

type Ruled = Pick<Horizons, "userVersion" | "rules">;
type PatternRule<Rule> = Rule & { readonly pattern: PrefixPattern };

const knownPatterns = new WeakMap<readonly RuleScope[], readonly PatternRule<RuleScope>[]>();
const newestFloors = new WeakMap<object, number>();

/** Tells whether an operator has set a rule, and has not removed it. */
export function isDeclared({ isRetired, isDerived }: RetentionRule): boolean {
  return !isRetired && isDerived !== true;
}

/** Returns the rule of a key: the one with the longest prefix, or undefined. */
export function ruleOf<Rule extends RuleScope>(
  { rules }: { readonly rules: readonly Rule[] },
  key: string,
): Rule | undefined {
  if (rules.length === 0) return undefined;
  let found: Rule | undefined;
  // All prefixes of a key sort before it, the longest one last.
  for (let slot = countAtOrBefore(rules, key) - 1; slot >= 0 && found === undefined; slot--) {
    const rule = rules[slot];
    if (key.startsWith(rule.prefix) && rule.pattern === undefined) found = rule;
  }
  let length = found?.prefix.length ?? 0;
  for (const rule of patternsOf(rules)) {
    const instanceLength = instanceOf(rule.pattern, key)?.prefix.length ?? 0;
    if (instanceLength > length) [found, length] = [rule, instanceLength];
  }
  return found;
}

/** Returns the horizon that the rules and the watermark give a tree key. */
export function ruleHorizonOf(horizons: Ruled, treeKey: string): number {
  return ruleOf(horizons, treeKey)?.version ?? horizons.userVersion;
}

/** Returns the highest floor over a tree key; 0 if there is none. */
export function floorOf({ floors }: Pick<Horizons, "floors">, treeKey: string): number {
  return floors === undefined ? 0 : newestOf(withPrefixOf(floors, treeKey));
}

/** Returns the oldest version at which a tree key can be read. */
export function horizonOf(horizons: Ruled & Pick<Horizons, "floors">, treeKey: string): number {
  return Math.max(ruleHorizonOf(horizons, treeKey), floorOf(horizons, treeKey));
}

/** Returns the oldest version at which all keys of [start, end) can be read. */
export function horizonOver(horizons: Horizons, start: string, end: string | undefined): number {
  const { covering, inside } = rulesIn(horizons, { start, end });
  const horizon = Math.max(covering?.version ?? horizons.userVersion, newestOf(inside));
  const { floors } = horizons;
  if (floors === undefined) return horizon;
  const later = floors.slice(
    countAtOrBefore(floors, start),
    end === undefined ? undefined : countAtOrBefore(floors, end),
  );
  if (later.at(-1)?.prefix === end) later.pop();
  return Math.max(horizon, floorOf(horizons, start), newestOf(later));
}

/** Returns the oldest version at which every key can be read. */
export function largestHorizon({ userVersion, rules, floors }: Horizons): number {
  const floor = floors && newestFloors.getOrInsertComputed(floors, () => newestOf(floors));
  return Math.max(userVersion, newestOf(rules), floor ?? 0);
}

/** A range of tree keys that excludes its end. */
export interface TreeRange {
  readonly start: string;
  /** Undefined for a range without an end. */
  readonly end: string | undefined;
}

/** The rules of the keys in a range. */
export interface RangeRules<Rule> {
  /** The longest rule that matches all keys. */
  readonly covering: Rule | undefined;
  /** The longer rules that may apply to some keys. */
  readonly inside: readonly Rule[];
}

/** Returns the rules of a range. Within one value of its wildcard, a pattern counts as its instance. */
export function rulesIn<Rule extends RuleScope>(
  horizons: { readonly rules: readonly Rule[] },
  range: TreeRange,
): RangeRules<Rule> {
  const { rules } = horizons;
  const { start, end } = range;
  if (rules.length === 0) return { covering: undefined, inside: rules };
  const isCoveredBy = (prefix: string): boolean =>
    end !== undefined && start.startsWith(prefix) && end <= endOfPrefix(prefix);
  const touching: { readonly rule: Rule; readonly prefix: string }[] = [];
  const spanning: Rule[] = [];
  for (const rule of rules) {
    const { pattern } = rule;
    let { prefix } = rule;
    if (pattern !== undefined) {
      const segment = instanceOf({ head: pattern.head, tail: "" }, start)?.prefix;
      if (segment === undefined || !isCoveredBy(segment)) {
        if (touchesPrefix(range, pattern.head) && end !== `${start}\0`) spanning.push(rule);
        continue;
      }
      prefix = segment + pattern.tail;
      if (ruleOf(horizons, prefix) !== rule) continue;
    }
    if (touchesPrefix(range, prefix)) touching.push({ rule, prefix });
  }
  const covering = touching.filter(({ prefix }) => isCoveredBy(prefix))
    .sort((left, right) => right.prefix.length - left.prefix.length).at(0);
  // Shorter rules do not apply inside the covering one.
  const inside = touching.filter(({ prefix }) => prefix.length > (covering?.prefix.length ?? 0));
  return { covering: covering?.rule, inside: [...inside.map(({ rule }) => rule), ...spanning] };
}

/** Returns the longest rule that applies to all keys of a range, or undefined. */
export function coveringRule(horizons: Horizons, range: TreeRange): RetentionRule | undefined {
  return rulesIn(horizons, range).covering;
}

/** Tells whether a range can hold a key that begins with a prefix. */
export function touchesPrefix({ start, end }: TreeRange, prefix: string): boolean {
  return (end === undefined || prefix < end) && (start <= prefix || start.startsWith(prefix));
}

/** Returns the first key after all keys that begin with a prefix. */
export function endOfPrefix(prefix: string): string {
  let length = prefix.length;
  while (prefix.charCodeAt(length - 1) === 0xff) length--;
  return prefix.slice(0, length - 1) + String.fromCharCode(prefix.charCodeAt(length - 1) + 1);
}

/** Returns the next horizons with `countedFrom` in their rules by count. `last` has it already. */
export function withCounts(next: Horizons, last: Horizons): Horizons {
  if (next.rules === last.rules) return next;
  const hasCounts = next.rules.some(({ versionCount }) => versionCount > 0);
  const keysOf = Map.groupBy(
    hasCounts ? decidingKeys([last.rules, next.rules]) : [],
    (key) => ruleOf(next, key),
  );
  const rules = next.rules.map((rule) => {
    const { countedFrom = 0, ...given } = rule;
    if (rule.versionCount === 0) return given;
    const starts = (keysOf.get(rule) ?? []).map((key) => countStart(rule, last, key));
    return { ...given, countedFrom: Math.max(countedFrom, ...starts) };
  });
  return { ...next, rules };
}

/** Returns the version from which on earlier horizons have kept enough of a key for a rule by count. */
export function countStart(rule: RetentionRule, last: Ruled, treeKey: string): number {
  const before = ruleOf(last, treeKey);
  if (before === undefined) return last.userVersion;
  const isSame = before.prefix === rule.prefix || before.isDerived || rule.isDerived;
  // A larger count has kept enough for a smaller one.
  const isKept = isSame && before.versionCount >= rule.versionCount;
  const start = isKept ? before.countedFrom ?? before.version : before.version;
  const { droppedVersion = Infinity } = before;
  // A drop that the horizon has reached hides all entries below the gaps.
  return start <= droppedVersion && droppedVersion <= rule.version ? 0 : start;
}

/** Checks that no key's horizon falls. */
export function checkHorizonsFollow(next: Horizons, last: Horizons): void {
  invariant(
    next.userVersion >= last.userVersion && next.expiryVersion >= last.expiryVersion &&
      next.changeVersion >= last.changeVersion && next.requestVersion >= last.requestVersion,
    () => `Horizons never fall: ${JSON.stringify([last, next])}`,
  );
  if (next.floors !== last.floors) {
    for (const { prefix, version } of last.floors ?? []) {
      invariant(
        horizonOf(next, prefix) >= version,
        () => `The horizon of ${JSON.stringify(prefix)} falls below its floor ${version}`,
      );
    }
  }
  if (next.rules === last.rules) return;
  checkRules(next.rules);
  for (const key of decidingKeys([last.rules, next.rules])) {
    const before = ruleHorizonOf(last, key);
    const behind = ruleHorizonOf(next, key);
    invariant(
      behind >= before,
      () => `The horizon of ${JSON.stringify(key)} falls from ${before} to ${behind}`,
    );
  }
}

/** Checks that rules are sorted by prefix, each prefix once, and that each rule is valid. */
export function checkRules(rules: readonly RetentionRule[]): void {
  for (const [slot, rule] of rules.entries()) {
    const isOrdered = slot === 0 || rules[slot - 1].prefix < rule.prefix;
    invariant(
      isOrdered && rule.prefix[0] === userSpace,
      () => `Rules are of user keys, in order: ${JSON.stringify(rules)}`,
    );
    const isCounting = rule.versionCount > 0;
    const isTimed = rule.retentionMicros !== undefined;
    invariant(
      rule.isRetired ? !isCounting : isCounting !== isTimed,
      () => `A rule goes by time or counts, and by neither once retired: ${JSON.stringify(rule)}`,
    );
  }
}

/** Returns the number of sorted rules, or drops, whose prefix is at or before a key. */
export function countAtOrBefore(
  rules: readonly { readonly prefix: string }[],
  treeKey: string,
): number {
  let low = 0;
  let high = rules.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (rules[middle].prefix <= treeKey) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** Returns the drops, or other items sorted by prefix, whose prefix a key begins with, in reverse order. */
export function withPrefixOf<Item extends { readonly prefix: string }>(
  drops: readonly Item[],
  key: string,
): Item[] {
  const found: Item[] = [];
  for (let slot = countAtOrBefore(drops, key) - 1; slot >= 0;) {
    const { prefix } = drops[slot];
    if (key.startsWith(prefix)) {
      // A prefix that is dropped repeatedly has many drops in a row.
      do found.push(drops[slot--]); while (slot >= 0 && drops[slot].prefix === prefix);
      continue;
    }
    // A prefix of the key that comes before this one is a prefix of both.
    let length = 0;
    while (key.charCodeAt(length) === prefix.charCodeAt(length)) length++;
    slot = countAtOrBefore(drops, key.slice(0, length)) - 1;
  }
  return found;
}

/**
 * Returns the next watermark, or the next horizon of a rule by time.
 *
 * @param options.closedVersion No write comes at or below it.
 * @param options.retentionMicros The time that stays readable, in microseconds of versions.
 * @param options.oldestHeldVersion The oldest snapshot that holds it back; undefined if none
 * does.
 */
export function nextWatermark(options: {
  current: number;
  closedVersion: number;
  retentionMicros: number;
  oldestHeldVersion: number | undefined;
}): number {
  const wanted = Math.min(
    options.closedVersion - options.retentionMicros,
    options.oldestHeldVersion ?? Infinity,
  );
  return Math.max(options.current, wanted);
}

/** Checks that a version is not below a horizon. @throws {StorageError} `version_vacuumed` */
export function checkReadable(version: number, oldestVersion: number): void {
  if (version >= oldestVersion) return;
  throw new StorageError(
    "version_vacuumed",
    `Cannot read at version ${version}: the oldest that can be read is ${oldestVersion}`,
    { oldestVersion },
  );
}

/** Returns the patterns among some rules, the one with the latest wildcard first. */
function patternsOf<Rule extends RuleScope>(rules: readonly Rule[]): readonly PatternRule<Rule>[] {
  return knownPatterns.getOrInsertComputed(rules, findPatterns) as readonly PatternRule<Rule>[];
}

function findPatterns(rules: readonly RuleScope[]): PatternRule<RuleScope>[] {
  return rules.filter((rule): rule is PatternRule<RuleScope> => rule.pattern !== undefined)
    .sort((left, right) => right.pattern.head.length - left.pattern.head.length);
}

function newestOf(items: readonly { readonly version: number }[]): number {
  let newest = 0;
  for (const { version } of items) newest = Math.max(newest, version);
  return newest;
}
