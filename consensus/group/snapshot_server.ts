/**
 * Serves raft snapshots to other nodes, chunk by chunk.
 *
 * A transfer has a number that this process never uses again. The server does not remember what it has sent:
 * the other side asks for any bytes, any number of times. So a lost call, or a lost answer, costs nothing but
 * the call.
 *
 * Invariants:
 *
 *  1. At most `sourceCountMax` sources are open, each until it is closed or was not read for a while. That time is
 *     shorter when another transfer needs its slot.
 *  2. All transfers together send at most `bytesPerSecondMax`, but for one chunk.
 *
 * @module
 */
import { buggify, MalformedBytesError, type Timer } from "../../storage/env/mod.ts";
import { StorageError } from "../../storage/log/mod.ts";
import { ConsensusError } from "../errors.ts";
import { PeerCallError } from "../peers/calls.ts";
import type { PeerChannel } from "../peers/channel.ts";
import type { NodeId } from "../raft/types.ts";
import {
  decodeChunkRequest,
  decodeSnapshotRequest,
  decodeTransferId,
  encodeChunk,
  encodeSnapshotAnswer,
  type SnapshotOptions,
  snapshotOptions,
  type SnapshotRequest,
} from "./snapshot_wire.ts";
import type { GroupSnapshotSource } from "./snapshots.ts";
import type { GroupHostConfig } from "./state.ts";

/** A group that has raft snapshots. */
export interface ServingGroup {
  serve(request: SnapshotRequest): Promise<GroupSnapshotSource>;
}

/** Plain numbers. The counts only rise. */
export interface SnapshotStatistics {
  readonly servedCount: number;
  readonly servedBytes: number;
  readonly openSourceCount: number;
}

interface Transfer {
  readonly peer: NodeId;
  readonly groupId: number;
  readonly source: GroupSnapshotSource;
  usedAtMs: number;
}

const nothing = new Uint8Array(0);
/** Time without a message after which a disconnected receiver loses its slot. It allows for a reconnection. */
const disconnectedMsMax = 3_000;

/** Serves raft snapshots. */
export class SnapshotServer {
  readonly #host: GroupHostConfig;
  readonly #options: SnapshotOptions;
  readonly #channel: PeerChannel;
  readonly #groups: ReadonlyMap<number, ServingGroup>;
  readonly #transfers = new Map<number, Transfer>();
  #openingCount = 0;
  #nextId = 1;
  #timer: Timer | undefined;
  #freeAtMs = 0;
  #servedCount = 0;
  #servedBytes = 0;
  #isClosed = false;

