/**
 * The door of the consensus room: the node's log, Raft groups and their host, calls to other nodes, and the
 * state machine that a group drives.
 *
 * @module
 */
export * from "./definitions.ts";
export { ConsensusError, type ConsensusErrorCode } from "./errors.ts";
export { GroupHost, type GroupHostStatistics } from "./group/host.ts";
export { matchLog } from "./group/opening.ts";
export type { RaftGroupOptions } from "./group/options.ts";
export type { ProposeOptions } from "./group/proposals.ts";
export { RaftGroup, type RaftGroupStatistics } from "./group/raft_group.ts";
export type { RoleChange } from "./group/role.ts";
export type { SnapshotOptions } from "./group/snapshot_wire.ts";
export type * from "./group/state_machine.ts";
export { WitnessMachine } from "./group/witness_machine.ts";
export { NodeLog, type NodeLogStatistics } from "./log/node_log.ts";
export type { NodeLogOptions } from "./log/options.ts";
export type { LogRecord } from "./log/record.ts";
export { checkLogKeys, segmentsIn } from "./log/recovery.ts";
export type { NewestSegment } from "./log/segment.ts";
export { slowSyncMs } from "./log/sync_latency.ts";
export { ignoreCallFailure, isCallFailure, PeerCallError } from "./peers/calls.ts";
export { PeerChannel, type PeerChannelStatistics } from "./peers/channel.ts";
export { type ClockView, ClusterTime } from "./peers/cluster_time.ts";
export {
  offsetAt,
  offsetNoiseMicros,
  type OffsetSample,
  readOffsetSamples,
} from "./peers/time_offsets.ts";
export type { Transport } from "./peers/transport.ts";
export { propagatePauses } from "./peers/tls_backpressure_deno.ts";
export { whyHandshakeFails } from "./peers/tls_trial_deno.ts";
export { TcpTransport } from "./peers/transport_tcp_deno.ts";
export { encodeMembership, isSameList } from "./raft/membership.ts";
export type { FollowerStatus } from "./raft/ready.ts";
export type { LogStand } from "./raft/takeover.ts";
export type { Endorsement, EntryId, Membership, MembershipTarget, NodeId } from "./raft/types.ts";
export { EntryCacheBudget } from "./raft/entry_cache_budget.ts";
export { versionRefusal } from "./peers/handshake.ts";
