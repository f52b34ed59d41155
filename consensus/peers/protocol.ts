/**
 * The versions of the peer protocol that this release supports: its own, and that of the previous release.
 *
 * A version covers replicated commands as well as the wire format, and never changes once it is released. Two nodes use
 * the highest version that both offer. Whatever a version adds may be used only once the cluster has reached it
 * (`sharding/cluster/cluster_version.ts`), because a replica stops at a command that it cannot decode.
 *
 * @module
 */

/** The protocol of release 0.6.0. */
export const protocolVersionMin = 19;
/** The protocol of this release. */
export const protocolVersionMax = 20;
