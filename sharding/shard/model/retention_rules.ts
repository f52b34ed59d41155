/**
 * Changes of retention rules, which are part of a replica's horizons. All functions are pure.
 *
 * A rule begins at the horizon that its keys had before, and a horizon never falls: versions that an
 * older rule has given to VACUUM stay hidden under a newer one. A removed rule is retired: it keeps its
 * horizon until the horizon that its keys would have without it has reached the same version.
 *
 * Invariants:
 *
 *  1. The horizon of no key ever falls.
 *  2. Rules are in order of their prefixes, each prefix once, at most `ruleCountMax` of them. A shard that
 *     keeps retired rules for longer than the first shard may have more.
 *
 * @module
 */
import { type ByteReader, type ByteWriter, MalformedBytesError } from "../../../storage/env/mod.ts";
import { horizonOf, type Horizons, type RetentionRule } from "../../../storage/mod.ts";

/** Time for which versions are kept, in microseconds of versions, or their number. */
export type RetentionTerm =
  | { readonly kind: "duration"; readonly retentionMicros: number }
  | { readonly kind: "versions"; readonly versionCount: number };

/** Version up to which the rule of a prefix of tree keys may be vacuumed. */
export interface RuleHorizon {
  readonly prefix: string;
  readonly version: number;
}

/** Most rules that there may be, retired ones included. */
export const ruleCountMax = 256;

/** Longest prefix of a rule, in bytes. */
export const rulePrefixSizeBytesMax = 256;

/** Adds a rule or replaces that of the same prefix. Returns undefined if there are too many. */
export function withRule(
  horizons: Horizons,
  rule: { readonly prefix: string; readonly term: RetentionTerm; readonly countMax?: number },
): Horizons | undefined {
  const { prefix, term, countMax = ruleCountMax } = rule;
  const others = horizons.rules.filter((one) => one.prefix !== prefix);
  if (others.length >= countMax) return undefined;
  const added: RetentionRule = {
    prefix,
    retentionMicros: term.kind === "duration" ? term.retentionMicros : undefined,
    versionCount: term.kind === "versions" ? term.versionCount : 0,
    isRetired: false,
    version: horizonOf(horizons, prefix),
  };
  return { ...horizons, rules: sorted([...others, added]) };
}

/** Retires a rule. Returns undefined if there is none. */
export function withoutRule(horizons: Horizons, prefix: string): Horizons | undefined {
  const found = horizons.rules.find((one) => one.prefix === prefix && !one.isRetired);
  if (found === undefined) return undefined;
  const retired = { ...found, retentionMicros: undefined, versionCount: 0, isRetired: true };
  const rules = horizons.rules.map((one) => one === found ? retired : one);
  return withoutSpentRules({ ...horizons, rules });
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

/** Removes the retired rules that make no difference any more. */
export function withoutSpentRules(horizons: Horizons): Horizons {
  let current = horizons;
  for (const rule of horizons.rules) {
    if (!rule.isRetired) continue;
    const rest = { ...current, rules: current.rules.filter((one) => one.prefix !== rule.prefix) };
    if (horizonOf(rest, rule.prefix) >= rule.version) current = rest;
  }
  return current;
}

// On disk: never renumber.
const termNone = 0;
const termDuration = 1;
const termVersions = 2;

/** Appends a term; undefined stands for the removal of a rule. */
export function encodeTerm(out: ByteWriter, rule: RetentionTerm | undefined): void {
  switch (rule?.kind) {
    case undefined:
      out.u8(termNone);
      break;
    case "duration":
      out.u8(termDuration);
      out.varint(rule.retentionMicros);
      break;
    case "versions":
      out.u8(termVersions);
      out.varint(rule.versionCount);
  }
}

/** Reads a term. @throws {MalformedBytesError} */
export function decodeTerm(reader: ByteReader): RetentionTerm | undefined {
  const form = reader.u8();
  if (form === termNone) return undefined;
  const amount = reader.varint();
  if (form === termDuration) return { kind: "duration", retentionMicros: amount };
  if (form !== termVersions || amount === 0) {
    throw new MalformedBytesError(`A retention has form ${form} and amount ${amount}`);
  }
  return { kind: "versions", versionCount: amount };
}

function sorted(rules: readonly RetentionRule[]): RetentionRule[] {
  return [...rules].sort((left, right) => left.prefix < right.prefix ? -1 : 1);
}
