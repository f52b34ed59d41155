/**
 * Policies for conflicts: the change of one, and the join of those of two clusters. All functions are pure.
 *
 * A list has each prefix once, in order. A policy that was removed stays as `none`, or an older one would come back.
 *
 * A policy is replicated with its full prefix, so it may cover keys of other links. One narrowed to
 * the link would come back as a second policy, and could replace another for the longer prefix.
 *
 * @module
 */
import {
  type ConflictPolicy,
  keepMicrosDefault,
  type LinkSettings,
} from "../../sharding/shard/conflicts/settings.ts";
import { LinkError } from "./link_admin.ts";

/** A policy as an operator asks for it. */
export interface PolicyWish extends Pick<ConflictPolicy, "prefix" | "kind" | "home"> {
  /** 30 days by default. */
  readonly keepMicros?: number;
  /** Set if the home is lost for good. */
  readonly isForced?: boolean;
}

/** A cluster that may be a home. */
export interface KnownCluster {
  readonly name: string;
  readonly url?: string;
}

/** Bounds of policies. Clusters that make them at once may come to more than `countMax`. */
export const policyLimits = {
  countMax: 64,
  prefixSizeBytesMax: 256,
  keepMicrosMin: 3_600_000_000,
  keepMicrosMax: 3_650 * 86_400_000_000,
} as const;

const removedCountMax = 256;
/** 16 clusters, and room to spare. */
const joinedCountMax = 2_048;
const kinds: readonly unknown[] = ["last", "merge", "both", "home", "none"];

/** Returns the newer policy of each prefix: `mine` itself if nothing changes. The order of both does not matter. */
export function joinedPolicies(
  mine: readonly ConflictPolicy[],
  theirs: readonly ConflictPolicy[],
): readonly ConflictPolicy[] {
  const newest = new Map<string, ConflictPolicy>();
  for (const policy of [...mine, ...theirs].sort(byAge)) {
    if (!newest.has(policy.prefix)) newest.set(policy.prefix, policy);
  }
  let removedCount = 0;
  const all = [...newest.values()]
    .filter(({ kind }) => kind !== "none" || ++removedCount <= removedCountMax)
    .slice(0, joinedCountMax)
    .sort((left, right) => left.prefix < right.prefix ? -1 : 1);
  return all.length === mine.length && all.every((one) => mine.includes(one)) ? mine : all;
}

/** Returns the policies in a message of a peer, with nothing else in them. @throws {LinkError} `invalid` */
export function checkedPolicies(sent: unknown): ConflictPolicy[] {
  const refusal = () => new LinkError("invalid", "Cannot read the policies of a peer", "policies");
  if (!Array.isArray(sent) || sent.length > joinedCountMax) throw refusal();
  return sent.map((one) => {
    const { prefix, kind, home, url, keepMicros, rank, identity } = one ?? {};
    const isSound = isText(prefix, policyLimits.prefixSizeBytesMax) && kinds.includes(kind) &&
      (kind !== "home" || (isText(home, 256) && home !== "" && isText(url ?? "", 2_048))) &&
      isKeep(keepMicros) && isWithin(rank, 1, 2 ** 52) && isWithin(identity, 1, 2 ** 48);
    if (!isSound) throw refusal();
    return {
      prefix,
      kind,
      ...kind === "home" && { home, ...url && { url } },
      keepMicros,
      rank,
      identity,
    };
  });
}

/**
 * Returns the policies with one changed, or the home of another cluster that forbids it.
 *
 * @throws {LinkError} `invalid`; `not_found` if there is none to remove.
 */
export function changedPolicies(
  { name, pasts, correctionMicros, policies }: LinkSettings,
  { prefix, kind, home, keepMicros = keepMicrosDefault, isForced }: PolicyWish,
  { versionNow, clusters }: {
    readonly versionNow: number;
    readonly clusters: readonly KnownCluster[];
  },
): { readonly policies: readonly ConflictPolicy[] } | { readonly foreign: ConflictPolicy } {
  const invalid = (field: string, why: string) =>
    new LinkError("invalid", `Cannot set the policy: ${why}`, field);
  const { countMax, prefixSizeBytesMax } = policyLimits;
  if (!isText(prefix, prefixSizeBytesMax)) {
    throw invalid("prefix", `a prefix is limited to ${prefixSizeBytesMax} bytes`);
  }
  if (!isKeep(keepMicros)) {
    throw invalid("keep", "the retention of losing writes must be 1h to 3650d");
  }
  const known: readonly KnownCluster[] = [...clusters, { name }];
  const cluster = kind === "home" ? known.find((one) => home && one.name === home) : undefined;
  if (kind === "home" && cluster === undefined) {
    throw invalid("home", `no linked cluster is named ${home}`);
  }
  const standing = policies.filter((one) => one.kind !== "none");
  const [ruling] = standing.filter((one) => prefix.startsWith(one.prefix))
    .sort((left, right) => right.prefix.length - left.prefix.length) as ConflictPolicy[] | [];
  if (ruling?.prefix !== prefix) {
    if (kind === "none") {
      throw new LinkError("not_found", "Cannot remove the policy: the prefix has none");
    }
    if (standing.length >= countMax) {
      throw invalid("prefix", `the limit of ${countMax} policies is reached`);
    }
  }
  if (ruling?.kind === "home" && ruling.home !== name && isForced !== true) {
    return { foreign: ruling };
  }
  // Whoever has seen a policy can replace it, whatever the clocks say.
  const rank = Math.max(versionNow + correctionMicros, ...policies.map((one) => one.rank + 1));
  const { identity } = pasts[pasts.length - 1];
  const at = cluster && { home, ...cluster.url !== undefined && { url: cluster.url } };
  return {
    policies: joinedPolicies(policies, [{ prefix, kind, ...at, keepMicros, rank, identity }]),
  };
}

/** Orders policies: the newest comes first. A cluster that was set back may have used a rank twice. */
function byAge(left: ConflictPolicy, right: ConflictPolicy): number {
  const textOf = ({ prefix, kind, home, url, keepMicros }: ConflictPolicy) =>
    JSON.stringify([prefix, kind, home, url, keepMicros]);
  return right.rank - left.rank || right.identity - left.identity ||
    Number(textOf(left) > textOf(right)) - Number(textOf(left) < textOf(right));
}

function isKeep(micros: unknown): boolean {
  return isWithin(micros, policyLimits.keepMicrosMin, policyLimits.keepMicrosMax);
}

function isWithin(number: unknown, min: number, max: number): boolean {
  return typeof number === "number" && Number.isInteger(number) && number >= min && number <= max;
}

/** Tells whether something is a text of one byte a character, as settings need it. */
function isText(text: unknown, lengthMax: number): boolean {
  return typeof text === "string" && text.length <= lengthMax && !/[\u0100-\uffff]/.test(text);
}
