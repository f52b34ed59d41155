/**
 * The keys that transactions have recently competed for, and where their rounds run (`rounds.ts`).
 *
 * Each key maps to an **anchor**: a hot key whose shard coordinates. Of several anchors the one in the lowest shard
 * wins, so transactions that overlap, however indirectly, converge on one coordinator. All of this is a hint: any
 * shard can coordinate any transaction.
 *
 * @module
 */
import type { Clock } from "../../storage/env/mod.ts";
import type { ShardMap } from "../shard/model/shard_map.ts";

/** Time after its last conflict for which a key stays hot. */
export const hotMs = 2_000;
const keyCountMax = 4_096;

/** The hot keys of one node. */
export class HotKeys {
  readonly #clock: Pick<Clock, "monotonicMs">;
  /** In the order of expiry. */
  readonly #anchors = new Map<string, { readonly anchor: string; readonly untilMs: number }>();

  constructor(clock: Pick<Clock, "monotonicMs">) {
    this.#clock = clock;
  }

  get isEmpty(): boolean {
    if (this.#anchors.size === 0) return true;
    const nowMs = this.#clock.monotonicMs();
    for (const [key, { untilMs }] of this.#anchors) {
      if (untilMs > nowMs && this.#anchors.size <= keyCountMax) return false;
      this.#anchors.delete(key);
    }
    return true;
  }

  /** Notes a conflict on a key. An anchor in a lower shard stays until it expires. */
  note(key: string, anchor: string, map: ShardMap): void {
    const known = this.anchorOf([key], map);
    if (known !== undefined && map.shardOf(known) < map.shardOf(anchor)) return;
    this.#anchors.delete(key);
    this.#anchors.set(key, { anchor, untilMs: this.#clock.monotonicMs() + hotMs });
  }

  /** Returns the anchor for a transaction; undefined if none of its keys is hot. */
  anchorOf(keys: Iterable<string>, map: ShardMap): string | undefined {
    if (this.isEmpty) return undefined;
    let best: string | undefined;
    for (const key of keys) {
      const anchor = this.#anchors.get(key)?.anchor;
      if (anchor === undefined) continue;
      if (best === undefined || map.shardOf(anchor) < map.shardOf(best)) best = anchor;
    }
    return best;
  }
}
