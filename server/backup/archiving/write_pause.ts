/**
 * Pauses the writes that enter through this node while another node completes the archives (`clean_stop.ts`).
 *
 * Writes and their results also wait while the node checks whether the cluster has a successor (`fencing/fencing.ts`).
 *
 * A node asks for a pause only if its stop ends a majority, so the writes would soon wait for a leader anyway. A pause
 * outlasts the nodes that it names: until they are gone, their votes could commit a write that nobody archives.
 *
 * @module
 */
import type { NodeId, PeerChannel } from "../../../consensus/mod.ts";
import type { Clock, Timer } from "../../../storage/env/mod.ts";
import {
  type CommandResult,
  type CommandRunner,
  ShardError,
} from "../../../sharding/backup/mod.ts";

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
  /** Returns false if the cluster has no archive. Writes then pass without being counted. */
  hasArchives(): boolean;
  /** Returns true while writes must wait for a check of the archives. */
  isChecking?(): boolean;
  /** Returns the error for all writes of a fenced cluster. */
  refusal?(): ShardError | undefined;
  /** Returns a promise if a result must wait for such a check. It rejects if the cluster is fenced. */
  confirmApplied?(options: { readonly deadlineMs: number }): Promise<void> | undefined;
}

/** A pause that another node, its owner, has requested. */
interface Pause {
  readonly nodeIds: readonly NodeId[];
  endMs: number;
  /** Set if a member has connected since the owner last asked. The pause then ends with its owner. */
  isOutdated: boolean;
}

interface WaitingWrite {
  readonly deadlineMs: number;
  resume(): void;
  reject(error: ShardError): void;
}

const reviewMs = 20;
/** How long a pause outlasts its nodes, so that the next stop can extend it before the remaining shards commit. */
const lingerMs = 3_000;

/** Counts and pauses the writes of one node. */
export class WritePause {
  readonly #config: WritePauseConfig;
  /** The pauses in effect, by the node that has requested each. */
  readonly #pauses = new Map<NodeId, Pause>();
  /** The paused writes, in order of arrival. Admission control bounds their number. */
  readonly #waiting = new Set<WaitingWrite>();
  #timer: Timer | undefined;
  #runningCount = 0;
  #acknowledgedVersion = 0;
  #isStopping = false;

  readonly #onResult = (result: CommandResult): void => {
    this.#runningCount--;
    if (result.outcome !== "committed") return;
    this.#acknowledgedVersion = Math.max(this.#acknowledgedVersion, result.version);
  };
  readonly #onFailure = (): void => void this.#runningCount--;

  constructor(config: WritePauseConfig) {
    this.#config = config;
    config.channel.onPeer({ up: (nodeId) => this.#onConnect(nodeId), down: () => this.#review() });
  }

  /** True from the start of this node's shutdown. */
  get isStopping(): boolean {
    return this.#isStopping || this.#config.closing?.aborted === true;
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

  /** Returns a leader whose commands are counted, and wait during a pause. */
  guard(leader: CommandRunner): CommandRunner {
    const run: CommandRunner["run"] = (offer, options) => {
      const refusal = this.#config.refusal?.();
      if (refusal !== undefined) return Promise.reject(refusal);
      const result = leader.run(offer, options);
      if (!this.#config.hasArchives()) return result;
      this.#runningCount++;
      result.then(this.#onResult, this.#onFailure);
      return result.then((applied) =>
        this.#config.confirmApplied?.(options)?.then(() => applied) ?? applied
      );
    };
    return {
      run: (offer, options) =>
        this.#admitsWrites && this.#waiting.size === 0
          ? run(offer, options)
          : this.#runAfterPause(() => run(offer, options), options.deadlineMs),
    };
  }

  /** Replaces the pause of a node. `undefined` releases it. */
  set(ownerId: NodeId, request: PauseRequest | undefined): void {
    if (request === undefined) this.#pauses.delete(ownerId);
    else {
      const endMs = this.#config.clock.monotonicMs() + request.durationMs;
      this.#pauses.set(ownerId, { nodeIds: request.nodeIds, endMs, isOutdated: false });
    }
    this.#review();
  }

  /** From now on a pause rejects writes, because waiting would delay this node's own stop. */
  beginStop(): void {
    this.#isStopping = true;
    this.#review();
  }

  get #admitsWrites(): boolean {
    return this.#pauses.size === 0 && this.#config.isChecking?.() !== true;
  }

  #runAfterPause(run: () => Promise<CommandResult>, deadlineMs: number): Promise<CommandResult> {
    const { promise, resolve, reject } = Promise.withResolvers<CommandResult>();
    const resume = (): void => resolve(Promise.try(run));
    this.#waiting.add({ deadlineMs, resume, reject });
    if (this.#timer === undefined) this.#review();
    return promise;
  }

  /** Marks the pauses as outdated, because the new node may restore the majority. Running owners renew theirs. */
  #onConnect(nodeId: NodeId): void {
    this.#pauses.delete(nodeId);
    for (const pause of this.#pauses.values()) pause.isOutdated = true;
    this.#review();
  }

  #isPresent(nodeId: NodeId): boolean {
    return nodeId === this.#config.nodeId || this.#config.channel.isConnected(nodeId);
  }

  /** Ends the pauses that are over, and resumes or rejects the writes that need not wait any longer. */
  #review(): void {
    const { clock } = this.#config;
    const nowMs = clock.monotonicMs();
    for (const [ownerId, pause] of this.#pauses) {
      const isOver = !pause.nodeIds.some((nodeId) => this.#isPresent(nodeId));
      if (isOver) pause.endMs = Math.min(pause.endMs, nowMs + lingerMs);
      const isAbandoned = pause.isOutdated && !this.#isPresent(ownerId);
      if (isAbandoned || nowMs >= pause.endMs) this.#pauses.delete(ownerId);
    }
    for (const write of this.#waiting) {
      if (this.#admitsWrites) write.resume();
      else if (this.isStopping) {
        write.reject(new ShardError("stopped", "Cannot write: the node is shutting down"));
      } else if (nowMs >= write.deadlineMs) {
        const reason = this.#pauses.size > 0
          ? "a majority is shutting down"
          : "the node waits for a leader, or checks the archive for a promoted standby";
        write.reject(new ShardError("no_leader", `Cannot write: ${reason}`));
      } else continue;
      this.#waiting.delete(write);
    }
    this.#timer?.cancel();
    this.#timer = this.#waiting.size === 0
      ? undefined
      : clock.setTimer(reviewMs, () => this.#review());
  }
}
