/**
 * Pauses the writes that enter through this node while another node completes the archives (`clean_stop.ts`).
 *
 * This module tracks the pauses and the running writes. The serving gate enforces them (`server/node/serving_gate.ts`).
 *
 * A node asks for a pause only if its stop ends a majority, so the writes would soon wait for a leader anyway. A pause
 * outlasts the nodes that it names: until they are gone, their votes could commit a write that nobody archives.
 *
 * @module
 */
import type { NodeId, PeerChannel } from "../../../consensus/mod.ts";
import type { Clock } from "../../../storage/env/mod.ts";
import { type AppliedResult, newestCommittedVersion } from "../../../sharding/backup/mod.ts";

/** A request to pause writes. On the wire. */
export interface PauseRequest {
  /** The pause ends once all of these nodes are disconnected. */
  readonly nodeIds: readonly NodeId[];
  /** The pause ends after this time in any case, because a stopping node may hang. */
  readonly durationMs: number;
}

/** Dependencies of a {@linkcode WritePause}. */
export interface WritePauseConfig {
  readonly nodeId: NodeId;
  readonly clock: Clock;
  readonly channel: Pick<PeerChannel, "isConnected" | "onPeer">;
  /** Aborted when the server begins to stop. */
  readonly closing?: AbortSignal;
}

/** A pause that another node, its owner, has requested. */
interface Pause {
  readonly nodeIds: readonly NodeId[];
  endMs: number;
  /** Set if a member has connected since the owner last asked. The pause then ends with its owner. */
  isOutdated: boolean;
}

/** How long a pause outlasts its nodes, so that the next stop can extend it before the remaining shards commit. */
const lingerMs = 3_000;

/** The requested pauses and the running writes of one node. */
export class WritePause {
  readonly #config: WritePauseConfig;
  /** The pauses in effect, by the node that has requested each. */
  readonly #pauses = new Map<NodeId, Pause>();
  readonly #observers: (() => void)[] = [];
  #runningCount = 0;
  #acknowledgedVersion = 0;
  #isStopping = false;

  readonly #onResult = (result: AppliedResult): void => {
    this.#runningCount--;
    this.#acknowledgedVersion = Math.max(this.#acknowledgedVersion, newestCommittedVersion(result));
  };
  readonly #onFailure = (): void => void this.#runningCount--;

  constructor(config: WritePauseConfig) {
    this.#config = config;
    config.channel.onPeer({
      up: (nodeId) => this.#onConnect(nodeId),
      down: () => this.#onChange(),
    });
  }

  /** True from the start of this node's shutdown. */
  get isStopping(): boolean {
    return this.#isStopping || this.#config.closing?.aborted === true;
  }

  /** Like `isPaused`, but reads no clock, so it stays true until `removeExpired` is called. */
  get isRequested(): boolean {
    return this.#pauses.size > 0;
  }

  /** True during a pause. */
  get isPaused(): boolean {
    const nowMs = this.#config.clock.monotonicMs();
    return this.#pauses.values().some(({ endMs }) => nowMs < endMs);
  }

  /** True while a write that was admitted may still be acknowledged. */
  get isWriting(): boolean {
    return this.#runningCount > 0;
  }

  /** The newest version that this process has acknowledged. */
  get acknowledgedVersion(): number {
    return this.#acknowledgedVersion;
  }

  /** Counts a write as running until it settles. */
  track(write: Promise<AppliedResult>): void {
    this.#runningCount++;
    write.then(this.#onResult, this.#onFailure);
  }

  /** Calls a function whenever a pause may have changed, and when the shutdown begins. */
  observe(observer: () => void): void {
    this.#observers.push(observer);
  }

  /** Replaces the pause of a node. `undefined` releases it. */
  set(ownerId: NodeId, request: PauseRequest | undefined): void {
    if (request === undefined) this.#pauses.delete(ownerId);
    else {
      const endMs = this.#config.clock.monotonicMs() + request.durationMs;
      this.#pauses.set(ownerId, { nodeIds: request.nodeIds, endMs, isOutdated: false });
    }
    this.#onChange();
  }

  /** From now on a pause rejects writes, because waiting would delay this node's own stop. */
  beginStop(): void {
    this.#isStopping = true;
    this.#onChange();
  }

  /** Removes the pauses that are over. */
  removeExpired(nowMs: number): void {
    for (const [ownerId, pause] of this.#pauses) {
      const isOver = !pause.nodeIds.some((nodeId) => this.#isPresent(nodeId));
      if (isOver) pause.endMs = Math.min(pause.endMs, nowMs + lingerMs);
      const isAbandoned = pause.isOutdated && !this.#isPresent(ownerId);
      if (isAbandoned || nowMs >= pause.endMs) this.#pauses.delete(ownerId);
    }
  }

  /** Marks the pauses as outdated, because the new node may restore the majority. Running owners renew theirs. */
  #onConnect(nodeId: NodeId): void {
    this.#pauses.delete(nodeId);
    for (const pause of this.#pauses.values()) pause.isOutdated = true;
    this.#onChange();
  }

  #isPresent(nodeId: NodeId): boolean {
    return nodeId === this.#config.nodeId || this.#config.channel.isConnected(nodeId);
  }

  #onChange(): void {
    this.removeExpired(this.#config.clock.monotonicMs());
    for (const observer of this.#observers) observer();
  }
}
