/**
 * Records the features by which members of release 0.6.0 decide. They repair leases after a forced recovery, mark
 * derived writes for links, and archive batch records only once the meta group lists the feature. This release uses all
 * of them from the start.
 *
 * @module
 */
import type { MetaCommand, MetaState } from "../cluster/state/meta_state.ts";

const features = ["leases", "patches", "batchCommands"];

/** Returns the records that a cluster lacks while it can have members of release 0.6.0. */
export function missingFeatureRecords(state: MetaState): MetaCommand[] {
  if ((state.finalizedProtocol ?? 0) >= 20) return [];
  return features.filter((feature) => !state.features?.includes(feature))
    .map((feature) => ({ kind: "feature", feature }));
}
