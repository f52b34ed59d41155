/**
 * Entry point for the consensus layer's defaults, bounds and clock offsets. Unlike `mod.ts`, it does not load Raft.
 *
 * @module
 */
export { type ElectionSetting, electionWaitMs } from "./group/election_wait.ts";
export { raftGroupOptionsDefault } from "./group/options.ts";
export { nodeLogOptionsDefault, segmentSizeBytesCeiling } from "./log/options.ts";
export { protocolVersionMax, protocolVersionMin } from "./peers/protocol.ts";
export { distinctVersions, likelyVersions, meaningsOf } from "./peers/time_offsets.ts";
