/**
 * Rebuilds the catalog and the indexes of a restored data directory. `buildTrees` calls `begin` with the archived
 * declarations, derives the index entries of every value, and finally stores `catalog`.
 *
 * An ordinary index is therefore complete at once, even if it was still being built at the target. A unique index also
 * needs a _claim_ for each value, naming the key that owns it. Claims are restored only if its build had finished;
 * otherwise duplicates may exist, and the build starts again.
 *
 * After a forced recovery even a completed unique index may have duplicates. Claims are therefore sorted as
 * `claim | 0 | position of the index | user key`, which puts duplicates next to each other. All keys are restored,
 * and such an index is marked as failed.
 *
 * @module
 */
import { latin1Bytes } from "../../storage/env/mod.ts";
import {
  type BuildRequest,
  type Catalog,
  type CatalogChanges,
  claimSpace,
  coversKey,
  type DeclaredIndex,
  type DerivedEntry,
  emptyCatalog,
  isOfLinks,
  spelledPrefix,
} from "../../storage/mod.ts";
import { claimantOf } from "../shard/model/claim_plan.ts";
import { claimsIn } from "../shard/indexes/claims.ts";
import { documentIn, entriesOf, entryValue } from "../shard/indexes/entries.ts";
import { isIndexed } from "../shard/indexes/maintenance.ts";
import {
  catalogOf,
  declaredAt,
  type Keeping,
  keepingsAt,
  madeWhole,
  restoredJournal,
} from "../shard/model/catalog_journal.ts";
import { endOfBuild } from "../shard/model/declarations.ts";
import { userKeyOf } from "../shard/model/key_codec.ts";
import { linksOf, mayRenew, withNewPast } from "../shard/conflicts/settings.ts";
import { valueExpiry } from "../shard/model/value.ts";
import { archivedDeclarations } from "./archived_declarations.ts";

const units = [["d", 864e8], ["h", 36e8], ["min", 6e7], ["s", 1e6]] as const;

/** The catalog of one restore. */
export class RestoredCatalog {
  /** The partition rules whose `--keep` the restore suspends. */
  paused: readonly Keeping[] = [];
  readonly #to: number;
  readonly #expiredThrough: number;
  #unbuilt = emptyCatalog;
  /** The indexes that the restore completes. */
  #whole: readonly DeclaredIndex[] = [];
  /** For each index, a bit mask of the fields in which an array was seen. */
  #arrayFields: number[] = [];
  /** Two keys with the same value, for each completed unique index that has duplicates. */
  readonly #duplicates = new Map<DeclaredIndex, readonly [string, string]>();
  #lastClaim = { claim: "", owner: "" };

  /** @param to The target version. @param renewedAt The version to which renewed TTLs have moved the target. */
  constructor(to: number, renewedAt: number = to) {
    this.#to = to;
    this.#expiredThrough = renewedAt;
  }

  /** Tells whether a restore may give a key another expiry. */
  mayRenew(treeKey: string): boolean {
    return mayRenew(linksOf(this.#unbuilt), userKeyOf(treeKey));
  }

  /** The final catalog, valid after the build; undefined if nothing is declared. */
  get catalog(): Catalog | undefined {
    if (this.#unbuilt.declarations === undefined) return undefined;
    const indexes = this.#unbuilt.indexes.map((index, place) => ({
      ...index,
      arrayFields: this.#arrayFields[place],
      ...this.#duplicates.has(index)
        ? { clash: this.#duplicates.get(index) }
        : this.#whole.includes(index) && { wholeVersion: this.#to, position: "" },
    }));
    // The next archive takes the state of an index from the journal.
    const declarations = this.#unbuilt.declarations.map((declared) => {
      const completed = madeWhole(declared);
      const index = indexes.find(({ version }) => version === completed);
      if (index?.clash === undefined) return declared;
      return declaredAt({ ...endOfBuild(index), clash: index.clash }, declared.version);
    });
    return { ...this.#unbuilt, indexes, declarations };
  }

