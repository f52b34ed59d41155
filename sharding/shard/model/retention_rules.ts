/**
 * Changes of retention rules, which are part of a replica's horizons. All functions are pure.
 *
 * A rule begins at the horizon that its keys had before, and a horizon never falls: versions that an
 * older rule has given to VACUUM stay hidden under a newer one. A removed rule is retired: it keeps its
 * horizon until the horizon that its keys would have without it has reached the same version.
 *
 * A pattern has one horizon, but its instances may have had different ones. Each such instance gets a
 * derived rule: a literal one that follows the pattern's term, until the two no longer differ. So does a
 * removed exception. No tenant's history thus depends on the earlier rules of another.
 *
 * Invariants:
 *
 *  1. The horizon of no key ever falls.
 *  2. Rules are in order of their prefixes, each prefix once, at most `ruleCountMax` of them. A shard that
 *     keeps retired rules for longer than the first shard may have more. Derived rules count only beyond
 *     `derivedCountMax`.
 *
 * @module
 */
import { type ByteReader, type ByteWriter, MalformedBytesError } from "../../../storage/env/mod.ts";
import {
  type Horizons,
  instanceOf,
  isDeclared,
  isLiteral,
  type RetentionRule,
  ruleHorizonOf,
  ruleOf,
  sampleOf,
  sharedKeysOf,
  treePatternOf,
} from "../../../storage/mod.ts";

/** Time for which versions are kept, in microseconds of versions, or their number. */
export type RetentionTerm =
  & (
    | { readonly kind: "duration"; readonly retentionMicros: number }
    | { readonly kind: "versions"; readonly versionCount: number }
  )
  /** Without it, a `*` in the rule's prefix is literal. From peer protocol 20. */
  & { readonly isPattern?: true };

/** Version up to which the rule of a prefix of tree keys may be vacuumed. */
export interface RuleHorizon {
  readonly prefix: string;
  readonly version: number;
}

/** Most rules that there may be, retired ones included. */
export const ruleCountMax = 256;

/** Longest prefix of a rule, in bytes. */
export const rulePrefixSizeBytesMax = 256;

/**
 * Beyond this number, derived rules count against the limit of the new rules that can lead to more: patterns and their
 * exceptions. None is forgotten to make room, because the other instances of a pattern by count would inherit the gaps
 * in its history. A drop of its keys ends those.
 */
export const derivedCountMax = 256;

/** For each list of rules, the watermark below which `withoutSpentRules` does not change it. */
const settledBelow = new WeakMap<readonly RetentionRule[], number>();

/** Returns a stored rule's term, as the command `retention` takes it. */
export function termOf({ retentionMicros, versionCount, pattern }: RetentionRule): RetentionTerm {
  const scope = pattern && { isPattern: true as const };
  return retentionMicros === undefined
    ? { kind: "versions", versionCount, ...scope }
    : { kind: "duration", retentionMicros, ...scope };
}

/** Adds a rule or replaces that of the same prefix. Returns undefined if there are too many. */
export function withRule(
  horizons: Horizons,
  rule: { readonly prefix: string; readonly term: RetentionTerm; readonly countMax?: number },
): Horizons | undefined {
  const { prefix, term, countMax = ruleCountMax } = rule;
  const { rules } = horizons;
  const others = rules.filter((one) => one.prefix !== prefix);
  const derivedCount = others.filter(({ isDerived }) => isDerived).length;
  const isNew = others.length === rules.length;
  const mayDerive = term.isPattern ||
    rules.some(({ pattern }) => pattern && instanceOf(pattern, prefix) !== undefined);
  const freeCount = isNew && mayDerive ? Math.min(derivedCount, derivedCountMax) : derivedCount;
  if (others.length - freeCount >= countMax) return undefined;
  const pattern = term.isPattern
    ? treePatternOf(prefix)
    : rules.find((one) => one.prefix === prefix)?.pattern;
  const added: RetentionRule = {
    prefix,
    ...pattern && { pattern },
    retentionMicros: term.kind === "duration" ? term.retentionMicros : undefined,
    versionCount: term.kind === "versions" ? term.versionCount : 0,
    isRetired: false,
    version: ruleHorizonOf(horizons, sampleOf({ prefix, pattern })),
  };
  const taken = keysOfPattern(added, sorted([...others, added]), rules);
  const before = (key: string): number => ruleHorizonOf(horizons, key);
  const version = Math.max(added.version, ...taken.others.map(before));
  const derived = taken.prefixes.filter((key) => before(key) !== version)
    .map((key) => derivedFrom(added, { prefix: key, version: before(key) }));
  return { ...horizons, rules: sorted([...others, { ...added, version }, ...derived]) };
}

