/**
 * The other nodes with data, once shards are placed. Each tells each what Raft tells the members of a group:
 *
 * | four times a second                       | so that                                              |
 * | ----------------------------------------- | ---------------------------------------------------- |
 * | the shards that it leads, and their state | commands find their leader, and holds can be checked |
 * | the oldest version that it holds          | no leader lets VACUUM pass it                        |
 * | the newest version that it has applied    | watches and archives know that there is something    |
 *
 * A new leader tells at once. So does one that has applied an entry, to the nodes on which somebody watches.
 * A report that has stayed the same for a second is mostly replaced by a short note, at the same rate.
 *
 * Invariant: after a start nothing is vacuumed until each node has told what it holds, or has had a minute for it.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import {
  ConsensusError,
  type Membership,
  type NodeId,
  type PeerChannel,
} from "../../consensus/mod.ts";
import { type Clock, PeriodicTask, type Timer } from "../../storage/env/mod.ts";
import type { Horizons } from "../../storage/mod.ts";
import type { LinkedSite } from "../shard/conflicts/site.ts";
import type { AbandonedSpan } from "../shard/model/abandoned_span.ts";
import type { FenceStage } from "../shard/model/fence_stage.ts";
import {
  encodeQuestion,
  type GroupCalls,
  type GroupView,
  jsonKind,
} from "../shard/rpc/group_calls.ts";

/** A shard, as its leader tells of it. */
export interface ShardReport {
  readonly groupId: number;
  readonly term: number;
  readonly closedVersion: number;
  /** A catalog may be large. So it is empty here, and tells only that there is one. */
  readonly horizons: Horizons;
  readonly hasLinks?: true;
  readonly site?: LinkedSite;
  /** Only release 0.6.0 reads it. Without it, that release may round numbers while a member is unreachable. */
  readonly usesExactJson?: true;
  readonly abandoned?: AbandonedSpan;
  /** Set if the shard was ever fenced. */
  readonly stage?: FenceStage;
  readonly membership: Membership;
  readonly isChanging: boolean;
}

/** The state of a node. */
export interface NodeReport {
  readonly shards: readonly ShardReport[];
  /** Absent if it holds none. */
  readonly heldVersion?: number;
  readonly isWatched: boolean;
  /** Bytes written to its log since its start. */
  readonly writtenBytes: number;
  readonly isFull: boolean;
}

/** Dependencies of {@linkcode Neighbours}. */
export interface NeighboursConfig {
  readonly nodeId: NodeId;
  readonly calls: Pick<GroupCalls, "handle" | "atNode">;
  readonly channel: Pick<PeerChannel, "isConnected" | "heardAtMs" | "onPeer">;
  readonly metaGroup: GroupView;
  readonly clock: Clock;
  /** Returns the members with data, with this node. */
  dataNodes(): readonly NodeId[];
  /** Returns the state of this node. */
  report(): NodeReport;
  /** Takes the shards that a node leads: none if it has fallen silent. */
  onLed(nodeId: NodeId, shards: readonly ShardReport[]): void;
  /** Called when `newestVersion` has risen. */
  onNews(): void;
}

interface Tell {
  readonly nodeId: NodeId;
  readonly newestVersion: number;
  /** Absent if there is only a newer version, or if it is unchanged. */
  readonly report?: NodeReport;
  /** Set if the previous report still applies. */
  readonly isUnchanged?: true;
}

interface EncodedTell {
  readonly question: Tell;
  readonly body: Uint8Array;
}

interface Heard {
  readonly report: NodeReport;
  readonly atMs: number;
  /** Bytes that it has written while this node ran. */
  readonly writtenBytes: number;
}

const tellKind = jsonKind<Tell, void>("tell", { isForMembers: true, isNotification: true });
const tellMs = 250;
/** Ticks that repeat a changed report in full, because messages may be lost. */
const repeatCount = 4;
/** After those, one tick in this many sends the full report. */
const refreshTickCount = 8;
/** Least time between two tells of a newer version. */
const newsMs = 5;
/** Time after which a node that is not heard leads nothing, and is waited for no longer. */
const silentMs = 1_500;
/** Time for which the holds of a silent node count: as long as those of a follower. */
const heldMs = 60_000;
/** Stands for a held version that is not known: it may be any. */
const unknownVersion = 1;

