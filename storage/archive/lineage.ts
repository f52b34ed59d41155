/**
 * The link from a timeline to the one whose data it continues. Fencing, the report of a split brain, the inheritance
 * of the backup policy and expiry all follow it. `tests/models/fencing/succession.ts` has the model.
 *
 * | Link | Made by | Fields of the record |
 * | --- | --- | --- |
 * | `continuation` | A forced recovery, a rollback of the disks, a return to a forgotten archive | `origin` |
 * | `promotion` | A switchover or a failover | `parent`, `source` |
 * | `copy` | A restore, or cloned disks | Only `source`, or `origin` and the reason `cloned` |
 *
 * A copy may be a mere trial, so it never stops the cluster from which it was made. A promotion and a forced
 * recovery are _takeovers_: they claim to replace all earlier clusters of their lineage.
 *
 * @module
 */
import type { ListedTimeline } from "./timeline.ts";

/** How a timeline got its data. */
export type LinkKind = "continuation" | "promotion" | "copy";

/** Returns the timeline whose data a timeline continues. `source` differs from a parent that is in another archive. */
export function predecessorOf({ origin, parent, source }: ListedTimeline): string | undefined {
  return origin ?? source ?? parent?.timeline;
}

/** Returns undefined for a timeline without a predecessor. */
export function linkKindOf(
  { reason, origin, parent, source }: ListedTimeline,
): LinkKind | undefined {
  if (origin !== undefined) return reason === "cloned" ? "copy" : "continuation";
  if (parent !== undefined) return "promotion";
  return source === undefined ? undefined : "copy";
}

/** The timelines of an archive, and their links. */
export class Lineage {
  readonly #records: ReadonlyMap<string, ListedTimeline>;

  constructor(records: readonly ListedTimeline[]) {
    this.#records = new Map(records.map((record) => [record.name, record]));
  }

  /** Returns a timeline, its predecessor and so on, optionally only along some kinds of link. The last may have no record. */
  chain(last: ListedTimeline, kinds?: readonly LinkKind[]): ListedTimeline[] {
    const chain = new Map([[last.name, last]]);
    for (let record = last;;) {
      const name = predecessorOf(record);
      const isFollowed = kinds?.some((kind) => kind === linkKindOf(record)) ?? true;
      if (name === undefined || !isFollowed || chain.has(name)) return [...chain.values()];
      record = this.#records.get(name) ?? { name, beganAt: 0 };
      chain.set(name, record);
    }
  }

  /** Returns the names of a timeline and its predecessors, back to the last one that began as a copy. */
  sinceCopy(last: ListedTimeline): ReadonlySet<string> {
    return new Set(this.chain(last, ["continuation", "promotion"]).map(({ name }) => name));
  }

  /** Tells whether a timeline began with a restore, or on cloned disks. */
  isCopy(record: ListedTimeline): boolean {
    return linkKindOf(record) === "copy";
  }

  /** Tells whether a timeline began with a promotion, or with a forced recovery, which changes the cluster's ID. */
  isTakeover(record: ListedTimeline): boolean {
    if (linkKindOf(record) !== "continuation") return linkKindOf(record) === "promotion";
    const previousId = this.#records.get(record.origin ?? "")?.clusterId;
    return previousId !== undefined && previousId !== record.clusterId;
  }

  /** Returns the timelines that must not be written at the same time as one: all that share a predecessor with it. */
  rivalsOf(own: ListedTimeline): ListedTimeline[] {
    const root = this.chain(own).at(-1)?.name;
    return [...this.#records.values()].filter((other) =>
      other.name !== own.name && this.chain(other).at(-1)?.name === root
    );
  }
}
