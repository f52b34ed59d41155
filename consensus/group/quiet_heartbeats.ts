/**
 * Heartbeats of quiet groups, in one call per peer. A read of all shards would otherwise wake every group.
 *
 * ```
 * quiet_heartbeats   for each group: varint group id | varint term | u64 note | varint note index
 * response           for each group: u8 0 refused, or u8 1 | u64 note
 * ```
 *
 * | A group is included     | So that                                                                         |
 * | ----------------------- | ------------------------------------------------------------------------------- |
 * | at once                 | a read without a lease is confirmed                                             |
 * | at every heartbeat time | it keeps its lease while it serves reads                                        |
 * | in every sweep          | notes stay current, and it wakes for a follower that another one has disturbed |
 *
 * @module
 */
import { buggify, ByteReader, ByteWriter, MalformedBytesError } from "../../storage/env/mod.ts";
import type { PeerChannel } from "../peers/channel.ts";
import type { NodeId } from "../raft/types.ts";
import { type RaftGroupOptions, raftGroupOptions } from "./options.ts";
import type { QuietHost, QuietMember, SentHeartbeat } from "./quiet_member.ts";
import type { GroupHostConfig } from "./state.ts";
import type { GroupTicker, Ticked } from "./ticker.ts";

/** On the wire: never rename. */
const callKind = "quiet_heartbeats";
/** The meta group and a single shard have nothing to share. They wake for reads, and so fail over sooner. */
const groupCountMin = 3;
/** Renewals come a little early: a late one would end the leases of all groups at once. */
const renewalFraction = 0.7;
/** Up to this many groups, renewals are so cheap that any read starts them. */
const fewGroupCountMax = 128;
/** Leaders allow a second for the notes of their followers. */
const sweepMs = 800;

/** The parts of a host that shared heartbeats use. */
export interface QuietPeers {
  readonly channel: Pick<PeerChannel, "call" | "handle" | "isConnected">;
  readonly ticker: GroupTicker;
  readonly groups: ReadonlyMap<number, { readonly quiet: QuietMember | undefined }>;
}

export class QuietHeartbeats implements QuietHost, Ticked {
  readonly #host: GroupHostConfig;
  readonly #peers: QuietPeers;
  readonly #options: RaftGroupOptions;
  readonly #leased = new Set<QuietMember>();
  #urgent: QuietMember[] = [];
  #renewAtMs = Infinity;
  #sweepAtMs = Infinity;
  #isClosed = false;

