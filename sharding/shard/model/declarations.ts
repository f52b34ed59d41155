/**
 * Declarations: the changes of a catalog (`storage/model/catalog.ts`) that operators order. All functions are pure.
 *
 * ```
 * [for an index on a pattern, whose head is the prefix: u8 15 | varint length, tail]
 * u8 action, + 64 for an exact index (0 and 8; always for 10 and 11) or exact links (6),
 *    + 32 for a unique index with several fields (0 and 8), + 16 for an index with array paths (0, 8, 10 and 11)
 *    | varint length, prefix of tree keys
 * 0 create_index:     varint length, fields | u8 1 if unique
 * 1 drop_index:       varint length, fields
 * 2 set_partitions:   u8 unit | varint time to keep in microseconds, or 0
 * 3 unset_partitions: nothing
 * 4 drop:             varint version at which it was found too old, or 0
 * 5 end_build:        varint length, fields | varint version of the index | u8 1 if it has failed
 *                     | 1: varint length, user key, twice
 * 6 set_links:        varint version of the settings before, or 0 | varint length, settings; its prefix is empty
 * 7 set_retention:    term, as in `commands/retention.ts`
 * 8 rebuild_index:    as create_index
 * 9 replay_drop:      varint version of the drop
 * 10 upgrade_index:   as create_index | varint version of the legacy index
 * 11 retire_index:    varint length, fields | varint version of the successor
 * ```
 *
 * A declaration is one commit over all shards, which locks its prefix (`commands/declare.ts`). So at each closed
 * version all shards have the same catalog, but for the progress of builds. On disk: never renumber.
 *
 * @module
 */
import {
  type ByteReader,
  type ByteWriter,
  coverageMark,
  UnknownFormatError,
} from "../../../storage/env/mod.ts";
import {
  arrayPathsFlag,
  byPrefix,
  type Catalog,
  compoundUniqueFlag,
  type DeclaredIndex,
  decodePartitionUnit,
  type Drop,
  emptyCatalog,
  endOfPrefix,
  exactIndexFlag,
  type IndexDefinition,
  indexFlagsOf,
  indexPrefix,
  type IndexScope,
  isCompoundUnique,
  type LocalPartition,
  localPartitionEndMs,
  localPartitionOf,
  mergeCatalogChanges,
  namesWholeValue,
  type Partitioning,
  partitionUnits,
  patternDeclarationCode,
  userSpace,
  wholeValueFlag,
  withIndexFlags,
} from "../../../storage/mod.ts";
import { decodeTreePrefix, treeKeyOf, userKeyOf } from "./key_codec.ts";
import { decodeTerm, encodeTerm, type RetentionTerm } from "./retention_rules.ts";

/** A step of an index upgrade, which leads to exact numbers or, from there, to array paths. */
interface UpgradeStep {
  readonly fields: string;
  readonly indexVersion: number;
  readonly hasArrayPaths?: boolean;
}

/** The name of an index: its prefix or pattern, and its fields. */
export type IndexName = IndexScope & Pick<DeclaredIndex, "fields">;

