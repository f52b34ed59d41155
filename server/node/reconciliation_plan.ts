/**
 * Computes the declarations that make all shards agree after a forced recovery. All functions are pure.
 *
 * Every declaration passes through the log of every shard, so the newest copy has the newest definitions. It is the
 * **reference** for indexes, partitioning and retention, including what was removed. Link settings and prefix drops
 * carry their own versions, and are taken from whichever shard has them.
 *
 * Invariant: after any prefix of a plan has committed, a new plan on the same basis reaches the same result.
 *
 * @module
 */
import { latin1Bytes } from "../../storage/env/mod.ts";
import {
  type Catalog,
  changesWithin,
  coversAnyOf,
  type DeclaredIndex,
  type Drop,
  type Horizons,
  type IndexScope,
  isDeclared,
  isPassed,
  mergeCatalogChanges,
  spelledPrefix,
} from "../../storage/mod.ts";
import type {
  ReconciliationBasis,
  StaleShard,
} from "../../sharding/cluster/state/reconciliation_state.ts";
import {
  type Declaration,
  nameOfIndex,
  successorOf,
  visibleIndexes,
} from "../../sharding/shard/model/declarations.ts";
import { userKeyOf } from "../../sharding/shard/model/key_codec.ts";
import { linksOf } from "../../sharding/shard/conflicts/settings.ts";
import { termOf } from "../../sharding/shard/model/retention_rules.ts";

/** The definitions in one shard. */
export interface ShardDefinitions extends Pick<Horizons, "rules" | "userVersion"> {
  readonly groupId: number;
  readonly catalog: Catalog;
}

/** A declaration of a plan, with its line in the report. */
export interface RepairStep {
  readonly declaration: Declaration;
  readonly description: string;
}

/** One definition: as the reference has it, and as each shard has it. */
interface Compared<Item> {
  readonly any: Item;
  readonly wanted: Item | undefined;
  readonly found: readonly (Item | undefined)[];
}

/** Returns the group of a shard that has lost nothing, or else that of the newest copy. */
export function referenceOf(
  shards: readonly ShardDefinitions[],
  stale: readonly StaleShard[],
): number {
  // If the first shard has lost a decision, only some of the others may have applied it.
  const declaredAt = ({ catalog }: ShardDefinitions) => catalog.declarations?.at(-1)?.version ?? 0;
  return shards.toSorted((left, right) =>
    completeThrough(right, stale) - completeThrough(left, stale) ||
    declaredAt(right) - declaredAt(left)
  )[0].groupId;
}

