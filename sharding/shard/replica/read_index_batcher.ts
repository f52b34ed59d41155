/**
 * Requests the read indexes of many shards in one call per peer.
 *
 * ```
 * read_indexes   for each read: varint group id | u8 flags: 1 version, 2 endorsed | key or u64 version | endorsement
 * response       for each read: u8 0 unanswered; or u8 1 | u64 mark | varint index
 *
 * snapshot       u8 1 if endorsed | endorsement of the oracle | for each shard: varint group id
 * response       u64 new version | for each shard: as above
 * ```
 *
 * A `snapshot` call goes to the oracle's node if that also leads the shards of a read. It draws a version and closes it
 * in one round trip instead of two.
 *
 * This is only a fast path. A read that would delay the others or that fails is left unanswered, and its gate
 * repeats it as a `read_index` call, with the usual retries and errors.
 *
 * Invariants:
 *
 *  1. A batch is sent after the last of its reads has arrived.
 *  2. The version of a `snapshot` call is closed only under a leader lease that holds after it was drawn. An
 *     endorsement in the request would predate the version: a leader elected in between could commit below it.
 *
 * @module
 */
import type { Endorsement, NodeId, PeerChannel } from "../../../consensus/mod.ts";
import { ByteReader, ByteWriter, type Clock, type Deadline } from "../../../storage/env/mod.ts";
import { toCallError } from "../model/failures.ts";
import { readEndorsement, writeEndorsement } from "../rpc/endorsement_codec.ts";
import type { ClosedMark, IndexQuestion, LeaderReads } from "./leader_reads.ts";
import type { DataGroup } from "./leadership.ts";

/** A key to read, or a version to close. */
export type ReadTarget = string | number;

/** The leader's response to a batch. */
export interface BatchResponse {
  /** No later than the endorsements of its reads. */
  readonly sentAtMs: number;
  /** In the order of the reads; undefined for those that are unanswered. */
  readonly marks: readonly (ClosedMark | undefined)[];
}

/** The reads of one turn for one node. */
export interface ReadBatch {
  readonly count: number;
  /** Never rejects. */
  readonly response: Promise<BatchResponse>;
}

interface OpenBatch extends ReadBatch {
  count: number;
  deadlineMs: number;
  readonly out: ByteWriter;
}

/** The response to a `snapshot` call. */
export interface SnapshotResponse extends BatchResponse {
  /** Drawn after the call has left; undefined if the call has failed. */
  readonly version: number | undefined;
}

/** A shard's place in a `snapshot` call. */
export interface SnapshotRequest {
  readonly place: number;
  /** Never rejects. */
  readonly response: Promise<SnapshotResponse>;
}

interface OpenSnapshot {
  readonly nodeId: NodeId;
  deadlineMs: number;
  readonly groupIds: number[];
  readonly response: Promise<SnapshotResponse>;
}

/** The oracle, as `snapshot` calls use it. */
export interface SnapshotOracle {
  /** The node that gives the versions, if it is known and is another one. */
  readonly remoteId: NodeId | undefined;
  endorse(): Endorsement | undefined;
  giveOne(endorsement: Endorsement | undefined, deadlineMs: number): Promise<number>;
  heard(version: number): void;
}

/** A shard for which this node answers while it leads. */
export interface BatchedShard {
  readonly group: Pick<
    DataGroup,
    "groupId" | "isLeader" | "holdsLease" | "isConfirmedBy" | "expedite"
  >;
  readonly leader: Pick<LeaderReads, "readIndex" | "readIndexNow">;
}

/** Dependencies of a {@linkcode ReadIndexBatcher}. */
export interface ReadIndexBatcherConfig {
  readonly channel: Pick<PeerChannel, "call" | "handle">;
  readonly clock: Clock;
  readonly oracle: SnapshotOracle;
}

/** On the wire: never rename. */
const callKind = "read_indexes";
/** On the wire: never rename. */
const snapshotKind = "snapshot_indexes";
/** The leader may be paused. Its reads must be free to go to its successor. */
const callMsMax = 400;
/** Time for which one read may delay the others of its batch. */
const waitMsMax = 25;
/** A batch ends with its earliest deadline, so reads with less time than this have batches of their own. */
const shortTimeoutMs = 200;
const batchSizeBytesMax = 16_384;

/** Sends and answers batches for all shards of a node. */
export class ReadIndexBatcher {
  readonly #config: ReadIndexBatcherConfig;
  readonly #shards = new Map<number, BatchedShard>();
  /** Closing a version waits for writes in flight, so reads of keys have their own batches. */
  readonly #batches = openBatches();
  readonly #shortBatches = openBatches();
  #snapshot: OpenSnapshot | undefined;

