/**
 * Decides which commands a leader must hold back after a forced recovery (`cluster/state/reconciliation_state.ts`).
 *
 * An ordinary build of a unique index admits a duplicate and then fails. Applications rely on an index that was
 * ready, so new values under it wait until its rebuild has ended. Deletes and reads never wait for a rebuild.
 *
 * @module
 */
import type { Catalog } from "../../../storage/mod.ts";
import { commandPolicyOf, type DecodedCommand, footprint } from "./command.ts";
import { reconciliationIdOf } from "./declare.ts";
import { isBeingBuilt } from "../model/declarations.ts";
import { traitsOf } from "./mutation_traits.ts";
import { mayClaim } from "../indexes/claims.ts";

/** The phase of a reconciliation, as it concerns one shard. */
export type FenceState =
  | { readonly phase: "reconciling"; readonly id: number; readonly isStale: boolean }
  | { readonly phase: "validating"; readonly indexVersions: readonly number[] };

const reconciling = "the shards are being reconciled after a forced recovery";
const validating = "a unique index on the key is being revalidated after a forced recovery; " +
  "`ankylo index` shows its progress";
const superseded = "its reconciliation is not in progress on this node";

/** Returns the reason why a command must not be proposed now; undefined if it may. */
export function whyFenced(
  { command, request }: Pick<DecodedCommand, "command" | "request">,
  { fence, catalog }: { readonly fence: FenceState | undefined; readonly catalog: Catalog },
): string | undefined {
  const inner = "part" in command ? command.part : command;
  const isReconciling = fence?.phase === "reconciling";
  if (inner.kind === "declare") {
    if (command.kind === "prepare") {
      // The home shard checks the author. A leader that has not heard of the recovery would build too early.
      const isEarly = inner.declaration.action === "rebuild_index" && !isReconciling;
      return isEarly ? superseded : undefined;
    }
    const id = reconciliationIdOf(request);
    if (isReconciling) return id === fence.id ? undefined : reconciling;
    return id === undefined ? undefined : superseded;
  }
  const { waitsForRecovery } = commandPolicyOf(inner);
  if (fence === undefined || waitsForRecovery === "never") return undefined;
  if (fence.phase === "validating") {
    const indexes = catalog.indexes.filter((index) =>
      isBeingBuilt(index) && fence.indexVersions.includes(index.version)
    );
    return mayClaim({ ...catalog, indexes }, assignedKeys(inner)) ? validating : undefined;
  }
  const { writes, range } = footprint(command);
  const isFenced = waitsForRecovery === "always" ||
    (fence.isStale && (writes.length > 0 || range !== undefined)) ||
    mayClaim(catalog, assignedKeys(inner));
  return isFenced ? reconciling : undefined;
}

/** Returns the keys to which a command may give a value. */
function assignedKeys(command: DecodedCommand["command"]): readonly string[] {
  if (command.kind === "delete" || command.kind === "claim") return [];
  if (command.kind !== "transaction") return footprint(command).writes;
  return command.mutations.filter((one) => traitsOf(one).writes !== "tombstone").map(({ key }) =>
    key
  );
}
