/**
 * The command `declare`: changes the catalog. Its body is a declaration (`declarations.ts`).
 *
 * Among several shards it is a transaction over all of them, which locks the keys under its prefix. The first shard
 * decides about every declaration, so it alone looks at limits.
 *
 * @module
 */
import { latin1Bytes, latin1Decode, type Random } from "../../../storage/env/mod.ts";
import {
  type Catalog,
  coversAnyOf,
  type IndexScope,
  keySizeBytesMax,
  spelledPrefix,
  standingDrops,
} from "../../../storage/mod.ts";
import type { CommandResult } from "../model/command_result.ts";
import type { Commit } from "./commit.ts";
import {
  countDrops,
  type Declaration,
  declaredCountMax,
  decodeDeclaration,
  dropCountMax,
  encodeDeclaration,
  isDropDue,
  isUpgradeStepDue,
  tailOf,
  visibleIndexes,
  withDeclaration,
} from "../model/declarations.ts";
import { noKeys } from "./footprint.ts";
import { prefixRange, treeKeyOf, userKeyOf } from "../model/key_codec.ts";
import { type LinkSettings } from "../conflicts/settings.ts";
import { parseIndexFields, QuerySyntaxError } from "../documents/language.ts";
import { identitySizeBytes, type RequestIdentity } from "../model/request_memory.ts";
import {
  ruleCountMax,
  rulePrefixSizeBytesMax,
  withoutRule,
  withRule,
} from "../model/retention_rules.ts";
import {
  type ClientCommandKind,
  durationMicrosMax,
  type Effects,
  type Evaluating,
  isAmount,
} from "./kind.ts";
import { retention } from "./retention.ts";
import { refusalOfLinking } from "./lease_mutation.ts";
import { policies } from "./policies.ts";

/** Changes the catalog. `deletedCount` is 1 if it has changed, and 0 if it was so already. */
export interface Declare {
  readonly kind: "declare";
  readonly declaration: Declaration;
}

const noWrites: Effects["writes"] = new Map();
// On disk: never change.
const reconciliationTag = "reconcile ";

export const declare: ClientCommandKind<Declare> & Evaluating<Declare> = {
  code: 14,
  policy: policies.deletion,
  client: { access: "admin", quotaKeys: () => [] },

  refusal({ declaration }) {
    if (declaration.action === "set_retention") {
      return retention.refusal?.({ ...declaration, kind: "retention" }, 0);
    }
    const reason = whyInvalid(declaration);
    return reason === undefined
      ? undefined
      : { outcome: "invalid", key: declaration.prefix, reason: `Cannot declare it: ${reason}` };
  },

  encode: (out, { declaration }) => encodeDeclaration(out, declaration),

  decode(reader) {
    const declaration = decodeDeclaration(reader);
    reader.expectEnd();
    return { kind: "declare", declaration };
  },

  footprint: ({ declaration }) => ({
    reads: noKeys,
    writes: noKeys,
    range: { ...prefixRange(declaration.prefix), keyCountMax: 1 },
    isDeclaration: true,
  }),

  evaluate({ declaration }, commit) {
    // It restores definitions that were accepted before. This shard's own may be stale.
    if (reconciliationIdOf(commit.request) !== undefined) {
      return { result: commit.committed(), writes: noWrites };
    }
    if (declaration.action === "set_retention") {
      return { result: resultOfRule(declaration, commit), writes: noWrites };
    }
    const refusal = refusalBesideLinks(declaration, commit);
    if (refusal !== undefined) return { result: refusal, writes: noWrites };
    // Some replicas may have forgotten the other drops.
    const catalog = { ...commit.catalog, drops: standingDrops(commit.horizons) };
    if (declaration.action === "drop" && !isDropDue(catalog, declaration, commit.version)) {
      return { result: { outcome: "condition_failed", current: undefined }, writes: noWrites };
    }
    if (!isUpgradeStepDue(catalog, declaration)) {
      return { result: { outcome: "condition_failed", current: undefined }, writes: noWrites };
    }
    const changed = withDeclaration(catalog, declaration, commit.version);
    if (changed.drops !== catalog.drops && countDrops(changed.drops) > dropCountMax) {
      return { result: { outcome: "too_many_rules", limit: dropCountMax }, writes: noWrites };
    }
    const isTooMany =
      Math.max(visibleIndexes(changed).length, changed.partitionings.length) > declaredCountMax;
    const result = isTooMany
      ? { outcome: "too_many_rules", limit: declaredCountMax } as const
      : commit.committed(changed === catalog ? 0 : 1);
    return { result, writes: noWrites };
  },

  *apply(command, commit) {
    const { result } = declare.evaluate(command, commit);
    if (result.outcome !== "committed") return result;
    const refusal = yield* refusalOfLinking(command.declaration, commit);
    if (refusal === undefined) commit.declare(command.declaration, commit.version);
    return refusal ?? result;
  },
};

