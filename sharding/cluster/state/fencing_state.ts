/**
 * What a primary has decided about the promotions of its standbys. `tests/models/fencing/` has the model.
 *
 * ```
 * a record is found ─┬─ the primary was down or cut off ─▶ fenced ─ override ─▶ overridden
 *                    └─ it kept archiving ───────────────▶ concurrent
 * ```
 *
 * The first decision on a record counts. Known since peer protocol 17.
 *
 * @module
 */
import { coverageMark } from "../../../storage/env/mod.ts";
import type { PromotionRecord } from "../../../storage/mod.ts";

/** A promotion record, and its place. */
export interface FoundPromotion extends PromotionRecord {
  /** URL of the archive. */
  readonly target: string;
  readonly number: number;
  /**
   * Set if `timeline` is that of a related cluster, because this one had not written to the archive.
   * Known since version 20.
   */
  readonly isAdopted?: true;
  /** Set if the takeover may have preceded the restore of this cluster. Known since version 20. */
  readonly isOrderUnknown?: true;
}

/** The last promotion that a primary has found. */
export interface Failover extends FoundPromotion {
  readonly outcome: "fenced" | "overridden" | "concurrent";
  /** The ID of the last write fence; 0 for none. It shares its order with the IDs of switchovers. */
  readonly fenceId: number;
  /** False until all shards have set the fence, or lifted it. */
  readonly isSettled: boolean;
}

/** Plain data, stored and sent as JSON. */
export interface FencingState {
  readonly failover?: Failover;
  /** By timeline, the number of records that have a decision, or that preceded this cluster. */
  readonly decidedCounts?: Readonly<Record<string, number>>;
  /** IDs of other clusters that an operator runs as primaries on purpose. */
  readonly dismissedIds?: readonly string[];
}

/** A change of the state. */
export type FencingChange =
  | {
    readonly step: "decide";
    readonly promotion: FoundPromotion;
    readonly outcome: Failover["outcome"];
  }
  /** Passes over the records up to a number, which may be 0. They do not concern this cluster. Known since version 20. */
  | { readonly step: "pass" } & Pick<FoundPromotion, "timeline" | "number">
  | { readonly step: "override" } & Pick<FoundPromotion, "timeline" | "number">
  | { readonly step: "settle" } & Pick<Failover, "fenceId" | "outcome">
  | { readonly step: "dismiss"; readonly clusterIds: readonly string[] };

const entryCountMax = 64;

/** Returns the state after a change, and the text of its event. A repeated or late change has no effect. */
export function withFencing(
  fencing: FencingState,
  change: FencingChange,
  { nextFenceId }: { readonly nextFenceId: number },
): { readonly fencing: FencingState; readonly event?: string } {
  const { failover, decidedCounts = {}, dismissedIds = [] } = fencing;
  const countsWith = (
    { timeline, number }: Pick<FoundPromotion, "timeline" | "number">,
  ): Record<string, number> =>
    Object.fromEntries(
      Object.entries({ ...decidedCounts, [timeline]: number }).slice(-entryCountMax),
    );
  switch (change.step) {
    case "decide": {
      const { promotion, outcome } = change;
      const { timeline, number, successor } = promotion;
      const isNext = number === (decidedCounts[timeline] ?? 0) + 1;
      if (!isNext || failover?.outcome === "fenced") return { fencing };
      const { fenceId = 0, isSettled = true } = outcome === "fenced"
        ? { fenceId: nextFenceId, isSettled: false }
        : failover ?? {};
      const effect = outcome === "fenced" ? "is fenced" : "accepts writes too";
      return {
        fencing: {
          ...fencing,
          failover: { ...promotion, outcome, fenceId, isSettled },
          decidedCounts: countsWith(promotion),
        },
        event: `the standby ${successor} was promoted, and this cluster ${effect}`,
      };
    }
    case "pass":
      if (change.number <= (decidedCounts[change.timeline] ?? -1)) return { fencing };
      return { fencing: { ...fencing, decidedCounts: countsWith(change) } };
    case "override": {
      const isCurrent = failover?.timeline === change.timeline && failover.number === change.number;
      if (!isCurrent || failover.outcome !== "fenced") return { fencing };
      return {
        fencing: { ...fencing, failover: { ...failover, outcome: "overridden", isSettled: false } },
        event: `an operator has lifted the fence, although ${failover.successor} was promoted`,
      };
    }
    case "settle":
      if (failover?.fenceId === change.fenceId && failover.outcome === change.outcome) {
        return { fencing: { ...fencing, failover: { ...failover, isSettled: true } } };
      }
      coverageMark("race lost: fence");
      return { fencing };
    case "dismiss": {
      const added = change.clusterIds.filter((id) => !dismissedIds.includes(id));
      if (added.length === 0) return { fencing };
      return {
        fencing: { ...fencing, dismissedIds: [...dismissedIds, ...added].slice(-entryCountMax) },
        event: `an operator has dismissed the report of another primary: ${added.join(", ")}`,
      };
    }
  }
}
