/**
 * Decides whether a caller may remove a tenant, and finds what belongs to it. It changes nothing.
 *
 * @module
 */
import { hash } from "node:crypto";
import {
  type Catalog,
  countDrops,
  dropCountMax,
  type IndexName,
  instanceOf,
  isPassed,
  linksOf,
  type MadeToken,
  nameOfIndex,
  overlaps,
  parsePattern,
  prefixRange,
  type RetentionView,
  roleRefusal,
  spelledPrefix,
  treeKeyOf,
  userKeyOf,
  visibleIndexes,
} from "../../../node/mod.ts";
import { isPartialName } from "../../../requests/access/prefix_rule.ts";
import { forbidden, type Rights } from "../../../requests/access/rights.ts";
import type { MainExchange } from "../../../requests/exchange/exchange.ts";
import { RequestError } from "../../../formats/errors.ts";
import { keyShown } from "../../../formats/keys.ts";
import { versionstampText } from "../../../formats/times.ts";

export const ruleKinds = ["index", "quota", "retention", "partition", "conflictPolicy"] as const;

/** A rule whose prefix lies within a tenant. */
export interface TenantRule {
  readonly kind: typeof ruleKinds[number];
  readonly prefix: string;
  /** Of an index. */
  readonly fields?: string;
  readonly index?: IndexName;
}

/** What a removal deletes besides the keys. */
export interface RemovalPlan {
  readonly prefix: string;
  /** The tokens whose permissions all lie within the prefix. */
  readonly tokens: readonly MadeToken[];
  /** The tokens with permissions both within the prefix and outside it. They stay valid. */
  readonly sharedTokens: readonly MadeToken[];
  readonly rules: readonly TenantRule[];
}

/** The rest of the limit on drops is left to partitions that expire, and to concurrent removals. */
export const removalCountMax: number = dropCountMax - 96;
const prefixSizeBytesMax = 256;

/** Returns the plan for a prefix. @throws {RequestError} if it cannot be removed. @throws {ShardError} */
export async function planRemoval(exchange: MainExchange, prefix = ""): Promise<RemovalPlan> {
  const { caller: { rights }, context: { cluster, database }, deadlineMs } = exchange;
  const enclosing = enclosingPrefixes(rights, prefix);
  checkForm(prefix);
  const refusal = roleRefusal(database.role, "write");
  if (refusal !== undefined) throw refusal;
  const catalog = await database.catalog({ deadlineMs });
  await cluster.refreshAccess({ deadlineMs });
  const retention = database.retention();
  const links = linksOf(catalog, database.abandoned);
  const all: TenantRule[] = [
    ...visibleIndexes(catalog).map(nameOfIndex).map((index) =>
      ({ kind: "index", prefix: spelledPrefix(index), fields: index.fields, index }) as const
    ),
    ...cluster.access.quotas.filter((quota) => quota.isPattern || quota.prefix.startsWith(prefix))
      .map(({ prefix }) => ({ kind: "quota", prefix }) as const),
    ...retention.rules.map(({ prefix }) => ({ kind: "retention", prefix }) as const),
    ...catalog.partitionings.map(({ prefix }) =>
      ({ kind: "partition", prefix: userKeyOf(prefix) }) as const
    ),
    ...(links?.policies ?? []).filter(({ kind }) => kind !== "none")
      .map(({ prefix }) => ({ kind: "conflictPolicy", prefix }) as const),
  ];
  const rules = all.filter((rule) => rule.prefix.startsWith(prefix));
  const heads = headsOf(all, catalog);
  const isDeclared = heads.some((head) => tenantOf(head, prefix) === prefix);
  if (!rights.isAll) {
    // Without these two checks, a tenant's own administrator could remove the rules that bind its folders.
    if (!isDeclared) {
      throw forbidden(
        "admin",
        "all keys, unless a pattern or partitioning rule declares the tenant",
      );
    }
    if (enclosing.every((outer) => heads.some((head) => tenantOf(head, outer) !== undefined))) {
      throw forbidden("admin", "the prefix that encloses the tenants");
    }
    // Removing one would discard history that an operator keeps.
    if (rules.some(({ kind }) => kind === "retention" || kind === "conflictPolicy")) {
      throw forbidden("admin", "all keys to remove the tenant's retention rules or policies");
    }
  }
  if (!isDeclared) checkIsNoHead(prefix, rules);
  if (links?.prefixes.some((linked) => overlaps(linked, prefix))) {
    const message = `Cannot remove ${keyShown(prefix)}: links do not replicate drops. ` +
      "Use `ankylo del --prefix` and `ankylo token revoke`, or remove the link first";
    throw new RequestError("refused", message, { reason: "linked" });
  }
  checkDropCount({ prefix, rules }, { catalog, retention });

  const isWithin = (right: { readonly prefix: string }): boolean => right.prefix.startsWith(prefix);
  const { own = [], shared = [] } = Object.groupBy(
    cluster.access.tokens.under(prefix),
    ({ rights }) => rights.every(isWithin) ? "own" : "shared",
  );
  return { prefix, tokens: own, sharedTokens: shared, rules };
}

/** Returns what the meta group records of a removal. */
export function removalDigest(prefix: string, version: number): string {
  return hash("sha256", `${version}:${prefix}`).slice(0, 16);
}

