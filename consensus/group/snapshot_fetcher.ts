/**
 * Fetches a raft snapshot from another node, chunk by chunk.
 *
 * 1. Asks for an offer.
 * 2. Asks for each chunk that the sink lacks, one after the other, checks its checksum, and writes it to the
 *    sink.
 * 3. The caller installs the complete sink, and then closes the transfer. Until then it is kept alive.
 *
 * A lost call is repeated. If the other side has forgotten the transfer, it is opened again, and goes on
 * where it was if the offer is the same. If its own data is damaged, the fetch ends at once: another member
 * may have it.
 *
 * A fetch that fails or is given up closes its transfer too: the other side serves few at once, for all groups.
 *
 * @module
 */
import { MalformedBytesError, type Timer } from "../../storage/env/mod.ts";
import { StorageError } from "../../storage/log/mod.ts";
import { ConsensusError } from "../errors.ts";
import { PeerCallError } from "../peers/calls.ts";
import type { PeerChannel } from "../peers/channel.ts";
import type { Membership, NodeId } from "../raft/types.ts";
import {
  decodeChunk,
  decodeSnapshotAnswer,
  encodeChunkRequest,
  encodeSnapshotRequest,
  encodeTransferId,
  type SnapshotAnswer,
  type SnapshotOptions,
  snapshotOptions,
  type SnapshotRequest,
} from "./snapshot_wire.ts";
import type { GroupHostConfig } from "./state.ts";
import type { SnapshotSink } from "./state_machine.ts";

/** A raft snapshot to be fetched. */
export interface SnapshotWish extends SnapshotRequest {
  readonly source: NodeId;
  /** Begins to receive; called once the offer is known. */
  receive(head: Uint8Array): SnapshotSink;
  /** Called after each chunk, with the last entry that the snapshot includes. */
  onChunk?(index: number): void;
}

/** A raft snapshot that is here as a whole, and not installed. */
export interface FetchedSnapshot {
  readonly index: number;
  readonly term: number;
  readonly membership: Membership;
  readonly sink: SnapshotSink;
  /** Releases it at the other side, which keeps the log after it until then. Never rejects. */
  release(): Promise<void>;
}

/** A fetch in progress. */
interface FetchTask {
  readonly wish: SnapshotWish;
  readonly signal: AbortSignal;
  failureCount: number;
  /** The start of the fetch, or its last progress report. */
  reportedAtMs: number;
}

interface Target {
  readonly sink: SnapshotSink;
  /** Bytes received of each part. */
  readonly received: number[];
}

const reportMs = 10_000;

/** Fetches raft snapshots for all groups of a node. */
export class SnapshotFetcher {
  readonly #host: GroupHostConfig;
  readonly #channel: PeerChannel;
  readonly #options: SnapshotOptions;
  /** Number of complete raft snapshots. */
  fetchedCount = 0;
  fetchedBytes = 0;

  constructor(host: GroupHostConfig, channel: PeerChannel) {
    this.#host = host;
    this.#channel = channel;
    this.#options = snapshotOptions(host.snapshotOptions);
  }

  /**
   * Fetches a raft snapshot into its sink.
   *
   * @throws {ConsensusError} `unreachable`, `refused`, `stopped`. @throws {StorageError} of the sink.
   */
  async fetch(wish: SnapshotWish, signal: AbortSignal): Promise<FetchedSnapshot> {
    const reportedAtMs = this.#host.clock.monotonicMs();
    const task: FetchTask = { wish, signal, failureCount: 0, reportedAtMs };
    let offer = await this.#open(task);
    let target: Target | undefined;
    try {
      target = receive(wish, offer);
      while (!await this.#readAll(task, offer, target)) {
        const again = await this.#open(task);
        const isOther = !isSame(again, offer);
        offer = again;
        if (isOther) target = receive(wish, offer);
      }
    } catch (error) {
      // The other side may be gone: nobody waits for it.
      this.#close(task, offer.transferId).catch(this.#host.onFatal);
      // After a lost connection the sink keeps its bytes: the next fetch may go on with them.
      if (error instanceof StorageError) await target?.sink.abort();
      throw error;
    }
    this.fetchedCount++;
    const { index, term, membership, transferId } = offer;
    const stopRenewing = this.#keepAlive(task, offer);
    const release = async () => {
      stopRenewing();
      const closing = this.#close(task, transferId);
      if (!signal.aborted) await closing;
    };
    return { index, term, membership, sink: target.sink, release };
  }