/** Tells the other nodes with data, and hears them. */
export class Neighbours {
  readonly #config: NeighboursConfig;
  readonly #heard = new Map<NodeId, Heard>();
  /** Each gives up a call to a node. */
  readonly #waits = new Map<(error: ConsensusError) => void, { nodeId: NodeId; sinceMs: number }>();
  #startedMs: number | undefined;
  #heldVersion = Infinity;
  #ownVersion = 0;
  #newestVersion = 0;
  #toldVersion = 0;
  #isTellDue = false;
  /** The last message with a full report, and the ticks since it changed or a connection opened. */
  #lastReport: Uint8Array = new Uint8Array(0);
  #unchangedTickCount = 0;
  readonly #task: PeriodicTask;
  #newsTimer: Timer | undefined;

  /** Hears the others from now on: they may know of the placement sooner. */
  constructor(config: NeighboursConfig) {
    this.#config = config;
    this.#task = new PeriodicTask({
      clock: config.clock,
      periodMs: tellMs,
      run: () => this.#tick(),
    });
    config.calls.handle(tellKind, config.metaGroup, (tell) => Promise.resolve(this.#hear(tell)));
    config.channel.onPeer({ up: () => this.#unchangedTickCount = 0 });
  }

  /** The oldest version that another node holds; `Infinity` if none does. */
  get heldVersion(): number {
    return this.#heldVersion;
  }

  /** The newest version that any node is known to have applied. */
  get newestVersion(): number {
    return this.#newestVersion;
  }

  /** The most bytes that another node has written while this one ran. */
  get writtenBytes(): number {
    return Math.max(0, ...this.#heard.values().map(({ writtenBytes }) => writtenBytes));
  }

  /** True if the disk of another node is full. */
  get isFull(): boolean {
    return this.#heard.entries().some(([nodeId, { report }]) =>
      report.isFull && this.isThere(nodeId)
    );
  }

  /** Begins to tell. */
  start(): void {
    this.#startedMs = this.#config.clock.monotonicMs();
    this.#reviewHolds();
    this.#task.start();
  }

  stop(): void {
    this.#task.stop();
    this.#newsTimer?.cancel();
    const stopped = new ConsensusError("stopped", "Cannot continue: the node is shutting down");
    for (const giveUp of this.#waits.keys()) giveUp(stopped);
  }

  /** Tells whether another node is worth a call. */
  isThere(nodeId: NodeId): boolean {
    const { channel, clock } = this.#config;
    return channel.isConnected(nodeId) &&
      clock.monotonicMs() - channel.heardAtMs(nodeId) <= silentMs;
  }

  /** Waits for the answer of a node, but not once it is silent. @throws {ConsensusError} `unreachable`. */
  async whileThere<Answer>(nodeId: NodeId, answer: Promise<Answer>): Promise<Answer> {
    const { promise, reject } = Promise.withResolvers<never>();
    this.#waits.set(reject, { nodeId, sinceMs: this.#config.clock.monotonicMs() });
    try {
      return await Promise.race([answer, promise]);
    } finally {
      this.#waits.delete(reject);
    }
  }

  /** Tells all nodes the state of this one, now. */
  tell(): void {
    if (this.#startedMs === undefined || this.#task.isStopped) return;
    this.#send(this.#config.dataNodes(), this.#encodeReport());
  }

  /** Does so at the end of this turn, in which many shards may change their leaders. */
  tellSoon(): void {
    if (this.#isTellDue) return;
    this.#isTellDue = true;
    this.#config.clock.defer(() => {
      this.#isTellDue = false;
      this.tell();
    });
  }

  /** Takes note of a version that was applied here. @param isLeader Set if the others hear it from this node. */
  applied(version: number, isLeader: boolean): void {
    this.#ownVersion = Math.max(this.#ownVersion, version);
    this.#noteVersion(version);
    if (isLeader) this.#tellNews();
  }

  #tellNews(): void {
    const isDue = this.#newsTimer === undefined && this.#ownVersion > this.#toldVersion;
    if (!isDue || this.#task.isStopped) return;
    const watched = [...this.#heard].filter(([, { report }]) => report.isWatched);
    if (watched.length === 0) return;
    this.#toldVersion = this.#ownVersion;
    this.#send(watched.map(([nodeId]) => nodeId), this.#encode({}));
    this.#newsTimer = this.#config.clock.setTimer(newsMs, () => {
      this.#newsTimer = undefined;
      this.#tellNews();
    });
  }

  #encode(content: Pick<Tell, "report" | "isUnchanged">): EncodedTell {
    const { nodeId, metaGroup } = this.#config;
    const question = { nodeId, newestVersion: this.#ownVersion, ...content };
    const { body } = encodeQuestion(metaGroup.groupId, {
      encode: (out) => out.bytes(tellKind.question.encode(question)),
    });
    return { question, body };
  }

  /** Encodes the current report, and notes whether it has changed. */
  #encodeReport(): EncodedTell {
    const tell = this.#encode({ report: this.#config.report() });
    if (Buffer.compare(tell.body, this.#lastReport) !== 0) this.#unchangedTickCount = 0;
    this.#lastReport = tell.body;
    return tell;
  }

  #send(nodeIds: readonly NodeId[], { question, body }: EncodedTell, isBackground = false): void {
    const { nodeId, calls, channel, metaGroup: group, clock } = this.#config;
    const options = { deadlineMs: clock.monotonicMs() + silentMs };
    for (const other of nodeIds) {
      if (other === nodeId || !channel.isConnected(other)) continue;
      // The next one tells it again.
      calls.atNode(other, { kind: tellKind, group, question, body, isBackground }, options).catch(
        () => {},
      );
    }
  }

  #hear({ nodeId, newestVersion, report: sent, isUnchanged }: Tell): void {
    const { clock, onLed } = this.#config;
    if (this.#task.isStopped) return;
    const before = this.#heard.get(nodeId);
    const report = isUnchanged === true ? before?.report : sent;
    if (report !== undefined) {
      const more = report.writtenBytes - (before?.report.writtenBytes ?? Infinity);
      const writtenBytes = (before?.writtenBytes ?? 0) + Math.max(0, more);
      this.#heard.set(nodeId, { report, atMs: clock.monotonicMs(), writtenBytes });
      this.#heldVersion = Math.min(this.#heldVersion, report.heldVersion ?? Infinity);
      onLed(nodeId, report.shards);
    }
    this.#noteVersion(newestVersion);
  }

  #noteVersion(version: number): void {
    if (version <= this.#newestVersion) return;
    this.#newestVersion = version;
    this.#config.onNews();
  }

  #tick(): void {
    const full = this.#encodeReport();
    const count = ++this.#unchangedTickCount;
    const isKnown = count > repeatCount && count % refreshTickCount !== 0;
    const message = isKnown ? this.#encode({ isUnchanged: true }) : full;
    this.#send(this.#config.dataNodes(), message, true);
    this.#reviewHolds();
    this.#reviewSilence();
  }

  #reviewHolds(): void {
    const { clock, dataNodes, nodeId: own } = this.#config;
    const nowMs = clock.monotonicMs();
    const isNew = nowMs - (this.#startedMs ?? nowMs) < heldMs;
    const held = dataNodes().filter((nodeId) => nodeId !== own).map((nodeId) => {
      const heard = this.#heard.get(nodeId);
      if (heard === undefined) return isNew ? unknownVersion : Infinity;
      return nowMs - heard.atMs < heldMs ? heard.report.heldVersion ?? Infinity : Infinity;
    });
    this.#heldVersion = Math.min(...held);
  }

  #reviewSilence(): void {
    const { clock, onLed } = this.#config;
    for (const nodeId of this.#heard.keys()) if (!this.isThere(nodeId)) onLed(nodeId, []);
    for (const [giveUp, { nodeId, sinceMs }] of this.#waits) {
      if (this.isThere(nodeId) || clock.monotonicMs() - sinceMs < tellMs) continue;
      giveUp(
        new ConsensusError("unreachable", `Cannot wait for node ${nodeId}: it is unreachable`),
      );
    }
  }
}
