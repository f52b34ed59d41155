/**
 * A node's copy of the usage that the leaders of the shards have reported. A silent shard keeps its last results.
 *
 * @module
 */
import { hashCount, type UsageReport } from "../../node/mod.ts";
import { sumBy } from "../../../storage/env/mod.ts";

/** The usage of a prefix in all shards. */
export interface TotalUsage {
  readonly liveBytes: number;
  readonly retainedBytes: number;
  /** False if it lacks the part of some shard. */
  readonly isComplete: boolean;
}

interface ShardCopy extends Pick<UsageReport, "start" | "end" | "meter"> {
  crowded?: UsageReport["crowded"];
  sequence: number;
  isComplete: boolean;
  readonly rows: Map<string, UsageReport["rows"][number]>;
}

/** The latest results of each shard. */
export class ShardUsage {
  #shards: ShardCopy[] = [];

  /** The last sequence number of each meter. */
  get known(): Record<string, number> {
    return Object.fromEntries(this.#shards.map(({ meter, sequence }) => [meter, sequence]));
  }

  /** True once every shard has reported. */
  get hasAllShards(): boolean {
    return sumBy(this.#shards, ({ start, end }) => end - start) === hashCount;
  }

  /** True if the shards that have reported have measured every prefix. */
  get hasAllPrefixes(): boolean {
    return this.#shards.every(({ isComplete }) => isComplete);
  }

  /** True if some shard has more instances of a pattern than it can track. */
  get isCrowded(): boolean {
    return this.#shards.some(({ crowded }) => crowded !== undefined);
  }

  /** Returns whether the shard of a hash may have no room to track an instance of a pattern. */
  isUntracked(hash: number, pattern: string, prefix: string): boolean {
    return this.#shards.some(({ start, end, crowded, isComplete, rows }) =>
      start <= hash && hash < end && isComplete && crowded?.includes(pattern) && !rows.has(prefix)
    );
  }

  /** Adds a report, and adds the prefixes whose totals may have changed to `changed`. */
  take(report: UsageReport, changed: Set<string>): void {
    const { start, end, meter, sequence, isComplete } = report;
    let copy = this.#shards.find((shard) => shard.meter === meter);
    if (copy === undefined) {
      // After a change of leader, a split or a merge, it takes the place of others.
      const replaced = this.#shards.filter((other) => other.end > start && end > other.start);
      for (const { rows } of replaced) for (const prefix of rows.keys()) changed.add(prefix);
      // A reader that has lost the start of this sequence must ask for it again.
      if (report.after > 0) return;
      copy = { start, end, meter, sequence, isComplete, rows: new Map() };
      this.#shards = [...this.#shards.filter((other) => !replaced.includes(other)), copy];
    }
    Object.assign(copy, { sequence, isComplete, crowded: report.crowded });
    for (const row of report.rows) {
      copy.rows.set(row[0], row);
      changed.add(row[0]);
    }
  }

  /** Returns every prefix that has a result. */
  prefixes(): string[] {
    return this.#shards.flatMap(({ rows }) => [...rows.keys()]);
  }

  totalOf(prefix: string): TotalUsage {
    let [liveBytes, retainedBytes, knownCount] = [0, 0, 0];
    for (const { start, end, rows, isComplete } of this.#shards) {
      const row = rows.get(prefix);
      liveBytes += row?.[1] ?? 0;
      retainedBytes += row?.[2] ?? 0;
      if (isComplete || row !== undefined) knownCount += end - start;
    }
    return { liveBytes, retainedBytes, isComplete: knownCount === hashCount };
  }
}
