/**
 * Three nodes that call each other over a network in memory, and groups whose leaders a test sets.
 *
 * @module
 */
import type { PeerChannel } from "../../../../consensus/mod.ts";
import { GroupCalls, type GroupView } from "../../../../sharding/shard/rpc/group_calls.ts";
import { channelOver, MemoryHub } from "../../../consensus/memory_transport.ts";
import { FlowingClock } from "../../../sim/time/flowing_clock.ts";

/** The view of one node of a group. */
export class SetView implements GroupView {
  readonly groupId: number;
  isLeader = false;
  leaderId: number | undefined;
  readonly #observers = new Set<{ readonly roleChanged: () => void }>();

  constructor(groupId: number) {
    this.groupId = groupId;
  }

  /** Number of observers. */
  get observerCount(): number {
    return this.#observers.size;
  }

  observe(observer: { readonly roleChanged: () => void }): () => void {
    this.#observers.add(observer);
    return () => this.#observers.delete(observer);
  }

  set(isLeader: boolean, leaderId: number | undefined): void {
    this.isLeader = isLeader;
    this.leaderId = leaderId;
    for (const { roleChanged } of this.#observers) roleChanged();
  }
}

/** A node that takes part in groups 2 and 3. */
export class CallingNode {
  readonly nodeId: number;
  readonly channel: PeerChannel;
  readonly calls: GroupCalls;
  readonly groups = new Map([2, 3].map((groupId) => [groupId, new SetView(groupId)]));
  isClosing = false;

  constructor(hub: MemoryHub, nodeId: number) {
    this.nodeId = nodeId;
    this.channel = channelOver(hub.transport(`n${nodeId}`), hub.clock);
    const { channel } = this;
    const isClosing = () => this.isClosing;
    this.calls = new GroupCalls({ nodeId, channel, clock: hub.clock, isClosing });
  }

  group(groupId: number): SetView {
    const group = this.groups.get(groupId);
    if (group === undefined) throw new Error(`Group ${groupId} is not here`);
    return group;
  }
}

/** The nodes 1 to 3. Node 1 leads both groups at first. */
export class CallFixture {
  readonly clock = new FlowingClock();
  readonly hub = new MemoryHub(this.clock);
  readonly nodes = [1, 2, 3].map((nodeId) => new CallingNode(this.hub, nodeId));

  static async open(): Promise<CallFixture> {
    const fixture = new CallFixture();
    for (const { channel, nodeId } of fixture.nodes) {
      await channel.start();
      channel.identify({ nodeId, clusterId: "c" });
      channel.setPeers(fixture.peers);
    }
    await fixture.clock.sleep(5);
    for (const groupId of [2, 3]) fixture.lead(1, groupId);
    return fixture;
  }

  get peers(): { nodeId: number; address: string }[] {
    return this.nodes.map(({ nodeId }) => ({ nodeId, address: `n${nodeId}` }));
  }

  deadline(inMs = 5_000): { deadlineMs: number } {
    return { deadlineMs: this.clock.monotonicMs() + inMs };
  }

  /** Tells all nodes who leads a group. */
  lead(leaderId: number | undefined, groupId = 2): void {
    for (const node of this.nodes) node.group(groupId).set(node.nodeId === leaderId, leaderId);
  }

  /** Breaks the connections of a node, and makes them anew. */
  async reconnect({ channel }: CallingNode): Promise<void> {
    channel.setPeers([]);
    await this.clock.sleep(5);
    channel.setPeers(this.peers);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const { channel } of this.nodes) await channel.close();
    await this.clock.halt();
  }
}