/** Retires a rule. Returns undefined if there is none. */
export function withoutRule(horizons: Horizons, prefix: string): Horizons | undefined {
  const found = horizons.rules.find((one) => one.prefix === prefix && isDeclared(one));
  if (found === undefined) return undefined;
  const rules = horizons.rules.map((one) => one === found ? retired(found) : one);
  return withoutSpentRules({ ...horizons, rules });
}

/** Notes a drop in the derived rules by count under its prefix. */
export function withDroppedRules(horizons: Horizons, drop: RuleHorizon): Horizons {
  const isDropped = (rule: RetentionRule): boolean =>
    rule.isDerived === true && rule.versionCount > 0 && rule.prefix.startsWith(drop.prefix) &&
    rule.version < drop.version && !hasDroppedGaps(rule);
  if (!horizons.rules.some(isDropped)) return horizons;
  const rules = horizons.rules
    .map((rule) => isDropped(rule) ? { ...rule, droppedVersion: drop.version } : rule);
  return { ...horizons, rules };
}

function hasDroppedGaps({ countedFrom = Infinity, droppedVersion = -1 }: RetentionRule): boolean {
  return countedFrom <= droppedVersion;
}

/** Moves the horizons of some rules on. Unknown and retired rules are left out. */
export function withAdvancedRules(
  horizons: Horizons,
  advances: readonly RuleHorizon[],
): Horizons {
  if (advances.length === 0) return horizons;
  const wanted = new Map(advances.map(({ prefix, version }) => [prefix, version]));
  const rules = horizons.rules.map((rule) => {
    const version = wanted.get(rule.prefix) ?? 0;
    return rule.isRetired || version <= rule.version ? rule : { ...rule, version };
  });
  return { ...horizons, rules };
}

/** Removes the retired and derived rules that make no difference any more, and updates the others. */
export function withoutSpentRules(horizons: Horizons): Horizons {
  const { rules, userVersion } = horizons;
  if (rules.length === 0 || userVersion < (settledBelow.get(rules) ?? 0)) return horizons;
  const undeclared = rules.filter((rule) => !isDeclared(rule));
  let current = horizons;
  for (const rule of undeclared) {
    const rest = { ...current, rules: current.rules.filter((one) => one !== rule) };
    const heirs = rule.pattern ? patternHeirs(rule, rest) : literalHeirs(rule, rest);
    if (heirs[0] !== rule) current = { ...rest, rules: sorted([...rest.rules, ...heirs]) };
  }
  if (current !== horizons) return current;
  const ahead = undeclared.map(({ version }) => version).filter((one) => one > userVersion);
  settledBelow.set(rules, Math.min(...ahead));
  return horizons;
}

