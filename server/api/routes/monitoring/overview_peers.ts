/**
 * Broken links between nodes, and the shards that they block.
 *
 * @module
 */
import type { AppContext } from "../../../requests/context/context.ts";
import type { ShardView } from "../../../node/mod.ts";

/** The connections of one node. On the wire between nodes. */
export interface PeerFigures {
  /** Names of the members without any connection. */
  readonly unreachable?: readonly string[];
  /** Names of the members that are connected only through others. */
  readonly relayed?: readonly string[];
  readonly reachesMetaLeader?: boolean;
}

/** A pair of running nodes without a direct connection. */
export interface BrokenLink {
  readonly ends: readonly string[];
  readonly isRelayed: boolean;
}

/** The facts that are judged. */
export interface PeerFacts {
  readonly shards: readonly ShardView[];
  readonly told: ReadonlyMap<string, PeerFigures & { readonly isMetaLeader: boolean }>;
}

/** Returns the connections of this node. */
export function peerFigures(
  { cluster, config, peers }: Pick<AppContext, "cluster" | "config" | "peers">,
): PeerFigures {
  const others = cluster.members()
    .filter(({ name, isExpected }) => !isExpected && name !== config.nodeName);
  const namesOf = (test: (nodeId: number) => boolean) =>
    others.filter(({ nodeId }) => test(nodeId)).map(({ name }) => name);
  return {
    unreachable: namesOf((nodeId) => !peers.isConnected(nodeId)),
    relayed: namesOf((nodeId) => peers.relaysTo(nodeId).length > 0),
    reachesMetaLeader: cluster.reachesMetaLeader,
  };
}

/** Returns each broken link once. A node that has not responded may be down, so its missing links do not count. */
export function brokenLinks({ told }: Pick<PeerFacts, "told">): BrokenLink[] {
  const links = new Map<string, BrokenLink>();
  for (const [name, { unreachable = [], relayed = [] }] of told) {
    for (const other of [...relayed, ...unreachable.filter((one) => told.has(one))]) {
      const ends = [name, other].sort();
      const key = JSON.stringify(ends);
      links.set(key, { ends, isRelayed: relayed.includes(other) || !!links.get(key)?.isRelayed });
    }
  }
  return [...links.keys()].sort().flatMap((key) => links.get(key) ?? []);
}

/** Returns the shards whose leader cannot get versions from the oracle. A single shard needs none. */
export function shardsWithoutOracle({ shards, told }: PeerFacts): ShardView[] {
  if (shards.length < 2) return [];
  const oracle = told.values().find(({ isMetaLeader }) => isMetaLeader);
  return shards.filter(({ leader }) => {
    if (leader === undefined) return false;
    const reachesOracle = told.get(leader)?.reachesMetaLeader;
    return !(reachesOracle ?? oracle?.unreachable?.includes(leader) !== true);
  });
}
