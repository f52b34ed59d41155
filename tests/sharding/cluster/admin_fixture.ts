/**
 * The administration of one node over groups that do as they are told, in virtual time.
 *
 * @module
 */
import { protocolVersionMax } from "../../../consensus/peers/protocol.ts";
import {
  ConsensusError,
  type FollowerStatus,
  type Membership,
  type MembershipTarget,
  type NodeId,
  PeerCallError,
  type PeerChannel,
} from "../../../consensus/mod.ts";
import { dataGroupId, metaGroupId } from "../../../sharding/cluster/directory/data_folder.ts";
import type { AdminOutcome, Member } from "../../../sharding/cluster/state/member.ts";
import { MetaMachine } from "../../../sharding/cluster/directory/meta_machine.ts";
import type { MetaCommand } from "../../../sharding/cluster/state/meta_state.ts";
import type { ControlParts } from "../../../server/node/admin/control.ts";
import type { AdminGroup, ClusterParts } from "../../../sharding/cluster/parts.ts";
import { GroupCalls, packBody, unpackBody } from "../../../sharding/shard/rpc/group_calls.ts";
import { ByteWriter, silentLogger } from "../../../storage/env/mod.ts";
import { Scheduler } from "../../sim/time/scheduler.ts";
import { SimClock } from "../../sim/time/sim_clock.ts";
import { MemoryDisk } from "../../support/storage/memory_disk.ts";
import { introduction, member, nonceOf } from "./member_fixture.ts";

const directory = "/meta";

type Observer = Parameters<ClusterParts["metaGroup"]["observe"]>[0];

/** A group of which this node is a member, as a test has it. */
export class FakeGroup {
  readonly groupId: number;
  isLeader = true;
  isQuiet = false;
  commitIndex = 100;
  syncMs = 0;
  isChanging = false;
  leaderId: NodeId | undefined = 1;
  term = 5;
  membership: Membership;
  appliedIndex = 100;
  lastIndex = 100;
  /** Match index of each follower. */
  readonly matches = new Map<NodeId, number>();
  /** Calls, in order. */
  readonly told: string[] = [];
  readonly observers = new Set<Observer>();
  /** Error of the next call. */
  failure: Error | undefined;

  constructor(groupId: number, voters: readonly NodeId[]) {
    this.groupId = groupId;
    this.membership = { voters: [...voters], votersOutgoing: [], learners: [], witnesses: [] };
    for (const nodeId of voters) if (nodeId !== 1) this.matches.set(nodeId, 100);
  }

  followers(): readonly FollowerStatus[] {
    return [...this.matches].map(([nodeId, matchIndex]) => ({
      nodeId,
      matchIndex,
      state: "replicate",
      durableIndex: 0,
      note: 0,
      heardAtMs: 0,
      isFull: false,
    }));
  }

  /** The change is in force at once. */
  changeMembership(target: MembershipTarget): Promise<void> {
    return this.#do(`change to ${JSON.stringify(target)}`, () => {
      this.membership = { ...this.membership, ...target };
    });
  }

  probeMembers(): Promise<readonly NodeId[]> {
    return Promise.resolve([1, ...this.matches.keys()]);
  }

  confirmRead(): Promise<void> {
    return this.#do("confirm a read", () => {});
  }

  confirmByQuorum(): Promise<void> {
    return this.#do("confirm by a quorum", () => {});
  }

  transfer(to: NodeId): Promise<void> {
    return this.#do(`transfer to ${to}`, () => {
      this.leaderId = to;
      this.isLeader = false;
    });
  }

  campaign({ isForced }: { isForced: boolean }): void {
    this.told.push(`campaign${isForced ? ", forced" : ""}`);
  }

  observe(observer: Observer): () => void {
    this.observers.add(observer);
    return () => this.observers.delete(observer);
  }

  /** Another node leads, or this one does. */
  ledBy(leaderId: NodeId | undefined, why = "election time-out"): void {
    this.leaderId = leaderId;
    this.isLeader = leaderId === 1;
    const role = this.isLeader ? "leader" : "follower";
    const change = { isLeader: this.isLeader, role, leaderId, term: ++this.term, why } as const;
    for (const observer of this.observers) observer.roleChanged?.(change);
  }

  statistics() {
    const { lastIndex, commitIndex } = this;
    return { lastIndex, commitIndex } as ReturnType<ClusterParts["metaGroup"]["statistics"]>;
  }

  async #do(what: string, run: () => void): Promise<void> {
    this.told.push(what);
    const { failure } = this;
    this.failure = undefined;
    await Promise.resolve();
    if (failure !== undefined) throw failure;
    run();
  }
}

/** A call about a group. */
export interface AskedCall {
  readonly target: NodeId;
  readonly kind: string;
  readonly groupId: number;
  readonly question: unknown;
}