/**
 * Checks that a prefix was dropped at a version. At an earlier one, a search would miss the removed data, and at a
 * later one, a floor would discard the next tenant's history.
 *
 * @throws {RequestError} @throws {ShardError}
 */
export async function checkEarlierRemoval(
  { context: { cluster, database }, deadlineMs }: MainExchange,
  { prefix, version }: { readonly prefix: string; readonly version: number },
): Promise<void> {
  checkForm(prefix);
  const refusal = roleRefusal(database.role, "write");
  if (refusal !== undefined) throw refusal;
  const { drops } = await database.catalog({ deadlineMs });
  const versions = drops.filter((drop) => drop.prefix === treeKeyOf(prefix)).map((drop) =>
    drop.version
  );
  if (versions.includes(version)) return;
  // The catalog forgets a drop once no earlier version is readable, which is when its last traces can be erased.
  await cluster.refreshAccess({ deadlineMs });
  if (cluster.access.removals?.includes(removalDigest(prefix, version))) return;
  const advice = versions.length > 0
    ? `its last removal was at ${versionstampText(Math.max(...versions))}`
    : "run `ankylo tenant remove --erase`, or if the name has a new tenant, `ankylo vacuum` on " +
      "each data node after the retention period of the removed keys";
  const message = `Cannot erase ${keyShown(prefix)}: this cluster knows no removal of it at that ` +
    `versionstamp; ${advice}`;
  throw new RequestError("invalid_request", message, {
    parameter: "removal",
    reason: "unknown_removal",
  });
}

/** Tells whether a caller administers all prefixes of a token, and so may learn of it. */
export function mayName(rights: Rights, token: MadeToken): boolean {
  return token.rights.every(({ prefix }) => rights.covers("admin", prefixRange(prefix)));
}

/** Returns the prefixes above a tenant that a caller administers. @throws {RequestError} if there is none. */
function enclosingPrefixes({ granted }: Rights, prefix: string): string[] {
  let parent = prefix.slice(0, -1);
  while (isPartialName(parent)) parent = parent.slice(0, -1);
  const found = granted.filter((right) => right.can === "admin" && parent.startsWith(right.prefix));
  if (found.length > 0) return found.map((right) => right.prefix);
  throw forbidden("admin", parent === "" ? "all keys" : `the enclosing prefix ${keyShown(parent)}`);
}

function checkForm(prefix: string): void {
  if (prefix === "") throw invalid("empty_prefix", "it is empty");
  if (prefix.length > prefixSizeBytesMax) {
    throw invalid("long_prefix", `it has more than ${prefixSizeBytesMax} bytes`);
  }
  if (isPartialName(prefix)) {
    throw invalid("partial_name", `it also matches ${keyShown(`${prefix}0/`)}; end it with / or :`);
  }
  if (parsePattern(prefix) !== undefined) throw invalid("pattern", "it is a pattern");
}

/** Returns the prefixes under which a rule declares tenants. */
function headsOf(rules: readonly TenantRule[], { partitionings }: Catalog): string[] {
  return [
    ...rules.flatMap(({ prefix }) => parsePattern(prefix)?.head ?? []),
    ...partitionings.filter(({ unit }) => unit === "segment")
      .map(({ prefix }) => userKeyOf(prefix)),
  ];
}

function tenantOf(head: string, key: string): string | undefined {
  return instanceOf({ head, tail: "" }, key)?.prefix;
}

function checkIsNoHead(prefix: string, rules: readonly TenantRule[]): void {
  const found = rules.find((rule) =>
    rule.kind === "partition" ? rule.prefix === prefix : parsePattern(rule.prefix) !== undefined
  );
  if (found === undefined) return;
  throw invalid(
    "several_tenants",
    `the ${found.kind} rule on ${keyShown(found.prefix)} divides it; ` +
      "name one tenant, or remove that rule first",
  );
}

function checkDropCount(
  { prefix, rules }: Pick<RemovalPlan, "prefix" | "rules">,
  { catalog, retention }: { readonly catalog: Catalog; readonly retention: RetentionView },
): void {
  const added = countDrops([{ prefix: treeKeyOf(prefix), version: 0 }]) +
    rules.filter(({ kind }) => kind === "index").length;
  if (countDrops(catalog.drops) + added <= removalCountMax) return;
  const horizons = horizonsOf(retention);
  const standing = catalog.drops.filter((drop) => !isPassed(drop, horizons));
  if (countDrops(standing) + added <= removalCountMax) return;
  const message = `Cannot remove the tenant: the limit is ${removalCountMax} removals and other ` +
    "drops within the retention period of their keys. Nothing was changed; retry later";
  throw new RequestError("invalid_request", message, {
    reason: "too_many_drops",
    limit: removalCountMax,
  });
}

function horizonsOf(retention: RetentionView): Parameters<typeof isPassed>[1] {
  return {
    userVersion: retention.oldestVersion,
    rules: retention.rules.map((rule) => ({
      prefix: treeKeyOf(rule.prefix),
      pattern: rule.pattern && { ...rule.pattern, head: treeKeyOf(rule.pattern.head) },
      version: rule.oldestVersion,
      retentionMicros: undefined,
      versionCount: 0,
      isRetired: false,
    })),
  };
}

function invalid(reason: string, why: string): RequestError {
  const message = `Cannot use the prefix for a tenant: ${why}`;
  return new RequestError("invalid_request", message, { parameter: "prefix", reason });
}