/** Returns the repairs, in the order in which they must commit. @param shards The home of declarations first. */
export function planReconciliation(
  shards: readonly ShardDefinitions[],
  { referenceId, version, stale }: ReconciliationBasis & { readonly stale: readonly StaleShard[] },
): RepairStep[] {
  const reference = shards.findIndex(({ groupId }) => groupId === referenceId);
  const compare = <Item extends IndexScope & { readonly fields?: string }>(
    itemsOf: (shard: ShardDefinitions) => readonly Item[],
  ): Compared<Item>[] => {
    const named = shards.map((shard) =>
      new Map(
        itemsOf(shard).map((item) => [JSON.stringify([item.prefix, item.tail, item.fields]), item]),
      )
    );
    return [...new Map(named.flatMap((items) => [...items]))].map(([name, any]) => {
      const found = named.map((items) => items.get(name));
      return { any, found, wanted: found[reference] };
    });
  };
  const steps: RepairStep[] = [];
  const add = (declaration: Declaration, description: string) =>
    steps.push({ declaration, description });

  const allLinks = shards.map(({ catalog }) => linksOf(catalog));
  const links = allLinks.filter((one) => one !== undefined)
    .sort((left, right) => left.version - right.version).at(-1);
  // A link proves that unique indexes and partitioning were removed from its keys before it was added.
  const isLinked = (scope: IndexScope) =>
    links?.prefixes.some((linked) => coversAnyOf(scope, linked));
  if (links !== undefined && allLinks.some((one) => one?.version !== links.version)) {
    const { version: _, isRestored: __, ...rest } = links;
    const change = { before: allLinks[0]?.version ?? 0, settings: JSON.stringify(rest) };
    add(
      { action: "set_links", prefix: "", ...change },
      "links and conflict policies: set in all shards",
    );
  }

  const activeRules = ({ rules }: ShardDefinitions) => rules.filter(isDeclared);
  for (const { any, wanted, found } of compare(activeRules)) {
    const [prefix, rule] = [userKeyOf(any.prefix), wanted && termOf(wanted)];
    if (
      found.every((one) => JSON.stringify(one && termOf(one)) === JSON.stringify(rule))
    ) continue;
    const what = rule === undefined ? "removed from" : "set in";
    add(
      { action: "set_retention", prefix, rule },
      `retention rule of ${quoted(prefix)}: ${what} all shards`,
    );
  }

  for (const { any, wanted, found } of compare(({ catalog }) => catalog.partitionings)) {
    const prefix = userKeyOf(any.prefix);
    const name = `partitioning of ${quoted(prefix)}`;
    if (wanted === undefined || isLinked({ prefix })) {
      add({ action: "unset_partitions", prefix }, `${name}: removed from all shards`);
    } else if (
      found.some((one) => one?.unit !== wanted.unit || one.keepMicros !== wanted.keepMicros)
    ) {
      add({ ...wanted, action: "set_partitions", prefix }, `${name}: set in all shards`);
    }
  }

  const drops = missedDrops(shards, stale);
  for (const { any, wanted, found } of compare(({ catalog }) => visibleIndexes(catalog))) {
    const name = nameOfIndex(any);
    if (wanted === undefined || (wanted.isUnique && isLinked(name))) {
      add({ action: "drop_index", ...name }, `${indexName(any)}: removed from all shards`);
      continue;
    }
    const { isUnique, legacyRules } = wanted;
    // The shards may disagree about a successor. The rebuild discards it, and the upgrade starts again.
    const isUpgrading = found.some((one, place) => one && successorOf(shards[place].catalog, one));
    // Claims lie in other shards than their keys. A drop does not hide the entries that a later build has written.
    const isSuspect = (isUnique && found.some((one) => one?.clash === undefined)) ||
      drops.some(({ prefix }) => coversAnyOf(wanted, prefix));
    const isEverywhere = !isUpgrading && found.every((one) => one?.version === wanted.version);
    if (isEverywhere && (!isSuspect || wanted.version > version)) continue;
    add(
      {
        action: "rebuild_index",
        ...name,
        isUnique,
        // The index keeps its rules, under which its values are known to be unique.
        ...legacyRules && { legacyRules },
      },
      `${indexName(wanted)}: rebuilding`,
    );
  }

  // Last: once they have committed, a new plan cannot tell which indexes they concern.
  for (const drop of drops) {
    const prefix = userKeyOf(drop.prefix);
    add(
      { action: "replay_drop", prefix, droppedAt: drop.version },
      `drop of ${quoted(prefix)}: applied in all shards`,
    );
  }
  return steps;
}

/** Describes the result of the rebuild of a unique index. */
export function validationResult(index: DeclaredIndex): string {
  if (index.clash === undefined) return `${indexName(index)}: valid`;
  const [one, other] = index.clash.map(quoted);
  const reason = index.clash[1] === ""
    ? `${one} has too many combinations of values; change it`
    : `${one} and ${other} have the same value; change one of them`;
  return `${
    indexName(index)
  }: FAILED and not enforced, because ${reason} and create the index again`;
}

/** Returns the drops of user keys that some shard lacks, unless it has applied and since forgotten them. */
function missedDrops(shards: readonly ShardDefinitions[], stale: readonly StaleShard[]): Drop[] {
  const all = mergeCatalogChanges(shards.map(({ catalog: { drops } }) => ({ drops })));
  const nameOf = ({ prefix, version }: Drop) => `${version} ${prefix}`;
  const known = shards.map(({ catalog }) => new Set(catalog.drops.map(nameOf)));
  return (changesWithin(all, { after: 0, to: Infinity })?.drops ?? []).filter((drop) =>
    shards.some((shard, place) =>
      !known[place].has(nameOf(drop)) &&
      (drop.version > completeThrough(shard, stale) || !isPassed(drop, shard))
    )
  );
}

function completeThrough({ groupId }: ShardDefinitions, stale: readonly StaleShard[]): number {
  return stale.find((one) => one.groupId === groupId)?.lastVersion ?? Number.MAX_SAFE_INTEGER;
}

function indexName(index: DeclaredIndex): string {
  const { isUnique, fields } = index;
  return `${isUnique ? "unique " : ""}index ${quoted(fields)} of ${
    quoted(userKeyOf(spelledPrefix(index)))
  }`;
}

function quoted(bytes: string): string {
  return JSON.stringify(new TextDecoder("utf-8", { ignoreBOM: true }).decode(latin1Bytes(bytes)));
}