/** A change of the catalog, for the user keys under a prefix. */
export type Declaration =
  & { readonly prefix: string }
  & (
    /** The fields are a text of `indexFieldsText`. */
    | { readonly action: "create_index" } & IndexName & IndexDefinition
    | { readonly action: "drop_index" } & IndexName
    | { readonly action: "set_partitions" } & Omit<Partitioning, "prefix">
    | { readonly action: "unset_partitions" }
    /**
     * Deletes all keys under the prefix. With `foundAt` only if it is a partition that is too old for its rule, and
     * was not dropped since that version.
     */
    | { readonly action: "drop"; readonly foundAt?: number }
    /** Makes a unique index whole, or has it fail. Only the first one counts. */
    | { readonly action: "end_build"; readonly indexVersion: number }
      & IndexName
      & Pick<DeclaredIndex, "clash">
    /** Replaces the settings of links, if they have the version `before`. They are JSON (`conflicts/settings.ts`). */
    | { readonly action: "set_links"; readonly before: number; readonly settings: string }
    /** Sets or removes a retention rule. Rules are kept beside the catalog, and are not journaled. */
    | { readonly action: "set_retention"; readonly rule: RetentionTerm | undefined }
    /** Drops an index in the shards that have it, and creates it in all. It is journaled as these two. */
    | { readonly action: "rebuild_index" } & IndexName & IndexDefinition
    /** Applies an earlier drop, at its original version, in the shards that have missed it. */
    | { readonly action: "replay_drop"; readonly droppedAt: number }
    /** Adds a successor with the next newer rules to an index, replacing a failed one (`legacy/index_upgrader.ts`). */
    | { readonly action: "upgrade_index" } & UpgradeStep & Pick<IndexDefinition, "isUnique">
    /** Drops the index whose successor has a version. */
    | { readonly action: "retire_index" } & UpgradeStep
  );

/** Most indexes, and most partitioned prefixes. */
export const declaredCountMax = 64;

/** Most drops that the horizons have not passed. Each flush records them all. */
export const dropCountMax = 4_096;

/** Returns the drops of keys, with prefixes of user keys. The others are those of indexes. */
export function userDropsOf({ drops }: Pick<Catalog, "drops">): Drop[] {
  return drops.filter(({ prefix }) => prefix[0] === userSpace)
    .map(({ prefix, version }) => ({ prefix: userKeyOf(prefix), version }));
}

/** Returns the number of drops for their limit: each counts once for every 64 bytes of its prefix. */
export function countDrops(drops: readonly Drop[]): number {
  return drops.reduce((count, { prefix }) => count + Math.ceil(prefix.length / 64), 0);
}

const actions = [
  "create_index",
  "drop_index",
  "set_partitions",
  "unset_partitions",
  "drop",
  "end_build",
  "set_links",
  "set_retention",
  "rebuild_index",
  "replay_drop",
  "upgrade_index",
  "retire_index",
] as const;

