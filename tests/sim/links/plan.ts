/**
 * The plan of a run of linked clusters: their number, shards and clocks, their links, and the faults.
 *
 * @module
 */
import type { Random } from "../../../storage/env/mod.ts";

/** A cluster. */
export interface SitePlan {
  readonly name: string;
  readonly shardCount: number;
  /** Set if each shard is on two of the three nodes. */
  readonly isPlaced: boolean;
  /** All its clocks are wrong by so much. */
  readonly aheadMs: number;
  readonly retentionMs: number;
}

/** A link, as the cluster that has the address of the other sees it. */
export interface LinkPlan {
  readonly caller: string;
  readonly called: string;
  readonly direction: "both" | "in" | "out";
  readonly prefixes: readonly string[];
}

/** Faults that let a link copy. They come one after the other, beside all others. */
export type Upset = "restore" | "set back" | "remove and add" | "long absence";

/** All that is drawn before a run. */
export interface Plan {
  readonly sites: readonly SitePlan[];
  readonly links: readonly LinkPlan[];
  readonly upsets: readonly Upset[];
  readonly logSizeBytesMax: number;
  readonly awayMs: number;
  /** Time for which faults begin, at least. */
  readonly durationMs: number;
  /** Set if clients also increment fields, often in several clusters at once. */
  readonly hasFieldAdds?: boolean;
}

/** Clients write under these. Some links have only the first. */
export const prefixes = ["p/", "q/"] as const;

/** No link has it, unless it has all keys. */
export const unlinkedPrefix = "unlinked/";

/** Keys under the policies `merge` and `home`, if all links go both ways. */
export const mergedPrefix = "p/merged/";
export const homedPrefix = "p/homed/";

/** Limits that no run reaches. */
export const wide = { logSizeBytesMax: 2 ** 30, awayMs: 7 * 86_400_000 } as const;

const hourMs = 3_600_000;

/** Draws one of some things. */
export function oneOf<Thing>(random: Random, things: readonly Thing[]): Thing {
  return things[random.below(things.length)];
}

/** Draws a plan. */
export function drawPlan(random: Random): Plan {
  const one = <Thing>(...things: Thing[]) => oneOf(random, things);
  const shape = one("pair", "pair", "mesh", "mesh", "chain");
  const skewMs = one(0, 10_000, hourMs);
  const sites = ["east", "west", "north"].slice(0, shape === "pair" ? 2 : 3).map((name) => {
    const shardCount = one(1, 1, 2, 3);
    const isPlaced = shardCount > 1 && random.below(4) === 0;
    const retentionMs = one(500, 500, 15_000);
    return { name, shardCount, isPlaced, aheadMs: one(-skewMs, 0, skewMs), retentionMs };
  });
  const hasAllKeys = random.below(6) === 0;
  const pairs = [["east", "west"], ["west", "north"], ["north", "east"]];
  const links = pairs.slice(0, shape === "pair" ? 1 : shape === "chain" ? 2 : 3).map((pair) => {
    const [caller, called] = one(pair, pair.toReversed());
    // Links of one way must not form a ring.
    const direction = shape === "mesh" ? "both" : one("both", "both", "both", "both", "in", "out");
    const some = one<readonly string[]>(prefixes, prefixes, prefixes.slice(0, 1));
    return { caller, called, direction, prefixes: hasAllKeys ? [""] : some } as LinkPlan;
  });
  const upsets = one<Upset[]>(
    [],
    [],
    ["restore"],
    ["set back"],
    ["remove and add"],
    ["long absence"],
    [one("restore", "set back", "remove and add"), one("set back", "remove and add")],
  );
  const isAway = upsets.includes("long absence") && random.below(2) === 0;
  return {
    sites,
    links,
    upsets,
    logSizeBytesMax: random.below(4) === 0 ? 1_000 : wide.logSizeBytesMax,
    awayMs: isAway ? 20_000 : wide.awayMs,
    durationMs: 8_000,
  };
}

/** Returns the clusters whose writes of a key come to one, with itself. */
export function sourcesOf({ links }: Pick<Plan, "links">, site: string, key: string): Set<string> {
  const sources = new Set([site]);
  const having = links.filter(({ prefixes }) => prefixes.some((prefix) => key.startsWith(prefix)));
  for (const taker of sources) {
    for (const { caller, called, direction } of having) {
      if (caller === taker && direction !== "out") sources.add(called);
      if (called === taker && direction !== "in") sources.add(caller);
    }
  }
  return sources;
}
