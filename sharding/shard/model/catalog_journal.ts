/**
 * The journal of a catalog: the declarations of its indexes and partitions, with their versions. Archives get them
 * from here. Drops are not in it: the catalog has them with their versions anyway.
 *
 * Invariant: the declarations up to a version, one after the other, give the indexes and partitions as of that
 * version, if it is not below the horizon of change records. Above that horizon none is missing.
 *
 * @module
 */
import { ByteReader, ByteWriter, latin1Bytes, latin1Decode } from "../../../storage/env/mod.ts";
import {
  type Catalog,
  type Declared,
  type DeclaredIndex,
  emptyCatalog,
  isOfLinks,
} from "../../../storage/mod.ts";
import {
  type Declaration,
  declaresArrayPaths,
  decodeDeclaration,
  encodeDeclaration,
  journaledAs,
  tailOf,
  visibleIndexes,
  withDeclaration,
} from "./declarations.ts";

/** A rule for partitions that drops old ones, for a prefix of user keys. */
export type Keeping = Extract<Declaration, { readonly action: "set_partitions" }>;

/** Returns a declaration as the journal has it. */
export function declaredAt(declaration: Declaration, version: number): Declared {
  const out = new ByteWriter();
  encodeDeclaration(out, declaration);
  return { version, text: latin1Decode(out.view(), 0, out.length) };
}

/** Reads a declaration of the journal. @throws {MalformedBytesError} */
export function declarationOf({ text }: Declared): Declaration {
  const reader = new ByteReader(latin1Bytes(text));
  const declaration = decodeDeclaration(reader);
  reader.expectEnd();
  return declaration;
}

/** Returns a catalog after a declaration, with its journal; the same object if nothing changes. */
export function withJournaled(
  catalog: Catalog,
  declaration: Declaration,
  { version, horizon }: { readonly version: number; readonly horizon: number },
): Catalog {
  const changed = withDeclaration(catalog, declaration, version);
  const entries = journaledAs(declaration).map((one) => declaredAt(one, version));
  if (changed === catalog || entries.length === 0) return changed;
  // A shard may settle two declarations in another order than that of their versions.
  const journal = [...catalog.declarations ?? [], ...entries]
    .sort((left, right) => left.version - right.version);
  return { ...changed, declarations: shortened(journal, horizon) };
}

/** Returns the visible indexes in the order of their creation, which an upgrade does not change. */
export function listedIndexes(catalog: Catalog): (DeclaredIndex & { createdAt: number })[] {
  const predecessors = new Map<number, number>();
  for (const declared of catalog.declarations ?? []) {
    const declaration = declarationOf(declared);
    if (declaration.action === "upgrade_index") {
      const { indexVersion } = declaration;
      predecessors.set(declared.version, predecessors.get(indexVersion) ?? indexVersion);
    }
  }
  return visibleIndexes(catalog)
    .map((index) => ({ ...index, createdAt: predecessors.get(index.version) ?? index.version }))
    .sort((left, right) => left.createdAt - right.createdAt);
}

/** Returns a journal without the declarations that were undone or replaced at or below a version. */
export function shortened(journal: readonly Declared[], horizon: number): readonly Declared[] {
  const inForce = new Map<string, Declared>();
  const forget = (subject: string) => {
    inForce.delete(subject);
    inForce.delete(`end ${subject}`);
  };
  for (const declared of journal) {
    if (declared.version > horizon) break;
    const declaration = declarationOf(declared);
    const { action, prefix } = declaration;
    const fields = "fields" in declaration ? declaration.fields : null;
    const subject = JSON.stringify([prefix, tailOf(declaration), fields]);
    // An index may be upgraded twice, and the first successor is then the one that the second replaces.
    const successors = [`exact ${subject}`, `paths ${subject}`];
    const successor = successors[declaresArrayPaths(declaration) ? 1 : 0];
    if (action === "drop_index") successors.forEach(forget);
    if (action === "upgrade_index") forget(successor);
    if (action === "retire_index" && declaresArrayPaths(declaration)) forget(successors[0]);
    if (action === "drop_index" || action === "retire_index" || action === "unset_partitions") {
      forget(subject);
    } else if (action === "upgrade_index") inForce.set(successor, declared);
    else if (action === "set_links") inForce.set(action, declared);
    else if (action === "end_build") {
      const built = successors.find((one) =>
        inForce.get(one)?.version === declaration.indexVersion
      );
      inForce.set(`end ${built ?? subject}`, declared);
    } else inForce.set(subject, declared);
  }
  const kept = new Set(inForce.values());
  return journal.filter((declared) => declared.version > horizon || kept.has(declared));
}

/** Returns a catalog without settings of links that were replaced at or below a version: each may be large. */
export function withoutSpentSettings(catalog: Catalog, horizon: number): Catalog {
  const { declarations = [] } = catalog;
  const passed = declarations.filter((one) => one.version <= horizon && isOfLinks(one));
  return passed.length < 2
    ? catalog
    : { ...catalog, declarations: shortened(declarations, horizon) };
}

/** Returns the catalog that a journal gives in a tree without entries: no index is built, and nothing dropped. */
export function catalogOf(journal: readonly Declared[]): Catalog {
  const catalog = journal.filter((declared) => madeWhole(declared) === undefined).reduce(
    (before, declared) => withDeclaration(before, declarationOf(declared), declared.version),
    emptyCatalog,
  );
  return { ...catalog, drops: [], ...journal.length > 0 && { declarations: journal } };
}

/** Returns the version of the unique index that a declaration has made whole; undefined for any other. */
export function madeWhole(declared: Declared): number | undefined {
  const declaration = declarationOf(declared);
  const isWhole = declaration.action === "end_build" && declaration.clash === undefined;
  return isWhole ? declaration.indexVersion : undefined;
}

/** Returns whether a client has created an index that has never been complete, and that replaces no other. */
export function isFirstBuild({ declarations = [] }: Catalog, { version }: DeclaredIndex): boolean {
  const own = declarations.filter((declared) => declared.version === version);
  return own.length === 1 && declarationOf(own[0]).action === "create_index" &&
    !declarations.some((declared) => madeWhole(declared) === version);
}

/** Returns the rules that dropped old partitions at a version. */
export function keepingsAt(journal: readonly Declared[], version: number): readonly Keeping[] {
  return shortened(journal.filter((one) => one.version <= version), version).map(declarationOf)
    .filter((declaration) => declaration.action === "set_partitions")
    .filter(({ keepMicros }) => keepMicros > 0);
}

/**
 * Returns the journal of a cluster that is restored to a version. Its rules drop nothing: else the partition for
 * which it was restored would go again at once. They end at versions that the restore gives up.
 */
export function restoredJournal(journal: readonly Declared[], to: number): readonly Declared[] {
  const ends = keepingsAt(journal, to)
    .map((rule, place) => declaredAt({ ...rule, keepMicros: 0 }, to + 1 + place));
  return [...shortened(journal.filter(({ version }) => version <= to), to), ...ends];
}
