/**
 * The catalog of a tree: its indexes, its partitioned prefixes, and its drops.
 *
 * It is a part of the horizons, so every flush records it and every merge knows it. The state machine changes it.
 * All prefixes are those of tree keys.
 *
 * ```
 * count varint, each index:        version varint | prefix | fields | u8 1 if unique, 2 if that has failed
 *                                  (+ 64 if exact, + 16 with array paths, + 8 on a pattern) | + 8: tail
 *                                  | 2: two user keys | u8 fields with arrays
 *                                  | whole version varint | if that is 0: first key without entries
 * count varint, each partitioning: prefix | u8 unit | time to keep in microseconds varint, or 0
 * count varint, each drop:         prefix | version varint
 * count varint, each declaration:  version varint | text
 * ```
 *
 * Each text is its length as a varint, then its bytes.
 *
 * @module
 */
import { type ByteReader, type ByteWriter, UnknownFormatError } from "../env/mod.ts";

/**
 * The rules of an index that an earlier release has built. It enforces uniqueness by them until it is rebuilt, and no
 * query uses it.
 *
 * - `names` (before peer protocol 16): the numbers in a path are only names, and a unique index does not pair the fields
 *   of one array element. Only an index for which {@linkcode dependsOnArrayPaths} is true has this mark.
 * - `doubles` (before peer protocol 14): it also rounds numbers, and ignores JSON with a BOM or a `+json` type.
 */
export type LegacyRules = "names" | "doubles";

/** An index over fields of the keys under a prefix. */
export interface DeclaredIndex {
  /** The commit that has declared it. It names the index in its entries. */
  readonly version: number;
  /** Of an index on a pattern: the head (`index_patterns.ts`). */
  readonly prefix: string;
  /** Set for an index on a pattern: the text after its wildcard segment. */
  readonly tail?: string;
  /** Set for one instance of such an index, which has the instance's prefix and no tail. Never in a catalog. */
  readonly segment?: string;
  /** The text of its fields, as the state machine reads it. */
  readonly fields: string;
  readonly isUnique: boolean;
  /** Absent if it has the current rules. */
  readonly legacyRules?: LegacyRules;
  /**
   * Two user keys with one value, at which the build of a unique index has failed. It never becomes whole then.
   * The second is empty if the first has too many combinations of values. Both are the same if that key has a JSON
   * object in a form that indexes cannot read.
   */
  readonly clash?: readonly [string, string];
  /** Bit n is set once a key has had several values in field n. */
  readonly arrayFields: number;
  /** From this version on all keys have their entries; 0 while it is being built. */
  readonly wholeVersion: number;
  /** While it is being built: all keys before this one have their entries. Else empty. */
  readonly position: string;
}

/** What decides the entries of an index. */
export type IndexDefinition = Pick<DeclaredIndex, "fields" | "isUnique" | "legacyRules">;

/** The rules of an index as they are stored and sent. Each flag was added by a release that changed the rules. */
export interface IndexFlags {
  readonly isExact: boolean;
  readonly hasArrayPaths: boolean;
}

/** The parts into which a prefix can be cut. On disk: never renumber. */
export const partitionUnits = ["hour", "day", "month", "year", "segment"] as const;

/** A rule that cuts the keys under a prefix into local partitions. */
export interface Partitioning {
  readonly prefix: string;
  readonly unit: typeof partitionUnits[number];
  /** A partition is dropped once it has ended so long ago; 0 for never. */
  readonly keepMicros: number;
}

/** Deletes, at its version, all that was written under a prefix until then. */
export interface Drop {
  readonly prefix: string;
  readonly version: number;
}

/** A declaration of an index or of partitions, or its end. */
export interface Declared {
  readonly version: number;
  /** Its bytes, as the state machine reads them. */
  readonly text: string;
}

/** All that is declared for a tree. */
export interface Catalog {
  /** In the order of their versions. */
  readonly indexes: readonly DeclaredIndex[];
  /** In the order of their prefixes, each prefix once. */
  readonly partitionings: readonly Partitioning[];
  /** In the order of their prefixes, then of their versions. */
  readonly drops: readonly Drop[];
  /** The journal for archives, in the order of versions. Left out while it is empty. */
  readonly declarations?: readonly Declared[];
}

/** The catalog of a tree for which nothing was ever declared. */
export const emptyCatalog: Catalog = { indexes: [], partitionings: [], drops: [] };

// They split a text of fields, in which each name has one spelling.
const pathPattern = /(?:"(?:[^"\\]|\\.)*"|[^",])+/gs;
const foldedPattern = /^nocase\((.*)\)$/s;
const namePattern = /"(?:[^"\\]|\\.)*"|[^".]+/gs;
const positionPattern = /^(?:0|[1-9]\d{0,8})$/;