/** Returns what replaces a retired or derived literal rule: itself, an updated one or nothing. */
function literalHeirs(rule: RetentionRule, rest: Horizons): RetentionRule[] {
  const heir = ruleOf(rest, rule.prefix);
  if (heir === undefined || heir.isRetired || !(heir.pattern || heir.isDerived)) {
    if (ruleHorizonOf(rest, rule.prefix) >= rule.version) return [];
    return [rule.isRetired ? rule : retired(rule)];
  }
  const isFollowing = rule.isDerived && rule.retentionMicros === heir.retentionMicros &&
    rule.versionCount === heir.versionCount;
  if (!isFollowing) return [derivedFrom(heir, rule)];
  if (rule.version !== heir.version) return [rule];
  const isCountedAlike = rule.versionCount === 0 ||
    (rule.countedFrom !== undefined && rule.countedFrom === heir.countedFrom);
  const isGone = hasDroppedGaps(rule) && (rule.droppedVersion ?? Infinity) <= rule.version;
  return isCountedAlike || isGone ? [] : [rule];
}

/** Returns what replaces a retired pattern: itself, or retired rules for the instances whose horizons would fall. */
function patternHeirs(rule: RetentionRule, rest: Horizons): RetentionRule[] {
  const wouldFall = (key: string): boolean => ruleHorizonOf(rest, key) < rule.version;
  if (wouldFall(sampleOf(rule))) return [rule];
  const { prefixes, others } = keysOfPattern(rule, sorted([...rest.rules, rule]), rest.rules);
  if (others.some(wouldFall)) return [rule];
  return prefixes.filter(wouldFall).map((prefix) => retired({ prefix, version: rule.version }));
}

/**
 * Returns the keys that a pattern among `rules` shares with the rules `below`, and applies to. Those in `others`
 * cannot get a rule of their own, mostly because a literal rule ends inside the wildcard's segment.
 */
function keysOfPattern(
  rule: RetentionRule,
  rules: readonly RetentionRule[],
  below: readonly RetentionRule[],
): { readonly prefixes: string[]; readonly others: string[] } {
  const shared = rule.pattern === undefined ? [] : sharedKeysOf(rule, below);
  const { prefixes = [], others = [] } = Object.groupBy(
    [...shared].filter((key) => ruleOf({ rules }, key) === rule),
    (key) => isLiteral(key) && !rules.some(({ prefix }) => prefix === key) ? "prefixes" : "others",
  );
  return { prefixes, others };
}

function derivedFrom(
  { retentionMicros, versionCount }: RetentionRule,
  { prefix, version }: RuleHorizon,
): RetentionRule {
  return { prefix, isDerived: true, retentionMicros, versionCount, isRetired: false, version };
}

function retired(
  { prefix, pattern, version }: Pick<RetentionRule, "prefix" | "pattern" | "version">,
): RetentionRule {
  const term = { retentionMicros: undefined, versionCount: 0 };
  return { prefix, ...pattern && { pattern }, ...term, isRetired: true, version };
}

// On disk: never renumber.
const termNone = 0;
const termDuration = 1;
const termVersions = 2;
const patternFlag = 64;

/** Appends a term; undefined stands for the removal of a rule. */
export function encodeTerm(out: ByteWriter, rule: RetentionTerm | undefined): void {
  const flag = rule?.isPattern ? patternFlag : 0;
  switch (rule?.kind) {
    case undefined:
      out.u8(termNone);
      break;
    case "duration":
      out.u8(termDuration | flag);
      out.varint(rule.retentionMicros);
      break;
    case "versions":
      out.u8(termVersions | flag);
      out.varint(rule.versionCount);
  }
}

/** Reads a term. @throws {MalformedBytesError} */
export function decodeTerm(reader: ByteReader): RetentionTerm | undefined {
  const code = reader.u8();
  if (code === termNone) return undefined;
  const form = code & ~patternFlag;
  const scope = form !== code && { isPattern: true as const };
  const amount = reader.varint();
  if (form === termDuration) return { kind: "duration", retentionMicros: amount, ...scope };
  if (form !== termVersions || amount === 0) {
    throw new MalformedBytesError(`A retention has form ${form} and amount ${amount}`);
  }
  return { kind: "versions", versionCount: amount, ...scope };
}

function sorted(rules: readonly RetentionRule[]): RetentionRule[] {
  return [...rules].sort((left, right) => left.prefix < right.prefix ? -1 : 1);
}
