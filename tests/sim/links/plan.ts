/**
 * The plan of a run of linked clusters: their number, shards and clocks, their links, and the faults.
 *
 * @module
 */
import type { Random } from "../../../storage/env/mod.ts";
import { drawClusters } from "../configuration/cluster_shapes.ts";
import {
  type CommonOptions,
  type Configuration,
  drawConfiguration,
  drawOne,
} from "../configuration/configuration.ts";

/** A cluster. */
export interface SitePlan extends CommonOptions {
  readonly name: string;
  readonly nodeCount: number;
  readonly shardCount: number;
  /** Set if each shard is on two of the nodes. */
  readonly isPlaced: boolean;
  /** All its clocks are wrong by so much. */
  readonly aheadMs: number;
  /** Set if it stays at the previous peer protocol, and so follows the merge rules of the previous release. */
  readonly isPrevious?: boolean;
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
  readonly hasFieldAdds: boolean;
  /** Set if every cluster works on one queue. Every write must then reach every cluster, and none may be undone. */
  readonly hasQueue: boolean;
  /** The sizes of the clients' requests. */
  readonly load: Configuration;
}

/** Clients write under these. Some links have only the first. */
export const prefixes = ["p/", "q/"] as const;

/** No link has it, unless it has all keys. */
export const unlinkedPrefix = "unlinked/";

/** Keys under the policies `merge`, `both` and `home`, if all links go both ways. */
export const mergedPrefix = "p/merged/";
export const keptPrefix = "p/kept/";
export const homedPrefix = "p/homed/";

/** Limits that no run reaches. */
export const wide = { logSizeBytesMax: 2 ** 30, awayMs: 7 * 86_400_000 } as const;

const hourMs = 3_600_000;

/** Draws a plan. */
export function drawPlan(random: Random): Plan {
  const one = <Thing>(...things: Thing[]) => drawOne(random, things);
  const shape = one("pair", "pair", "mesh", "mesh", "chain");
  const skewMs = one(0, 10_000, hourMs);
  const limits = { retentionMs: { min: 500, max: 15_000 } };
  const clusters = drawClusters(random.fork("sites"), shape === "pair" ? 2 : 3, limits);
  const sites = clusters.map(
    ({ nodeCount, shardCount, retentionMs, memoryLimitBytes, knobs }, at) => {
      const name = ["east", "west", "north"][at];
      const isPlaced = nodeCount > 2 && shardCount > 1 && random.below(3) === 0;
      const options = { retentionMs, memoryLimitBytes, knobs, isTiny: random.below(4) === 0 };
      return {
        name,
        nodeCount,
        shardCount,
        isPlaced,
        aheadMs: one(-skewMs, 0, skewMs),
        ...options,
      };
    },
  );
  const hasQueue = random.below(4) === 0;
  const hasAllKeys = random.below(6) === 0;
  const pairs = [["east", "west"], ["west", "north"], ["north", "east"]];
  const links = pairs.slice(0, shape === "pair" ? 1 : shape === "chain" ? 2 : 3).map((pair) => {
    const [caller, called] = one(pair, pair.toReversed());
    // Links of one way must not form a ring.
    const direction = shape === "mesh" || hasQueue
      ? "both"
      : one("both", "both", "both", "both", "in", "out");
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
  ).filter((upset) => !hasQueue || upset === "remove and add");
  const isAway = upsets.includes("long absence") && random.below(2) === 0;
  const releases = random.fork("releases");
  const hasPrevious = isLossless({ links, upsets }) && releases.below(3) === 0;
  const previous = hasPrevious ? drawOne(releases, sites) : undefined;
  return {
    sites: sites.map((site) => site === previous ? { ...site, isPrevious: true } : site),
    links,
    upsets,
    logSizeBytesMax: random.below(4) === 0 ? 1_000 : wide.logSizeBytesMax,
    awayMs: isAway ? 20_000 : wide.awayMs,
    durationMs: one(4_000, 8_000),
    hasFieldAdds: upsets.length === 0 && random.below(2) === 0,
    hasQueue,
    load: drawConfiguration(random.fork("load"), {
      keyCount: { min: 2, max: 40 },
      keysPerTransactionMax: { max: 6 },
    }),
  };
}

/** Returns whether every write reaches every cluster, over links that are never removed. */
export function isLossless({ links, upsets }: Pick<Plan, "links" | "upsets">): boolean {
  return links.every(({ direction }) => direction === "both") &&
    upsets.every((upset) => upset === "long absence");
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
