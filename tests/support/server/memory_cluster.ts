/**
 * A cluster in memory: tests set its members and its next outcome, and see the commands it got.
 *
 * @module
 */
import { emptyAccess, withAccess } from "../../../sharding/cluster/state/access_state.ts";
import type { AdminOutcome, Member } from "../../../sharding/cluster/state/member.ts";
import type {
  AdminCommand,
  ClusterAdmin,
  ClusterEvent,
  ClusterView,
  MemberView,
  ShardView,
} from "../../../server/node/mod.ts";
import type { LeaderView } from "../../../sharding/shard/rpc/group_calls.ts";
import { ShardMap } from "../../../sharding/shard/model/shard_map.ts";

/** Returns a healthy member, with some properties replaced. */
export function memberView(name: string, given: Partial<MemberView> = {}): MemberView {
  return {
    nodeId: Number(/\d+$/.exec(name)?.[0] ?? 1),
    name,
    role: "data",
    zone: "",
    peerAddress: "127.0.0.1:4513",
    apiUrl: "http://127.0.0.1:4512",
    isDraining: false,
    state: "voter",
    isAlive: true,
    lagEntries: 0,
    shardCount: 1,
    comingCount: 0,
    ...given,
  };
}

/** A {@linkcode ClusterAdmin} in memory. By default it is one node that leads. */
export class MemoryCluster implements ClusterAdmin {
  shardMap = new ShardMap(1, { kind: "tag" });
  readonly identity = { clusterId: "memory", nodeId: 1 };

  shardLeaders = (): (number | undefined)[] =>
    Array(this.shardMap.count).fill(this.leader.leaderId);
  access = emptyAccess;
  /** The time of changes of `access`. */
  nowMicros = (): number => 0;
  isAccessBehind = false;
  readonly #accessObservers: (() => void)[] = [];
  resharding: ClusterAdmin["resharding"];
  isMetaLeader = true;
  reachesMetaLeader = true;
  isDataLeader = true;
  holdsData = true;
  lagMs: number | undefined = 0;
  removal: string | undefined;
  leaderless: string | undefined;
  damage: string | undefined;
  cannotStore = false;
  whyJoining: string | undefined;
  clockProblem: string | undefined;
  slowSyncMs: number | undefined;
  readonly #observers = new Set<{ readonly roleChanged: () => void }>();
  readonly leader: LeaderView & { leaderId: number | undefined } = {
    leaderId: 1,
    observe: (observer) => {
      this.#observers.add(observer);
      return () => this.#observers.delete(observer);
    },
  };
  /** Members as the view shows them. */
  shown: readonly MemberView[] = [memberView("node1")];
  dataLeader: string | undefined = "node1";
  metaLeader: string | undefined = "node1";
  /** Parts of the view that differ. */
  viewed: Partial<ClusterView> = {};
  happened: readonly ClusterEvent[] = [];
  /** Outcome of the next command. */
  outcome: AdminOutcome = { isDone: true };
  /** Thrown by calls that ask other nodes. */
  failure: Error | undefined;
  /** Commands that were run. */
  readonly commands: AdminCommand[] = [];

  nonVoters: ClusterAdmin["nonVoters"] = () => ({ meta: [], byShard: new Map() });
  expectedLayout: ClusterAdmin["expectedLayout"] = () => ({
    voterCount: 0,
    replicaCount: 0,
    zoneCount: 0,
    areShardsTolerant: true,
    acceptedPoints: [],
  });
  preview: ClusterAdmin["preview"] = () => ({ isDone: true });

  /** Another node leads the data from now on. */
  lead(leaderId: number | undefined): void {
    this.leader.leaderId = leaderId;
    for (const { roleChanged } of this.#observers) roleChanged();
  }

  onAccess(changed: () => void): void {
    this.#accessObservers.push(changed);
  }

  /** Tells that `access` or `isAccessBehind` has changed. */
  tellAccess(): void {
    for (const changed of this.#accessObservers) changed();
  }

  refreshAccess(): Promise<void> {
    return this.failure === undefined ? Promise.resolve() : Promise.reject(this.failure);
  }

  view(): Promise<ClusterView> {
    if (this.failure !== undefined) return Promise.reject(this.failure);
    const { dataLeader, metaLeader, shown } = this;
    return Promise.resolve({
      clusterId: "c1",
      nodeId: 1,
      nodeName: "node1",
      role: shown.find(({ name }) => name === "node1")?.role ?? "data",
      removal: this.removal,
      metaLeader,
      dataLeader,
      metaTerm: 1,
      dataTerm: 2,
      shards: [{ leader: dataLeader, term: 2 }],
      isChanging: false,
      settings: { autoReplaceAfterMs: 0 },
      members: shown,
      ...this.viewed,
    });
  }

  /** Shards that are not well, by their place. */
  readonly shardTroubles = new Map<number, Partial<ShardView>>();

  shards(): Promise<readonly ShardView[]> {
    const { shardMap, shown, dataLeader: leader } = this;
    const replicas = shown.map(({ name: node, zone, isAlive }) => ({
      node,
      zone,
      isAlive,
      lagMs: 0,
    }));
    return Promise.resolve(Array.from({ length: shardMap.count }, (_, place): ShardView => ({
      id: place + 1,
      hashes: shardMap.hashesOf(place),
      leader,
      state: "ok",
      sizeBytes: 1_000,
      writesPerSecond: 1.25,
      replicas,
      ...this.shardTroubles.get(place),
    })));
  }

  members(): readonly Member[] {
    return this.shown.map((member) => ({ ...member, nonce: "", isExpected: false }));
  }

  events({ limit, after = 0 }: { limit: number; after?: number }): readonly ClusterEvent[] {
    return this.happened.filter(({ sequence }) => sequence > after).slice(-limit);
  }

  recordUndo(reason: string): Promise<boolean> {
    const event = { kind: "undo", node: "", groupId: 0, term: 0, reason } as const;
    const [sequence, atMicros] = [this.happened.length + 1, this.nowMicros()];
    this.happened = [...this.happened, { ...event, sequence, atMicros }];
    return Promise.resolve(true);
  }

  run(command: AdminCommand): Promise<AdminOutcome> {
    if (this.failure !== undefined) return Promise.reject(this.failure);
    this.commands.push(command);
    if (command.kind !== "access") return Promise.resolve(this.outcome);
    const access = withAccess(this.access, command.change, this.nowMicros(), [], 20);
    if ("code" in access) return Promise.resolve({ isDone: false, ...access });
    this.access = access;
    this.tellAccess();
    return Promise.resolve({ isDone: true });
  }
}
