/**
 * The directory of all clusters that are linked to this one, also through others. All functions are pure.
 *
 * Each cluster writes its own row, and passes on the newest that it has of the others. The own row comes first.
 *
 * @module
 */
import { prefixRange } from "../../sharding/shard/model/key_codec.ts";
import type { Seen } from "../../sharding/shard/conflicts/write.ts";
import { combined, everywhere, type Knowledge, united, within } from "./knowledge.ts";
import { type LinkDirection, LinkError } from "./link_admin.ts";
import * as is from "./shape.ts";

/** A link, as one of its clusters tells of it. */
export interface Edge {
  /** That of the other cluster. */
  readonly name: string;
  readonly prefixes: readonly string[];
  readonly direction: LinkDirection;
  /** The other clock less this one, as last measured. */
  readonly aheadMicros?: number;
  /** Set if they do not speak now. */
  readonly isLost?: boolean;
}

/** A cluster. */
export interface Row {
  readonly name: string;
  /** Its first identity, which it keeps through restores. */
  readonly root: number;
  readonly identity: number;
  readonly url?: string;
  /** Rises with each change. */
  readonly stamp: number;
  readonly links: readonly Edge[];
}

/** The writes that a cluster has met. All that it had written by then has come here. */
export interface Met {
  readonly identity: number;
  readonly knowledge: Knowledge;
}

/** Most clusters that are linked with each other. */
const clusterCountMax = 16;

/** Links that were added at once may come to more clusters than they should. */
const rowCountMax = 4 * clusterCountMax;

export const directionShape: is.Shape<LinkDirection> = is.oneOf("both", "in", "out");

const edgeShape = is.object<Edge>({
  name: is.name,
  prefixes: is.prefixes,
  direction: directionShape,
  aheadMicros: is.maybe(is.offset),
  isLost: is.maybe(is.flag),
});

export const rowsShape: is.Shape<readonly Row[]> = is.list(
  is.object<Row>({
    name: is.name,
    root: is.identity,
    identity: is.identity,
    url: is.maybe(is.text(2_048)),
    stamp: is.count,
    links: is.list(edgeShape, rowCountMax),
  }),
  rowCountMax,
);

export const metsShape: is.Shape<readonly Met[]> = is.list(
  is.object<Met>({ identity: is.identity, knowledge: is.knowledge }),
  rowCountMax,
);

/** Returns the own row, and the newest of each cluster that links lead to. */
export function joinedRows(own: Row, others: readonly Row[]): Row[] {
  const newest = new Map<string, Row>();
  for (const row of others.toSorted((left, right) => left.stamp - right.stamp)) {
    newest.set(row.name, row);
  }
  // After a restore the others have a row of a later time.
  const told = newest.get(own.name);
  const isOutdone = told?.root === own.root && told.stamp >= own.stamp && !isSameRow(told, own);
  const stamp = isOutdone ? Math.min(told.stamp + 1, is.versionEnd) : own.stamp;
  const rows = [...newest.set(own.name, { ...own, stamp }).values()];
  const names = reached(own.name, (name) => newest.get(name)?.links ?? []);
  return [...names].flatMap((name) => rows.filter((row) => row.name === name))
    .slice(0, rowCountMax);
}

/** Tells whether two rows differ in their stamps at most. */
export function isSameRow(left: Row, right: Row): boolean {
  const textOf = (row: Row) => is.jsonOf(rowsShape([{ ...row, stamp: 0 }]));
  return textOf(left) === textOf(right);
}

/** Returns all that two lists say of the clusters in a directory, but for this one. */
export function joinedMets(rows: readonly Row[], mets: readonly Met[]): Met[] {
  return rows.slice(1).map(({ identity }) => ({
    identity,
    knowledge: mets.filter((met) => met.identity === identity)
      .reduce((all: Knowledge, met) => united(all, met.knowledge), []),
  }));
}

/** Returns the writes that all other clusters have met. */
export function metByAll(rows: readonly Row[], mets: readonly Met[]): Knowledge {
  const least = (one?: Seen, other?: Seen) =>
    one && other && new Map([...one].map(([id, upTo]) => [id, Math.min(upTo, other.get(id) ?? 0)]));
  let all: Knowledge = [];
  for (const prefix of new Set(rows[0].links.flatMap((link) => link.prefixes))) {
    const names = reached(rows[0].name, (name) => edgesOf(rows, name, prefix));
    const each = [...names].slice(1).map((name) => {
      const identity = rows.find((row) => row.name === name)?.identity;
      const known = mets.find((met) => met.identity === identity)?.knowledge ?? [];
      return within(known, [prefixRange(prefix)]);
    });
    if (each.length > 0) all = united(all, each.reduce((one, two) => combined(one, two, least)));
  }
  return all;
}

/** The time up to which the writes of a prefix have been exchanged. */
export interface Exchanged {
  readonly prefix: string;
  readonly upTo: number;
}

/**
 * Returns the prefixes for which one-way links keep some cluster from ever meeting the writes that this one holds.
 *
 * Up to the time of each, this cluster has received from all that can reach it, and all that it can reach have received
 * from it. The times are on different clocks.
 */