/** Returns whether an index has an array position, or is unique over two fields of one member. On disk: never change. */
export function dependsOnArrayPaths({ fields, isUnique }: IndexDefinition): boolean {
  const paths = pathsIn(fields).filter((path) => !path.startsWith("/"))
    .map((path): string[] => path.match(namePattern) ?? []);
  return paths.some((names) => names.slice(1).some((name) => positionPattern.test(name))) ||
    (isUnique && new Set(paths.map(([first]) => first)).size < paths.length);
}

/** Returns the flags with which an index is stored and sent. */
export function indexFlagsOf(index: IndexDefinition): IndexFlags {
  const { legacyRules } = index;
  return {
    isExact: legacyRules !== "doubles",
    hasArrayPaths: legacyRules === undefined && dependsOnArrayPaths(index),
  };
}

/** Returns an index that was stored or sent with some flags, with a mark if those mean older rules. */
export function withIndexFlags<Index extends IndexDefinition>(
  index: Index,
  { isExact, hasArrayPaths }: Partial<IndexFlags>,
): Index {
  if (!isExact) return { ...index, legacyRules: "doubles" };
  return !hasArrayPaths && dependsOnArrayPaths(index) ? { ...index, legacyRules: "names" } : index;
}

/** Tells whether a declaration has the settings of links. Its first byte says so. */
export function isOfLinks({ text }: Declared): boolean {
  return (text.charCodeAt(0) & ~exactIndexFlag) === 6;
}

/** Tells whether a cluster has had a link. It stays so. */
export function hasLinks(catalog: Pick<Catalog, "declarations"> | undefined): boolean {
  return catalog?.declarations?.some(isOfLinks) === true;
}

/** Marks an exact index, and the first byte of a declaration about one. On disk: never change. */
export const exactIndexFlag = 0x40;

/** Returns whether a catalog or its journal has an exact index or exact links, which require peer protocol 14. */
export function hasExactIndexes(catalog: Partial<Catalog> | undefined): boolean {
  const { indexes = [], declarations = [] } = catalog ?? {};
  return indexes.some(({ legacyRules }) => legacyRules !== "doubles") ||
    declarations.some(({ text }) => (text.charCodeAt(0) & exactIndexFlag) !== 0);
}

/**
 * Marks the first byte of a declaration of a unique index with several fields. Releases before peer protocol 15 would
 * enforce only its first field, and reject the flag. On disk: never change.
 */
export const compoundUniqueFlag = 0x20;

/** Returns whether an index is unique and has several fields. */
export function isCompoundUnique(
  { isUnique, fields }: Pick<DeclaredIndex, "isUnique" | "fields">,
): boolean {
  return isUnique && pathsIn(fields).length > 1;
}

/** Returns whether a catalog or its journal has such an index. */
export function hasCompoundUnique(catalog: Partial<Catalog> | undefined): boolean {
  const { indexes = [], declarations = [] } = catalog ?? {};
  return indexes.some(isCompoundUnique) ||
    declarations.some(({ text }) => (text.charCodeAt(0) & compoundUniqueFlag) !== 0);
}

/** Marks an index with array paths, and the first byte of a declaration about one. On disk: never change. */
export const arrayPathsFlag = 0x10;

/** Returns whether a catalog or its journal has an index with array paths, which requires peer protocol 16. */
export function hasArrayPathIndexes(catalog: Partial<Catalog> | undefined): boolean {
  const { indexes = [], declarations = [] } = catalog ?? {};
  return indexes.some((index) => indexFlagsOf(index).hasArrayPaths) ||
    declarations.some(({ text }) => (text.charCodeAt(0) & arrayPathsFlag) !== 0);
}

/** Marks the first byte of a declaration about an index with the path `.`. On disk: never change. */
export const wholeValueFlag = 0x80;

/** Returns whether an index has the path `.`, the whole value. */
export function namesWholeValue({ fields }: Pick<DeclaredIndex, "fields">): boolean {
  return pathsIn(fields).includes(".");
}

/** Returns whether a catalog or its journal has such an index, which requires peer protocol 19. */
export function hasWholeValueIndexes(catalog: Partial<Catalog> | undefined): boolean {
  const { indexes = [], declarations = [] } = catalog ?? {};
  return indexes.some(namesWholeValue) ||
    declarations.some(({ text }) => (text.charCodeAt(0) & wholeValueFlag) !== 0);
}

/** Returns whether a field of an index ignores case, which requires peer protocol 20. */
export function ignoresCase({ fields }: Pick<DeclaredIndex, "fields">): boolean {
  return fields.match(pathPattern)?.some((field) => foldedPattern.test(field)) === true;
}