  /** See `BuildRequest.storedKeyOf`. Keeps the first claim of each value, and records duplicates. */
  storedKeyOf(sortKey: string): string | undefined {
    if (sortKey[0] !== claimSpace) return sortKey;
    const end = sortKey.indexOf("\0");
    const [claim, owner] = [sortKey.slice(0, end), sortKey.slice(end + 2)];
    if (claim !== this.#lastClaim.claim) {
      this.#lastClaim = { claim, owner };
      return claim;
    }
    this.#duplicates.set(this.#whole[sortKey.charCodeAt(end + 1)], [this.#lastClaim.owner, owner]);
    return undefined;
  }

  /**
   * Implements `TreeContent.derive`.
   *
   * @param options.isPartial Only a prefix is restored. Links are then removed, or their peers would delete all other keys.
   * @throws {ArchiveError} `invalid_archive`
   */
  begin(
    changes: CatalogChanges | undefined,
    { clusterId, isPartial }: { readonly clusterId: string; readonly isPartial: boolean },
  ): ReturnType<Required<BuildRequest>["derive"]> {
    const journal = archivedDeclarations(changes).filter((one) => !isPartial || !isOfLinks(one));
    this.paused = keepingsAt(journal, this.#to);
    const restored = restoredJournal(journal, this.#to);
    this.#unbuilt = catalogOf(withNewPast(restored, { to: this.#to, clusterId }));
    const ended = this.#unbuilt.declarations?.map(madeWhole) ?? [];
    this.#whole = this.#unbuilt.indexes.filter((one) =>
      !one.isUnique || ended.includes(one.version)
    );
    this.#arrayFields = this.#unbuilt.indexes.map(() => 0);
    if (this.#arrayFields.length === 0) return undefined;
    return (treeKey, envelope) => this.#entriesOf(treeKey, envelope);
  }

  #entriesOf(treeKey: string, envelope: Uint8Array): readonly DerivedEntry[] {
    const { indexes } = this.#unbuilt;
    const derived: DerivedEntry[] = [];
    if (!isIndexed(this.#unbuilt, treeKey)) return derived;
    const document = documentIn(envelope);
    const due = valueExpiry(envelope, 0, envelope.length);
    for (const [place, index] of indexes.entries()) {
      if (!coversKey(index, treeKey)) continue;
      const entries = entriesOf(index, userKeyOf(treeKey), document);
      const value = entryValue(entries, due);
      for (const key of entries.keys) derived.push({ key, value });
      this.#arrayFields[place] |= entries.arrayFields;
    }
    // An expired key gets no claim, because another key may have taken its value.
    if (due <= this.#expiredThrough) return derived;
    const key = userKeyOf(treeKey);
    for (const [name, index] of claimsIn(this.#whole, key, document)) {
      const sortKey = claimSpace + name + String.fromCharCode(0, this.#whole.indexOf(index)) + key;
      derived.push({ key: sortKey, value: latin1Bytes(claimantOf(key)) });
    }
    return derived;
  }
}

/** Tells the operator of a rule that a restore has paused. */
export function pausedRuleWarning({ prefix, keepMicros }: Keeping): string {
  const [unit, micros] = units.find(([, micros]) => keepMicros % micros === 0) ?? ["ms", 1_000];
  const count = keepMicros / micros;
  return `old partitions of ${
    JSON.stringify(prefix)
  } stay until its rule is set again with --keep ${count}${unit}`;
}

/** Returns a warning for each unique index that has failed. */
export function indexWarnings(catalog: Catalog | undefined): readonly string[] {
  const shown = (text: string) =>
    JSON.stringify(new TextDecoder("utf-8", { ignoreBOM: true }).decode(latin1Bytes(text)));
  const failed = catalog?.indexes.filter(({ clash }) => clash !== undefined) ?? [];
  return failed.map((index) => {
    const { fields, clash } = index;
    const [cause, remedy] = clash?.[1] === ""
      ? [`too many combinations in ${shown(clash[0])}`, "change that key"]
      : ["duplicate values", "remove the duplicates"];
    return `the unique index on ${shown(fields)} of ${
      shown(userKeyOf(spelledPrefix(index)))
    } has ${cause}, ` +
      `so it is restored as failed and not enforced: ${remedy} and create it again`;
  });
}