  constructor(config: ReadIndexBatcherConfig) {
    this.#config = config;
    config.channel.handle(callKind, (_source, body, options) => this.#answer(body, options));
    config.channel.handle(
      snapshotKind,
      (_source, body, options) => this.#answerSnapshot(body, options),
    );
  }

  /** Answers for a shard until the returned function is called. */
  serve(shard: BatchedShard): () => void {
    this.#shards.set(shard.group.groupId, shard);
    return () => void this.#shards.delete(shard.group.groupId);
  }

  /** Appends a read to the batch for its leader; undefined if that is unknown. */
  add(
    group: Pick<DataGroup, "groupId" | "leaderId" | "endorse">,
    target: ReadTarget,
    deadlineMs: number,
  ): ReadBatch | undefined {
    const { groupId, leaderId } = group;
    if (leaderId === undefined) return undefined;
    const isKey = typeof target === "string";
    const isShort = deadlineMs - this.#config.clock.monotonicMs() < shortTimeoutMs;
    const { ofKeys, ofVersions } = isShort ? this.#shortBatches : this.#batches;
    const batches = isKey ? ofKeys : ofVersions;
    const batch = batches.get(leaderId) ?? this.#open(batches, leaderId);
    const { out } = batch;
    out.varint(groupId);
    const endorsement = group.endorse?.();
    out.u8((isKey ? 0 : 1) | (endorsement === undefined ? 0 : 2));
    if (isKey) out.latin1Prefixed(target);
    else out.u64(target);
    if (endorsement !== undefined) writeEndorsement(out, endorsement);
    batch.count++;
    if (deadlineMs < batch.deadlineMs) batch.deadlineMs = deadlineMs;
    if (out.length >= batchSizeBytesMax) batches.delete(leaderId);
    return batch;
  }

  /** Returns whether the oracle's node leads a shard. */
  canAddSnapshot({ leaderId }: Pick<DataGroup, "leaderId">): boolean {
    return leaderId !== undefined && leaderId === this.#config.oracle.remoteId;
  }

  /** Adds a shard to the `snapshot` call of this turn; undefined if the read must draw and close separately. */
  addSnapshot(
    { groupId, leaderId }: Pick<DataGroup, "groupId" | "leaderId">,
    deadlineMs: number,
  ): SnapshotRequest | undefined {
    const isShort = deadlineMs - this.#config.clock.monotonicMs() < shortTimeoutMs;
    if (isShort || leaderId === undefined || !this.canAddSnapshot({ leaderId })) return undefined;
    if (this.#snapshot?.nodeId !== leaderId) this.#snapshot = this.#openSnapshot(leaderId);
    const snapshot = this.#snapshot;
    const { groupIds, response } = snapshot;
    snapshot.deadlineMs = Math.min(snapshot.deadlineMs, deadlineMs);
    const place = groupIds.indexOf(groupId);
    return { place: place < 0 ? groupIds.push(groupId) - 1 : place, response };
  }

  #openSnapshot(nodeId: NodeId): OpenSnapshot {
    const { clock, oracle } = this.#config;
    const { promise: response, resolve } = Promise.withResolvers<SnapshotResponse>();
    const snapshot: OpenSnapshot = { nodeId, deadlineMs: Infinity, groupIds: [], response };
    clock.defer(() => {
      if (this.#snapshot === snapshot) this.#snapshot = undefined;
      const sentAtMs = clock.monotonicMs();
      const out = new ByteWriter(64);
      const endorsement = oracle.endorse();
      out.u8(endorsement === undefined ? 0 : 1);
      if (endorsement !== undefined) writeEndorsement(out, endorsement);
      for (const groupId of snapshot.groupIds) out.varint(groupId);
      this.#call(snapshotKind, { ...snapshot, body: out.view() })
        .then((body) => {
          const reader = new ByteReader(body);
          const version = reader.u64();
          oracle.heard(version);
          resolve({ sentAtMs, version, marks: decodeMarks(reader) });
        })
        .catch(() => resolve({ sentAtMs, version: undefined, marks: [] }));
    });
    return snapshot;
  }

  /** Sends a batch. It takes at most half the time of its reads, which need the rest if it fails. */
  #call(
    kind: string,
    request: { readonly nodeId: NodeId; readonly body: Uint8Array; readonly deadlineMs: number },
  ): Promise<Uint8Array> {
    const { channel, clock } = this.#config;
    const nowMs = clock.monotonicMs();
    const deadlineMs = Math.min(nowMs + callMsMax, (nowMs + request.deadlineMs) / 2);
    return channel.call(request.nodeId, kind, request.body, { deadlineMs, isUrgent: true });
  }

  #open(batches: Map<NodeId, OpenBatch>, nodeId: NodeId): OpenBatch {
    const { clock } = this.#config;
    const { promise: response, resolve } = Promise.withResolvers<BatchResponse>();
    const batch: OpenBatch = { count: 0, deadlineMs: Infinity, out: new ByteWriter(512), response };
    batches.set(nodeId, batch);
    const sentAtMs = clock.monotonicMs();
    clock.defer(() => {
      if (batches.get(nodeId) === batch) batches.delete(nodeId);
      this.#call(callKind, { nodeId, body: batch.out.view(), deadlineMs: batch.deadlineMs })
        .then((body) => resolve({ sentAtMs, marks: decodeMarks(new ByteReader(body)) }))
        .catch(() => resolve({ sentAtMs, marks: [] }));
    });
    return batch;
  }

