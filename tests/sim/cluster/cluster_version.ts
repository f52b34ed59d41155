/**
 * Checks the cluster version while members run the previous release, or are pinned to its protocol.
 *
 * 1. The version in a data directory never falls.
 * 2. It is raised only once every member has consented: it has started with this release and without a pin, or with
 *    a pin while an operator finalizes. A member may return to the previous release while that entry commits, so its
 *    present release proves nothing. A recovered cluster is exempt, because `recover-quorum` raises the version.
 * 3. Once all members run this release without a pin, every node reaches its protocol.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { protocolVersionMax } from "../../../consensus/mod.ts";
import { clusterVersion } from "../../../sharding/cluster/cluster_version.ts";
import { coverageMark } from "../../../storage/env/mod.ts";
import type { Scheduler } from "../time/scheduler.ts";
import type { SimMember } from "./sim_member.ts";

const pollMs = 100;

/** Checks the first two rules. */
export class VersionObserver {
  /** The last version in each member's directory, and the disk that had it. */
  readonly #marks = new Map<SimMember, { readonly version: number; readonly disk: number }>();
  /** By node ID and cluster, the members that have been open before the version was raised. */
  readonly #earlier = new Map<string, SimMember>();
  readonly #raisedClusters = new Set<string>();
  #hasSeenNode = false;

  /** Returns the violations since the last call. */
  look(members: readonly SimMember[]): string[] {
    const wrongs = members.flatMap((
      member,
    ) => [...this.#fall(member), ...this.#raise(member, members)]);
    for (const member of members) {
      const { nodeId, clusterId } = member.identity;
      if (member.node === undefined || this.#raisedClusters.has(clusterId)) continue;
      this.#earlier.set(`${nodeId} of ${clusterId}`, member);
    }
    return wrongs;
  }

  #fall(member: SimMember): string[] {
    if (member.node === undefined) return [];
    const now = { version: member.node.parts.mark.version, disk: member.diskLossCount };
    const last = this.#marks.get(member);
    this.#marks.set(member, now);
    return last?.disk === now.disk && now.version < last.version
      ? [`${member.name} goes back from cluster version ${last.version} to ${now.version}`]
      : [];
  }

  #raise({ node, name, identity: { clusterId } }: SimMember, all: readonly SimMember[]): string[] {
    if (node === undefined || this.#raisedClusters.has(clusterId)) return [];
    const isFirstLook = !this.#hasSeenNode;
    this.#hasSeenNode = true;
    if (clusterVersion(node.parts) < protocolVersionMax) return [];
    this.#raisedClusters.add(clusterId);
    const earlier = node.cluster.members()
      .flatMap(({ nodeId }) => this.#earlier.get(`${nodeId} of ${clusterId}`) ?? []);
    coverageMark("cluster version raised", earlier.length > 0);
    const founders = all.filter(({ setting }) => setting.join === undefined);
    return (isFirstLook ? founders : earlier).filter(({ hasConsented }) => !hasConsented)
      .map((member) => `${name} has raised the cluster version without ${member.name}`);
  }
}

/** Tells whether all members run, have stored the newest version, and use it on all their connections. */
export function usesNewestProtocol(members: readonly SimMember[]): boolean {
  return members.every(({ node }) =>
    node?.parts.mark.version === protocolVersionMax &&
    node.peers.ownProtocol === protocolVersionMax &&
    members.every(({ identity: { nodeId } }) =>
      nodeId === node.cluster.identity.nodeId ||
      node.peers.protocolOf(nodeId) === protocolVersionMax
    )
  );
}

/** Checks the third rule in a healthy cluster. */
export async function expectNewestVersion(
  { scheduler, members }: { readonly scheduler: Scheduler; readonly members: readonly SimMember[] },
  withinMs: number,
): Promise<void> {
  for (let waitedMs = 0; !usesNewestProtocol(members); waitedMs += pollMs) {
    const versions = members.map(({ name, node }) => `${name}: ${node?.parts.mark.version}`);
    ok(waitedMs < withinMs, `The cluster version is not raised: ${versions.join(", ")}`);
    await scheduler.run(pollMs);
  }
}