/** The first byte of a declaration about an index on a pattern. On disk: never change. */
export const patternDeclarationCode = 15;
/** Marks an index on a pattern. On disk: never change. */
const patternFlag = 0x08;

/** Returns whether a catalog or its journal has an index on a pattern, which requires peer protocol 20. */
export function hasPatternIndexes(catalog: Partial<Catalog> | undefined): boolean {
  const { indexes = [], declarations = [] } = catalog ?? {};
  return indexes.some(({ tail }) => tail !== undefined) ||
    declarations.some(({ text }) => text.charCodeAt(0) === patternDeclarationCode);
}

/** Appends a catalog. */
export function encodeCatalog(catalog: Catalog, out: ByteWriter): void {
  const { indexes, partitionings, drops, declarations = [] } = catalog;
  out.list(indexes, (out, index) => {
    out.varint(index.version);
    out.latin1Prefixed(index.prefix);
    out.latin1Prefixed(index.fields);
    const uniqueness = index.clash !== undefined ? 2 : index.isUnique ? 1 : 0;
    const { isExact, hasArrayPaths } = indexFlagsOf(index);
    const rules = (isExact ? exactIndexFlag : 0) | (hasArrayPaths ? arrayPathsFlag : 0);
    out.u8(uniqueness | rules | (index.tail === undefined ? 0 : patternFlag));
    if (index.tail !== undefined) out.latin1Prefixed(index.tail);
    for (const key of index.clash ?? []) out.latin1Prefixed(key);
    out.u8(index.arrayFields);
    out.varint(index.wholeVersion);
    if (index.wholeVersion === 0) out.latin1Prefixed(index.position);
  });
  out.list(partitionings, (out, { prefix, unit, keepMicros }) => {
    out.latin1Prefixed(prefix);
    out.u8(partitionUnits.indexOf(unit));
    out.varint(keepMicros);
  });
  out.list(drops, (out, { prefix, version }) => {
    out.latin1Prefixed(prefix);
    out.varint(version);
  });
  out.list(declarations, (out, { version, text }) => {
    out.varint(version);
    out.latin1Prefixed(text);
  });
}

/** Reads a catalog. @throws {MalformedBytesError} */
export function decodeCatalog(reader: ByteReader): Catalog {
  const catalog = {
    indexes: reader.list(() => decodeIndex(reader)),
    partitionings: reader.list(() => ({
      prefix: reader.latin1Prefixed(),
      unit: decodePartitionUnit(reader),
      keepMicros: reader.varint(),
    })),
    drops: reader.list(() => ({ prefix: reader.latin1Prefixed(), version: reader.varint() })),
  };
  const declarations = reader.list(() => ({
    version: reader.varint(),
    text: reader.latin1Prefixed(),
  }));
  return declarations.length === 0 ? catalog : { ...catalog, declarations };
}

/** Sorts partitionings or drops in place, into the order of a catalog. */
export function byPrefix<Item extends Partial<Drop> & { readonly prefix: string }>(
  items: Item[],
): Item[] {
  return items.sort((left, right) =>
    left.prefix === right.prefix
      ? (left.version ?? 0) - (right.version ?? 0)
      : left.prefix < right.prefix
      ? -1
      : 1
  );
}

/** Reads the byte of a unit. @throws {MalformedBytesError} */
export function decodePartitionUnit(reader: ByteReader): Partitioning["unit"] {
  const code = reader.u8();
  const unit = partitionUnits.at(code);
  if (unit !== undefined) return unit;
  throw new UnknownFormatError(`Partitions have unit ${code}, which requires a newer release`);
}

function decodeIndex(reader: ByteReader): DeclaredIndex {
  const text = () => reader.latin1Prefixed();
  const name = { version: reader.varint(), prefix: text(), fields: text() };
  const flags = reader.u8();
  const uniqueness = flags & ~exactIndexFlag & ~arrayPathsFlag & ~patternFlag;
  const index = {
    ...name,
    ...(flags & patternFlag) !== 0 && { tail: text() },
    isUnique: uniqueness > 0,
    ...uniqueness === 2 && { clash: [text(), text()] as const },
    arrayFields: reader.u8(),
    wholeVersion: reader.varint(),
  };
  const position = index.wholeVersion === 0 ? reader.latin1Prefixed() : "";
  return withIndexFlags(
    { ...index, position },
    { isExact: (flags & exactIndexFlag) !== 0, hasArrayPaths: (flags & arrayPathsFlag) !== 0 },
  );
}

/** Returns the path of each field of an index. */
function pathsIn(fields: string): string[] {
  return (fields.match(pathPattern) ?? []).map((field) => field.replace(foldedPattern, "$1"));
}
