/**
 * The quotas in the meta group's state, the rules for changing them, and the lookup of the quotas on a key.
 *
 * @module
 */
import {
  instanceOf,
  parsePattern,
  type PrefixPattern,
  withPrefixOf,
} from "../../../storage/mod.ts";
import { changesBetween, itemOf, type ListChanges, positionOf } from "./prefix_list.ts";

/** A limit for the bytes that the keys under a prefix take on disk. */
export interface Quota {
  readonly prefix: string;
  readonly sizeBytesMax: number;
  /** Set if each instance of the prefix has the limit. From protocol 20. */
  readonly isPattern?: true;
}

/** Sets a quota. Without a size it removes the quota. */
export interface QuotaChange extends Pick<Quota, "prefix" | "isPattern"> {
  readonly step: "quota";
  readonly sizeBytesMax?: number;
}

/** The reason for which a change did nothing. */
export interface QuotaRefusal {
  readonly code: "too_many_quotas";
  readonly reason: string;
}

/** Every write is matched against each pattern, so there are few. */
const patternCountMax = 64;

/** Returns the number of quotas of one kind that a cluster can have. */
export function quotaCountMax(protocol: number, isPattern = false): number {
  if (protocol < 20) return 256;
  return isPattern ? patternCountMax : 20_000;
}

/** Applies a change to a state whose quotas are sorted by prefix. */
export function withQuota<State extends { readonly quotas: readonly Quota[] }>(
  state: State,
  { prefix, sizeBytesMax, isPattern }: QuotaChange,
  protocol: number,
): State | QuotaRefusal {
  const { quotas } = state;
  const at = positionOf(quotas, prefix);
  const old = quotas[at]?.prefix === prefix ? quotas[at] : undefined;
  const oldCount = old === undefined ? 0 : 1;
  if (sizeBytesMax === undefined) return { ...state, quotas: quotas.toSpliced(at, oldCount) };
  const countMax = quotaCountMax(protocol, isPattern);
  const isNew = old === undefined || old.isPattern !== isPattern;
  if (
    isNew && quotas.length >= countMax &&
    quotas.filter((other) => other.isPattern === isPattern).length >= countMax
  ) {
    const reason = `The limit of ${countMax} quotas${isPattern ? " on patterns" : ""} is reached`;
    return { code: "too_many_quotas", reason };
  }
  const quota: Quota = { prefix, sizeBytesMax, ...isPattern && { isPattern } };
  return { ...state, quotas: quotas.toSpliced(at, oldCount, quota) };
}

/** Returns whether two quotas on one prefix mean the same. */
export function isSameQuota(left: Quota | undefined, right: Quota | undefined): boolean {
  return left?.sizeBytesMax === right?.sizeBytesMax && left?.isPattern === right?.isPattern;
}

/** A quota on a pattern, parsed. */
export interface PatternQuota extends Quota, PrefixPattern {}

/** Looks up the quotas of one state. A _limited prefix_ is that of a literal quota, or an instance of a pattern. */
export class QuotaRules {
  readonly quotas: readonly Quota[];
  readonly patterns: readonly PatternQuota[];
  /** The differences from the previous rules. */
  readonly changes: ListChanges<Quota>;

  /** `patterns` stays the same object as in `previous` if no pattern has changed. */
  constructor(quotas: readonly Quota[] = [], previous?: QuotaRules) {
    this.quotas = quotas;
    const { set, removed } = this.changes = changesBetween(
      previous?.quotas ?? [],
      quotas,
      isSameQuota,
    );
    const changed = new Set([...set.map(({ prefix }) => prefix), ...removed]);
    const before = previous?.patterns ?? [];
    const kept = before.filter(({ prefix }) => !changed.has(prefix));
    const added = set.flatMap((quota) => {
      const pattern = quota.isPattern && parsePattern(quota.prefix);
      return pattern ? [{ ...quota, ...pattern }] : [];
    });
    const isSame = kept.length === before.length && added.length === 0;
    this.patterns = isSame ? before : [...kept, ...added];
  }

  /** Returns the limited prefixes that contain a key, each once. */
  prefixesOver(key: string): string[] {
    const prefixes: string[] = [];
    for (const { prefix, isPattern } of withPrefixOf(this.quotas, key)) {
      if (isPattern !== true) prefixes.push(prefix);
    }
    for (const pattern of this.patterns) {
      const prefix = instanceOf(pattern, key)?.prefix;
      if (prefix !== undefined && !prefixes.includes(prefix)) prefixes.push(prefix);
    }
    return prefixes;
  }

  /** Returns the quota that limits a prefix: its own, or else the lowest of the patterns that have it as an instance. */
  quotaOf(prefix: string): Quota | undefined {
    const own = itemOf(this.quotas, prefix);
    if (own !== undefined && own.isPattern !== true) return own;
    let lowest: Quota | undefined;
    for (const pattern of this.patterns) {
      const isLower = pattern.sizeBytesMax < (lowest?.sizeBytesMax ?? Infinity);
      if (isLower && instanceOf(pattern, prefix)?.prefix === prefix) lowest = pattern;
    }
    return lowest;
  }
}