/** Returns the identity for a declaration of a reconciliation (`node/reconciler.ts`). Clients' fingerprints are hashes. */
export function reconciliationRequest(id: number, random: Random): RequestIdentity {
  const fingerprint = latin1Bytes(`${reconciliationTag}${id}`.padEnd(identitySizeBytes));
  return { id: random.bytes(identitySizeBytes), fingerprint };
}

/** Returns the reconciliation that a request belongs to; undefined for all other requests. */
export function reconciliationIdOf(request: RequestIdentity | undefined): number | undefined {
  const text = request === undefined ? "" : latin1Decode(request.fingerprint, 0, identitySizeBytes);
  return text.startsWith(reconciliationTag)
    ? Number(text.slice(reconciliationTag.length))
    : undefined;
}

/** Returns the result that the command `retention` would have. */
function resultOfRule(
  { prefix: userPrefix, rule: term }: Extract<Declaration, { action: "set_retention" }>,
  commit: Commit,
): CommandResult {
  const prefix = treeKeyOf(userPrefix);
  if (term === undefined) return commit.committed(withoutRule(commit.horizons, prefix) ? 1 : 0);
  return withRule(commit.horizons, { prefix, term }) === undefined
    ? { outcome: "too_many_rules", limit: ruleCountMax }
    : commit.committed();
}

/** Refuses what does not go with links: a join cannot be refused, and a drop names no keys. */
function refusalBesideLinks(
  declaration: Declaration,
  { catalog, links }: Commit,
): CommandResult | undefined {
  if (declaration.action === "set_links") {
    if (declaration.before !== (links?.version ?? 0)) {
      return { outcome: "condition_failed", current: links?.version };
    }
    const { prefixes }: LinkSettings = JSON.parse(declaration.settings);
    return refusalOfPrefixes(prefixes, catalog);
  }
  const { action, prefix } = declaration;
  const isAgainst = action === "drop" || action === "set_partitions" ||
    (action === "create_index" && declaration.isUnique);
  const scope = { prefix, tail: tailOf(declaration) };
  const key = isAgainst ? links?.prefixes.find((linked) => coversAnyOf(scope, linked)) : undefined;
  return key === undefined ? undefined : { outcome: "refused", reason: "linked", key };
}

/** Returns the refusal of a link for some prefixes; undefined if the catalog has nothing against it. */
export function refusalOfPrefixes(
  prefixes: readonly string[],
  { indexes, partitionings }: Catalog,
): CommandResult | undefined {
  const isMet = (scope: IndexScope) =>
    prefixes.some((linked) => coversAnyOf(scope, treeKeyOf(linked)));
  const index = indexes.find((one) => one.isUnique && isMet(one));
  const found = index ?? partitionings.find(isMet);
  const reason = index === undefined ? "partitioned" : "indexed_unique";
  return found && { outcome: "refused", reason, key: userKeyOf(spelledPrefix(found)) };
}

/** Says why no catalog can have a declaration; undefined if one can. */
export function whyInvalid(declaration: Declaration): string | undefined {
  const isDrop = declaration.action === "drop" || declaration.action === "replay_drop";
  const sizeBytesMax = isDrop ? keySizeBytesMax : rulePrefixSizeBytesMax;
  if (
    spelledPrefix({ prefix: declaration.prefix, tail: tailOf(declaration) }).length > sizeBytesMax
  ) {
    return `a prefix is limited to ${sizeBytesMax} bytes`;
  }
  if (declaration.action === "set_partitions") {
    return isAmount(declaration.keepMicros, 0, durationMicrosMax)
      ? undefined
      : "the time to keep is out of bounds";
  }
  if (declaration.action !== "create_index" && declaration.action !== "upgrade_index") {
    return undefined;
  }
  try {
    parseIndexFields(declaration.fields);
    return undefined;
  } catch (error) {
    if (error instanceof QuerySyntaxError) return error.message;
    throw error;
  }
}