export function exchangedOneWay(
  rows: readonly Row[],
  { mets, knowledge }: { readonly mets: readonly Met[]; readonly knowledge: Knowledge },
): Exchanged[] {
  const [own] = rows;
  return [...new Set(own.links.flatMap((link) => link.prefixes))].flatMap((prefix) => {
    const identitiesWithout = (skipped?: LinkDirection): number[] => {
      const linksOf = (name: string): Edge[] =>
        edgesOf(rows, name, prefix).filter(({ direction }) => direction !== skipped);
      return [...reached(own.name, linksOf)].slice(1)
        .map((name) => rows.find((row) => row.name === name)?.identity ?? 0);
    };
    const [receivers, senders] = [identitiesWithout("in"), identitiesWithout("out")];
    if (receivers.length === identitiesWithout().length) return [];
    const versionsOf = (identity: number, known: Knowledge = []): number[] =>
      combined(rangesOf([prefix]), known, (wanted, seen) => wanted && (seen ?? wanted))
        .map(({ seen }) => seen.get(identity) ?? 0);
    const versions = [
      ...senders.flatMap((identity) => versionsOf(identity, knowledge)),
      ...receivers.flatMap((identity) =>
        versionsOf(own.identity, mets.find((met) => met.identity === identity)?.knowledge)
      ),
    ];
    return { prefix, upTo: Math.min(...versions) };
  });
}

/** Returns the middle clock less the own one; of two, the slower counts. Undefined if no other is known. */
export function middleClock(rows: readonly Row[]): number | undefined {
  const offsets = new Map([[rows[0].name, 0]]);
  // All clusters choose the same tree of links, so they agree even if old measurements do not.
  const edges = rows.flatMap((row) =>
    edgesOf(rows, row.name).map((edge) => {
      const back = edgesOf(rows, edge.name).find(({ name }) => name === row.name);
      const order = [edge.isLost || back?.isLost ? 1 : 0, ...[row.name, edge.name].sort()].join();
      return { ...edge, from: row.name, order };
    })
  ).sort((left, right) => left.order < right.order ? -1 : 1);
  for (;;) {
    const next = edges.find(({ from, name, aheadMicros }) =>
      aheadMicros !== undefined && offsets.has(from) && !offsets.has(name)
    );
    if (next === undefined) break;
    offsets.set(next.name, (offsets.get(next.from) ?? 0) + (next.aheadMicros ?? 0));
  }
  const sorted = [...offsets.values()].sort((left, right) => left - right);
  return sorted.length < 2 ? undefined : sorted[Math.floor((sorted.length - 1) / 2)];
}

/** Refuses a link from the first cluster of `mine` to that of `theirs`. @throws {LinkError} `refused` */
export function checkJoining(
  edge: Edge,
  { mine, theirs }: { readonly mine: readonly Row[]; readonly theirs: readonly Row[] },
): void {
  const [own] = mine;
  const all = [...mine, ...theirs];
  for (const { name, root } of all) {
    const other = all.find((row) => (row.name === name) !== (row.root === root));
    if (other?.name === name) throw refusal("name_taken", `two clusters are named ${name}`);
    if (other !== undefined) {
      throw refusal("same_cluster", `${name} and ${other.name} are the same cluster`);
    }
  }
  const linked = (row: Row, link: Edge): Row => ({
    ...row,
    stamp: is.versionEnd,
    links: [...row.links.filter(({ name }) => name !== link.name), link],
  });
  const peer = theirs.slice(0, 1).map((row) => linked(row, { ...edge, name: own.name }));
  const rows = joinedRows(linked(own, edge), [...all, ...peer]);
  if (reached(own.name, (name) => edgesOf(rows, name)).size > clusterCountMax) {
    throw refusal("too_many_clusters", `at most ${clusterCountMax} clusters can be linked`);
  }
  for (const prefix of edge.prefixes) {
    const near = reached(own.name, (name) => edgesOf(rows, name, prefix));
    for (const from of near) {
      for (const { name: to, direction } of edgesOf(rows, from, prefix)) {
        const others = (name: string) =>
          edgesOf(rows, name, prefix).filter((one) => name !== from || one.name !== to);
        if (direction === "both" || !reached(from, others).has(to)) continue;
        throw refusal(
          "one_way_ring",
          `the one-way link of ${from} and ${to} would be part of a cycle`,
        );
      }
    }
  }
}

/** Returns the refusal of a link. */
export function refusal(reason: string, why: string): LinkError {
  return new LinkError("refused", `Cannot link: ${why}`, reason);
}

/** Returns the keys under some prefixes as ranges, in order. */
export function rangesOf(prefixes: readonly string[]): Knowledge {
  return everywhere(prefixes.map(prefixRange), new Map());
}

/** Returns the links of a cluster that the other side has not removed. */
function edgesOf(rows: readonly Row[], from: string, prefix?: string): readonly Edge[] {
  const linksOf = (name: string) => rows.find((row) => row.name === name)?.links;
  return (linksOf(from) ?? []).filter(({ name, prefixes }) =>
    (prefix === undefined || prefixes.includes(prefix)) &&
    (from === rows[0].name || (linksOf(name)?.some((back) => back.name === from) ?? true))
  );
}

/** Returns a cluster and all that its links lead to. */
function reached(first: string, linksOf: (name: string) => readonly Edge[]): Set<string> {
  const names = new Set([first]);
  for (const from of names) for (const { name } of linksOf(from)) names.add(name);
  return names;
}
