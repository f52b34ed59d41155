/**
 * Selects the quotas that a list shows, and describes them.
 *
 * @module
 */
import {
  instanceOf,
  itemsWithin,
  type PatternQuota,
  prefixRange,
  type Quota,
} from "../../../node/mod.ts";
import { isExceeded, type QuotaUse, usedRatioOf } from "../../../requests/access/quota_limits.ts";
import type { Quotas } from "../../../requests/access/quotas.ts";
import type { Rights } from "../../../requests/access/rights.ts";
import { prefixDetails } from "../../../formats/keys.ts";

/** What a list asks for. */
export interface QuotaSelection {
  readonly prefix: string;
  /** Only quotas with a later prefix. */
  readonly after?: string;
  readonly limit: number;
  readonly rights: Rights;
}

/** A quota, or an instance of a pattern. */
export type ListedQuota = Pick<Quota, "prefix" | "isPattern">;

/**
 * Returns up to `limit + 1` quotas under a prefix, in order. They include the instances of patterns for the segments
 * that the prefix or the caller's permissions name.
 */
export function quotasUnder(
  { rules }: Quotas,
  { prefix, after, limit, rights }: QuotaSelection,
): ListedQuota[] {
  const isShown = (quota: ListedQuota, keys = quota.prefix): boolean =>
    quota.prefix.startsWith(prefix) && (after === undefined || quota.prefix > after) &&
    rights.covers("read", prefixRange(keys));
  const shown = new Map<string, ListedQuota>();
  const granted = rights.granted.map((right) => right.prefix);
  for (const within of granted.map((start) => start.startsWith(prefix) ? start : prefix)) {
    if (!rights.covers("read", prefixRange(within))) continue;
    const literal = itemsWithin(rules.quotas, within, after)
      .filter((quota) => quota.isPattern !== true && isShown(quota));
    for (const quota of literal.take(limit + 1)) shown.set(quota.prefix, quota);
  }
  for (const pattern of rules.patterns) {
    for (const named of [prefix, ...granted]) {
      const segment = instanceOf({ head: pattern.head, tail: "" }, named);
      const instance = segment && { prefix: segment.prefix + pattern.tail };
      if (instance && isShown(instance)) shown.set(instance.prefix, instance);
    }
    if (isShown(pattern, pattern.head)) shown.set(pattern.prefix, pattern);
  }
  return [...shown.values()].sort((left, right) => left.prefix < right.prefix ? -1 : 1)
    .slice(0, limit + 1);
}

/** Returns up to `limit + 1` instances of a pattern that are not empty, the fullest first. */
export function fullestInstances(
  quotas: Quotas,
  pattern: PatternQuota,
  { limit, rights }: QuotaSelection,
): ListedQuota[] {
  const { head, tail } = pattern;
  const segments = rights.granted.map(({ prefix }) => prefix)
    .filter((prefix) => prefix.startsWith(head) || head.startsWith(prefix))
    .map((prefix) => instanceOf({ head, tail: "" }, prefix)?.prefix);
  // A tenant's request does not walk the others.
  const uses = segments.includes(undefined)
    ? quotas.uses()
    : new Set(segments).values().map((segment) => quotas.useOf(segment + tail))
      .filter((use): use is QuotaUse => use !== undefined && usedRatioOf(use) > 0);
  return uses
    .filter(({ prefix }) =>
      instanceOf(pattern, prefix)?.prefix === prefix && rights.covers("read", prefixRange(prefix))
    )
    .map((use) => ({ prefix: use.prefix, ratio: usedRatioOf(use) })).toArray()
    .sort((left, right) => right.ratio - left.ratio || (left.prefix < right.prefix ? -1 : 1))
    .slice(0, limit + 1);
}

/** Describes the quotas that still exist. A pattern has the usage of the fullest instance that it limits. */
export function quotaObjects(quotas: Quotas, listed: readonly ListedQuota[]) {
  const fullest = new Map<string | undefined, QuotaUse>();
  for (const use of listed.some(({ isPattern }) => isPattern) ? quotas.uses() : []) {
    if (usedRatioOf(use) > usedRatioOf(fullest.getOrInsert(use.pattern, use))) {
      fullest.set(use.pattern, use);
    }
  }
  return listed.flatMap(({ prefix, isPattern }) => {
    const pattern = isPattern && quotas.rules.patterns.find((one) => one.prefix === prefix);
    const use = pattern
      ? { liveBytes: 0, retainedBytes: 0, ...fullest.get(prefix), ...pattern }
      : quotas.useOf(prefix);
    return use === undefined ? [] : [quotaObject(use, isPattern)];
  });
}

/** Describes one quota. */
export function quotaObject(use: QuotaUse, isPattern?: true) {
  const { prefix, sizeBytesMax: bytes, liveBytes: live, retainedBytes: retained } = use;
  const kind = isPattern ? "pattern" : use.pattern === undefined ? "prefix" : "instance";
  return {
    ...prefixDetails(prefix),
    kind: kind as typeof kind,
    bytes,
    used: live + retained,
    live,
    retained,
    exceeded: isExceeded(use),
  };
}