/** Returns whether a declaration concerns an exact index, or links that accept exact writes. */
function isExactDeclaration(declaration: Declaration): boolean {
  // Quotes inside JSON strings are escaped, so only the field matches.
  if (declaration.action === "set_links") return /[{,]"isExact":/.test(declaration.settings);
  return declaration.action === "upgrade_index" || declaration.action === "retire_index" ||
    (createsIndex(declaration) && indexFlagsOf(declaration).isExact);
}

/** Returns whether a declaration concerns an index with array paths. */
export function declaresArrayPaths(declaration: Declaration): boolean {
  if (createsIndex(declaration)) return indexFlagsOf(declaration).hasArrayPaths;
  return "hasArrayPaths" in declaration && declaration.hasArrayPaths === true;
}

/** Returns whether a declaration creates a unique index with several fields. */
function declaresCompoundUnique(declaration: Declaration): boolean {
  return createsIndex(declaration) && isCompoundUnique(declaration);
}

/** Returns whether a declaration concerns an index with the path `.`. */
function declaresWholeValue(declaration: Declaration): boolean {
  return "fields" in declaration && namesWholeValue(declaration);
}

/** Returns the tail of a declaration about an index on a pattern; undefined for all others. */
export function tailOf(declaration: Declaration): string | undefined {
  return "fields" in declaration && "tail" in declaration ? declaration.tail : undefined;
}

/** Appends a declaration. */
export function encodeDeclaration(out: ByteWriter, declaration: Declaration): void {
  const tail = tailOf(declaration);
  if (tail !== undefined) {
    out.u8(patternDeclarationCode);
    out.latin1Prefixed(tail);
  }
  out.u8(
    actions.indexOf(declaration.action) | (isExactDeclaration(declaration) ? exactIndexFlag : 0) |
      (declaresCompoundUnique(declaration) ? compoundUniqueFlag : 0) |
      (declaresArrayPaths(declaration) ? arrayPathsFlag : 0) |
      (declaresWholeValue(declaration) ? wholeValueFlag : 0),
  );
  out.latin1Prefixed(treeKeyOf(declaration.prefix));
  if ("fields" in declaration) out.latin1Prefixed(declaration.fields);
  if (createsIndex(declaration)) out.u8(declaration.isUnique ? 1 : 0);
  if (declaration.action === "upgrade_index") out.u8(declaration.isUnique ? 1 : 0);
  if (declaration.action === "upgrade_index" || declaration.action === "retire_index") {
    out.varint(declaration.indexVersion);
  }
  if (declaration.action === "set_retention") encodeTerm(out, declaration.rule);
  if (declaration.action === "replay_drop") out.varint(declaration.droppedAt);
  if (declaration.action === "drop") out.varint(declaration.foundAt ?? 0);
  if (declaration.action === "end_build") {
    out.varint(declaration.indexVersion);
    out.u8(declaration.clash === undefined ? 0 : 1);
    for (const key of declaration.clash ?? []) out.latin1Prefixed(key);
  }
  if (declaration.action === "set_links") {
    out.varint(declaration.before);
    out.latin1Prefixed(declaration.settings);
  }
  if (declaration.action !== "set_partitions") return;
  out.u8(partitionUnits.indexOf(declaration.unit));
  out.varint(declaration.keepMicros);
}

/** Reads a declaration. @throws {MalformedBytesError} */
export function decodeDeclaration(reader: ByteReader): Declaration {
  const code = reader.u8();
  if (code !== patternDeclarationCode) return decodeAction(reader, code);
  const tail = reader.latin1Prefixed();
  const declaration = decodeAction(reader, reader.u8());
  const { action } = declaration;
  if (createsIndex(declaration) || action === "drop_index" || action === "end_build") {
    return { ...declaration, tail };
  }
  throw new UnknownFormatError(
    `A declaration has a pattern for ${action}, which requires a newer release`,
  );
}

function decodeAction(reader: ByteReader, code: number): Declaration {
  const action = actions.at(
    code & ~exactIndexFlag & ~compoundUniqueFlag & ~arrayPathsFlag & ~wholeValueFlag,
  );
  const paths = (code & arrayPathsFlag) !== 0 && { hasArrayPaths: true };
  const mayBeCompound = action === "create_index" || action === "rebuild_index";
  const mayHavePaths = mayBeCompound || action === "upgrade_index" || action === "retire_index";
  if (
    action === undefined || ((code & compoundUniqueFlag) !== 0 && !mayBeCompound) ||
    (paths && !mayHavePaths)
  ) {
    throw new UnknownFormatError(
      `A declaration has action ${code}, which requires a newer release`,
    );
  }
  const prefix = userKeyOf(decodeTreePrefix(reader));
  switch (action) {
    case "create_index":
    case "rebuild_index": {
      const index = { fields: reader.latin1Prefixed(), isUnique: reader.u8() === 1 };
      const isExact = (code & exactIndexFlag) !== 0;
      return withIndexFlags({ action, prefix, ...index }, { isExact, ...paths });
    }
    case "upgrade_index":
      return {
        action,
        prefix,
        fields: reader.latin1Prefixed(),
        isUnique: reader.u8() === 1,
        indexVersion: reader.varint(),
        ...paths,
      };
    case "retire_index":
      return {
        action,
        prefix,
        fields: reader.latin1Prefixed(),
        indexVersion: reader.varint(),
        ...paths,
      };
    case "drop_index":
      return { action, prefix, fields: reader.latin1Prefixed() };
    case "set_partitions":
      return { action, prefix, unit: decodePartitionUnit(reader), keepMicros: reader.varint() };
    case "drop": {
      const foundAt = reader.varint();
      return foundAt === 0 ? { action, prefix } : { action, prefix, foundAt };
    }
    case "end_build": {
      const end = {
        action,
        prefix,
        fields: reader.latin1Prefixed(),
        indexVersion: reader.varint(),
      };
      if (reader.u8() === 0) return end;
      return { ...end, clash: [reader.latin1Prefixed(), reader.latin1Prefixed()] };
    }
    case "set_links":
      return { action, prefix, before: reader.varint(), settings: reader.latin1Prefixed() };
    case "set_retention":
      return { action, prefix, rule: decodeTerm(reader) };
    case "replay_drop":
      return { action, prefix, droppedAt: reader.varint() };
    default:
      return { action, prefix };
  }
}

/** Returns the index of a prefix of user keys over some fields; undefined if there is none. */
export function findIndex(
  { indexes }: Catalog,
  { prefix, tail, fields }: IndexName,
): DeclaredIndex | undefined {
  return indexes.find((index) => isSameName(index, { prefix: treeKeyOf(prefix), tail, fields }));
}

/** Returns the name by which declarations refer to an index. */
export function nameOfIndex({ prefix, tail, fields }: DeclaredIndex): IndexName {
  return { prefix: userKeyOf(prefix), ...tail !== undefined && { tail }, fields };
}

/** Returns the index that was declared at a version; undefined if it was dropped. */
export function indexOfVersion({ indexes }: Catalog, version: number): DeclaredIndex | undefined {
  return indexes.find((index) => index.version === version);
}

/** Returns the index with newer rules that is to replace another, if it has been declared. */
export function successorOf({ indexes }: Catalog, index: DeclaredIndex): DeclaredIndex | undefined {
  return indexes.find((one) => generationOf(one) > generationOf(index) && isSameName(one, index));
}

/** Returns the indexes as operators see them: without the successors of older indexes. */
export function visibleIndexes({ indexes }: Catalog): DeclaredIndex[] {
  return indexes.filter((index) => indexes.find((one) => isSameName(one, index)) === index);
}

/** Returns false for a step of an index upgrade that no longer fits the catalog. */
export function isUpgradeStepDue(catalog: Catalog, declaration: Declaration): boolean {
  if (declaration.action !== "upgrade_index" && declaration.action !== "retire_index") return true;
  const legacy = findIndex(catalog, declaration);
  if (legacy === undefined || generationOf(legacy) !== declaredGeneration(declaration) - 1) {
    return false;
  }
  const successor = successorOf(catalog, legacy);
  return declaration.action === "retire_index"
    ? successor?.version === declaration.indexVersion && successor.wholeVersion > 0
    : legacy.version === declaration.indexVersion &&
      (successor === undefined || successor.clash !== undefined);
}

/** Tells whether a partition is too old for its rule at a version. */
export function isTooOld(rule: Partitioning, partition: LocalPartition, version: number): boolean {
  const endMs = localPartitionEndMs(rule, partition);
  return rule.keepMicros > 0 && endMs !== undefined && endMs * 1_000 + rule.keepMicros <= version;
}

/** Tells whether a drop may commit at a version. One that an operator orders always may. */
export function isDropDue(
  { partitionings, drops }: Catalog,
  { prefix: userPrefix, foundAt }: { readonly prefix: string; readonly foundAt?: number },
  version: number,
): boolean {
  if (foundAt === undefined) return true;
  const prefix = treeKeyOf(userPrefix);
  if (drops.some((drop) => drop.prefix === prefix && drop.version > foundAt)) return false;
  return partitionings.some((rule) => {
    const partition = localPartitionOf(rule, prefix);
    return partition?.prefix === prefix && isTooOld(rule, partition, version);
  });
}

/** Tells whether an index is neither whole nor has failed. */
export function isBeingBuilt({ wholeVersion, clash }: DeclaredIndex): boolean {
  return wholeVersion === 0 && clash === undefined;
}

/** Tells whether the build of an index has passed all keys of this shard. */
export function isAtEnd({ prefix, position }: DeclaredIndex): boolean {
  return position >= endOfPrefix(prefix);
}

/** Tells whether an index has the entries of all keys at a version. */
export function isWholeAt({ wholeVersion }: DeclaredIndex, version: number): boolean {
  return wholeVersion > 0 && wholeVersion <= version;
}

/** Tells whether the build of an index has given a user key its entries. */
export function isBuiltFor({ wholeVersion, position }: DeclaredIndex, key: string): boolean {
  return wholeVersion !== 0 || treeKeyOf(key) < position;
}

/** Returns the declaration that makes a unique index whole. */
export function endOfBuild(
  index: DeclaredIndex,
): Extract<Declaration, { action: "end_build" }> {
  return { action: "end_build", ...nameOfIndex(index), indexVersion: index.version };
}

/** Returns a catalog after a declaration that commits at a version; the same object if nothing changes. */
export function withDeclaration(
  catalog: Catalog,
  declaration: Declaration,
  version: number,
): Catalog {
  const prefix = treeKeyOf(declaration.prefix);
  const tail = tailOf(declaration);
  const { indexes, partitionings, drops } = catalog;
  const others = partitionings.filter((one) => one.prefix !== prefix);
  switch (declaration.action) {
    case "create_index":
    case "upgrade_index": {
      const { action, fields, isUnique } = declaration;
      if (action === "create_index" && findIndex(catalog, declaration) !== undefined) {
        return catalog;
      }
      // An upgrade does not require the legacy index here: a shortened journal no longer has it.
      const failed = indexes.filter((one) =>
        generationOf(one) >= declaredGeneration(declaration) &&
        isSameName(one, { prefix, tail, fields })
      );
      const rest = withoutIndexes(catalog, failed, version);
      const unbuilt = { arrayFields: 0, wholeVersion: 0, position: prefix };
      const index = withIndexFlags(
        { version, prefix, ...tail !== undefined && { tail }, fields, isUnique, ...unbuilt },
        {
          isExact: isExactDeclaration(declaration),
          hasArrayPaths: declaresArrayPaths(declaration),
        },
      );
      return { ...rest, indexes: byVersion([...rest.indexes, index]) };
    }
    case "drop_index":
    case "retire_index": {
      const { action, fields } = declaration;
      const dropped = indexes.filter((one) =>
        isSameName(one, { prefix, tail, fields }) &&
        (action === "drop_index" || generationOf(one) < declaredGeneration(declaration))
      );
      return withoutIndexes(catalog, dropped, version);
    }
    case "end_build": {
      const { indexVersion, clash } = declaration;
      const index = indexes.find((one) => one.version === indexVersion && isBeingBuilt(one));
      coverageMark("race lost: index build end", index === undefined);
      if (index === undefined) return catalog;
      const end = clash === undefined ? { wholeVersion: version, position: "" } : { clash };
      return { ...catalog, indexes: indexes.with(indexes.indexOf(index), { ...index, ...end }) };
    }
    case "set_partitions": {
      const { unit, keepMicros } = declaration;
      return { ...catalog, partitionings: byPrefix([...others, { prefix, unit, keepMicros }]) };
    }
    case "unset_partitions":
      return others.length < partitionings.length ? { ...catalog, partitionings: others } : catalog;
    case "drop":
      return { ...catalog, drops: byPrefix([...drops, { prefix, version }]) };
    case "set_links":
      // They stand in the journal alone.
      return { ...catalog };
    case "set_retention":
      return catalog;
    case "rebuild_index":
      return journaledAs(declaration)
        .reduce((before, part) => withDeclaration(before, part, version), catalog);
    case "replay_drop": {
      const drop = { prefix, version: declaration.droppedAt };
      if (drops.some((one) => one.prefix === prefix && one.version === drop.version)) {
        return catalog;
      }
      return { ...catalog, drops: byPrefix([...drops, drop]) };
    }
  }
}

/** Returns the journal entries of a declaration that has changed a catalog. */
export function journaledAs(declaration: Declaration): readonly Declaration[] {
  if (declaration.action === "drop" || declaration.action === "replay_drop") return [];
  if (declaration.action !== "rebuild_index") return [declaration];
  const { prefix, tail, fields } = declaration;
  return [
    { action: "drop_index", prefix, ...tail !== undefined && { tail }, fields },
    { ...declaration, action: "create_index" },
  ];
}

/**
 * Returns the catalog of several shards as that of one; undefined if none has any. An index is whole once it is in
 * all of them, and goes on at the lowest position.
 */
export function joinedCatalog(all: readonly (Catalog | undefined)[]): Catalog | undefined {
  if (all.every((one) => one === all[0])) return all[0];
  const catalogs = all.map((one) => one ?? emptyCatalog);
  const ofVersion = Map.groupBy(catalogs.flatMap(({ indexes }) => indexes), (one) => one.version);
  const once = <Item>(items: readonly Item[], nameOf: (item: Item) => string) => [
    ...new Map(items.map((item) => [nameOf(item), item])).values(),
  ];
  const partitionings = catalogs.flatMap(({ partitionings }) => partitionings);
  const { drops = [], declarations = [] } = mergeCatalogChanges(catalogs) ?? {};
  return {
    ...declarations.length > 0 && { declarations },
    indexes: byVersion([...ofVersion.values()].map((parts) => joinedIndex(parts, all.length))),
    partitionings: byPrefix(once(partitionings, ({ prefix }) => prefix)),
    drops,
  };
}

function createsIndex(
  declaration: Declaration,
): declaration is Extract<Declaration, { action: "create_index" | "rebuild_index" }> {
  return declaration.action === "create_index" || declaration.action === "rebuild_index";
}

function joinedIndex(parts: readonly DeclaredIndex[], shardCount: number): DeclaredIndex {
  const positions = parts.filter((one) => one.wholeVersion === 0).map((one) => one.position);
  if (parts.length < shardCount) positions.push(parts[0].prefix);
  return {
    ...parts.find(({ clash }) => clash !== undefined) ?? parts[0],
    arrayFields: parts.reduce((bits, { arrayFields }) => bits | arrayFields, 0),
    wholeVersion: positions.length > 0 ? 0 : Math.max(...parts.map((one) => one.wholeVersion)),
    position: positions.sort().at(0) ?? "",
  };
}

/** Numbers the rules of an index: legacy, exact, and exact with array paths. An upgrade advances by one. */
function generationOf(index: DeclaredIndex): number {
  const { isExact, hasArrayPaths } = indexFlagsOf(index);
  return hasArrayPaths ? 2 : isExact ? 1 : 0;
}

/** Returns the generation of the successor in a step of an upgrade. */
function declaredGeneration(declaration: Declaration): number {
  return declaresArrayPaths(declaration) ? 2 : 1;
}

function isSameName(
  index: DeclaredIndex,
  { prefix, tail, fields }: IndexName,
): boolean {
  return index.prefix === prefix && index.tail === tail && index.fields === fields;
}

function withoutIndexes(
  catalog: Catalog,
  dropped: readonly DeclaredIndex[],
  version: number,
): Catalog {
  if (dropped.length === 0) return catalog;
  const drops = dropped.map((index) => ({ prefix: indexPrefix(index.version), version }));
  return {
    ...catalog,
    indexes: catalog.indexes.filter((one) => !dropped.includes(one)),
    drops: byPrefix([...catalog.drops, ...drops]),
  };
}

function byVersion(indexes: DeclaredIndex[]): DeclaredIndex[] {
  return indexes.sort((left, right) => left.version - right.version);
}
