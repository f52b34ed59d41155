/**
 * Entry point for the storage layer's defaults, key layout and errors. Unlike `mod.ts`, it does not load the engine.
 *
 * @module
 */
export { keyIdOf as archiveKeyIdOf } from "./archive/key_id.ts";
export { ArchiveError } from "./archive/object_store.ts";
export { frameAlignmentBytes } from "./log/log_format.ts";
export { partitionUnits } from "./model/catalog.ts";
export {
  keySizeBytesMax,
  leaseIdLength,
  linkedKeyOf,
  linkSpace,
  linkSpaces,
  userSpace,
  valueSizeBytesCeiling,
  valueSizeBytesDefault,
} from "./model/key_space.ts";
export {
  autovacuumDeadRatioBounds,
  memtableSizeBytesCeiling,
  treeOptionsDefault,
} from "./model/options.ts";
export { localPartitionNamed, localPartitionOf } from "./model/partition.ts";
export { endOfPrefix, ruleOf, rulesIn } from "./mvcc/retention.ts";
export { decidingKeys, treePatternOf } from "./mvcc/rule_scopes.ts";
export * from "./model/prefix_pattern.ts";