/** A channel whose other nodes answer as a test says. */
export class FakeChannel {
  /** Why members are not connected. */
  failure: string | undefined;
  readonly connected = new Set<NodeId>();
  readonly asked: AskedCall[] = [];
  answer: (call: AskedCall) => unknown = () => ({});
  answerAt: (address: string, kind: string, body: unknown) => unknown = () => undefined;
  peers: readonly { readonly nodeId: NodeId; readonly address: string }[] = [];
  readonly handlers = new Map<
    string,
    (source: NodeId, body: Uint8Array, options: { deadlineMs: number }) => Promise<Uint8Array>
  >();
  readonly askHandlers = new Map<string, (body: Uint8Array) => Promise<Uint8Array>>();

  readonly ownProtocol = protocolVersionMax;

  whyDisconnected(): string | undefined {
    return this.failure;
  }

  isConnected(nodeId: NodeId): boolean {
    return this.connected.has(nodeId);
  }

  protocolOf(nodeId: NodeId): number {
    return this.connected.has(nodeId) ? protocolVersionMax : 0;
  }

  setPeers(peers: FakeChannel["peers"]): void {
    this.peers = peers;
  }

  handle(kind: string, handler: typeof this.handlers extends Map<string, infer H> ? H : never) {
    this.handlers.set(kind, handler);
  }

  onAsk(kind: string, handler: (body: Uint8Array) => Promise<Uint8Array>): void {
    this.askHandlers.set(kind, handler);
  }

  /** Nobody answers at an address, unless a test says so. */
  ask(address: string, kind: string, body: Uint8Array): Promise<Uint8Array> {
    const answer = this.answerAt(address, kind, unpackBody(body));
    return answer === undefined
      ? Promise.reject(new ConsensusError("unreachable", `Cannot ask ${address}`))
      : Promise.resolve(packBody(answer));
  }

  async call(target: NodeId, kind: string, body: Uint8Array): Promise<Uint8Array> {
    // A small group id takes one byte.
    const call = { target, kind, groupId: body[0], question: unpackBody(body.subarray(1)) };
    this.asked.push(call);
    await Promise.resolve();
    if (!this.connected.has(target)) {
      throw new ConsensusError("unreachable", `Cannot ask node ${target}`);
    }
    return packBody(this.answer(call));
  }

  /** Has this node answer a call of another one. */
  async receive(kind: string, groupId: number, question: unknown, deadlineMs: number) {
    const handler = this.handlers.get(kind);
    if (handler === undefined) throw new Error(`Nobody answers ${kind}`);
    const body = Uint8Array.of(groupId, ...packBody(question));
    return unpackBody<unknown>(await handler(2, body, { deadlineMs }));
  }
}

/** Everything that the administration of node 1 stands on. */
export class FakeCluster {
  readonly scheduler: Scheduler;
  readonly clock: SimClock;
  readonly machine: MetaMachine;
  readonly meta: FakeGroup;
  /** The group of the first shard. */
  readonly data: FakeGroup;
  /** Those of all shards, in order. */
  readonly shards: readonly FakeGroup[];
  readonly channel = new FakeChannel();
  readonly calls: GroupCalls;
  /** Commands proposed to the meta group. */
  readonly proposed: MetaCommand[] = [];
  readonly logged: string[] = [];
  /** Ends of the members' logs, by id. That of this node was 1. */
  readonly ends = new Map<NodeId, number>();
  readonly logEnds: ControlParts["logEnds"] = {
    atStart: 1,
    of: (nodeId) => this.ends.get(nodeId) ?? 0,
    remember: (nodeId, end) => void this.ends.set(nodeId, end),
    refresh: () => {},
  };
  /** Addresses that the node was started with. */
  hints: readonly string[] = [];
  /** Stored reasons of its own removal. */
  readonly removals: string[] = [];
  /** The state of every replica on this node. */
  readonly replica = { closedVersion: 1_000_000, versionNow: 1_500_000, isBehind: true };
  /** Nodes with damaged data. */
  readonly damagedIds: number[] = [];
  /** Nodes whose clocks are off. */
  readonly offIds: number[] = [];
  isClosing = false;
  readonly #founders: readonly Member[];

  private constructor(
    parts: Pick<FakeCluster, "scheduler" | "clock" | "machine">,
    members: readonly Member[],
    shardCount: number,
  ) {
    this.scheduler = parts.scheduler;
    this.clock = parts.clock;
    this.machine = parts.machine;
    this.#founders = members;
    const voters = members.filter(({ role, isExpected }) =>
      (role === "data" || role === "witness") && !isExpected
    ).map(({ nodeId }) => nodeId);
    this.meta = new FakeGroup(metaGroupId, voters);
    this.shards = Array.from(
      { length: shardCount },
      (_, place) => new FakeGroup(dataGroupId + place, voters),
    );
    this.data = this.shards[0];
    for (const { nodeId } of members) if (nodeId !== 1) this.channel.connected.add(nodeId);
    this.calls = new GroupCalls({
      nodeId: 1,
      channel: this.channel as unknown as PeerChannel,
      clock: this.clock,
      isClosing: () => this.isClosing,
    });
  }

