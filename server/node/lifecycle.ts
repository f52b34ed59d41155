/**
 * Entry point for opening, checking, restoring and recovering a node.
 *
 * It is separate from `mod.ts` because each thread keeps a copy of every module that it loads,
 * which takes about eight times the size of the source. HTTP workers need none of these.
 *
 * @module
 */
export { Node } from "./node.ts";
export {
  type ArchivedEntry,
  archivedEnvelopes,
  archivedKeys,
  type ArchiveReadOptions,
  planArchiveRead,
} from "../backup/restore/archived_keys.ts";
export * from "../backup/restore/archived_writes.ts";
export {
  type Content,
  withEdit,
  withIncrement,
  withLostFields,
} from "../../sharding/shard/conflicts/rebase.ts";
export { type CatalogChanges, linkSpaces, userTreeKey } from "../../storage/mod.ts";
export { absorbedAt } from "../../sharding/shard/reads/absorbed_writes.ts";
export { valueExpiry } from "../../sharding/shard/model/value.ts";
export { unknownSite } from "../../sharding/shard/model/origin.ts";
export { restoreFolder, traceRestore } from "../backup/restore/restored_folder.ts";
export { planRecovery, type RecoveryPlan } from "../backup/fencing/recovery_plan.ts";
export { unfencedRefusal } from "../backup/standby/unfenced_refusal.ts";
export { dismissUnlisted } from "../backup/standby/unlisted_clusters.ts";
export { untracedRestoreWarning } from "../../storage/mod.ts";
export {
  type ArchivedConfiguration,
  readConfiguration,
} from "../backup/restore/archived_configuration.ts";
export { readSeals } from "../../sharding/cluster/directory/meta_machine.ts";
export * from "../../sharding/cluster/bootstrap/recover_quorum.ts";
export {
  checkThreadCount,
  isLoneMachine,
  type MachineFolder,
  threadDirectory,
  threadName,
  threadsIn,
  tidyThread,
} from "../../sharding/cluster/bootstrap/thread_folders.ts";
export { isFinalizedDirectory } from "../../sharding/legacy/older_directory.ts";
export { checkDataFolder, CheckDisk, joinedChecks, type NodeCheckReport } from "./check.ts";
export { checkFolderIndexes } from "./index_check.ts";
export { previewRecovery, type RecoveryPreview } from "./recovery_preview.ts";
export { storedMetaState } from "../../sharding/cluster/directory/meta_machine.ts";
