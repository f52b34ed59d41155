/**
 * The horizon of a key: the oldest version at which it can be read. It is that of the longest
 * retention rule whose prefix the key begins with, or else the watermark.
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

/** Keeps everything. */
export const noHorizons: Horizons = {
  userVersion: 0,
  expiryVersion: 0,
  rules: [],
  changeVersion: 0,
  requestVersion: 0,
};

/** Returns the rule of a tree key: the one with the longest prefix, or undefined. */
export function ruleOf(
  horizons: Pick<Horizons, "rules">,
  treeKey: string,
): RetentionRule | undefined {
  const { rules } = horizons;
  if (rules.length === 0) return undefined;
  // All prefixes of a key sort before it, the longest one last.
  for (let slot = countAtOrBefore(rules, treeKey) - 1; slot >= 0; slot--) {
    if (treeKey.startsWith(rules[slot].prefix)) return rules[slot];
  }
  return undefined;
}

/** Returns the oldest version at which a tree key can be read. */
export function horizonOf(
  horizons: Pick<Horizons, "userVersion" | "rules">,
  treeKey: string,
): number {
  return ruleOf(horizons, treeKey)?.version ?? horizons.userVersion;
}

/** Returns the oldest version at which all keys of [start, end) can be read. */
export function horizonOver(horizons: Horizons, start: string, end: string | undefined): number {
  const covering = coveringRule(horizons, { start, end });
  let horizon = covering?.version ?? horizons.userVersion;
  for (const rule of horizons.rules) {
    // Shorter rules do not apply inside the covering one.
    const isInside = covering === undefined || rule.prefix.length > covering.prefix.length;
    if (isInside && rule.version > horizon && touchesPrefix({ start, end }, rule.prefix)) {
      horizon = rule.version;
    }
  }
  return horizon;
}

/** Returns the oldest version at which every key can be read. */
export function largestHorizon(horizons: Horizons): number {
  let horizon = horizons.userVersion;
  for (const { version } of horizons.rules) horizon = Math.max(horizon, version);
  return horizon;
}

/** A range of tree keys that excludes its end. */
export interface TreeRange {
  readonly start: string;
  /** Undefined for a range without an end. */
  readonly end: string | undefined;
}

/** Returns the longest rule that applies to all keys of a range, or undefined. */
export function coveringRule(horizons: Horizons, range: TreeRange): RetentionRule | undefined {
  const { start, end } = range;
  if (end === undefined) return undefined;
  return horizons.rules.findLast(({ prefix }) =>
    start.startsWith(prefix) && end <= endOfPrefix(prefix)
  );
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
  const rules = next.rules.map((rule) => {
    const { countedFrom = 0, ...given } = rule;
    return rule.versionCount === 0
      ? given
      : { ...given, countedFrom: Math.max(countedFrom, countStart(rule, { next, last })) };
  });
  return { ...next, rules };
}

function countStart(
  rule: RetentionRule,
  { next, last }: { next: Horizons; last: Horizons },
): number {
  const before = last.rules.find(({ prefix }) => prefix === rule.prefix);
  // A larger count has kept enough for a smaller one.
  const isKept = before?.countedFrom !== undefined && before.versionCount >= rule.versionCount;
  let start = isKept ? before.countedFrom : horizonOf(last, rule.prefix);
  for (const gone of last.rules) {
    const isHeir = !next.rules.some(({ prefix }) => prefix === gone.prefix) &&
      ruleOf(next, gone.prefix)?.prefix === rule.prefix;
    if (isHeir) start = Math.max(start, gone.version);
  }
  return start;
}

/** Checks that no key's horizon falls. */
export function checkHorizonsFollow(next: Horizons, last: Horizons): void {
  invariant(
    next.userVersion >= last.userVersion && next.expiryVersion >= last.expiryVersion &&
      next.changeVersion >= last.changeVersion && next.requestVersion >= last.requestVersion,
    () => `Horizons never fall: ${JSON.stringify([last, next])}`,
  );
  if (next.rules === last.rules) return;
  checkRules(next.rules);
  // One key per prefix is enough: all keys with the same longest prefix have the same horizon.
  for (const { prefix } of [...last.rules, ...next.rules]) {
    const before = horizonOf(last, prefix);
    const behind = horizonOf(next, prefix);
    invariant(
      behind >= before,
      () => `The horizon of ${JSON.stringify(prefix)} falls from ${before} to ${behind}`,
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