  /** Makes a cluster of three, or of whom it is given. @param options.isMade Whether its table is. */
  static async open(
    members: readonly Member[] = [member(1), member(2), member(3)],
    options: { readonly isMade?: boolean; readonly shardCount?: number } = {},
  ): Promise<FakeCluster> {
    const scheduler = new Scheduler();
    const clock = new SimClock(scheduler);
    const disk = new MemoryDisk();
    disk.createDirectory(directory);
    const machine = await MetaMachine.open({ disk, directory, clock });
    const cluster = new FakeCluster(
      { scheduler, clock, machine },
      members,
      options.shardCount ?? 1,
    );
    if (options.isMade !== false) {
      cluster.apply({ kind: "create", clusterId: "c", members });
      cluster.proposed.length = 0;
    }
    return cluster;
  }

  get parts(): ControlParts {
    const group = this.meta as unknown as ClusterParts["metaGroup"];
    const propose: ClusterParts["metaGroup"]["propose"] = (encode) => this.#propose(encode);
    const metaGroup = new Proxy(group, {
      get: (_target, name) =>
        name === "propose" ? propose : memberOf(this.meta, name as keyof FakeGroup),
    });
    return {
      identity: {
        clusterId: "c",
        nodeName: "n1",
        nodeId: 1,
        nonce: nonceOf(1),
        role: "data",
        founders: this.#founders,
        isFounder: true,
        lastSegment: 1,
        shardCount: this.shards.length,
        partition: { kind: "tag" },
      },
      who: introduction("n1", { nonce: nonceOf(1) }),
      channel: this.channel as unknown as PeerChannel,
      calls: this.calls,
      clock: this.clock,
      time: {
        wallMicros: () => this.clock.wallMicros(),
        isOff: this.offIds.includes(1),
        isSound: (nodeId) => !this.offIds.includes(nodeId),
        view: () => ({ state: "good", offsetMs: 0, timeOffsetMs: 0, problem: undefined }),
      },
      logger: { ...silentLogger, log: (_level, event) => void this.logged.push(event) },
      machine: this.machine,
      mark: { version: protocolVersionMax },
      metaGroup,
      dataGroups: this.shards as unknown as readonly AdminGroup[],
      holdsData: true,
      replicas: {
        cannotStore: false,
        servingShards: () => ({ current: [], epoch: 0 }),
        keeps: () => false,
        freeBytes: () => undefined,
        loadOf: () => ({ sizeBytes: 100, writesPerSecond: 2 }),
        progressOf: () => undefined,
        isScrubbed: () => !this.damagedIds.includes(this.parts.identity.nodeId),
        isSoundAt: (_group: AdminGroup, nodeId: NodeId) =>
          Promise.resolve(!this.damagedIds.includes(nodeId)),
      },
      oracle: { draw: () => this.clock.wallMicros() },
      readGate: { reach: () => Promise.resolve() },
      logEnds: this.logEnds,
      hints: this.hints,
      keepRemoval: (reason) => Promise.resolve(void this.removals.push(reason)),
    };
  }

  /** Applies a command as the group does. */
  apply(command: MetaCommand): AdminOutcome {
    return this.#apply((out) => out.bytes(packBody(command)));
  }

  get soon(): { deadlineMs: number } {
    return { deadlineMs: this.clock.monotonicMs() + 5_000 };
  }

  /** The kinds of what was proposed since this was last asked. */
  takeProposed(): MetaCommand[] {
    return this.proposed.splice(0);
  }

  /** Lets time pass. */
  pass(ms: number): Promise<void> {
    return this.scheduler.run(ms);
  }

  async #propose(encode: (out: ByteWriter) => void): Promise<AdminOutcome> {
    await Promise.resolve();
    if (!this.meta.isLeader) throw new ConsensusError("not_leader", "Cannot propose");
    return this.#apply(encode);
  }

  #apply(encode: (out: ByteWriter) => void): AdminOutcome {
    const out = new ByteWriter();
    out.reserve(this.machine.headerSizeBytes);
    const start = out.reserve(4);
    encode(out);
    out.u32At(start, out.length - start - 4);
    const payload = out.copy();
    this.proposed.push(unpackBody(payload.subarray(start + 4)));
    this.machine.sealHeader(payload, 0);
    const index = this.machine.appliedIndex + 1;
    return this.machine.apply({ index, term: 1, payload })[0];
  }
}

function memberOf(group: FakeGroup, name: keyof FakeGroup): unknown {
  const found = group[name];
  return typeof found === "function" ? found.bind(group) : found;
}

/** The refusal of a node that does not lead. */
export function notLeader(): PeerCallError {
  return new PeerCallError("not_leader", "Cannot answer");
}
