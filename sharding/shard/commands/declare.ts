/**
 * The command `declare`: changes the catalog. Its body is a declaration (`declarations.ts`).
 *
 * Among several shards it is a transaction over all of them, which locks the keys under its prefix. The first shard
 * decides about every declaration, so it alone looks at limits.
 *
 * @module
 */
import { keySizeBytesMax, standingDrops } from "../../../storage/mod.ts";
import {
  countDrops,
  type Declaration,
  declaredCountMax,
  decodeDeclaration,
  dropCountMax,
  encodeDeclaration,
  isDropDue,
  withDeclaration,
} from "../declarations.ts";
import { noKeys } from "../footprint.ts";
import { prefixRange } from "../key_codec.ts";
import { parseIndexFields, QuerySyntaxError } from "../query/language.ts";
import { rulePrefixSizeBytesMax } from "../retention_rules.ts";
import {
  type CommandKind,
  durationMicrosMax,
  type Effects,
  type Evaluating,
  isAmount,
} from "./kind.ts";

/** Changes the catalog. `deletedCount` is 1 if it has changed, and 0 if it was so already. */
export interface Declare {
  readonly kind: "declare";
  readonly declaration: Declaration;
}

const noWrites: Effects["writes"] = new Map();

export const declare: CommandKind<Declare> & Evaluating<Declare> = {
  code: 14,
  freesRoom: true,

  refusal({ declaration }) {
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
    // Some replicas may have forgotten the other drops.
    const catalog = { ...commit.catalog, drops: standingDrops(commit.horizons) };
    if (declaration.action === "drop" && !isDropDue(catalog, declaration, commit.version)) {
      return { result: { outcome: "condition_failed", current: undefined }, writes: noWrites };
    }
    const changed = withDeclaration(catalog, declaration, commit.version);
    if (changed.drops !== catalog.drops && countDrops(changed.drops) > dropCountMax) {
      return { result: { outcome: "too_many_rules", limit: dropCountMax }, writes: noWrites };
    }
    const isTooMany =
      Math.max(changed.indexes.length, changed.partitionings.length) > declaredCountMax;
    const result = isTooMany
      ? { outcome: "too_many_rules", limit: declaredCountMax } as const
      : commit.committed(changed === catalog ? 0 : 1);
    return { result, writes: noWrites };
  },

  apply(command, commit) {
    const { result } = declare.evaluate(command, commit);
    if (result.outcome === "committed") commit.declare(command.declaration, commit.version);
    return result;
  },
};

/** Says why no catalog can have a declaration; undefined if one can. */
export function whyInvalid(declaration: Declaration): string | undefined {
  const sizeBytesMax = declaration.action === "drop" ? keySizeBytesMax : rulePrefixSizeBytesMax;
  if (declaration.prefix.length > sizeBytesMax) return `a prefix has up to ${sizeBytesMax} bytes`;
  if (declaration.action === "set_partitions") {
    return isAmount(declaration.keepMicros, 0, durationMicrosMax)
      ? undefined
      : "the time to keep is out of bounds";
  }
  if (declaration.action !== "create_index") return undefined;
  try {
    const { length } = parseIndexFields(declaration.fields);
    return declaration.isUnique && length > 1 ? "a unique index has one field" : undefined;
  } catch (error) {
    if (error instanceof QuerySyntaxError) return error.message;
    throw error;
  }
}