  async #answer(body: Uint8Array, options: Deadline): Promise<Uint8Array> {
    const marks: (ClosedMark | undefined)[] = [];
    const pending: Promise<unknown>[] = [];
    for (const reader = new ByteReader(body); reader.remaining > 0;) {
      const shard = this.#shards.get(reader.varint());
      const flags = reader.u8();
      const target = flags & 1 ? reader.u64() : reader.latin1Prefixed();
      const endorsement = flags & 2 ? readEndorsement(reader) : undefined;
      shard?.group.expedite?.();
      const mark = shard?.leader.readIndexNow(target, endorsement);
      const place = marks.push(mark) - 1;
      if (mark !== undefined || shard?.group.isLeader !== true) continue;
      const isAlone = place === 0 && reader.remaining === 0;
      // The key is being written, and reads of other keys must not wait for that.
      const isConfirmed = shard.group.holdsLease() || shard.group.isConfirmedBy?.(endorsement);
      if (typeof target === "string" && !isAlone && isConfirmed) continue;
      const asked = shard.leader.readIndex({ ...questionOf(target), endorsement }, options);
      pending.push(asked.then((late) => marks[place] = late, () => {}));
    }
    if (pending.length > 0) await this.#waitBriefly(pending, marks.length);
    return encodeMarks(new ByteWriter(16 * marks.length), marks);
  }

  async #answerSnapshot(body: Uint8Array, options: Deadline): Promise<Uint8Array> {
    const reader = new ByteReader(body);
    const endorsement = reader.u8() === 1 ? readEndorsement(reader) : undefined;
    const groupIds: number[] = [];
    while (reader.remaining > 0) groupIds.push(reader.varint());
    const version = await this.#config.oracle.giveOne(endorsement, options.deadlineMs)
      .catch((error) => Promise.reject(toCallError(error)));
    const marks: (ClosedMark | undefined)[] = [];
    const pending: Promise<unknown>[] = [];
    for (const groupId of groupIds) {
      const shard = this.#shards.get(groupId);
      shard?.group.expedite?.();
      const mark = shard?.leader.readIndexNow(version);
      const place = marks.push(mark) - 1;
      // Without a leader lease, the caller's next request confirms the leader at no extra cost.
      if (mark !== undefined || shard?.group.isLeader !== true || !shard.group.holdsLease()) {
        continue;
      }
      const asked = shard.leader.readIndex({ version }, options);
      pending.push(asked.then((late) => marks[place] = late, () => {}));
    }
    if (pending.length > 0) {
      // Prepared transactions may block every shard. The version must still arrive before the call times out.
      const limitMs = Math.min(callMsMax, options.deadlineMs - this.#config.clock.monotonicMs()) /
        2;
      await this.#waitAtMost(this.#waitBriefly(pending, marks.length), Math.max(0, limitMs));
    }
    const out = new ByteWriter(8 + 16 * marks.length);
    out.u64(version);
    return encodeMarks(out, marks);
  }

  /** Waits for the pending reads of a batch, but not so long that they delay its other reads. */
  async #waitBriefly(pending: readonly Promise<unknown>[], readCount: number): Promise<void> {
    // While all wait, as for a distant quorum, none delays another.
    if (pending.length === readCount) await Promise.race(pending);
    await this.#waitAtMost(Promise.all(pending), waitMsMax);
  }

  async #waitAtMost(work: Promise<unknown>, limitMs: number): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    const timer = this.#config.clock.setTimer(limitMs, resolve);
    await Promise.race([work, promise]).finally(() => timer.cancel());
  }
}

function openBatches(): Record<"ofKeys" | "ofVersions", Map<NodeId, OpenBatch>> {
  return { ofKeys: new Map(), ofVersions: new Map() };
}

function questionOf(target: ReadTarget): IndexQuestion {
  return typeof target === "string" ? { version: 0, keys: [target] } : { version: target };
}

function encodeMarks(out: ByteWriter, marks: BatchResponse["marks"]): Uint8Array {
  for (const closed of marks) {
    out.u8(closed === undefined ? 0 : 1);
    if (closed === undefined) continue;
    out.u64(closed.mark);
    out.varint(closed.index);
  }
  return out.view();
}

function decodeMarks(reader: ByteReader): BatchResponse["marks"] {
  const marks: (ClosedMark | undefined)[] = [];
  while (reader.remaining > 0) {
    marks.push(reader.u8() === 0 ? undefined : { mark: reader.u64(), index: reader.varint() });
  }
  return marks;
}