  constructor(
    host: GroupHostConfig,
    { channel, groups }: {
      readonly channel: PeerChannel;
      readonly groups: ReadonlyMap<number, ServingGroup>;
    },
  ) {
    this.#host = host;
    this.#options = snapshotOptions(host.snapshotOptions);
    this.#channel = channel;
    this.#groups = groups;
    channel.handle("snapshot_open", (peer, body) => answered(() => this.#open(peer, body)));
    channel.handle("snapshot_read", (_peer, body) => answered(() => this.#read(body)));
    channel.handle("snapshot_close", (_peer, body) =>
      answered(() => {
        this.#release(decodeTransferId(body));
        return Promise.resolve(nothing);
      }));
  }

  /** Returns plain numbers for metrics and status. */
  statistics(): SnapshotStatistics {
    return {
      servedCount: this.#servedCount,
      servedBytes: this.#servedBytes,
      openSourceCount: this.#transfers.size,
    };
  }

  /** Releases all. */
  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
    for (const transferId of [...this.#transfers.keys()]) this.#release(transferId);
  }

  async #open(peer: NodeId, body: Uint8Array): Promise<Uint8Array> {
    const request = decodeSnapshotRequest(body);
    // A node does not go on with an earlier transfer of the same group.
    for (const [transferId, transfer] of this.#transfers) {
      if (transfer.peer === peer && transfer.groupId === request.groupId) this.#release(transferId);
    }
    if (!this.#findSlot() || buggify("snapshot_refused")) {
      throw refused("too many are in progress");
    }
    this.#openingCount++;
    try {
      const source = await this.#groups.get(request.groupId)?.serve(request);
      if (source === undefined) throw refused(`group ${request.groupId} is not here`);
      if (this.#isClosed) {
        source.release();
        throw refused("the node is being stopped");
      }
      const transferId = this.#nextId++;
      const usedAtMs = this.#host.clock.monotonicMs();
      this.#transfers.set(transferId, { peer, groupId: request.groupId, source, usedAtMs });
      this.#servedCount++;
      this.#arm();
      const { index, term, membership, head, parts } = source;
      return encodeSnapshotAnswer({ transferId, index, term, membership, head, parts });
    } finally {
      this.#openingCount--;
    }
  }

  /**
   * Returns whether another transfer may begin, if necessary in place of an abandoned one: its receiver has died, or
   * its `snapshot_close` was lost. A group whose quorum needs the new transfer commits nothing until then.
   */
  #findSlot(): boolean {
    const { sourceCountMax, sourceKeptMs } = this.#options;
    if (this.#transfers.size + this.#openingCount < sourceCountMax) return true;
    const nowMs = this.#host.clock.monotonicMs();
    for (const [transferId, transfer] of this.#transfers) {
      const { peer, usedAtMs } = transfer;
      const isGone = !this.#channel.isConnected(peer) &&
        nowMs - this.#channel.heardAtMs(peer) >= disconnectedMsMax;
      // While it installs, a receiver of 0.5.0 or earlier reads only every `sourceKeptMs / 4`.
      if (!isGone && nowMs - usedAtMs < sourceKeptMs / 3) continue;
      this.#abandon(transferId, transfer);
      return true;
    }
    return false;
  }

  async #read(body: Uint8Array): Promise<Uint8Array> {
    const { clock } = this.#host;
    const { chunkSizeBytes, bytesPerSecondMax } = this.#options;
    const { transferId, part, position, sizeBytes } = decodeChunkRequest(body);
    const nowMs = clock.monotonicMs();
    // All transfers share one budget: each chunk waits for those before it.
    this.#freeAtMs = Math.max(this.#freeAtMs, nowMs);
    const delayMs = this.#freeAtMs - nowMs;
    if (sizeBytes > chunkSizeBytes * 8) throw refused(`${sizeBytes} bytes at once are too many`);
    this.#freeAtMs += sizeBytes * 1_000 / bytesPerSecondMax;
    if (delayMs >= 1) await clock.sleep(delayMs);
    const transfer = this.#transfers.get(transferId);
    if (transfer === undefined || buggify("snapshot_piece_lost")) {
      throw refused(`transfer ${transferId} is not open`);
    }
    transfer.usedAtMs = clock.monotonicMs();
    const isThere = part < transfer.source.parts.length &&
      position + sizeBytes <= transfer.source.parts[part];
    if (!isThere) throw refused(`part ${part} has no ${sizeBytes} bytes at ${position}`);
    const bytes = await transfer.source.read(part, position, sizeBytes);
    this.#servedBytes += bytes.length;
    return encodeChunk(bytes);
  }

  #abandon(transferId: number, { groupId, peer }: Transfer): void {
    this.#host.logger.log("info", "raft_snapshot_released", { groupId, peer });
    this.#release(transferId);
  }

  #release(transferId: number): void {
    const transfer = this.#transfers.get(transferId);
    if (transfer === undefined) return;
    this.#transfers.delete(transferId);
    transfer.source.release();
    if (this.#transfers.size > 0) return;
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  /** Releases the sources that were not read for a while. */
  #arm(): void {
    if (this.#timer !== undefined || this.#isClosed) return;
    const { clock } = this.#host;
    const { sourceKeptMs } = this.#options;
    this.#timer = clock.setTimer(sourceKeptMs / 2, () => {
      this.#timer = undefined;
      const nowMs = clock.monotonicMs();
      for (const [transferId, transfer] of this.#transfers) {
        if (nowMs - transfer.usedAtMs >= sourceKeptMs) this.#abandon(transferId, transfer);
      }
      if (this.#transfers.size > 0) this.#arm();
    });
  }
}

/** Passes failures on to the other side, which tries again. */
async function answered(answer: () => Promise<Uint8Array>): Promise<Uint8Array> {
  try {
    return await answer();
  } catch (error) {
    if (error instanceof MalformedBytesError) throw new PeerCallError("malformed", error.message);
    if (!(error instanceof ConsensusError || error instanceof StorageError)) throw error;
    throw new PeerCallError(error.code, error.message);
  }
}

function refused(why: string): ConsensusError {
  return new ConsensusError("refused", `Cannot serve a raft snapshot: ${why}`);
}
