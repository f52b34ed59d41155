/**
 * The settings of links, as shards need them. They are the last declaration `set_links` in the journal of the
 * catalog, as JSON. So all shards have the same at each version, and archives have them too.
 *
 * @module
 */
import { createHash } from "node:crypto";
import type { Catalog, Declared } from "../../../storage/mod.ts";
import { type AbandonedSpan, isAbandoned } from "../model/abandoned_span.ts";
import { declarationOf, declaredAt } from "../model/catalog_journal.ts";

/** One history of this cluster. */
export interface Past {
  readonly identity: number;
  /** It has the versions above this one, up to the next past. */
  readonly after: number;
}

/** The way in which conflicts under a prefix are met. The longest prefix counts. */
export interface ConflictPolicy {
  readonly prefix: string;
  /** `none` is a policy that was removed. It stays, so that it wins over older ones. */
  readonly kind: "last" | "merge" | "both" | "home" | "none";
  /** Of `home`: the name of the only cluster that takes writes, and its address if that is known. */
  readonly home?: string;
  readonly url?: string;
  /** Time for which lost writes stay. */
  readonly keepMicros: number;
  /** Of two policies for one prefix, that of the higher rank counts, then that of the greater identity. */
  readonly rank: number;
  readonly identity: number;
}

/** The settings as they are declared. Prefixes are those of user keys. */
export interface LinkSettings {
  /** The name of this cluster; empty before its first link. */
  readonly name: string;
  /** Oldest first. The first begins at 0. */
  readonly pasts: readonly Past[];
  /** It is added to versions to get ranks. */
  readonly correctionMicros: number;
  readonly prefixes: readonly string[];
  /** Prefixes that were linked once. A key there that has a record keeps it up; no key gets a new one. */
  readonly formerPrefixes: readonly string[];
  readonly policies: readonly ConflictPolicy[];
  /**
   * True if new writes may be exact (`Write.isExact`); false if this cluster accepts such writes but a linked one may
   * not. Absent until all members have peer protocol 14.
   */
  readonly isExact?: boolean;
  /**
   * The merge rules of peer protocol 20, absent until the cluster has that version. `local` marks and lists writes by
   * them, but shows the values of release 0.6.0. `shared` also merges expiries, because all linked clusters do.
   */
  readonly mergeRules?: "local" | "shared";
  /** Set while sessions name this site: the highest version of one that it may have returned without its tag. */
  readonly untaggedUpTo?: number;
  /** Set until the first copy of a site that was empty is complete: the peers that it awaits (`links/first_copy.ts`). */
  readonly firstCopyFrom?: readonly string[];
  /** A version that includes that copy. */
  readonly copiedAt?: number;
  /** The link definitions as base64 of JSON, and the version of the book that had them (`links/states.ts`). */
  readonly bookCopy?: { readonly version: number; readonly text: string };
}

/** The settings that select the merge rules. */
export type MergeRules = Pick<LinkSettings, "mergeRules">;

/** The settings that are in force. */
export interface Links extends LinkSettings {
  /** That of their declaration. */
  readonly version: number;
  /** Set if a restore has declared them. It has begun the last of the `pasts`. */
  readonly isRestored: boolean;
}

/** Time for which lost writes stay without a policy: 30 days. */
export const keepMicrosDefault = 30 * 86_400_000_000;

/** The settings before the first declaration. They take policies; the first link brings name and identity. */
export const unnamedLinks: Links = {
  name: "",
  pasts: [{ identity: 1, after: 0 }],
  correctionMicros: 0,
  prefixes: [],
  formerPrefixes: [],
  policies: [],
  version: 0,
  isRestored: false,
};

const known = new WeakMap<
  readonly Declared[],
  { readonly abandoned: AbandonedSpan | undefined; readonly links: Links | undefined }
>();

/** Returns the settings in a catalog; undefined if no link or policy was ever made. */
export function linksOf(
  catalog: Pick<Catalog, "declarations"> | undefined,
  abandoned?: AbandonedSpan,
): Links | undefined {
  const journal = catalog?.declarations;
  if (journal === undefined) return undefined;
  let found = known.get(journal);
  if (found === undefined || (abandoned !== undefined && found.abandoned !== abandoned)) {
    known.set(journal, found = { abandoned, links: lastIn(journal, abandoned) });
  }
  return found.links;
}

function lastIn(journal: readonly Declared[], abandoned?: AbandonedSpan): Links | undefined {
  for (const declared of journal.toReversed()) {
    const declaration = declarationOf(declared);
    if (declaration.action !== "set_links") continue;
    const { version } = declared;
    const settings: LinkSettings = JSON.parse(declaration.settings);
    // A switchover abandons no version, but reserves the one after its position.
    const isRestored = isAbandoned(abandoned, version) || version - 1 === abandoned?.after;
    return { ...settings, version, isRestored };
  }
  return undefined;
}

/**
 * Returns the journal of a cluster that is restored to a version, with a new past if it has links: clients write from
 * the first moment on. That is declared at a version which the restore gives up, so later restores have it too.
 *
 * @param options.clusterId That of the new cluster. The identity comes from it, so all shards get the same.
 */
export function withNewPast(
  journal: readonly Declared[],
  { to, clusterId }: { readonly to: number; readonly clusterId: string },
): readonly Declared[] {
  const links = lastIn(journal);
  if (links === undefined) return journal;
  const { version: before, isRestored: _, ...old } = links;
  const identity = createHash("sha256").update(`${clusterId} ${to}`).digest().readUIntBE(0, 6) || 1;
  const pasts = [...old.pasts, { identity, after: to }];
  // The settings of an earlier release may not be exact, and none are declared until a link is resumed.
  const settings = JSON.stringify({ ...old, pasts, ...old.name !== "" && { isExact: true } });
  const version = Math.max(to, journal[journal.length - 1].version) + 1;
  return [...journal, declaredAt({ action: "set_links", prefix: "", before, settings }, version)];
}

/** Returns the identity of this cluster's write at a version. */
export function identityAt({ pasts }: Pick<LinkSettings, "pasts">, version: number): number {
  let place = pasts.length - 1;
  while (place > 0 && pasts[place].after >= version) place--;
  return pasts[place].identity;
}

/** Tells whether a link has a key. */
export function isLinked({ prefixes }: LinkSettings, key: string): boolean {
  return prefixes.some((prefix) => key.startsWith(prefix));
}

/** Tells whether a key may have a record. */
export function mayHaveRecord(links: LinkSettings, key: string): boolean {
  return isLinked(links, key) || links.formerPrefixes.some((prefix) => key.startsWith(prefix));
}

/** Tells whether a restore may give a key another expiry. A write of a record has to be the same everywhere. */
export function mayRenew(links: LinkSettings | undefined, key: string): boolean {
  return links === undefined || !mayHaveRecord(links, key);
}

/** Returns the policy of a key; undefined if it has none, or is not linked. */
export function policyOf(links: LinkSettings, key: string): ConflictPolicy | undefined {
  let found: ConflictPolicy | undefined;
  for (const policy of links.policies) {
    const isLonger = policy.prefix.length >= (found?.prefix.length ?? 0);
    if (isLonger && policy.kind !== "none" && key.startsWith(policy.prefix)) found = policy;
  }
  return found && isLinked(links, key) ? found : undefined;
}

/** Tells whether some key begins with two prefixes. */
export function overlaps(left: string, right: string): boolean {
  return left.startsWith(right) || right.startsWith(left);
}
