/**
 * The progress of a reconciliation in the meta group. It follows each forced recovery of a cluster with several
 * shards, because a shard that continues from a stale copy has missed declarations and claims.
 *
 * | phase         | work (`node/reconciler.ts`)                    | blocked (`commands/recovery_fence.ts`)                 |
 * | ------------- | ---------------------------------------------- | --------------------------------------------------- |
 * | `reconciling` | all shards get the definitions of the newest   | writes to stale shards and under unique indexes,    |
 * |               |                                                | declarations, builds, splits, merges, links, VACUUM |
 * | `validating`  | unique indexes are rebuilt, leases repaired    | new values under an index that is being rebuilt     |
 * | `done`        |                                                |                                                     |
 *
 * @module
 */
import type { FenceState } from "../../shard/commands/recovery_fence.ts";

/** A shard that may have lost the end of its log. */
export interface StaleShard {
  readonly groupId: number;
  /** The last version in the log of its copy; 0 if that is unknown. */
  readonly lastVersion: number;
}

/** The choices that all attempts of one reconciliation share. */
export interface ReconciliationBasis {
  /** The group whose definitions count. */
  readonly referenceId: number;
  /** Indexes above this version were declared by the reconciliation. */
  readonly version: number;
}

/** A reconciliation as operators see it. */
export interface ReconciliationView {
  readonly phase: "reconciling" | "validating" | "done";
  /** One line for each repair and for the result of each validation. */
  readonly report: readonly string[];
}

/** The last reconciliation. Stored as JSON: fields may be added, never changed. */
export interface Reconciliation extends ReconciliationView {
  readonly id: number;
  readonly stale: readonly StaleShard[];
  readonly basis?: ReconciliationBasis;
  /** The versions of the unique indexes that are being validated. */
  readonly indexVersions?: readonly number[];
}

/** A step of a reconciliation. `plan` may be repeated; its first basis and report count. */
export type ReconciliationChange =
  & { readonly id: number; readonly report: readonly string[] }
  & (
    | { readonly step: "plan"; readonly basis: ReconciliationBasis }
    | { readonly step: "validate"; readonly indexVersions: readonly number[] }
    | { readonly step: "finish" }
  );

/** Starts a reconciliation. It takes over the stale shards of one that has not repaired them yet. */
export function startedReconciliation(
  previous: Reconciliation | undefined,
  added: readonly StaleShard[],
): Reconciliation {
  const all = [...added, ...previous?.phase === "reconciling" ? previous.stale : []];
  const stale = [...Map.groupBy(all, ({ groupId }) => groupId)].map(([groupId, copies]) => (
    { groupId, lastVersion: Math.min(...copies.map(({ lastVersion }) => lastVersion)) }
  ));
  return { id: (previous?.id ?? 0) + 1, phase: "reconciling", stale, report: [] };
}

/** Applies a step. Returns undefined if it belongs to another reconciliation or phase. */
export function withReconciliationChange(
  current: Reconciliation | undefined,
  change: ReconciliationChange,
): Reconciliation | undefined {
  const phase = change.step === "finish" ? "validating" : "reconciling";
  if (current?.id !== change.id || current.phase !== phase) return undefined;
  const next = { ...current, report: [...current.report, ...change.report] };
  switch (change.step) {
    case "plan": {
      const { basis } = change;
      if (current.basis === undefined) return { ...next, basis };
      const { referenceId, version } = current.basis;
      return referenceId === basis.referenceId && version === basis.version ? current : undefined;
    }
    case "validate":
      return { ...next, phase: "validating", indexVersions: change.indexVersions };
    case "finish":
      return { ...next, phase: "done" };
  }
}

/**
 * Returns the restrictions on a shard; undefined if there are none.
 *
 * @param own.clusterId That of the data folder. After `recover-quorum` it changes before the meta state does.
 */
export function fenceOf(
  state: { readonly clusterId: string; readonly reconciliation?: Reconciliation },
  own: { readonly clusterId: string; readonly groupId?: number },
): FenceState | undefined {
  const { clusterId, reconciliation } = state;
  if (clusterId !== "" && clusterId !== own.clusterId) {
    return { phase: "reconciling", id: 0, isStale: true };
  }
  if (reconciliation === undefined || reconciliation.phase === "done") return undefined;
  const { phase, id, stale, indexVersions = [] } = reconciliation;
  if (phase === "validating") return { phase, indexVersions };
  return { phase, id, isStale: stale.some(({ groupId }) => groupId === own.groupId) };
}