  constructor(host: GroupHostConfig, peers: QuietPeers) {
    this.#host = host;
    this.#peers = peers;
    this.#options = raftGroupOptions(host.options);
    peers.channel.handle(callKind, (source, body) => Promise.resolve(this.#answer(source, body)));
  }

  get nextTickMs(): number {
    return this.#isClosed ? Infinity : Math.min(this.#renewAtMs, this.#sweepAtMs);
  }

  get isCrowded(): boolean {
    return this.#peers.ticker.isCrowded;
  }

  get hasManyGroups(): boolean {
    return this.#peers.groups.size > fewGroupCountMax || buggify("groups_many");
  }

  isConnected(nodeId: NodeId): boolean {
    return this.#peers.channel.isConnected(nodeId);
  }

  get isServing(): boolean {
    return this.#peers.groups.size >= groupCountMin;
  }

  sendSoon(member: QuietMember): void {
    if (this.#urgent.push(member) > 1) return;
    this.#host.clock.defer(() => this.#send(this.#urgent.splice(0)));
  }

  keepLease(member: QuietMember): void {
    this.#leased.add(member);
    if (this.#renewAtMs < Infinity) return;
    this.#renewAtMs = this.#host.clock.monotonicMs();
    this.#peers.ticker.changed(this);
  }

  /** Schedules a sweep, as a group that this node leads has become quiet. */
  fellAsleep(member: QuietMember): void {
    const atMs = this.#host.clock.monotonicMs() + this.#sweepPeriodMs(this.#lacksFollower(member));
    this.#sweepAtMs = Math.min(this.#sweepAtMs, atMs);
    this.#peers.ticker.changed(this);
  }

  tick(nowMs: number): void {
    const { heartbeatMs } = this.#options;
    for (const member of this.#leased) {
      const isIdle = nowMs > member.leaseWantedUntilMs;
      if (isIdle || !member.isServed) this.#leased.delete(member);
    }
    this.#renewAtMs = this.#leased.size === 0 ? Infinity : nowMs + renewalFraction * heartbeatMs;
    this.#send(nowMs < this.#sweepAtMs ? this.#leased : this.#sweep(nowMs));
  }

  close(): void {
    this.#isClosed = true;
    this.#peers.ticker.remove(this);
  }

  /** Returns all quiet leaders, and schedules the next sweep. */
  #sweep(nowMs: number): QuietMember[] {
    const members: QuietMember[] = [];
    let isDegraded = false;
    for (const { quiet } of this.#peers.groups.values()) {
      if (quiet?.isServed !== true) continue;
      members.push(quiet);
      if (!this.#lacksFollower(quiet)) continue;
      isDegraded = true;
      // The note of a follower that stays down expires.
      quiet.reviewNotes(nowMs);
    }
    this.#sweepAtMs = members.length === 0 ? Infinity : nowMs + this.#sweepPeriodMs(isDegraded);
    return members;
  }

  /** A follower that is cut off from this node alone wakes the others, which must hear from it before they vote. */
  #sweepPeriodMs(isDegraded: boolean): number {
    return isDegraded ? Math.min(sweepMs, this.#options.electionTimeoutMs / 2) : sweepMs;
  }

  #lacksFollower({ followers }: QuietMember): boolean {
    return followers.some(({ nodeId }) => !this.isConnected(nodeId));
  }

  #send(members: Iterable<QuietMember>): void {
    const nowMs = this.#host.clock.monotonicMs();
    const byNode = new Map<NodeId, SentHeartbeat[]>();
    for (const member of members) {
      const heartbeat = member.start(nowMs);
      if (heartbeat === undefined) continue;
      for (const { nodeId } of member.followers) {
        byNode.getOrInsert(nodeId, []).push(heartbeat);
      }
    }
    for (const [nodeId, heartbeats] of byNode) {
      if (this.isConnected(nodeId)) this.#call(nodeId, heartbeats).catch(this.#host.onFatal);
    }
  }

  async #call(from: NodeId, heartbeats: readonly SentHeartbeat[]): Promise<void> {
    const { clock } = this.#host;
    const out = new ByteWriter(16 * heartbeats.length);
    for (const { member, term, note, noteIndex } of heartbeats) {
      out.varint(member.groupId);
      out.varint(term);
      out.u64(note);
      out.varint(noteIndex);
    }
    const deadlineMs = clock.monotonicMs() + this.#options.electionTimeoutMs;
    const notes = await this.#peers.channel
      .call(from, callKind, out.view(), { deadlineMs, lane: "control" })
      .then((body) => decodeNotes(body, heartbeats.length))
      .catch(() => undefined);
    const nowMs = clock.monotonicMs();
    heartbeats.forEach((heartbeat, place) => {
      const note = notes?.[place];
      if (notes === undefined) heartbeat.member.lost();
      else if (note === undefined) heartbeat.member.refused();
      else heartbeat.member.acknowledged(heartbeat, { from, note }, nowMs);
    });
  }

  #answer(source: NodeId, body: Uint8Array): Uint8Array {
    const nowMs = this.#host.clock.monotonicMs();
    const out = new ByteWriter(body.length);
    for (const reader = new ByteReader(body); reader.remaining > 0;) {
      const member = this.#peers.groups.get(reader.varint())?.quiet;
      const heartbeat = { term: reader.varint(), note: reader.u64(), noteIndex: reader.varint() };
      const note = member?.hear(source, heartbeat, nowMs);
      out.u8(note === undefined ? 0 : 1);
      if (note !== undefined) out.u64(note);
    }
    return out.view();
  }
}

/** Returns the notes of a response; undefined for each refusal. @throws {MalformedBytesError} */
function decodeNotes(body: Uint8Array, count: number): (number | undefined)[] {
  const reader = new ByteReader(body);
  const notes: (number | undefined)[] = [];
  while (reader.remaining > 0) notes.push(reader.u8() === 0 ? undefined : reader.u64());
  if (notes.length === count) return notes;
  throw new MalformedBytesError(`Received ${notes.length} responses to ${count} heartbeats`);
}