  /**
   * Reads one byte periodically, until the returned function is called. Installing verifies all data, which
   * can outlast `sourceKeptMs`. The sender would then truncate the log that follows the snapshot. A sender
   * without a free slot waits only a third of that time, which allows for two lost reads.
   */
  #keepAlive({ wish }: FetchTask, { transferId, parts }: SnapshotAnswer): () => void {
    const part = parts.findIndex((sizeBytes) => sizeBytes > 0);
    if (part < 0) return () => {};
    const request = encodeChunkRequest({ transferId, part, position: 0, sizeBytes: 1 });
    const arm = (): Timer =>
      this.#host.clock.setTimer(this.#options.sourceKeptMs / 12, () => {
        timer = arm();
        // If all of these fail, the worst outcome is another snapshot.
        this.#call({ wish }, "snapshot_read", request).catch(() => {});
      });
    let timer = arm();
    return () => timer.cancel();
  }

  /** Reads what the sink lacks; false if the other side has forgotten the transfer. */
  async #readAll(
    task: FetchTask,
    offer: SnapshotAnswer,
    { sink, received }: Target,
  ): Promise<boolean> {
    const { transferId, parts } = offer;
    const { chunkSizeBytes } = this.#options;
    for (let part = 0; part < parts.length; part++) {
      while (received[part] < parts[part]) {
        const position = received[part];
        const sizeBytes = Math.min(chunkSizeBytes, parts[part] - position);
        const request = encodeChunkRequest({ transferId, part, position, sizeBytes });
        const bytes = await this.#chunk(task, request);
        if (bytes === undefined) return false;
        if (bytes.length !== sizeBytes) {
          throw refused(`part ${part} has ${bytes.length} of ${sizeBytes} bytes at ${position}`);
        }
        await sink.write(part, bytes);
        task.failureCount = 0;
        this.fetchedBytes += bytes.length;
        received[part] += bytes.length;
        task.wish.onChunk?.(offer.index);
        this.#reportProgress(task, { received, parts });
      }
    }
    return true;
  }

  #reportProgress(
    task: FetchTask,
    { received, parts }: Pick<Target, "received"> & Pick<SnapshotAnswer, "parts">,
  ): void {
    const { clock, logger } = this.#host;
    const nowMs = clock.monotonicMs();
    if (nowMs - task.reportedAtMs < reportMs) return;
    task.reportedAtMs = nowMs;
    logger.log("info", "raft_snapshot_progress", {
      groupId: task.wish.groupId,
      doneBytes: received.reduce((sum, sizeBytes) => sum + sizeBytes, 0),
      totalBytes: parts.reduce((sum, sizeBytes) => sum + sizeBytes, 0),
    });
  }

  /** Reads one chunk; undefined if the other side refuses. */
  async #chunk(task: FetchTask, request: Uint8Array): Promise<Uint8Array | undefined> {
    for (;;) {
      try {
        const bytes = decodeChunk(await this.#call(task, "snapshot_read", request));
        if (bytes !== undefined) return bytes;
        await this.#failed(task, new Error("a chunk was corrupted in transit"));
      } catch (error) {
        if (isRefusal(error)) {
          if (error.code === "corruption") throw damaged(task, error);
          await this.#failed(task, error);
          return undefined;
        }
        if (!isLost(error)) throw error;
        await this.#failed(task, error);
      }
    }
  }

  async #open(task: FetchTask): Promise<SnapshotAnswer> {
    const body = encodeSnapshotRequest(task.wish);
    for (;;) {
      try {
        return decodeSnapshotAnswer(await this.#call(task, "snapshot_open", body));
      } catch (error) {
        if (!isLost(error) && !isRefusal(error)) throw error;
        if (isRefusal(error) && error.code === "corruption") throw damaged(task, error);
        await this.#failed(task, error);
      }
    }
  }

  /** Never rejects: the other side would release it by itself after a while. */
  async #close({ wish }: FetchTask, transferId: number): Promise<void> {
    try {
      await this.#call({ wish }, "snapshot_close", encodeTransferId(transferId));
    } catch (error) {
      this.#host.logger.log("info", "raft_snapshot_not_released", {
        transferId,
        reason: String(error),
      });
    }
  }

  #call(
    { wish, signal }: { readonly wish: SnapshotWish; readonly signal?: AbortSignal },
    kind: "snapshot_open" | "snapshot_read" | "snapshot_close",
    body: Uint8Array,
  ): Promise<Uint8Array> {
    signal?.throwIfAborted();
    const deadlineMs = this.#host.clock.monotonicMs() + this.#options.callMs;
    return this.#channel.call(wish.source, kind, body, { deadlineMs, lane: "bulk" });
  }

  async #failed(task: FetchTask, error: unknown): Promise<void> {
    const { failureCountMax, retryMs } = this.#options;
    task.failureCount++;
    if (task.failureCount >= failureCountMax) {
      const message = `Cannot fetch a raft snapshot of node ${task.wish.source}: ${String(error)}`;
      throw new ConsensusError("unreachable", message, { cause: error });
    }
    await this.#host.clock.sleep(retryMs);
    task.signal.throwIfAborted();
  }
}

function receive(wish: SnapshotWish, { head, parts }: SnapshotAnswer): Target {
  const sink = wish.receive(head);
  return { sink, received: parts.map((_, part) => sink.received[part] ?? 0) };
}

function isSame(left: SnapshotAnswer, right: SnapshotAnswer): boolean {
  return left.index === right.index && left.term === right.term &&
    left.head.length === right.head.length &&
    left.head.every((byte, at) => byte === right.head[at]);
}

/** Returns whether there is no answer, or none that can be read. */
function isLost(error: unknown): boolean {
  if (error instanceof MalformedBytesError) return true;
  return error instanceof ConsensusError &&
    (error.code === "unreachable" || error.code === "outcome_unknown" ||
      error.code === "deadline_exceeded");
}

/** Returns whether the other side has refused: it may have forgotten the transfer, or be busy. */
function isRefusal(error: unknown): error is PeerCallError {
  return error instanceof PeerCallError;
}

function damaged({ wish }: FetchTask, cause: PeerCallError): ConsensusError {
  const why = `the data of node ${wish.source} is corrupt as well: ${cause.message}`;
  return refused(why, { cause });
}

function refused(why: string, options?: ErrorOptions): ConsensusError {
  return new ConsensusError("refused", `Cannot use a raft snapshot: ${why}`, options);
}
